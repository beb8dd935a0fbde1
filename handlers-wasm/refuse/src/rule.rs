//! At which of its addresses this server refuses connections. In any doubt it refuses at none.
//!
//! The rule is a function of plain data, and uses only the standard library. The simulator includes this file too, so its oracle
//! judges the code that runs on servers.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

/// The default checks show a recovery within this time.
const RECOVERY_SECONDS: u64 = 10;

/// An application that this server has.
pub(crate) struct App {
    pub(crate) name: String,
    pub(crate) own: OwnInstance,
    /// The other servers in all cached answers that lead here, or why there are none.
    pub(crate) cached_with: Result<Vec<Companion>, Obstacle>,
}

/// The application on this server.
pub(crate) struct OwnInstance {
    /// Published or not. They are unknown while no server of the application has anything to publish.
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// A verdict of observers does not count, because the site may work for everybody else.
    pub(crate) fails_own_check: bool,
    pub(crate) is_in_maintenance: bool,
    pub(crate) is_published: bool,
}

/// The application on another server.
pub(crate) struct Companion {
    pub(crate) addresses: BTreeSet<IpAddr>,
    pub(crate) is_healthy: bool,
    pub(crate) is_published: bool,
}

/// Why an application keeps an address open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    NotFailing,
    Unconfirmed,
    Published,
    Held,
    NotCached,
    Alone,
    NoAlternative,
}

#[derive(Debug)]
pub(crate) enum Decision {
    /// No check fails here.
    Idle,
    /// A check fails, but this application is in the way.
    Accept(String, Obstacle),
    Refuse(BTreeSet<IpAddr>),
}

/// The time from the start of a maintenance until the server is back in DNS.
///
/// A refusal then reloads no web server. The operator may be editing its config, or a deploy that has failed may have left half of
/// an edit there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Maintenance {
    /// No refusal begins before this second.
    pub(crate) waits_until: u64,
}

impl Maintenance {
    /// `before` is the result of the last call, and `now` the time in seconds.
    pub(crate) fn follow(before: Option<Self>, apps: &[App], is_refusing: bool, now: u64) -> Option<Self> {
        if !apps.iter().any(|app| app.own.is_in_maintenance) {
            let is_back = apps.iter().all(|app| app.own.is_published && !app.own.fails_own_check);
            return before.filter(|_| !is_back);
        }

        // The leader asks for a fresh check before it removes a failing server, but not before maintenance. So a failure
        // that the server brings along may be over already.
        let is_in_doubt = !is_refusing && apps.iter().any(|app| app.own.fails_own_check);
        before.or(Some(Self { waits_until: if is_in_doubt { now + RECOVERY_SECONDS } else { 0 } }))
    }
}

pub(crate) fn decide(apps: &[App], maintenance: Option<Maintenance>, now: u64) -> Decision {
    let mut addresses = BTreeSet::new();
    let mut decision = Decision::Idle;

    for failed in apps.iter().filter(|app| app.own.fails_own_check) {
        if maintenance.is_some_and(|it| now < it.waits_until) {
            return Decision::Accept(failed.name.clone(), Obstacle::Unconfirmed);
        }
        if failed.own.addresses.is_empty() {
            decision = Decision::Accept(failed.name.clone(), Obstacle::NoAlternative);
        }
        for &address in &failed.own.addresses {
            // A refusal hits all sites at an address, and one that is held or not checked yet may well work.
            let mut sharing = std::iter::once(failed).chain(apps.iter().filter(|app| app.may_use(address)));
            match sharing.find_map(|app| Some((app, app.obstacle(address)?))) {
                Some((app, obstacle)) => decision = Decision::Accept(app.name.clone(), obstacle),
                None => _ = addresses.insert(address),
            }
        }
    }

    if addresses.is_empty() { decision } else { Decision::Refuse(addresses) }
}

impl App {
    fn may_use(&self, address: IpAddr) -> bool {
        self.own.addresses.is_empty() || self.own.addresses.contains(&address)
    }

    fn obstacle(&self, address: IpAddr) -> Option<Obstacle> {
        if !self.own.fails_own_check {
            return Some(Obstacle::NotFailing);
        }
        if self.own.is_published {
            return Some(Obstacle::Published);
        }

        match &self.cached_with {
            Err(obstacle) => Some(*obstacle),
            Ok(companions) if companions.iter().any(|other| self.is_replaced_by(other, address)) => None,
            Ok(_) => Some(Obstacle::NoAlternative),
        }
    }

    /// Many visitors have no IPv6, so only IPv4 replaces IPv4. But nearly all who are refused over IPv6 go on over IPv4.
    fn is_replaced_by(&self, other: &Companion, address: IpAddr) -> bool {
        let mut addresses = other.addresses.difference(&self.own.addresses);
        other.is_healthy && other.is_published && addresses.any(|other| other.is_ipv4() || address.is_ipv6())
    }
}

/// Follows the application's name.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotFailing => "may use the same address, and its check does not fail",
            Self::Unconfirmed => "has only just entered maintenance, and may have recovered",
            Self::Published => "stays in DNS on this server",
            Self::Held => "is held by `picored hold`",
            Self::NotCached => "has no cached DNS answer that is known to lead here",
            Self::Alone => "has no other server that is known to be in all cached DNS answers",
            Self::NoAlternative => "works on no other server that its visitors can go to",
        })
    }
}
