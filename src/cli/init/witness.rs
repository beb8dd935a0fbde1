//! The witness of two servers, for which `init` proposes the DNS provider's API.
//!
//! A server that cannot reach that API cannot write the record either, so it is the right test of whether a server is
//! online. An API on one of the two servers is no such test. Only an accepted plan or `--witness` sets a witness, never a default
//! of a script, because it lets one server change DNS alone.

use std::net::IpAddr;

use super::answers::{Answers, NONE, address_of, place, target};
use super::dns::Dns;
use super::prompt::Question;
use super::questions::Questions;
use super::{own_address, trial};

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

    /// Proposes the witness, or asks for it. A script only learns which one it could set.
    pub(super) fn witness(&self, answers: Answers) -> anyhow::Result<Answers> {
        if !self.asks_for_witness(&answers) {
            let api = two_server_warning(&answers).and_then(|_| self.outside_api(&answers));
            self.ask.warn(api.map(|(dns, api)| {
                let condition = if may_be_self_hosted(dns) { ", unless it runs on one of them" } else { "" };
                format!(
                    "the DNS provider can be the witness of two servers{condition}: add witness = \"{api}\" to [cluster] on \
                     both, or pass --witness {api} to init. {RISK}"
                )
            }))?;
            return Ok(answers);
        }
        let proposal = || answers.witness.clone().or_else(|| Some(self.outside_api(&answers)?.1));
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

    /// The record and HOST:PORT of its API, unless that is known to be on one of the two servers.
    fn outside_api<'a>(&self, answers: &'a Answers) -> Option<(&'a Dns, String)> {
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
        (!is_seed && !is_here && !dns.records.contains(&host)).then_some((dns, api))
    }
}

/// The warning of `picored check` for two servers that have no witness.
pub(super) fn two_server_warning(answers: &Answers) -> Option<String> {
    answers.config().ok()?.advice(None).map(str::to_owned)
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
