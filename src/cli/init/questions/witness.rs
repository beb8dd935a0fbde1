//! The witness of two servers, for which `init` proposes the DNS provider's API.
//!
//! A server that cannot reach that API cannot write the record either, so it is the right test of whether a server is
//! online. An API on one of the two servers is no such test. Only the operator knows where a self-hosted API runs, so a
//! script gets just a hosted provider's.

use std::net::IpAddr;

use super::Questions;
use super::prompt::Question;
use crate::cli::common::arguments::UsageError;
use crate::cli::init::files::answers::{Answers, NONE, address_of, place, target};
use crate::cli::init::files::dns::Dns;
use crate::cli::init::probes::{own_address, trial};

pub(super) const RISK: &str =
    "If both reach the witness but not each other, each publishes itself, and visitors may switch between them.";
const EXPLANATION: &str = "\
One of two servers takes the other out of DNS only while it reaches a witness.
Choose an address outside both servers that accepts TCP connections, such as your hoster's gateway.
With none, a dead server stays in DNS, and `picored status` warns about that.";

impl Questions<'_> {
    /// Whether the witness gets an answer, from its flag or at a terminal.
    pub(super) fn asks_for_witness(&self, answers: &Answers) -> bool {
        self.args.witness.is_some() || (self.ask.talks() && answers.expect == Some(2) && answers.check.is_some())
    }

    /// Whether two servers will have a witness, unless the operator declines it.
    pub(super) fn offers_witness(&self, answers: &Answers) -> bool {
        self.asks_for_witness(answers) || (self.is_scripted_pair(answers) && hosted_api(answers).is_some())
    }

    fn is_scripted_pair(&self, answers: &Answers) -> bool {
        !self.ask.talks() && answers.check.is_some() && two_server_warning(answers).is_some()
    }

    /// Sets the witness for a script without `--witness`. Nobody reads a script's notes, so a pair that would not fail over
    /// is an error.
    fn witness_of_script(&self, answers: Answers) -> anyhow::Result<Answers> {
        if let Some(api) = hosted_api(&answers) {
            self.ask.warn([format!("the witness of two servers is {api}, unless you pass --witness none. {RISK}")])?;
            return answers.with(|it| it.witness = Some(api)).map_err(anyhow::Error::msg);
        }

        let remedy = match self.outside_api(&answers) {
            Some(api) => format!("pass --witness {api}, unless that runs on one of them"),
            None => "pass --witness HOST:PORT, with an address outside both that accepts TCP connections".to_owned(),
        };
        // Without --expect, more servers may follow.
        if answers.expect.is_none() {
            self.ask
                .warn(self.outside_api(&answers).map(|_| format!("if the site has two servers, {remedy}. {RISK}")))?;
            return Ok(answers);
        }

        let why = format!(
            "--witness is missing, so a dead one of the two servers would stay in DNS: {remedy}. To do without a witness, \
             pass --witness none"
        );
        Err(UsageError(why).into())
    }

    /// Proposes the witness, or asks for it.
    pub(super) fn witness(&self, answers: Answers) -> anyhow::Result<Answers> {
        if !self.asks_for_witness(&answers) {
            return if self.is_scripted_pair(&answers) { self.witness_of_script(answers) } else { Ok(answers) };
        }
        let proposal = || answers.witness.clone().or_else(|| self.outside_api(&answers));
        let mut question = self.proposed(Question {
            flag: "--witness",
            text: "The witness, HOST:PORT or none",
            default: self.args.witness.clone().or_else(proposal),
            given: self.args.witness.clone(),
        });
        if question.given.is_none() {
            self.ask.say(EXPLANATION)?;
            question.default.get_or_insert_default();
        }

        let read = |text: &str| {
            let witness = if matches!(text, "" | NONE) { None } else { Some(place(text, 443)?) };
            answers.with(|it| it.witness = witness)
        };
        let answers = self.ask.ask(question, read, |answers| match &answers.witness {
            Some(witness) if self.tries() => trial::reach(witness),
            _ => Ok(()),
        })?;
        self.ask.warn(two_server_warning(&answers))?;
        Ok(answers)
    }

    /// HOST:PORT of the DNS provider's API, unless that is known to be on one of the two servers.
    fn outside_api(&self, answers: &Answers) -> Option<String> {
        let dns = answers.dns.as_ref()?;
        let api = dns.host_and_port();
        let lookup = |name: &str| if self.tries() { trial::lookup(name) } else { Vec::new() };
        let (host, addresses) = resolve(&api, lookup)?;
        let seeds: Vec<_> = answers.seeds.iter().filter_map(|seed| resolve(seed, lookup)).collect();
        let is_seed = seeds.iter().any(|(name, own)| *name == host || own.iter().any(|it| addresses.contains(it)));
        let is_here = host.ends_with(".localhost")
            || addresses.iter().any(|address| address.is_loopback() || answers.publish.contains(address))
            || !own_address::local(&addresses).is_empty();
        // The site's names lead to the servers, whatever their addresses are now.
        (!is_seed && !is_here && !dns.records.contains(&host)).then_some(api)
    }
}

/// The warning of `picored check` for two servers that have no witness.
pub(super) fn two_server_warning(answers: &Answers) -> Option<String> {
    answers.config().ok()?.advice(None).map(str::to_owned)
}

/// HOST:PORT of the DNS provider's API, if a company runs it.
fn hosted_api(answers: &Answers) -> Option<String> {
    let api = answers.dns.as_ref().filter(|dns| !may_be_self_hosted(dns))?.host_and_port();

    // The default of a self-hosted program is on this machine.
    let is_here = address_of(&target(&api)?).is_some_and(|address| address.is_loopback());
    (!is_here).then_some(api)
}

pub(super) fn may_be_self_hosted(dns: &Dns) -> bool {
    dns.api != dns.provider.api
}

/// The host of HOST or HOST:PORT in one spelling, and its addresses.
fn resolve(place: &str, lookup: impl Fn(&str) -> Vec<IpAddr>) -> Option<(String, Vec<IpAddr>)> {
    let url = target(place)?;
    let host = url.host_str()?.trim_end_matches('.');
    let addresses = address_of(&url).map_or_else(|| lookup(host), |address| vec![address]);
    Some((host.to_owned(), addresses.iter().map(IpAddr::to_canonical).collect()))
}
