//! What a template can read, as one list of entries that a run can omit, compare and store.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use picored_handler::cluster::{self, Endpoint, Member};
use picored_handler::values;

use crate::instances::{self, Details};

/// The `list` of the entries in `members`. No application has this name.
pub(crate) const MEMBERS: &str = "*";
pub(crate) const PUBLISHED: &str = "published";

/// A server in `members`, or an endpoint or an instance of an application.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    /// The application, its [`instances::list`], or [`MEMBERS`].
    pub(crate) list: String,
    pub(crate) server: String,
    pub(crate) address: String,
    pub(crate) port: u16,
    pub(crate) tags: BTreeMap<String, String>,
    /// `alive`, `down`, `stopped` or `left` for a server; `published` or the reason against it for an endpoint; the
    /// health of an instance.
    pub(crate) state: String,
    pub(crate) instance: Option<Details>,
}

impl Entry {
    pub(crate) fn member(member: &Member) -> Self {
        let is_stopped = member.attributes.iter().any(|(key, text)| key == "departure" && text == "stopped");
        Self {
            list: MEMBERS.to_string(),
            server: member.name.clone(),
            address: member.addresses.first().cloned().unwrap_or_default(),
            port: 0,
            tags: owned(member.tags()),
            state: if is_stopped { "stopped".to_string() } else { member.status.clone() },
            instance: None,
        }
    }

    fn published(app: &str, endpoint: &Endpoint) -> Self {
        Self {
            list: app.to_string(),
            server: endpoint.member.clone(),
            address: endpoint.address.clone(),
            port: endpoint.port,
            tags: owned(endpoint.tags()),
            state: PUBLISHED.to_string(),
            instance: None,
        }
    }

    /// Reads the name of the list, followed by the words of the host's attribute `unpublished`. An instance has two
    /// more words before its tags. Earlier releases skip them, because they have no `=`.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let mut word = || words.next().map(str::to_string);
        let (list, state, server, address, port) = (word()?, word()?, word()?, word()?, word()?.parse().ok()?);
        let instance = match instances::app(&list) {
            Some(_) => Some(Details { is_published: word()?.parse().ok()?, since: word()? }),
            None => None,
        };
        let tags = owned(words.filter_map(|tag| tag.split_once('=')));
        Some(Self { list, server, address, port, tags, state, instance })
    }

    /// Whether it is a server, an instance, or a published endpoint.
    pub(crate) fn is_in_use(&self) -> bool {
        self.list == MEMBERS || self.instance.is_some() || self.state == PUBLISHED
    }
}

/// The form that [`Entry::parse`] reads.
impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {} {}", self.list, self.state, self.server, self.address, self.port)?;
        if let Some(Details { is_published, since }) = &self.instance {
            write!(f, " {is_published} {since}")?;
        }
        self.tags.iter().try_for_each(|(key, text)| write!(f, " {key}={text}"))
    }
}

pub(crate) fn owned<'a>(tags: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeMap<String, String> {
    tags.map(|(key, text)| (key.to_string(), text.to_string())).collect()
}

/// Everything that the handler may see.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) node: Entry,
    /// The entries of each list, sorted by server and address.
    pub(crate) entries: Vec<Entry>,
    /// The applications that have something to publish.
    pub(crate) apps: Vec<String>,
    /// The applications that have nothing to publish, and whose entries are those of the last write.
    pub(crate) retained: Vec<String>,
    /// The applications that no server has, and whose instances are those of the last write.
    pub(crate) vanished: Vec<String>,
    /// Each granted key, with its text if it is set.
    pub(crate) values: BTreeMap<String, Option<String>>,
    /// The lists of instances that are in `entries`.
    pub(crate) loaded: BTreeSet<String>,
    /// Asks the host for the instances of an application.
    pub(crate) read_instances: fn(&str) -> Vec<Entry>,
    /// The time of the run's event, in the format of an instance's `since`.
    pub(crate) time: String,
}

impl Snapshot {
    pub(crate) fn read(time: String) -> Self {
        let mut entries: Vec<_> =
            cluster::members().iter().map(Entry::member).filter(|it| it.state != "left").collect();
        let mut apps = Vec::new();
        for app in cluster::apps() {
            let Ok(set) = cluster::endpoints(&app) else { continue };
            let start = entries.len();
            entries.extend(set.endpoints.iter().map(|endpoint| Entry::published(&app, endpoint)));
            let unpublished = set.attributes.iter().filter(|(key, _)| key == "unpublished");
            entries.extend(unpublished.filter_map(|(_, words)| Entry::parse(&format!("{app} {words}"))));
            entries[start..].sort_by_cached_key(|it| (it.server.clone(), it.address.parse::<std::net::IpAddr>().ok()));
            apps.push(app);
        }
        Self {
            node: Entry::member(&cluster::node()),
            entries,
            apps,
            retained: Vec::new(),
            vanished: Vec::new(),
            values: values::keys().into_iter().map(|key| (key.clone(), values::text(&key))).collect(),
            loaded: BTreeSet::new(),
            read_instances: instances::read,
            time,
        }
    }

    pub(crate) fn list<'a>(&'a self, list: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.entries.iter().filter(move |entry| entry.list == list)
    }

    /// Adds the entries of `list` if it is a list of instances, so that they can be omitted and stored like all others.
    pub(crate) fn load_instances(&mut self, list: &str) {
        let Some(app) = instances::app(list) else { return };
        let entries = (self.read_instances)(app);
        if !entries.is_empty() && self.loaded.insert(list.to_string()) {
            self.entries.extend(entries);
        }
    }

    /// The instances of `app`, or `None` if no server has it.
    pub(crate) fn instances(&self, app: &str) -> Option<Vec<Entry>> {
        let list = instances::list(app);
        if self.loaded.contains(&list) {
            return Some(self.list(&list).cloned().collect());
        }
        Some((self.read_instances)(app)).filter(|entries| !entries.is_empty())
    }

    pub(crate) fn without(&self, is_omitted: impl Fn(&Entry) -> bool) -> Self {
        let mut rest = self.clone();
        rest.entries.retain(|entry| !is_omitted(entry));
        rest
    }
}
