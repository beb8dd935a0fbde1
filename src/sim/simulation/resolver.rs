//! The resolver that the nodes ask for the published names.
//!
//! A name that begins with that of an application has its addresses. Any other name has those of all applications.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use picored_core::node::Input;
use picored_core::types::lookup::LookupResult;
use picored_core::types::time::Instant;

use super::Simulation;
use crate::machine::Arrival;
use crate::provider;

/// How long a lookup takes.
const LOOKUP_TAKES: Duration = Duration::from_millis(5);

/// A caching resolver.
#[derive(Debug, Default)]
pub struct Resolver {
    /// The result of every lookup, whatever the zone has.
    pub forced: Option<LookupResult>,
    /// The cached addresses, and when they expire.
    pub cache: (Vec<IpAddr>, Instant),
    /// The same for the names of further applications.
    further: BTreeMap<String, (Vec<IpAddr>, Instant)>,
    /// How many lookups it has got.
    pub lookups: usize,
}

impl Simulation {
    /// Answers for the template's seed name. Tests answer for other names themselves.
    pub(super) fn look_up_seed(&mut self, machine: usize, name: String, port: u16) {
        self.network.traffic.lookups += 1;

        if self.template.seed_name.as_ref() == Some(&name) {
            let addresses = self.machines.iter().filter(|it| it.runs()).map(|it| it.address).collect();
            self.schedule_input(machine, LOOKUP_TAKES, Input::Resolved { name, port, addresses });
        }
    }

    pub(super) fn look_up_record(&mut self, machine: usize, name: String) {
        let apps = self.measures.records().keys();
        let owner = apps.clone().find(|app| name.split('.').next() == Some(app.as_str()));
        let is_further = owner.is_some() && owner != self.template.apps.first().map(|app| &app.name);

        let Resolver { forced, cache, further, lookups } = &mut self.resolver;
        let (addresses, expires) = if is_further { further.entry(name.clone()).or_default() } else { cache };
        *lookups += 1;
        if *expires <= self.now {
            let entries =
                apps.filter(|app| owner.is_none_or(|owner| owner == *app)).flat_map(|app| self.zone.entries(app));
            *addresses = entries.map(|(address, _)| *address).collect();
            *expires = self.now + self.template.handlers.first().map(provider::ttl).unwrap_or_default();
        }
        let cached = || LookupResult::Answer(addresses.iter().map(|it| (*it, expires.since(self.now))).collect());
        let input = Input::RecordLookedUp(name, forced.clone().unwrap_or_else(cached));
        let life = self.machines[machine].life;
        self.arrivals.push(self.now + LOOKUP_TAKES, Arrival::Told { machine, life, input: Box::new(input) });
    }
}
