//! Root's half of refusing connections: the nftables table, and the reload of the web server.
//!
//! The built-in handler `refuse` decides when, and calls `picored refuse-connections` as an action. Its [`Order`] is not
//! trusted, and has nothing but addresses. The table, the ports, the lease and the units come from root's config, as
//! [`Settings`]. Nothing is stored outside the kernel, so a reboot or `nft flush ruleset` needs no repair.

mod caddy;
mod destination;
mod firewall;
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
        Order::On { published, exempt, may_reload } => refuse(settings, published, exempt, *may_reload),
        Order::Off => accept(settings),
    }
}

fn refuse(
    settings: &Settings,
    published: &BTreeSet<IpAddr>,
    exempt: &BTreeSet<IpAddr>,
    may_reload: bool,
) -> anyhow::Result<()> {
    let destinations = destination::resolve(published, &settings.local_addresses)?;
    let mut problems = destinations.problems;
    let Some(first) = destinations.addresses.first() else { bail!("{}", problems.join("; ")) };

    // The operator may also load another firewall while a refusal lasts.
    if let Err(error) =
        destinations.addresses.iter().try_for_each(|address| firewall::verify(settings, *address, exempt))
    {
        nft::run(&ruleset::deletion(&settings.table))?;
        return Err(error);
    }

    let is_renewal = nft::succeeds(&ruleset::query(&settings.table, *first));
    let ruleset = Ruleset { settings, refused: &destinations.addresses, exempt };
    nft::run(&ruleset.replacement())?;

    for unit in settings.units.iter().filter(|_| may_reload) {
        let step = if is_renewal { web_server::verify_reload } else { web_server::reload };
        problems.extend(step(unit, &settings.ports).err().map(|error| format!("{error:#}")));
    }

    if !problems.is_empty() {
        bail!("refusing new connections, but {}", problems.join("; "));
    }
    Ok(())
}

/// Deletes the table. The same transaction first creates all rules, which no packet ever meets. So the order at the
/// daemon's start finds a missing `nft`, an old kernel or a strict firewall long before a failure does.
fn accept(settings: &Settings) -> anyhow::Result<()> {
    let none = BTreeSet::new();
    let ruleset = Ruleset { settings, refused: &none, exempt: &none };

    nft::run(&(ruleset.replacement() + &ruleset::deletion(&settings.table)))?;
    firewall::verify_uplink(settings)
}
