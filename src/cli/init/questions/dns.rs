//! The questions about the DNS provider and its token. A terminal is asked them; elsewhere only flags answer them.
//!
//! They come before those about this server, because the zone tells which addresses visitors use. The zone's name, and
//! its id at Cloudflare, are found with the token.

use anyhow::bail;
use zeroize::Zeroizing;

use super::plan::Plan;
use super::prompt::Question;
use super::{Questions, RECORD_QUESTION, joined};
use crate::cli::common::arguments::UsageError;
use crate::cli::init::args::Choice;
use crate::cli::init::files::answers::{Answers, NONE};
use crate::cli::init::files::dns::{self, Dns};
use crate::cli::init::files::providers::{OTHER_PROVIDERS, Provider};
use crate::cli::init::probes::{provider_trial, trial};

/// Stands for a zone's id until the token has found it, because a section without one is invalid.
const UNKNOWN_ID: &str = "unknown";

impl Questions<'_> {
    /// Sets the provider and its token, and reads the zone.
    pub(super) fn dns(&self, plan: &mut Plan) -> anyhow::Result<()> {
        let mut questions = *self;
        loop {
            let old_api = plan.answers.dns.as_ref().map(|dns| dns.api.clone());
            plan.answers.dns = questions.provider(plan)?;
            plan.zone = None;
            if plan.answers.dns.as_ref().map(|dns| &dns.api) != old_api.as_ref() {
                // A token goes only to the API for which it was typed.
                plan.token = None;
            }
            let Some(dns) = plan.answers.dns.clone() else { return Ok(()) };
            plan.names.clone_from(&dns.records);

            let typed = self.token(&plan.answers, &dns, plan.token.is_some())?;
            plan.token = typed.or(plan.token.take());

            let Err(why) = self.read_zone(plan)? else { break };
            if !self.ask.talks() {
                bail!("cannot read the zone at {}: {why}", dns.provider.title);
            }
            self.ask.say(&format!("it does not work: {why}"))?;
            if self.ask.confirm("--try", "Keep it all the same", false)? {
                break;
            }
            // Any of the answers may be the wrong one.
            questions = self.asking();
        }

        if let Some(dns) = plan.answers.dns.as_mut().filter(|dns| lacks_id(dns)) {
            dns.zone_id = self.zone_id(dns.provider, None)?;
        }
        Ok(())
    }

    /// All that the handler's section needs. The plan's present answers are the defaults.
    fn provider(&self, plan: &Plan) -> anyhow::Result<Option<Dns>> {
        let (args, old) = (self.args, plan.answers.dns.as_ref());
        let has_record = self.has_site() && plan.record.as_deref() != Some(NONE);
        if args.dns.is_none() && !(self.ask.talks() && has_record) {
            return Ok(None);
        }

        let text = format!("The DNS provider: {}, or none yet", Provider::names());
        let which = question("--dns", &text, &args.dns, Some(old.map_or("", |old| old.provider.name)));
        let read = |text: &str| if matches!(text, "" | NONE) { Ok(None) } else { Provider::find(text).map(Some) };
        let Some(provider) = self.ask.ask(which, read, |_| Ok(()))? else {
            if args.dns.is_none() {
                self.ask.warn([OTHER_PROVIDERS.to_owned()])?;
            }
            return Ok(None);
        };
        let old = old.filter(|old| old.provider.name == provider.name);

        let finds_id = provider.name == "cloudflare" && args.zone_id.is_none() && self.tries();
        // An API that takes an id may not notice a wrong name.
        let finds_zone = finds_id || provider.zone_id.is_none();
        let (zone, records) = if finds_zone { self.zone(plan)? } else { self.asking().zone(plan)? };
        let old_id = old.filter(|old| old.zone == zone).and_then(|old| old.zone_id.as_deref());
        let zone_id = if finds_id { Some(UNKNOWN_ID.to_owned()) } else { self.zone_id(provider, old_id)? };

        let mut key_id = old.and_then(|old| old.key_id.clone());
        if let Some(key) = provider.key_id {
            let which = question("--access-key-id", key.question, &args.access_key_id, key_id.as_deref());
            key_id = Some(self.more(which, dns::id)?);
        }

        let (api, target) = dns::api(provider, old.map_or(provider.api, |old| &old.api)).map_err(anyhow::Error::msg)?;
        let token_file = args.token_file.clone().or(old.map(|old| old.token_file.clone()));
        let token_file = token_file.unwrap_or_else(|| provider.token_file(&args.key));
        let dry_run = plan.answers.dns.as_ref().map_or(args.dns_dry_run == Some(Choice::Yes), |old| old.dry_run);
        let dns =
            Dns { provider, records, zone, zone_id, key_id, api, target, private: Vec::new(), token_file, dry_run };
        self.api(&plan.answers, &dns).map(Some)
    }

    /// The zone, and the full names in it.
    fn zone(&self, plan: &Plan) -> anyhow::Result<(String, Vec<String>)> {
        let record = plan.record.clone().or_else(|| joined(&plan.names));
        let record = question("--record", RECORD_QUESTION, &record, None);
        let (names, likely) = self.more(record, |text| dns::names(text, self.args.zone.as_deref()))?;

        let old = plan.answers.dns.as_ref().map(|dns| &dns.zone).filter(|zone| dns::zone_of(&names, zone).is_ok());
        let mut zone = question("--zone", "The site's DNS zone", &self.args.zone, Some(old.unwrap_or(&likely)));
        // In `example.co.uk www`, the meaning of `www` depends on the zone.
        let is_clear = names.iter().all(|name| name.contains('.')) || names.contains(&likely);
        if is_clear && dns::zone_of(&names, &likely).is_ok() {
            zone = self.proposed(zone);
        }
        self.more(zone, |text| dns::zone_of(&names, text))
    }

    fn zone_id(&self, provider: &Provider, default: Option<&str>) -> anyhow::Result<Option<String>> {
        let Some(place) = provider.zone_id else { return Ok(None) };
        let text = format!("The zone's id, {place}");
        self.more(question("--zone-id", &text, &self.args.zone_id, default), dns::id).map(Some)
    }

    /// Completes `dns` with the address of its API.
    fn api(&self, answers: &Answers, dns: &Dns) -> anyhow::Result<Dns> {
        let asked = dns.provider.api_question;
        let given = self.args.dns_api.clone().or_else(|| asked.is_none().then(|| dns.api.clone()));
        let read = |text: &str| {
            let (api, target) = dns::api(dns.provider, text)?;
            let private = if self.tries() { trial::private_addresses(&target) } else { Vec::new() };
            let dns = Dns { api, target, private, ..dns.clone() };
            answers.with(|it| it.dns = Some(dns.clone())).map(|_| dns)
        };
        let api = question("--dns-api", asked.unwrap_or("The URL of the API"), &given, Some(&dns.api));
        let dns = self.tried(api, read, |dns| match dns.access().allowance() {
            Some(warning) if dns.access().is_exposed() => Err(warning),
            _ => Ok(()),
        })?;

        self.ask.warn(dns.access().allowance().filter(|_| !dns.access().is_exposed()))?;
        Ok(dns)
    }

    /// A question that only a terminal is asked. Elsewhere its default counts, or it is an error.
    fn more<T>(&self, question: Question<'_>, read: impl Fn(&str) -> Result<T, String>) -> anyhow::Result<T> {
        self.tried(question, read, |_| Ok(()))
    }

    /// Like [`Self::more`], with a trial of the answer.
    fn tried<T>(
        &self,
        mut question: Question<'_>,
        read: impl Fn(&str) -> Result<T, String>,
        trial: impl Fn(&T) -> Result<(), String>,
    ) -> anyhow::Result<T> {
        if !self.ask.talks() {
            question.given = question.given.or_else(|| question.default.clone());
            if question.given.is_none() {
                anyhow::bail!(UsageError(format!(
                    "{} is missing, which --dns needs: {}",
                    question.flag, question.text
                )));
            }
        }
        self.ask.ask(question, read, trial)
    }

    /// The provider's token, if the operator types it now.
    fn token(&self, answers: &Answers, dns: &Dns, has_one: bool) -> anyhow::Result<Option<Zeroizing<String>>> {
        let Provider { title, token, expiry, .. } = dns.provider;
        let is_there = dns.token_file.exists();
        if self.ask.talks() {
            let place = if is_there { "Its file is there already:" } else { "It is kept in" };
            self.ask.say(&format!("For {title}, picored needs {token}\n{place} {}", dns.token_file.display()))?;
        }
        self.ask.warn(expiry.map(str::to_owned))?;
        if is_there || !self.ask.talks() {
            return Ok(None);
        }

        let otherwise = if has_one { "keep the last one" } else { "write that file later" };
        let without_chat = Answers { chat: None, ..answers.clone() };
        loop {
            let typed = self.ask.secret(&format!("Paste it here (it is not shown), or press Enter to {otherwise}"))?;
            if typed.is_empty() {
                return Ok(None);
            }
            match provider_trial::token(&without_chat, &typed)? {
                Ok(()) => return Ok(Some(typed)),
                Err(why) => self.ask.say(&why)?,
            }
        }
    }

    /// Finds the zone and reads the plan's names, as far as that is wanted and there is a token. The outer error ends `init`.
    pub(super) fn read_zone(&self, plan: &mut Plan) -> anyhow::Result<Result<(), String>> {
        plan.zone = None;
        let Some(dns) = &mut plan.answers.dns else { return Ok(Ok(())) };
        dns.records.clone_from(&plan.names);

        let token = plan.token.as_ref().map(|token| token.as_str());
        let has_token = token.is_some() || dns.token_file.exists();
        let reads = if self.ask.talks() { has_token && self.tries() } else { self.args.r#try == Some(Choice::Yes) };
        if reads && self.ask.talks() {
            self.ask.say("reading the zone, which takes some seconds and changes nothing ...")?;
        }

        let mut zones = dns::possible_zones(&dns.records, &dns.zone);
        if self.args.zone.is_some() || (dns.zone_id.is_some() && !lacks_id(dns)) {
            zones.truncate(1);
        }
        if lacks_id(dns) && has_token {
            match provider_trial::cloudflare_zone(dns, &zones, token) {
                Ok((zone, id)) => (dns.zone, dns.zone_id) = (zone, Some(id)),
                Err(error) => return Ok(Err(format!("{error:#}"))),
            }
            zones = vec![dns.zone.clone()];
        }
        if !reads || lacks_id(dns) {
            return Ok(Ok(()));
        }

        let zone = match provider_trial::read(&plan.answers, &zones, token)? {
            Ok(zone) => zone,
            Err(why) => return Ok(Err(why)),
        };
        if let Some(dns) = &mut plan.answers.dns {
            dns.zone.clone_from(&zone.name);
        }
        plan.zone = Some(zone);
        Ok(Ok(()))
    }
}

fn lacks_id(dns: &Dns) -> bool {
    dns.zone_id.as_deref() == Some(UNKNOWN_ID)
}

fn question<'q>(flag: &'q str, text: &'q str, given: &Option<String>, default: Option<&str>) -> Question<'q> {
    Question { flag, text, default: default.map(str::to_owned), given: given.clone() }
}
