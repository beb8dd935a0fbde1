//! The questions in their order. The first four may also be answered by a pipe; the others are asked only at a terminal.
//!
//! Each step reports the warnings about its own answer, so that they appear beside the question.

use std::net::IpAddr;

use picored_core::types::name::NodeName;
use zeroize::Zeroizing;

use super::answers::{Answers, GOOD_SIZE, NONE, seeds};
use super::dns::{self, Dns};
use super::prompt::{Asker, Question};
use super::providers::Provider;
use super::witness::two_server_warning;
use super::{Args, Choice, trial};
use crate::cli::usage::UsageError;
use crate::diagnostics::config_lint;

/// The question for `--record`.
pub(super) const RECORD_QUESTION: &str =
    "The name that visitors use, such as www.example.org (several with spaces between)";

/// Asks all questions that no flag answers.
pub(super) struct Questions<'a> {
    pub(super) args: &'a Args,
    pub(super) ask: &'a Asker,
}

/// The result of the questions about the provider's token.
#[derive(Default)]
pub(super) struct Token {
    /// The token, if it was typed now.
    pub(super) typed: Option<Zeroizing<String>>,
    /// The TTL of the existing record, if a trial has shown it.
    pub(super) old_ttl: Option<u32>,
    /// Whether the record exists, if a trial has shown it.
    pub(super) record_exists: Option<bool>,
}

