//! Whether this server refuses new connections while its site fails.
//!
//! That hits every site on the same ports, and only the operator knows them all. So the question has no default, and a
//! script gets nothing without the flag.

use super::Questions;
use super::plan::Plan;
use crate::cli::common::arguments::UsageError;
use crate::cli::common::refusal::{WEB_PORTS, spoken};
use crate::cli::init::args::Choice;
use crate::cli::init::files::answers::{Answers, Check, is_url};
use crate::cli::init::probes::site::LOOPBACK;
use crate::cli::init::probes::{fast_checks, trial};

const FLAG: &str = "--refuse-connections";
const MAX_WELL_KNOWN_PORT: u16 = 1023;

/// The operator's choice.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(super) is_on: bool,
    /// The ports that the choice was made for.
    pub(super) ports: Vec<u16>,
}

impl Plan {
    /// Whether visitors will have another server to go to. A standby is never in DNS beside the active server.
    pub(crate) fn can_refuse(&self) -> bool {
        let Answers { check, dns, expect, .. } = &self.answers;
        check.is_some() && dns.is_some() && *expect != Some(1) && !self.has_local_data
    }

    /// The ports that the server will refuse, if any.
    pub(crate) fn refused_ports(&self) -> Option<&[u16]> {
        self.refusal.as_ref().filter(|refusal| refusal.is_on).map(|refusal| &refusal.ports[..])
    }
}

impl Questions<'_> {
    /// Brings the choice, and the pace of the checks that follows from it, up to date with the rest of the plan.
    pub(super) fn set_refusal(&self, plan: &mut Plan) -> anyhow::Result<()> {
        self.choose_refusal(plan)?;

        let gains =
            plan.refused_ports().is_some() && plan.can_refuse() && self.tries() && self.ask.needs_confirmation();
        let Some(check) = plan.answers.check.as_ref().filter(|_| gains) else {
            plan.answers.has_fast_checks = None;
            return Ok(());
        };
        if plan.answers.has_fast_checks.is_none() {
            plan.answers.has_fast_checks = Some(fast_checks::seem_harmless(check) && self.allows_fast_checks()?);
        }
        Ok(())
    }

    fn allows_fast_checks(&self) -> anyhow::Result<bool> {
        self.ask.say(
            "Visits are lost until the check has failed. Its page is quick, so picored could request it each second, which \
             about halves those losses. But a rate limit on that page would then make a working server fail its check.",
        )?;

        self.ask.confirm(FLAG, "Is that page free of any rate limit?", false)
    }

    /// An answer holds only for the ports that it was about.
    fn choose_refusal(&self, plan: &mut Plan) -> anyhow::Result<()> {
        let choice = self.args.refuse_connections;
        let Some(check) = &plan.answers.check else {
            if choice == Some(Choice::Yes) {
                return Err(UsageError(format!("{FLAG}: a server without the website has nothing to refuse")).into());
            }
            plan.refusal = None;
            return Ok(());
        };

        let found = self.site_ports(check, plan.answers.port);
        let is_in_doubt = found.is_none();
        let ports = found.unwrap_or(WEB_PORTS.to_vec());
        let is_answered = plan.refusal.as_ref().is_some_and(|refusal| refusal.ports == ports);
        plan.refusal = match choice {
            Some(choice) => Some(Refusal { is_on: choice == Choice::Yes, ports }),
            None if is_in_doubt || !plan.can_refuse() || !self.ask.needs_confirmation() => None,
            None if is_answered => return Ok(()),
            None => Some(Refusal { is_on: self.is_only_site(&ports)?, ports }),
        };

        if plan.refused_ports().is_some() && !plan.can_refuse() {
            self.ask.warn([format!("{FLAG} has no effect until picored has two servers in a DNS record at once")])?;
        }
        Ok(())
    }

    fn is_only_site(&self, ports: &[u16]) -> anyhow::Result<bool> {
        self.ask.say(
            "While the site fails here, this server can refuse new connections, so that visitors go to a working server \
             without waiting for DNS. Other sites on the same address and ports would be refused too. With yes, picored \
             does that, and needs the package nftables.",
        )?;

        self.ask.decide(FLAG, &format!("Is this site the only one on {} of this server? (yes or no)", spoken(ports)))
    }

    /// The ports to which the site's visitors connect. `None` if that is in doubt.
    fn site_ports(&self, check: &Check, answered: Option<u16>) -> Option<Vec<u16>> {
        let own_port = match check {
            _ if answered.is_some() => answered,
            Check::Site(check) => check.url.port(),
            // Such a check leads to the web server, or to the application behind it.
            Check::Given(text) if is_url(text) => None,
            Check::Given(place) => {
                let port = place.rsplit_once(':')?.1.parse().ok()?;
                // A high port may be that of a broker, or of an application behind a web server.
                if port > MAX_WELL_KNOWN_PORT && !self.runs_without_web_server(place) {
                    return None;
                }
                Some(port)
            }
        };

        Some(match own_port {
            Some(port) if !WEB_PORTS.contains(&port) => vec![port],
            _ => WEB_PORTS.to_vec(),
        })
    }

    fn runs_without_web_server(&self, place: &str) -> bool {
        let has_web_server = || WEB_PORTS.iter().any(|port| LOOPBACK.iter().any(|it| trial::listens(*it, *port)));
        self.tries() && trial::reach(place).is_ok() && !has_web_server()
    }
}
