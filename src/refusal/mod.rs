//! Root's half of refusing connections: the nftables table, and the reload of the web server.
//!
//! The built-in handler `refuse` decides when, and calls `picored refuse-connections` as an action. Its [`Order`] is not
//! trusted, and has nothing but addresses. The table, the ports, the lease and the units come from root's config, as
//! [`Settings`]. Nothing is stored outside the kernel, so a reboot or `nft flush ruleset` needs no repair.

mod destination;
mod nft;
mod order;
mod ruleset;
mod web_server;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::bail;

pub(crate) use self::order::Order;
use self::ruleset::Ruleset;
pub(crate) use self::ruleset::TableName;

/// What root's config fixes.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) table: TableName,
    pub(crate) ports: Vec<u16>,
    pub(crate) lease: Duration,
    /// The systemd units of the web servers that may be reloaded.
    pub(crate) units: Vec<String>,
    /// Where visitors arrive if no interface has the published address.
    pub(crate) local_addresses: Vec<IpAddr>,
}

/// Carries the order out, as far as that is possible. The error says what is missing.
pub(crate) fn carry_out(settings: &Settings, order: &Order) -> anyhow::Result<()> {
    match order {
        Order::On { published, exempt } => refuse(settings, published, exempt),
        Order::Off => accept(settings),
    }
}

fn refuse(settings: &Settings, published: &BTreeSet<IpAddr>, exempt: &BTreeSet<IpAddr>) -> anyhow::Result<()> {
    let destinations = destination::resolve(published, &settings.local_addresses)?;
    let mut problems = destinations.problems;
    let Some(first) = destinations.addresses.first() else { bail!("{}", problems.join("; ")) };

    let is_renewal = nft::succeeds(&ruleset::query(&settings.table, *first));
    let ruleset = Ruleset { settings, refused: &destinations.addresses, exempt };
    nft::run(&ruleset.replacement())?;

    for unit in &settings.units {
        let reloaded = if is_renewal { web_server::verify_reload(unit) } else { web_server::reload(unit) };
        problems.extend(reloaded.err().map(|error| format!("{error:#}")));
    }

    if !problems.is_empty() {
        bail!("refusing new connections, but {}", problems.join("; "));
    }
    Ok(())
}

/// Deletes the table. The same transaction first creates all rules, which no packet ever meets. So the order at the
/// daemon's start finds a missing `nft` or an old kernel long before a failure does.
fn accept(settings: &Settings) -> anyhow::Result<()> {
    let none = BTreeSet::new();
    let ruleset = Ruleset { settings, refused: &none, exempt: &none };

    nft::run(&(ruleset.replacement() + &ruleset::deletion(&settings.table)))
}
