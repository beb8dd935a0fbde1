//! The questions about the website: its name, this server's addresses for it, and its check.
//!
//! Their defaults come from what `site` finds on this server. An address or a check from a flag is written as given, and
//! at most gets a warning.

use std::net::{IpAddr, SocketAddr};

use url::{Host, Url};

use super::plan::Plan;
use super::prompt::Question;
use super::{Questions, RECORD_QUESTION, joined};
use crate::cli::init::files::answers::{self, Answers, Check, NONE, UNNAMED_CHECK, words};
use crate::cli::init::files::dns;
use crate::cli::init::probes::site::{self, LOOPBACK, Site};
use crate::cli::init::probes::{check_trial, own_address, trial};
use crate::sys::shell::shell_word;

/// The endings of names that visitors on the internet cannot use.
const LOCAL_DOMAINS: [&str; 6] = [".localhost", ".localdomain", ".local", ".internal", ".lan", ".home.arpa"];

impl Questions<'_> {
    /// The answer to `--record`. A terminal is asked now if the check depends on it, and may answer `none`.
    pub(super) fn record(&self) -> anyhow::Result<Option<String>> {
        let (args, given) = (self.args, joined(&self.args.record));
        if given.is_some()
            || !self.ask.talks()
            || args.check.is_some()
            || args.check_site.is_some()
            || args.app.is_some()
        {
            return Ok(given);
        }
        let is_optional = args.dns.as_deref().is_none_or(|dns| dns == NONE);
        let text = format!("{RECORD_QUESTION}{}", if is_optional { ", or none" } else { "" });
        let read = |text: &str| match text {
            NONE if is_optional => Ok(text.to_owned()),
            "" => Err("type the name in the website's address".to_owned()),
            _ => dns::names(text, args.zone.as_deref()).map(|_| text.to_owned()),
        };
        self.ask.ask(Question { flag: "--record", text: &text, default: None, given: None }, read, |_| Ok(())).map(Some)
    }

    /// The full names in the answer to `--record`. The questions about DNS report its mistakes.
    pub(super) fn full_names(&self, record: Option<&str>) -> Vec<String> {
        let zone = self.args.zone.as_deref();
        let Some(Ok((names, _))) = record.filter(|text| *text != NONE).map(|text| dns::names(text, zone)) else {
            return Vec::new();
        };
        match zone.map(|zone| dns::zone_of(&names, zone)) {
            Some(Ok((_, records))) => records,
            // The zone is not known yet.
            _ => names.into_iter().filter(|name| name.contains('.')).collect(),
        }
    }

    /// Finds this server's addresses. The site's names have the addresses `in_dns` today.
    pub(super) fn publish(&self, answers: &Answers, records: &[String], in_dns: &[IpAddr]) -> anyhow::Result<Answers> {
        if !self.args.publish.is_empty() {
            return self.ask_for_addresses(answers, records, None);
        }

        let own = self.proposed_addresses(records, in_dns)?;
        let default = Some(words(&own)).filter(|own| !own.is_empty());
        // Behind a NAT, a machine knows only its IPv6 address.
        let needs_ipv4 = in_dns.is_empty() || in_dns.iter().any(IpAddr::is_ipv4);
        let is_complete = own.iter().any(|address| address.is_ipv4() || !needs_ipv4);
        if is_complete || !self.ask.talks() {
            return self.ask_for_addresses(answers, records, default);
        }

        self.ask.say(
            "Found no public IPv4 address for the site on this machine. Give all addresses by which visitors reach it.\n\
             If an address changes, answer `auto` or the name of an interface.",
        )?;
        if !in_dns.is_empty() && self.args.seed.is_empty() {
            self.ask.say(&format!("Today the site has {}.", words(in_dns)))?;
        }
        self.asking().ask_for_addresses(answers, records, default)
    }

    pub(super) fn ask_for_addresses(
        &self,
        answers: &Answers,
        records: &[String],
        default: Option<String>,
    ) -> anyhow::Result<Answers> {
        let question = self.proposed(Question {
            flag: "--publish",
            text: "This server's public addresses, which visitors use (several with spaces between)",
            default,
            given: joined(&self.args.publish),
        });
        let read = |text: &str| {
            let publish = own_address::parse(text)?;
            answers.with(|it| (it.publish, it.publish_from) = publish)
        };
        let answers = self.ask.ask(question, read, |answers| self.try_addresses(&answers.publish, records))?;
        self.ask.warn(own_address::warning(&answers.publish))?;
        if self.ask.talks() && self.has_site() {
            // Only an application's addresses get warnings, and its check is asked for later.
            let check = Some(Check::Given(UNNAMED_CHECK.to_owned()));
            self.lint(&Answers { check, ..answers.of_good_size() }, false)?;
        }
        Ok(answers)
    }

    pub(super) fn has_site(&self) -> bool {
        self.args.check.as_deref() != Some(NONE)
    }

    /// This machine's addresses that the site has `in_dns`. A family that the site has only elsewhere gets this machine's
    /// public address. A site without IPv6 gets none, since nothing shows that visitors could use it.
    fn proposed_addresses(&self, records: &[String], in_dns: &[IpAddr]) -> anyhow::Result<Vec<IpAddr>> {
        let has_family = |all: &[IpAddr], address: &IpAddr| all.iter().any(|it| it.is_ipv4() == address.is_ipv4());
        let mut proposed = own_address::local(in_dns);
        proposed.retain(|address| !address.is_loopback() && !address.is_unspecified());

        let mut public = own_address::public();
        if public.len() > 1 && !in_dns.is_empty() {
            public.retain(|address| address.is_ipv4() || has_family(in_dns, address));
        }
        if public.iter().any(|address| !has_family(&proposed, address)) {
            let mut others = self.answering(public, records)?;
            others.retain(|address| !has_family(&proposed, address));
            proposed.extend(others);
        }

        proposed.sort();
        Ok(proposed)
    }

    /// Those of this machine's `own` addresses at which the site answers, or the first one if it answers at none.
    fn answering(&self, own: Vec<IpAddr>, records: &[String]) -> anyhow::Result<Vec<IpAddr>> {
        if own.len() < 2 || !self.tries() || !self.has_site() {
            return Ok(own);
        }
        let served = self.served_at(&own, records);
        let proposed = if served.is_empty() { own[..1].to_vec() } else { served };
        self.ask.warn(own.iter().filter(|address| !proposed.contains(address)).map(|address| {
            format!("{address} is left out, because the site does not answer there. When it does, add it to `publish`")
        }))?;
        Ok(proposed)
    }

    /// Fails if the site runs, but not at all of these addresses. An address of a NAT cannot be tried from here.
    fn try_addresses(&self, published: &[IpAddr], records: &[String]) -> Result<(), String> {
        let mut silent = own_address::local(published);
        if silent.is_empty() || !self.tries() || !self.has_site() {
            return Ok(());
        }
        let served = self.served_at(&silent, records);
        silent.retain(|address| !served.contains(address));
        // If the site is down altogether, the trial of the check says so.
        if silent.is_empty() || (served.is_empty() && self.site(records).served_at(&LOOPBACK).is_empty()) {
            return Ok(());
        }
        Err(format!("the site does not answer at {}: let the web server listen there", words(&silent)))
    }

    /// Those of this machine's `addresses` at which visitors get an answer: from the web server, or else at the port of
    /// `--check`. That port comes first for a TCP check, which may be about another service than a website.
    fn served_at(&self, addresses: &[IpAddr], records: &[String]) -> Vec<IpAddr> {
        let check = self.args.check.as_deref().unwrap_or_default();
        let port = answers::target(check).and_then(|url| url.port_or_known_default());
        let at_port = || -> Vec<_> {
            addresses.iter().copied().filter(|it| port.is_some_and(|port| trial::listens(*it, port))).collect()
        };
        let found = if answers::is_url(check) { Vec::new() } else { at_port() };
        let found = if found.is_empty() { self.site(records).served_at(addresses) } else { found };
        if found.is_empty() && answers::is_url(check) { at_port() } else { found }
    }

    /// The site as far as the flags and the names tell.
    fn site(&self, records: &[String]) -> Site {
        match self.args.check_site.as_deref().map(site_url) {
            Some(Ok(url)) => Site::at(url, records),
            _ => Site::named(records),
        }
    }

    /// Finds the check, unless `answers` has one. A terminal is asked if the proposed check is no good.
    pub(super) fn check(&self, answers: &Answers, records: &[String]) -> anyhow::Result<Answers> {
        let args = self.args;
        let given = args.check_site.clone().or_else(|| args.check.clone());
        let proposed = match &answers.check {
            Some(check) => check.clone(),
            None if given.is_none() && !records.is_empty() => self.find_check(&Site::named(records), answers),
            None => Check::Given(UNNAMED_CHECK.to_owned()),
        };
        let read = |text: &str| {
            let check = match text == proposed.answer() && given.is_none() {
                true => Some(proposed.clone()),
                false => self.read_check(text, answers, records)?,
            };
            let mut answers = answers.with(|it| {
                it.check = check;
                it.timeout = None;
                it.has_fast_checks = None;
                it.greeting = None;
            })?;
            let verdict = if self.tries() { check_trial::run(&mut answers) } else { Ok(()) };
            Ok::<_, String>((answers, verdict))
        };

        let mut shown = None;
        if self.proposes && given.is_none() && !records.is_empty() {
            self.ask.record_choice();
            let (answers, verdict) = read(proposed.answer()).map_err(anyhow::Error::msg)?;
            let Err(why) = verdict else { return self.warn_of_check(&answers, records).map(|()| answers) };
            self.ask.say(&format!("{why}. Press Enter to keep this check, or give another one."))?;
            shown = Some(proposed.answer());
        }

        let question = Question {
            flag: if args.check_site.is_some() { "--check-site" } else { "--check" },
            text: "What tells whether the website works: a URL, or HOST:PORT",
            default: Some(proposed.answer().to_owned()),
            given: given.clone(),
        };
        let (answers, _) = self.ask.ask(question, read, |(answers, verdict)| {
            if answers.check.as_ref().map(Check::answer) == shown { Ok(()) } else { verdict.clone() }
        })?;
        self.warn_of_check(&answers, records)?;
        Ok(answers)
    }

    pub(super) fn find_check(&self, site: &Site, answers: &Answers) -> Check {
        Check::Site(if self.tries() { site.check(&own_address::local(&answers.publish)) } else { site.untried() })
    }

    fn read_check(&self, text: &str, answers: &Answers, records: &[String]) -> Result<Option<Check>, String> {
        if self.args.check_site.is_some() {
            return Ok(Some(self.find_check(&Site::at(site_url(text)?, records), answers)));
        }

        let Some(text) = answers::check(text)? else { return Ok(None) };
        Ok(Some(match meaning(&text, records, self.ask.talks()) {
            _ if self.args.check.is_some() => Check::Given(text),
            Meaning::Site(url) => self.find_check(&Site::at(url, records), answers),
            Meaning::Port(port) => Check::Given(SocketAddr::new(LOOPBACK[0], port).to_string()),
            Meaning::Literal => Check::Given(text),
        }))
    }

    /// Warns of each name whose application the check may not see.
    pub(super) fn warn_of_other_sites(&self, plan: &Plan) -> anyhow::Result<()> {
        let Some(Check::Site(check)) = plan.answers.check.as_ref().filter(|_| self.tries()) else { return Ok(()) };
        let checked = check.url.host_str().unwrap_or_default();
        // A single record may be only the target of the site's CNAME.
        if plan.names.len() < 2 {
            return Ok(());
        }

        for name in &plan.names {
            if name.starts_with('*') || site::covers(&[checked.to_owned()], name) || !check.shows_another_page(name) {
                continue;
            }

            self.ask.warn([format!(
                "{name} shows another page than {checked}, and nothing checks it. If it has an application of its own, \
                 leave that name out here, and follow \"Add a second site\": `picored help operations.add-a-second-site`"
            )])?;
        }
        Ok(())
    }

    fn warn_of_check(&self, answers: &Answers, records: &[String]) -> anyhow::Result<()> {
        let Some(check) = &answers.check else { return Ok(()) };
        self.ask.warn(self.check_warning(check, records))?;

        let mut contacts = self.tries();
        if let Check::Site(site) = check {
            self.ask.warn(site.remark().map(str::to_owned))?;
            // The trial has reported a redirect that is not followed.
            contacts &= site.follows_redirects;
        }
        self.lint(&answers.of_good_size(), contacts)
    }

    /// A warning if the check may test another server or another site.
    fn check_warning(&self, check: &Check, records: &[String]) -> Option<String> {
        let text = match check {
            Check::Site(check) if check.address.is_loopback() => return None,
            Check::Site(check) => {
                return Some(format!(
                    "the web server does not have the site on loopback, so the check has this server's address {}. `picored \
                     join-script` replaces it for each new server: do the same if you copy the config in another way",
                    check.address
                ));
            }
            Check::Given(text) => text,
        };
        let remedy = match meaning(text, records, false) {
            Meaning::Site(url) => format!("write --check-site {}", shell_word(url.as_str())),
            Meaning::Port(port) => format!("write --check {}", SocketAddr::new(LOOPBACK[0], port)),
            Meaning::Literal => {
                let url = Url::parse(text).ok().filter(|url| url.port().is_none() && !records.is_empty())?;
                let address = *own_address::local(&[answers::address_of(&url)?]).first()?;
                return (self.tries() && Site::named(records).is_missed_by(&url, address)).then(|| {
                    format!(
                        "{text} is another site than {} on this server, so the check may pass while the website is down. \
                         Without --check, init writes a check for that name",
                        records[0]
                    )
                });
            }
        };
        Some(format!(
            "the name in {text} may lead to another server, so the check may pass while this one is down. To check this \
             server, {remedy}"
        ))
    }
}

