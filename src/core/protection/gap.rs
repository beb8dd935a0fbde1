//! The reasons why an application is not protected, each with its words and its remedy.

use super::MAX_NAMES;
use crate::boundary::effect::Doubt;
use crate::cluster::known::Known;
use crate::governor::Gate;
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::status::{ProblemKind, Protection};
use crate::types::text::list;

/// Why a server is away on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Absence {
    Stopped,
    Rebooting,
    Starting,
    Maintenance,
}

/// The most serious reason comes first. A `server` is the one whose failure would be missed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gap<'a> {
    NoMajority,
    NoneHealthy,
    FailedUpdates(Option<HandlerName>),
    /// No majority would be left.
    LastMajority {
        running: usize,
        size: usize,
    },
    /// The other servers that the config expects have never joined.
    FirstServer(&'a NodeName),
    /// No healthy server would be left.
    NoSpare(&'a NodeName),
    /// The config does not say what the survivor of two servers does.
    TwoServers {
        server: &'a NodeName,
        survivor: &'a NodeName,
    },
    SilentWitness {
        server: &'a NodeName,
        survivor: &'a NodeName,
    },
    WitnessOnPeer {
        server: &'a NodeName,
        survivor: &'a NodeName,
    },
    /// A publisher writes to an address of `server`.
    ProviderOnServer {
        server: &'a NodeName,
        handler: Option<HandlerName>,
    },
    /// A publisher does not subscribe to the runs that a failover needs.
    MissedRuns(Option<HandlerName>),
    NoWriter {
        server: &'a NodeName,
        handler: Option<HandlerName>,
        is_only_one: bool,
    },
    /// Only servers without IPv4 would be left.
    NoIpv4Spare(&'a NodeName),
    Gate(&'a NodeName, Gate),
    FewObservers(&'a NodeName),
    NoPublisher,
    /// The application only reports on a standby.
    StandbyCheck(StandbyCheck),
    OneServer(&'a NodeName),
    /// The survivor has `two_node = "hold"`.
    Hold {
        server: &'a NodeName,
        survivor: &'a NodeName,
    },
    Planned(&'a NodeName, Absence),
    /// An operator holds the server.
    Held(&'a NodeName),
    /// The other one of two servers is silent, but its site answers.
    OnlySite(&'a NodeName),
    /// The check of a standby's copy fails on this server.
    FailedCopy(&'a NodeName),
    /// The same for its saved pages.
    FailedPages(&'a NodeName),
    /// The node state of the survivor of two servers has not arrived.
    UnknownRule(&'a NodeName),
    /// No run of a publisher has succeeded yet.
    Unconfirmed(Option<HandlerName>),
    /// The provider has refused a publisher's last change.
    Unproven(Option<HandlerName>),
    /// The last run or dry run of a publisher has not succeeded on any other server.
    Unverified(&'a NodeName, Option<HandlerName>),
    /// A publisher has no dry runs, and has not run on a second server.
    Unverifiable(Option<HandlerName>),
    /// A publisher writes to the loopback address of whichever server runs it.
    LocalProvider(Option<HandlerName>),
    Doubt(Doubt),
}

/// An application that the standby's recipes add, and that has no visitors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StandbyCheck {
    Copy,
    Pages,
    Primary,
}

impl StandbyCheck {
    const fn text(self) -> &'static str {
        match self {
            Self::Copy => "the check of the standby's copy: `sudo standby status` has the details",
            Self::Pages => "the check of the saved pages: `sudo standby-pages status` has the details",
            Self::Primary => "the check that passes only on the server that accepts writes",
        }
    }
}

fn describe(handler: &Option<HandlerName>) -> String {
    handler.as_ref().map_or_else(|| "its publisher".to_owned(), |name| format!("the handler {name}"))
}

impl Gap<'_> {
    pub(super) const fn state(&self) -> Protection {
        match self {
            Self::NoPublisher | Self::StandbyCheck(_) | Self::OneServer(_) | Self::Hold { .. } => Protection::ByChoice,
            Self::Planned(..) | Self::Held(_) => Protection::PlannedWork,
            Self::OnlySite(_)
            | Self::FailedCopy(_)
            | Self::FailedPages(_)
            | Self::UnknownRule(_)
            | Self::Unconfirmed(_)
            | Self::Unproven(_)
            | Self::Unverified(..)
            | Self::Unverifiable(_)
            | Self::LocalProvider(_)
            | Self::Doubt(_) => Protection::Unknown,
            _ => Protection::Unprotected,
        }
    }

    /// Whether it is a failure itself, with a critical problem and an incident of its own.
    pub(super) const fn has_own_notice(&self) -> bool {
        matches!(self, Self::NoMajority | Self::NoneHealthy | Self::FailedUpdates(_))
    }

    /// Whether the return of failed servers might end it.
    pub(super) const fn may_follow_from_a_failure(&self) -> bool {
        !matches!(
            self,
            Self::TwoServers { .. }
                | Self::SilentWitness { .. }
                | Self::WitnessOnPeer { .. }
                | Self::ProviderOnServer { .. }
                | Self::MissedRuns(_)
        )
    }

    /// The kind and the subject of its problem, unless another problem reports it.
    pub(super) fn kind(&self, known: &Known, app: &AppName) -> Option<(ProblemKind, String)> {
        Some(match self {
            _ if self.has_own_notice() => return None,
            Self::StandbyCheck(_) => return None,
            Self::Unproven(_)
            | Self::Doubt(Doubt::Unresolved(_) | Doubt::StillServed(_) | Doubt::Drill | Doubt::BlindCheck) => {
                return None;
            }
            Self::LastMajority { .. } => (ProblemKind::LastMajority, known.settings.cluster.to_string()),
            Self::NoWriter { handler: Some(handler), is_only_one: true, .. } => {
                (ProblemKind::OneHandler, handler.to_string())
            }
            _ if self.state() == Protection::Unprotected => (ProblemKind::Unprotected, app.to_string()),
            _ => (ProblemKind::Protection, app.to_string()),
        })
    }

    /// The rest of a sentence that starts with "www is". `place` is where visitors find a server.
    pub(super) fn text(&self, place: &str) -> String {
        let stays = |server: &NodeName| format!("if {server} dies, it stays {place}");
        let reason = match self {
            Self::NoMajority => "this server sees no majority".to_owned(),
            Self::NoneHealthy => "no server is healthy".to_owned(),
            Self::FailedUpdates(handler) => format!("{} fails", describe(handler)),
            Self::LastMajority { running, size } => {
                format!("only {running} of {size} servers are there, so if one more dies, it stays {place}")
            }
            Self::FirstServer(server) => {
                format!("only {server} has it, and the other expected servers have not joined")
            }
            Self::NoSpare(server) => format!("if {server} fails, no healthy server is left"),
            Self::TwoServers { server, survivor } => {
                format!("{}, because {survivor} alone is no majority", stays(server))
            }
            Self::SilentWitness { server, survivor } => {
                format!("{}, because {survivor} does not reach its witness", stays(server))
            }
            Self::WitnessOnPeer { server, survivor } => {
                format!("{}, because the witness of {survivor} is on {server}", stays(server))
            }
            Self::ProviderOnServer { server, handler } => {
                format!("{}, because {} sends its updates to {server}", stays(server), describe(handler))
            }
            Self::LocalProvider(handler) => format!(
                "{} sends its updates to the server that it runs on. Failover works only if every server passes them on to \
                 all name servers, also while another one is down",
                describe(handler)
            ),
            Self::MissedRuns(handler) => format!("{} does not run after each failure", describe(handler)),
            Self::Unverified(server, handler) => {
                format!("the last run or dry run of {} has succeeded on no server but {server}", describe(handler))
            }
            Self::Unverifiable(handler) => {
                format!("no second server has shown that {} reaches its provider", describe(handler))
            }
            Self::Unproven(handler) => format!("the provider has refused the last change of {}", describe(handler)),
            Self::NoIpv4Spare(server) => format!("if {server} fails, no server with an IPv4 address takes over"),
            Self::Doubt(Doubt::Foreign(name, address)) => format!("{name} has {address}, which picored never removes"),
            Self::Doubt(Doubt::ForeignRecord(name, kind)) => {
                format!("{name} has a record of type {kind}, whose addresses picored never removes")
            }
            Self::Doubt(Doubt::Stray(name, address)) => {
                format!("{name} resolves to {address}, which picored has not written")
            }
            Self::Doubt(Doubt::Unresolved(name)) => format!("{name} resolves to no address"),
            Self::Doubt(Doubt::StillServed(name)) => format!("the last removal from {name} had no effect"),
            Self::Doubt(Doubt::Redirect(host)) => format!("this server's check gets only a redirect to {host}"),
            Self::Doubt(Doubt::Drill) => "a drill of this server has failed".to_owned(),
            Self::Doubt(Doubt::BlindCheck) => {
                "a drill has shown that this server's check can miss a failure".to_owned()
            }
            Self::Doubt(Doubt::DrillFinding(server)) => format!("{server} still has a warning from a failed drill"),
            Self::Doubt(Doubt::Difference(seen)) => format!("in a drill, {seen}"),
            Self::Doubt(Doubt::Check) => "this server's check may pass while the site is down".to_owned(),
            Self::Doubt(Doubt::Address(server)) => format!("a test visit has not found the site on {server}"),
            Self::NoWriter { server, handler, is_only_one } => {
                let verb = if *is_only_one { "has" } else { "can run" };
                format!("{}, because no other server {verb} {}", stays(server), describe(handler))
            }
            Self::Gate(server, gate) => format!("if {server} fails, it stays {place}, because {}", gate.reason()),
            Self::FewObservers(server) => {
                format!(
                    "if visitors cannot reach {server}, it stays {place}, because fewer than two servers observe it"
                )
            }
            Self::StandbyCheck(check) => return check.text().to_owned(),
            Self::NoPublisher => "no handler publishes it".to_owned(),
            Self::OneServer(server) => format!("only {server} has it"),
            Self::Hold { server, survivor } => {
                format!("{}, because {survivor} has two_node = \"hold\"", stays(server))
            }
            Self::Planned(server, Absence::Stopped) => format!("{server} is stopped"),
            Self::Planned(server, Absence::Rebooting) => format!("{server} reboots"),
            Self::Planned(server, Absence::Starting) => format!("{server} is starting"),
            Self::Planned(server, Absence::Maintenance) => format!("{server} is in maintenance"),
            Self::Held(server) => format!("an operator holds {server}"),
            Self::FailedCopy(server) => format!("the check of the standby's copy fails on {server}"),
            Self::FailedPages(server) => format!("the check of the saved pages fails on {server}"),
            Self::OnlySite(server) => format!("picored on {server} does not answer"),
            Self::UnknownRule(server) => format!("{server} has not said yet whether it may act alone"),
            Self::Unconfirmed(handler) => format!("no run of {} has succeeded yet", describe(handler)),
        };
        let answer = match self.state() {
            Protection::ByChoice => "not protected, as configured",
            Protection::PlannedWork => "not protected for now",
            Protection::Unknown => "possibly unprotected",
            _ => "not protected",
        };
        format!("{answer}: {reason}")
    }

    /// What to do, given the servers that are `missing`.
    pub(super) fn remedy(&self, missing: &[&NodeName]) -> String {
        let repair = || {
            let names: Vec<_> = missing.iter().map(|name| name.as_str()).collect();
            let pronoun = if names.len() == 1 { "it is" } else { "they are" };
            format!(
                "Repair {}. If {pronoun} gone for good, run `picored forget {}`.",
                list(&names, MAX_NAMES),
                names.join(" ")
            )
        };
        match self {
            Self::LastMajority { .. } | Self::NoSpare(_) | Self::FewObservers(_) if !missing.is_empty() => repair(),
            Self::LastMajority { .. } | Self::FirstServer(_) => {
                "Set up the other servers. If there are no more, lower `expect`, remove their addresses from `seeds`, and \
                 run `picored reload`."
                    .to_owned()
            }
            Self::NoIpv4Spare(_) => {
                "Many visitors have no IPv6. Repair a server that has IPv4, or add an IPv4 address to `publish` on the \
                 server that would take over."
                    .to_owned()
            }
            Self::Doubt(Doubt::Foreign(..)) => {
                "If one of your servers has that address, add it to `publish` there. Otherwise delete it at the provider."
                    .to_owned()
            }
            Self::Doubt(Doubt::ForeignRecord(..)) => "Delete that record at the provider.".to_owned(),
            Self::Doubt(Doubt::Stray(name, _)) => format!(
                "If that lasts longer than the old TTL, check with `dig +trace {name}` that the domain is delegated to the \
                 provider that picored updates. If visitors get other answers than this server, set `resolver` in [cluster]."
            ),
            Self::Doubt(Doubt::Redirect(_)) => "Check a URL that the application itself answers, such as its own port.".to_owned(),
            Self::Doubt(Doubt::DrillFinding(server)) => format!("See `picored status` on {server}."),
            Self::Doubt(Doubt::Difference(_)) => {
                "Unless that is on purpose, correct it, and repeat `picored drill`.".to_owned()
            }
            Self::FailedCopy(server) => format!("`sudo standby status` on {server} says why. If the active server is at fault, see `picored help takeover`."),
            Self::FailedPages(server) => format!("`sudo standby-pages status` on {server} says why."),
            Self::NoSpare(_) | Self::Gate(..) => "Repair the other servers.".to_owned(),
            Self::TwoServers { .. } => {
                "Add a third server, which needs no site. Or set `witness = \"HOST:PORT\"` in [cluster] on both servers, \
                 with an address that each reaches without the other, and run `picored reload`. To accept the risk, set \
                 `two_node = \"hold\"` instead."
                    .to_owned()
            }
            Self::SilentWitness { survivor, .. } => format!("Check `witness` in [cluster] on {survivor}, and the way to it."),
            Self::WitnessOnPeer { .. } => {
                "Set `witness` in [cluster] to an address outside both servers, and run `picored reload`.".to_owned()
            }
            Self::ProviderOnServer { .. } => {
                "Move the zone's primary name server to a machine that does not serve the site, or to a DNS provider.".to_owned()
            }
            Self::MissedRuns(_) => "Add \"reconcile\" to its `on`. Then push the config: see `picored help push`.".to_owned(),
            Self::NoWriter { is_only_one: true, .. } => {
                "Give a second server the same [[handler]] section and token, and run `picored reload` there.".to_owned()
            }
            Self::NoWriter { .. } => {
                "The other servers need the same [[handler]] section, and a token that works. `picored status` there says \
                 what is missing."
                    .to_owned()
            }
            Self::FewObservers(_) => {
                "Set `observers = 2` or more, and `observe`, in this [[app]] on three servers. On a server without the \
                 site, leave out `publish` and `check`. Or remove `observers` and `observe`."
                    .to_owned()
            }
            _ => String::new(),
        }
    }
}