impl Questions<'_> {
    /// The answers, which make a good config together.
    pub(super) fn answers(&self) -> anyhow::Result<Answers> {
        let args = self.args;
        let start = Answers {
            name: host_name(),
            publish: vec![IpAddr::from([127, 0, 0, 1])],
            publish_from: Vec::new(),
            seeds: Vec::new(),
            check: None,
            cluster: args.cluster.clone(),
            key: args.key.clone(),
            expect: args.expect,
            witness: None,
            has_small_node: false,
            dns: None,
            page: None,
            chat: None,
            operator: None,
        };
        start.config().map_err(|why| UsageError(format!("the flags make no good config: {why}")))?;
        let answers = self.name(&start)?;
        let record = self.record()?;
        let records = self.full_names(record.as_deref());
        let answers = self.publish(&answers, &records)?;
        let answers = self.seeds(&answers)?;
        let answers = self.check(&answers, &records)?;
        let answers = self.size(answers)?;
        let mut warnings = warnings(&answers, self.tries())?;
        if self.asks_for_witness(&answers) {
            // That question comes after the provider, which it proposes.
            let premature = two_server_warning(&Answers { expect: Some(2), seeds: Vec::new(), ..answers.clone() });
            warnings.retain(|warning| Some(warning) != premature.as_ref());
        }
        self.ask.warn(warnings)?;
        self.witness(self.dns(answers, &record)?)
    }

    /// Shows the [`warnings`] about these answers.
    pub(super) fn lint(&self, answers: &Answers, contacts: bool) -> anyhow::Result<()> {
        self.ask.warn(warnings(answers, contacts)?)
    }

    /// Whether the servers that the answers name may be contacted.
    pub(super) fn tries(&self) -> bool {
        self.args.r#try != Some(Choice::No)
    }

    fn name(&self, answers: &Answers) -> anyhow::Result<Answers> {
        let question = Question {
            flag: "--name",
            text: "This server's name, unique in the cluster",
            default: Some(answers.name.clone()),
            given: self.args.name.clone(),
        };
        let read = |text: &str| {
            let name = NodeName::new(text).map_err(|error| error.to_string())?;
            answers.with(|it| it.name = name.to_string())
        };
        self.ask.ask(question, read, |_| Ok(()))
    }

    fn seeds(&self, answers: &Answers) -> anyhow::Result<Answers> {
        let question = Question {
            flag: "--seed",
            text: "A server that runs picored already, by address or name (none if this is the first one)",
            default: Some(String::new()),
            given: joined(&self.args.seed),
        };
        let read = |text: &str| {
            let seeds = seeds(text)?;
            answers.with(|it| it.seeds = seeds)
        };
        // A script may set up the servers in any order.
        let tries = self.args.r#try.map_or(self.ask.talks(), |choice| choice == Choice::Yes);
        let answers = self.ask.ask(question, read, |answers| {
            let mut silent = answers.seeds.iter().filter(|_| tries).filter_map(|seed| trial::reach(seed).err());
            silent.next().map_or(Ok(()), |why| Err(format!("{why}. Its firewall must let TCP and UDP through")))
        })?;
        self.ask.warn((answers.publish.is_empty() && answers.seeds.is_empty()).then(|| {
            let word = answers.host();
            format!("this server's address may change: for {word} in the commands for other servers, use a name that follows it")
        }))?;
        Ok(answers)
    }

    /// How many nodes there will be.
    fn size(&self, mut answers: Answers) -> anyhow::Result<Answers> {
        if self.args.expect.is_none() && self.args.witness.is_none() && self.ask.talks() {
            let question = Question {
                flag: "--expect",
                text: "How many servers the site will have",
                default: Some(GOOD_SIZE.to_string()),
                given: None,
            };
            let read = |text: &str| {
                let expect = text.parse().map_err(|_| format!("`{text}` is not a number of servers"))?;
                answers.with(|it| it.expect = Some(expect))
            };
            answers = self.ask.ask(question, read, |_| Ok(()))?;
            if answers.expect == Some(2) && answers.check.is_some() && self.third_node()? {
                (answers.expect, answers.has_small_node) = (Some(GOOD_SIZE), true);
            }
        }
        Ok(answers)
    }

    fn third_node(&self) -> anyhow::Result<bool> {
        self.ask.say(
            "Two servers are enough. A small third one elsewhere, without the website, also decides between them\n\
             when they cannot reach each other. With yes, a dead server stays in DNS until that one runs.",
        )?;
        self.ask.confirm("--expect", "Will there be a third server", false)
    }

    fn dns(&self, answers: Answers, record: &Option<String>) -> anyhow::Result<Answers> {
        let args = self.args;
        let has_record = answers.check.is_some() && record.as_deref() != Some(NONE);
        if args.dns.is_none() && !(self.ask.talks() && has_record) {
            return Ok(answers);
        }
        let names = Provider::names();
        let which = Question {
            flag: "--dns",
            text: &format!("The DNS provider: {names}, or none yet"),
            default: Some(String::new()),
            given: args.dns.clone(),
        };
        let read = |text: &str| if matches!(text, "" | NONE) { Ok(None) } else { Provider::find(text).map(Some) };
        let Some(provider) = self.ask.ask(which, read, |_| Ok(()))? else { return Ok(answers) };
        let record = question("--record", RECORD_QUESTION, record);
        let (names, zone) = self.more(record, |text| dns::names(text, args.zone.as_deref()))?;
        let zone = Question { default: Some(zone), ..question("--zone", "The zone that has it", &args.zone) };
        let (zone, records) = self.more(zone, |text| dns::zone_of(&names, text))?;
        let zone_id = provider
            .zone_id
            .map(|place| self.more(question("--zone-id", &format!("The zone's id, {place}"), &args.zone_id), dns::id));
        let key_id = provider
            .key_id
            .map(|key| self.more(question("--access-key-id", key.question, &args.access_key_id), dns::id));
        let (zone_id, key_id) = (zone_id.transpose()?, key_id.transpose()?);
        let usual = Some(provider.api.to_owned());
        let given = args.dns_api.clone().or_else(|| usual.clone().filter(|_| provider.api_question.is_none()));
        let with_dns = |text: &str| {
            let (api, target) = dns::api(provider, text)?;
            let token_file = args.token_file.clone().unwrap_or_else(|| provider.token_file(&args.key));
            let (records, zone) = (records.clone(), zone.clone());
            let (zone_id, key_id) = (zone_id.clone(), key_id.clone());
            let private = if self.tries() { trial::private_addresses(&target) } else { Vec::new() };
            let dry_run = self.args.dns_dry_run == Some(Choice::Yes);
            let dns = Dns { provider, records, zone, zone_id, key_id, api, target, private, token_file, dry_run };
            answers.with(|it| it.dns = Some(dns))
        };
        let text = provider.api_question.unwrap_or("The URL of the API");
        let api = Question { flag: "--dns-api", text, default: usual, given };
        let answers = self.tried(api, with_dns, |answers| match &answers.dns {
            Some(dns) if dns.access().is_exposed() => dns.access().allowance().map_or(Ok(()), Err),
            _ => Ok(()),
        })?;
        self.ask.warn(
            answers.dns.iter().filter(|dns| !dns.access().is_exposed()).filter_map(|dns| dns.access().allowance()),
        )?;
        Ok(answers)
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

    /// Whether there is to be a status page.
    pub(super) fn page(&self) -> anyhow::Result<Option<bool>> {
        match self.args.web {
            Some(choice) => Ok(Some(choice == Choice::Yes)),
            None if self.ask.talks() => {
                let text = "Show a status page for browsers, which every user of this machine can read";
                self.ask.confirm("--web", text, false).map(Some)
            }
            None => Ok(None),
        }
    }

    /// Warns about the TTL of an existing record, and offers `dry_run` unless the record is known to be new. Only the first
    /// server decides, because all need the same section.
    pub(super) fn existing_record(&self, answers: &mut Answers, token: &Token) -> anyhow::Result<()> {
        let Some(dns) = &mut answers.dns else { return Ok(()) };
        // Later servers usually find the record that the first one wrote.
        let may_be_cached = token.record_exists.unwrap_or(answers.seeds.is_empty());
        self.ask.warn(may_be_cached.then(|| dns.cache_warning(token.old_ttl)))?;
        if self.args.dns_dry_run.is_none() && answers.seeds.is_empty() && token.record_exists != Some(false) {
            if !self.ask.talks() || token.record_exists.is_none() {
                return self.ask.warn([
                    "to see what picored would do to an existing record, add `dry_run = true` to its [[handler]] on every \
                     server before you start it".to_owned(),
                ]);
            }
            let text = "The record exists already. Only show what picored would write, without any failover yet";
            dns.dry_run = self.ask.confirm("--dns-dry-run", text, false)?;
        }
        self.ask.warn(dns.dry_run.then(||
            "picored writes no record yet. When `picored status` shows the changes that you expect, remove `dry_run = true` \
             from the config on every server, and run `picored reload` there".to_owned()
        ))
    }

    /// The provider's token, if the operator gives it now, after a trial if that is wanted.
    pub(super) fn token(&self, answers: &Answers) -> anyhow::Result<Token> {
        let Some(dns) = &answers.dns else { return Ok(Token::default()) };
        let (file, title) = (dns.token_file.display(), dns.provider.title);
        let is_there = dns.token_file.exists();
        if !self.ask.talks() {
            self.ask.warn(dns.provider.expiry.map(str::to_owned))?;
            if self.args.r#try != Some(Choice::Yes) {
                return Ok(Token::default());
            }
            let report =
                trial::dns(answers, None)?.map_err(|why| anyhow::anyhow!("the trial at {title} failed: {why}"))?;
            return Ok(Token { typed: None, old_ttl: report.ttl, record_exists: Some(report.exists) });
        }
        let place = if is_there { "Its file is there already:" } else { "It is kept in" };
        let expiry = dns.provider.expiry.map(|warning| format!("{warning}.\n")).unwrap_or_default();
        self.ask.say(&format!("For {title}, picored needs {}\n{expiry}{place} {file}", dns.provider.token))?;
        loop {
            let token = if is_there {
                None
            } else {
                let typed =
                    self.ask.secret("Paste it here (it is not shown), or press Enter to write that file later")?;
                if typed.is_empty() {
                    return Ok(Token::default());
                }
                if let Err(why) = trial::token(answers, &typed)? {
                    self.ask.say(&why)?;
                    continue;
                }
                Some(typed)
            };
            let wanted = match self.args.r#try {
                Some(choice) => choice == Choice::Yes,
                None => self.ask.confirm("--try", "Try it now? It reads the record and changes nothing", true)?,
            };
            if !wanted {
                return Ok(Token { typed: token, ..Token::default() });
            }
            self.ask.say("trying it, which takes some seconds ...")?;
            match trial::dns(answers, token.as_ref().map(|token| token.as_str()))? {
                Ok(report) => {
                    self.ask.say(&format!("it works. The first run would report: {}", report.text))?;
                    return Ok(Token { typed: token, old_ttl: report.ttl, record_exists: Some(report.exists) });
                }
                Err(why) => self.ask.say(&format!("it does not work: {why}"))?,
            }
            if is_there || self.ask.confirm("--try", "Keep it all the same", false)? {
                return Ok(Token { typed: token, ..Token::default() });
            }
        }
    }
}

/// What `picored check` would say about these answers. Only with `contacts` does it ask the check and the seeds.
fn warnings(answers: &Answers, contacts: bool) -> anyhow::Result<Vec<String>> {
    let config = answers.config().map_err(anyhow::Error::msg)?;
    Ok(if contacts { crate::cli::handler::doubts(&config) } else { config_lint::without_asking(&config, None) })
}

/// A question without a default.
fn question<'q>(flag: &'q str, text: &'q str, given: &Option<String>) -> Question<'q> {
    Question { flag, text, default: None, given: given.clone() }
}

/// The values of a repeated flag as one answer.
pub(super) fn joined(list: &[String]) -> Option<String> {
    (!list.is_empty()).then(|| list.join(" "))
}

/// This machine's name, if a node can have it.
fn host_name() -> String {
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy();
    let first = host.split('.').next().unwrap_or_default();
    NodeName::new(first).map_or_else(|_| "web1".into(), |name| name.to_string())
}
