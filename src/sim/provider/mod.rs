//! The DNS provider of a simulated site. It usually does what a run of a handler requests. In a bad mood it does so
//! slowly, late, in part or not at all. Its DNS records are what the world sees.

mod api;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::Handler;
use picored_core::node::Invocation;
use picored_core::permissions::policy::domain;
use picored_core::types::event::{RunEnd, StopReason};
use picored_core::types::name::{AppName, NodeName};
use rand::RngExt;
use rand::seq::IndexedRandom;

pub(crate) use self::api::Request;
pub use self::api::{Api, Provider};

/// The TTL of a record whose handler has none in its config.
const DEFAULT_TTL: Duration = Duration::from_secs(60);
/// How long the handlers of a simulation may run.
pub const RUN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long after a run's timeout its requests may still be carried out.
pub const MAX_WRITE_DELAY: Duration = Duration::from_secs(5);

/// How a provider may treat a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mood {
    /// It does everything, within seconds.
    Slow,
    /// It does nothing, and answers with an error.
    Failing,
    /// It does everything, but only after the run's timeout.
    Late,
    /// It does a part of it, and then answers with an error.
    Partial,
}

impl Mood {
    /// All moods.
    pub const ALL: [Self; 4] = [Self::Slow, Self::Failing, Self::Late, Self::Partial];
}

/// The members in the DNS record of each application.
pub type Sets = BTreeMap<AppName, BTreeSet<NodeName>>;

/// The provider's treatment of one run.
pub(crate) struct Answer {
    /// How long the run takes.
    pub(crate) takes: Duration,
    /// How the run ends, unless it succeeds.
    pub(crate) failure: Option<RunEnd>,
    /// How long after the run's start everything is written even though the run has ended. `None` if it is written in
    /// time, or not at all.
    pub(crate) late: Option<Duration>,
    /// The share of removals that is carried out. Additions are written first.
    pub(crate) share: f64,
}

impl Answer {
    /// Everything is done in this time.
    pub(crate) const fn good(takes: Duration) -> Self {
        Self { takes, failure: None, late: None, share: 1.0 }
    }

    /// The token may not write.
    pub(crate) fn refused(takes: Duration) -> Self {
        Self { takes, failure: Some(RunEnd::Permanent("status 403".into())), late: None, share: 0.0 }
    }

    /// No answer before the run's timeout. The write takes effect this long after the run's start.
    pub(crate) fn late(after: Duration) -> Self {
        let failure = Some(RunEnd::Stopped(StopReason::Timeout, "no answer".into()));
        Self { takes: RUN_TIMEOUT, failure, late: Some(after), share: 0.0 }
    }
}

/// An address in a DNS record, and the member for which it was written.
type Entry = (IpAddr, NodeName);
type Entries = BTreeSet<Entry>;

/// The change that a run requests for one DNS record.
struct Change {
    wanted: Entries,
    /// The addresses that the run may remove. All others are foreign, and stay.
    claimed: Vec<IpAddr>,
}

impl Change {
    fn removes(&self, entry: &(IpAddr, NodeName)) -> bool {
        self.claimed.contains(&entry.0) && !self.wanted.contains(entry)
    }
}

/// The changes that a run requests.
pub(crate) struct Asked(BTreeMap<AppName, Change>);

impl Asked {
    pub(crate) fn new(run: &Invocation) -> Self {
        let changes = run.snapshot.apps.iter().map(|(app, set)| {
            let wanted = set.endpoints.iter().map(|endpoint| (endpoint.address, endpoint.member.clone())).collect();
            (app.clone(), Change { wanted, claimed: set.claimed.clone() })
        });
        Self(changes.collect())
    }

    /// A request that replaces the whole record of `app`.
    pub(crate) fn replacing(zone: &Zone, app: &AppName, wanted: Entries) -> Self {
        let claimed = zone.entries(app).map(|(address, _)| *address).collect();
        Self([(app.clone(), Change { wanted, claimed })].into())
    }

    /// The members that the DNS records should have.
    pub(crate) fn members(&self) -> Sets {
        self.0.iter().map(|(app, change)| (app.clone(), members(&change.wanted))).collect()
    }
}

fn members<'a>(entries: impl IntoIterator<Item = &'a (IpAddr, NodeName)>) -> BTreeSet<NodeName> {
    entries.into_iter().map(|(_, member)| member.clone()).collect()
}

/// The DNS record of each application.
#[derive(Clone, Default)]
pub(crate) struct Zone {
    /// Each entry has an id, and may have duplicates.
    records: BTreeMap<AppName, BTreeMap<u64, Entry>>,
    last_id: u64,
}

