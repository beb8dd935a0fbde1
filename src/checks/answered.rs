//! Holds the steps of all checks, and persists their facts in the journal.
//!
//! A reload forgets no fact, because every push reloads, and would put a broken server back into DNS. Only
//! `picored reload --forget` does. Used by the prober.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use picored_core::config::App;
use picored_core::types::name::AppName;
use tokio::time::Instant;

use super::step::{Fact, Step};
use crate::storage::journal::{Journal, Values};

/// Its value is a JSON object from `APP/PLACE`, followed by one of [`SUFFIXES`], to an address.
const JOURNAL_KEY: &str = "answered";
/// A suffix stands before those that it ends with.
const SUFFIXES: [(Fact, &str); 5] = [
    (Fact::BrokenPage, "/broken/page"),
    (Fact::Page, "/page"),
    (Fact::VerifiedCertificate, "/certificate"),
    (Fact::UnexpiredCertificate, "/unexpired"),
    (Fact::Answer, ""),
];

/// What a failure says if it rests on this memory.
pub(super) const HAS_ANSWERED: &str = "it has worked before; if this is intended, run `picored reload --forget`";

/// Which step of a check this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// The configured check, after this many redirects.
    Check(usize),
    /// The request with the site's name is the first of these, and its redirects are the others.
    Name(usize),
    /// The connection to the visitors' ports.
    Ports,
}

impl Place {
    fn parse(text: &str) -> Option<Self> {
        match text.strip_prefix("name/") {
            Some(number) => number.parse().ok().map(Self::Name),
            None if text == "ports" => Some(Self::Ports),
            None => text.parse().ok().map(Self::Check),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Check(number) => write!(f, "{number}"),
            Self::Name(number) => write!(f, "name/{number}"),
            Self::Ports => f.write_str("ports"),
        }
    }
}

/// A step of an application's check, and the address that it asks.
pub(super) struct Target<'a> {
    pub(super) app: &'a AppName,
    pub(super) place: Place,
    pub(super) address: String,
}

/// The facts of each step of one application, at some moment.
pub(super) struct Facts(Vec<(Place, BTreeMap<Fact, String>)>);

impl Facts {
    /// The address that has shown `fact` in this `place`.
    pub(super) fn address(self, place: Place, fact: Fact) -> Option<String> {
        self.0.into_iter().find(|(of, _)| *of == place)?.1.remove(&fact)
    }
}

#[derive(Default)]
pub(super) struct Answered {
    journal: Option<Journal>,
    apps: Mutex<BTreeMap<AppName, Memory>>,
}

#[derive(Default)]
struct Memory {
    steps: BTreeMap<Place, Step>,
    /// Until when the check is known to get the same page as the site's name.
    same_page_until: Option<Instant>,
}

impl Answered {
    /// Continues with what `values`, the content of `journal`, have.
    pub(super) fn restore(journal: Journal, values: &Values) -> Self {
        let stored = values.get(JOURNAL_KEY).map_or_else(BTreeMap::new, |value| decode(value));
        Self { journal: Some(journal), apps: Mutex::new(stored) }
    }

    /// A copy of the facts that persists nothing.
    pub(super) fn copy(&self) -> Self {
        Self { journal: None, apps: Mutex::new(decode(&encode(&self.apps()))) }
    }

    /// Lets `change` read and change the step of `target`.
    pub(super) fn update<T>(&self, target: &Target<'_>, change: impl FnOnce(&mut Step) -> T) -> T {
        let mut apps = self.apps();
        let step = apps.entry(target.app.clone()).or_default().steps.entry(target.place).or_default();
        step.move_to(&target.address);

        let before = step.facts.clone();
        let result = change(step);
        if step.facts != before {
            self.persist(&apps);
        }
        result
    }

    /// What the steps of `app` know now.
    pub(super) fn facts(&self, app: &AppName) -> Facts {
        let apps = self.apps();
        let steps = apps.get(app).into_iter().flat_map(|memory| &memory.steps);
        Facts(steps.map(|(place, step)| (*place, step.facts.clone())).collect())
    }

    /// Gives a step that knows nothing about its address what other steps have `known` about it. An edit of the check's path
    /// can change the number of redirects before an expired certificate, which must go on failing.
    pub(super) fn inherit(&self, target: &Target<'_>, known: &Facts) {
        let mut inherited = Vec::new();
        for (place, facts) in &known.0 {
            for (fact, _) in facts.iter().filter(|(_, address)| **address == target.address) {
                if *place == target.place {
                    return;
                }
                inherited.push(*fact);
            }
        }
        self.update(target, |step| inherited.into_iter().for_each(|fact| step.record(fact)));
    }

    pub(super) fn set_same_page(&self, app: &AppName, until: Option<Instant>) {
        self.apps().entry(app.clone()).or_default().same_page_until = until;
    }

    pub(super) fn is_same_page(&self, app: &AppName, now: Instant) -> bool {
        self.apps().get(app).and_then(|memory| memory.same_page_until).is_some_and(|until| now < until)
    }

