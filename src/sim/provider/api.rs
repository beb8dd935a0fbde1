//! The kinds of API that a provider may have, and the requests that a handler sends to each.
//!
//! Most providers change one address in each request, so the requests of two runs can interleave, and each run acts on a listing
//! that may be outdated. `simulation/requests.rs` sends them. They follow the rule of the SDK's `zone` module, whose real
//! requests are tested in `tests/system/handlers/dns_contract`.

use std::collections::VecDeque;
use std::time::Duration;

use picored_core::types::name::AppName;
use picored_core::types::time::Instant;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Asked, Change, Entry, Zone};

/// How a provider's records are changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    /// One request replaces the whole set.
    Sets,
    /// Each request adds, edits or deletes one record. The handler never deletes the first record, but edits it.
    Records,
    /// The same, but no two records may have one address.
    UniqueRecords,
    /// The handler only adds and deletes.
    AddAndDelete,
}

/// The provider's API. Only those with single records have delays and stale listings.
pub struct Provider {
    /// The kind of API. It may change at any time.
    pub api: Api,
    /// A run takes up to this much longer than usual.
    pub max_delay: Duration,
    /// The share of the listings that are stale.
    pub stale_share: f64,
    /// How old such a listing may be.
    pub max_age: Duration,
    /// Whether the token may only read, so that a run succeeds only if it has nothing to change.
    pub refuses_changes: bool,
    /// The earlier contents of the zone, each with the time when it was replaced.
    history: VecDeque<(Instant, Zone)>,
    /// Its own, so that the kind of API changes no other draw.
    pub(crate) rng: StdRng,
}

impl Provider {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            api: Api::Sets,
            max_delay: Duration::from_secs(1),
            stale_share: 0.1,
            max_age: Duration::from_secs(2),
            refuses_changes: false,
            history: VecDeque::new(),
            rng: StdRng::seed_from_u64(seed.rotate_left(48)),
        }
    }

    /// Draws one of the APIs that the built-in handlers use.
    pub fn draw_api(&mut self) {
        self.api = [Api::Sets, Api::Sets, Api::Records, Api::UniqueRecords][self.rng.random_range(0..4)];
    }

    pub(crate) fn draw_delay(&mut self) -> Duration {
        if self.api == Api::Sets { Duration::ZERO } else { self.max_delay.mul_f64(self.rng.random()) }
    }

    /// Remembers `zone`, which is about to change.
    pub(crate) fn record_version(&mut self, now: Instant, zone: &Zone) {
        self.history.retain(|(until, _)| now.since(*until) <= self.max_age);
        self.history.push_back((now, zone.clone()));
    }

    /// The zone as the API lists it now.
    pub(crate) fn list<'a>(&'a mut self, now: Instant, zone: &'a Zone) -> &'a Zone {
        if self.api == Api::Sets || !self.rng.random_bool(self.stale_share) {
            return zone;
        }

        let age = self.max_age.mul_f64(self.rng.random());
        let version = self.history.iter().find(|(until, _)| now.since(*until) < age);
        version.map_or(zone, |(_, old)| old)
    }
}

/// A request that changes one record of an application.
pub(crate) enum Request {
    Add(AppName, Entry),
    Edit(AppName, u64, Entry),
    Delete(AppName, u64),
}

impl Request {
    pub(crate) const fn app(&self) -> &AppName {
        let (Self::Add(app, _) | Self::Edit(app, ..) | Self::Delete(app, _)) = self;
        app
    }
}

impl Zone {
    /// The requests of a run that has got this listing.
    pub(crate) fn requests(&self, api: Api, asked: &Asked) -> VecDeque<Request> {
        let mut requests = VecDeque::new();
        for (app, change) in &asked.0 {
            let mut own = Vec::from_iter(self.records.get(app).cloned().unwrap_or_default());
            own.retain(|(_, entry)| change.wanted.contains(entry) || change.removes(entry));
            if api != Api::AddAndDelete {
                for is_ipv4 in [true, false] {
                    requests.extend(repoint_anchor(api, app, change, is_ipv4, &mut own));
                }
            }

            for wanted in &change.wanted {
                if own.iter().all(|(_, entry)| entry != wanted) {
                    requests.push_back(Request::Add(app.clone(), wanted.clone()));
                }
            }

            for (index, (id, entry)) in own.iter().enumerate() {
                let is_duplicate = own[..index].iter().any(|(_, earlier)| earlier == entry);
                if change.removes(entry) || is_duplicate {
                    requests.push_back(Request::Delete(app.clone(), *id));
                }
            }
        }
        requests
    }

    /// Carries out one request, or returns the provider's error.
    pub(crate) fn carry_out(&mut self, api: Api, request: &Request) -> Result<(), &'static str> {
        let records = self.records.entry(request.app().clone()).or_default();
        if let Request::Add(_, new) | Request::Edit(_, _, new) = request
            && api == Api::UniqueRecords
            && records.values().any(|entry| entry == new)
        {
            return Err("400: duplicate");
        }

        match request {
            Request::Add(app, entry) => self.add(app, entry.clone()),
            Request::Edit(_, id, entry) => records.get_mut(id).ok_or("404")?.clone_from(entry),
            Request::Delete(_, id) => drop(records.remove(id).ok_or("404")?),
        }
        Ok(())
    }
}

/// The requests that give the first record of one family a wanted address. `own` is sorted by id, and gets their effect.
fn repoint_anchor(
    api: Api,
    app: &AppName,
    change: &Change,
    is_ipv4: bool,
    own: &mut Vec<(u64, Entry)>,
) -> Vec<Request> {
    let anchor = own.iter().position(|(_, (address, _))| address.is_ipv4() == is_ipv4);
    let Some(anchor) = anchor.filter(|index| change.removes(&own[*index].1)) else { return Vec::new() };

    let holder = |wanted: &Entry| own.iter().position(|(_, entry)| entry == wanted);
    let candidates = change.wanted.iter().filter(|(address, _)| address.is_ipv4() == is_ipv4);
    let Some(wanted) = candidates.min_by_key(|wanted| holder(wanted).is_some()) else { return Vec::new() };

    let mut requests = Vec::new();
    if let Some(holder) = holder(wanted).filter(|_| api == Api::UniqueRecords) {
        requests.push(Request::Delete(app.clone(), own.remove(holder).0));
    }
    own[anchor].1 = wanted.clone();
    requests.push(Request::Edit(app.clone(), own[anchor].0, wanted.clone()));
    requests
}