impl Zone {
    pub(crate) fn entries(&self, app: &AppName) -> impl Iterator<Item = &(IpAddr, NodeName)> + use<'_> {
        BTreeSet::from_iter(self.records.get(app).into_iter().flat_map(BTreeMap::values)).into_iter()
    }

    fn add(&mut self, app: &AppName, entry: Entry) {
        self.last_id += 1;
        self.records.entry(app.clone()).or_default().insert(self.last_id, entry);
    }

    /// The members in the records that `asked` is about.
    pub(crate) fn members(&self, asked: &Asked) -> Sets {
        asked.0.keys().map(|app| (app.clone(), members(self.entries(app)))).collect()
    }

    /// The members that would leave each record.
    pub(crate) fn removed_by(&self, asked: &Asked) -> Sets {
        let removed = |(app, change): (&AppName, &Change)| {
            let staying = members(self.entries(app).filter(|entry| !change.removes(entry)).chain(&change.wanted));
            (app.clone(), &members(self.entries(app)) - &staying)
        };
        asked.0.iter().map(removed).collect()
    }

    /// The records that would have no IPv4 address left, each with the member of one that it has now.
    pub(crate) fn losing_ipv4<'a>(&'a self, asked: &'a Asked) -> impl Iterator<Item = (&'a AppName, &'a NodeName)> {
        asked.0.iter().filter_map(|(app, change)| {
            let mut after = self.entries(app).filter(|entry| !change.removes(entry)).chain(&change.wanted);
            let (_, member) = self.entries(app).find(|(address, _)| address.is_ipv4())?;
            after.all(|(address, _)| address.is_ipv6()).then_some((app, member))
        })
    }

    /// Whether the records lack an address that `asked` wants.
    pub(crate) fn lacks(&self, asked: &Asked) -> bool {
        asked.0.iter().any(|(app, change)| change.wanted.iter().any(|it| self.entries(app).all(|entry| entry != it)))
    }

    /// Whether `asked` needs a request that writes.
    pub(crate) fn is_changed_by(&self, asked: &Asked) -> bool {
        self.lacks(asked) || asked.0.iter().any(|(app, change)| self.entries(app).any(|entry| change.removes(entry)))
    }

    /// Makes all additions and this share of the removals. Returns whether a record has changed.
    pub(crate) fn write(&mut self, asked: &Asked, share: f64, rng: &mut impl RngExt) -> bool {
        let mut changed = false;
        for (app, change) in &asked.0 {
            let staying = self.entries(app).filter(|entry| !change.removes(entry) || !rng.random_bool(share));
            let entries: Entries = staying.chain(&change.wanted).cloned().collect();
            changed |= !self.records.contains_key(app) || self.entries(app).ne(&entries);
            self.records.insert(app.clone(), BTreeMap::new());
            entries.into_iter().for_each(|entry| self.add(app, entry));
        }
        changed
    }

    /// The attributes with which a stock DNS handler reports these records.
    pub(crate) fn attributes(&self, handler: &Handler, asked: &Asked) -> Vec<(String, String)> {
        let mut attributes = Vec::new();
        let setting = |key: &str| handler.config.get(key).map(String::as_str);
        for (app, change) in &asked.0 {
            for name in domain::records(&handler.config) {
                let zone = setting("zone").filter(|zone| !name.ends_with(zone));
                attributes.push(("dns-record".into(), zone.map_or(name.into(), |zone| format!("{name}.{zone}"))));
                attributes.push(("dns-ttl".into(), ttl(handler).as_secs().to_string()));
                let is_foreign = |entry: &&_| !change.wanted.contains(*entry) && !change.removes(entry);
                let foreign = self.entries(app).filter(is_foreign);
                attributes.extend(foreign.map(|(address, _)| ("dns-foreign".into(), address.to_string())));
            }
        }
        attributes
    }
}

/// The TTL of the records that `handler` writes.
pub(crate) fn ttl(handler: &Handler) -> Duration {
    handler.config.get("ttl").and_then(|ttl| ttl.parse().ok()).map_or(DEFAULT_TTL, Duration::from_secs)
}

/// Decides how the provider treats the next run, with one of `moods` or none.
pub(crate) fn answer(moods: &[Mood], rng: &mut impl RngExt, prompt: Duration) -> Answer {
    let good = Answer::good(prompt);
    // In half of its answers it has no mood.
    let Some(mood) = moods.choose(rng).filter(|_| rng.random_bool(0.5)) else { return good };
    let some_time = Duration::from_millis(rng.random_range(20..9500));
    let error = |status: &str, share| Answer {
        takes: some_time,
        failure: Some(RunEnd::Retry(status.into())),
        late: None,
        share,
    };
    match mood {
        Mood::Slow => Answer { takes: some_time, ..good },
        Mood::Failing => error("503", 0.0),
        Mood::Late => Answer::late(RUN_TIMEOUT + MAX_WRITE_DELAY.mul_f64(rng.random())),
        Mood::Partial => error("502", rng.random_range(0.0..1.0)),
    }
}