/// What somebody means by an answer to the question for the check.
#[derive(Debug, PartialEq, Eq)]
enum Meaning {
    /// This server's copy of a public URL.
    Site(Url),
    /// This server's port of a published name.
    Port(u16),
    /// Just what it says.
    Literal,
}

/// With `adds_name`, a URL of the web server on loopback means that page of the site, and not of the default site.
fn meaning(text: &str, records: &[String], adds_name: bool) -> Meaning {
    let Some(mut url) = answers::target(text) else { return Meaning::Literal };
    let is_published = url.domain().is_some_and(|name| site::covers(records, name));
    if !answers::is_url(text) {
        return url.port().filter(|_| is_published).map_or(Meaning::Literal, Meaning::Port);
    }
    url.set_fragment(None);
    // A web server for visitors has the usual port. Any other is probably the application's own.
    let is_for_visitors = url.port().is_none();
    let is_public = |name: &str| name.contains('.') && !LOCAL_DOMAINS.iter().any(|end| name.ends_with(end));
    if is_published || (is_for_visitors && url.domain().is_some_and(is_public)) {
        return Meaning::Site(url);
    }
    let is_loopback = answers::address_of(&url).is_some_and(|address| address.is_loopback());
    let named = Site::named(records).untried().url;
    match adds_name && is_for_visitors && is_loopback && !records.is_empty() && url.set_host(named.host_str()).is_ok() {
        true => Meaning::Site(url),
        false => Meaning::Literal,
    }
}