    /// Drops the applications that are not `configured`, and ends the pauses in which a check asks less.
    pub(super) fn reconfigure(&self, configured: &[App]) {
        let mut apps = self.apps();
        let count = apps.len();
        apps.retain(|name, _| configured.iter().any(|app| app.name == *name));
        for memory in apps.values_mut() {
            memory.same_page_until = None;
            memory.steps.values_mut().for_each(Step::retry_certificate);
        }

        if apps.len() != count {
            self.persist(&apps);
        }
    }

    /// Forgets all but the pages. An operator may close a port on purpose, but a web server that accepts a request and never
    /// responds has a frozen application.
    pub(super) fn forget(&self) {
        let mut apps = self.apps();
        for step in apps.values_mut().flat_map(|memory| memory.steps.values_mut()) {
            step.facts.retain(|fact, _| matches!(fact, Fact::Page | Fact::BrokenPage));
        }
        self.persist(&apps);
    }

    fn persist(&self, apps: &BTreeMap<AppName, Memory>) {
        if let Some(journal) = &self.journal {
            drop(journal.write(JOURNAL_KEY.to_owned(), Some(encode(apps))));
        }
    }

    fn apps(&self) -> MutexGuard<'_, BTreeMap<AppName, Memory>> {
        self.apps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn encode(apps: &BTreeMap<AppName, Memory>) -> Vec<u8> {
    let mut stored = BTreeMap::new();
    for (app, memory) in apps {
        for (place, step) in &memory.steps {
            for (fact, suffix) in SUFFIXES {
                stored.extend(step.facts.get(&fact).map(|address| (format!("{app}/{place}{suffix}"), address)));
            }
        }
    }
    serde_json::to_vec(&stored).expect("plain data has a JSON form")
}

fn decode(value: &[u8]) -> BTreeMap<AppName, Memory> {
    let parse = |key: &str| {
        let (app, rest) = key.split_once('/')?;
        let (fact, place) = SUFFIXES.iter().find_map(|(fact, suffix)| Some((*fact, rest.strip_suffix(suffix)?)))?;
        Some((AppName::new(app).ok()?, Place::parse(place)?, fact))
    };

    let mut apps = BTreeMap::<_, Memory>::new();
    for (key, address) in serde_json::from_slice::<BTreeMap<String, String>>(value).unwrap_or_default() {
        if let Some((app, place, fact)) = parse(&key) {
            apps.entry(app).or_default().steps.entry(place).or_default().facts.insert(fact, address);
        }
    }
    apps
}

#[cfg(test)]
mod tests {
    use picored_core::config::{Check, TcpCheck};

    use super::*;

    const STORED: &str = concat!(
        r#"{"mail/0":"127.0.0.1:25","www/1":"http://a.example","www/1/broken/page":"http://a.example","#,
        r#""www/1/certificate":"https://a.example","www/1/page":"http://a.example","www/name/2/unexpired":"https://a.example","#,
        r#""www/ports":"80 and 443"}"#
    );

    fn restored() -> Answered {
        Answered { journal: None, apps: Mutex::new(decode(STORED.as_bytes())) }
    }

    fn stored(answered: &Answered) -> String {
        String::from_utf8(encode(&answered.apps())).unwrap()
    }

    fn facts(answered: &Answered, place: Place, address: &str) -> Vec<Fact> {
        let target = Target { app: &"www".parse().unwrap(), place, address: address.into() };
        answered.inherit(&target, &answered.facts(target.app));
        answered.update(&target, |step| SUFFIXES.map(|it| it.0).into_iter().filter(|it| step.has(*it)).collect())
    }

    #[test]
    fn stored_facts_open_whole() {
        let answered = restored();
        assert_eq!(facts(&answered, Place::Check(1), "http://a.example"), [Fact::BrokenPage, Fact::Page, Fact::Answer]);
        assert_eq!(facts(&answered, Place::Ports, "80 and 443"), [Fact::Answer]);
        assert_eq!(stored(&answered), STORED);
    }

    #[test]
    fn facts_follow_their_address_to_another_step() {
        let answered = restored();
        let certificate = [Fact::VerifiedCertificate, Fact::UnexpiredCertificate];
        assert_eq!(facts(&answered, Place::Check(3), "https://a.example"), certificate);
        assert_eq!(facts(&answered, Place::Check(1), "https://b.example"), []);
    }

    #[test]
    fn reload_drops_only_removed_applications_and_forgetting_keeps_only_pages() {
        let answered = restored();
        answered.reconfigure(&[App::new("www".parse().unwrap(), Check::Tcp(TcpCheck::new("localhost", 1)))]);
        assert_eq!(stored(&answered), STORED.replace(r#""mail/0":"127.0.0.1:25","#, ""));

        answered.forget();
        assert_eq!(stored(&answered), r#"{"www/1/broken/page":"http://a.example","www/1/page":"http://a.example"}"#);
    }
}
