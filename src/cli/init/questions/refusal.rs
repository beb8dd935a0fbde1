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
    /// Brings the choice up to date with the rest of the plan. An answer holds only for the ports that it was about.
    pub(super) fn set_refusal(&self, plan: &mut Plan) -> anyhow::Result<()> {
        let choice = self.args.refuse_connections;
        let Some(check) = &plan.answers.check else {
            if choice == Some(Choice::Yes) {
                return Err(UsageError(format!("{FLAG}: a server without the website has nothing to refuse")).into());
            }
            plan.refusal = None;
            return Ok(());
        };

        let ports = site_ports(check);
        let is_answered = plan.refusal.as_ref().is_some_and(|refusal| refusal.ports == ports);
        plan.refusal = match choice {
            Some(choice) => Some(Refusal { is_on: choice == Choice::Yes, ports }),
            None if !plan.can_refuse() || !self.ask.needs_confirmation() => None,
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
}

/// The ports to which the site's visitors connect.
fn site_ports(check: &Check) -> Vec<u16> {
    let own_port = match check {
        Check::Site(check) => check.url.port(),
        // Such a check usually leads to the application behind the web server, unless it is for a service such as mail.
        Check::Given(text) if is_url(text) => None,
        Check::Given(place) => {
            let port = place.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
            port.filter(|port| *port <= MAX_WELL_KNOWN_PORT)
        }
    };

    match own_port {
        Some(port) if !WEB_PORTS.contains(&port) => vec![port],
        _ => WEB_PORTS.to_vec(),
    }
}