/// The answer to `--check-site`.
fn site_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| answers::is_url(text) && matches!(url.host(), Some(Host::Domain(_))));
    url.ok_or_else(|| format!("`{text}` is not a URL with the site's name, such as https://www.example.org/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_name_means_this_server_and_an_applications_own_port_stays() {
        let site = |url: &str| Meaning::Site(url.parse().unwrap());
        let records = ["www.example.org".to_owned()];
        for (text, expected) in [
            ("https://WWW.example.org/a?b#c", site("https://www.example.org/a?b")),
            ("http://example.org:8080", site("http://example.org:8080/")),
            ("https://shop.example.net", site("https://shop.example.net/")),
            ("http://127.0.0.1:80/health", site("http://www.example.org/health")),
            ("https://localhost/", site("https://www.example.org/")),
            ("www.example.org:80", Meaning::Port(80)),
            ("WWW.example.org:25", Meaning::Port(25)),
            ("http://127.0.0.1:8080/health", Meaning::Literal),
            ("http://172.17.0.2/", Meaning::Literal),
            ("http://app/", Meaning::Literal),
            ("http://app.internal/", Meaning::Literal),
            ("http://web1.example.org:8080/", Meaning::Literal),
            ("db.example.org:5432", Meaning::Literal),
        ] {
            assert_eq!(meaning(text, &records, true), expected, "{text}");
        }
        assert_eq!(meaning("http://127.0.0.1/", &records, false), Meaning::Literal);
        assert_eq!(meaning("http://127.0.0.1/", &[], true), Meaning::Literal);
    }
}
