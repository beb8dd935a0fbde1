//! Finds out what the entries in the lists of incidents are about.
//!
//! A list has only digests, so a node tries all names that it knows. It persists those that match, because it must still end an
//! incident when its subject has left the config. An entry that it cannot name stays as it is: a later release may have made it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Incidents;
use super::subject::Subject;
use crate::boundary::effect::Outbox;
use crate::cluster::known::Known;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::RecordStore;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Receipt;
use crate::protocol::reports::{Reported, SubjectNames};
use crate::types::name::HandlerName;

/// A node that sends no notices tries an unnamed entry again after this time.
const RETRY: Duration = Duration::from_secs(15);

impl Incidents {
    pub(super) fn update_names(&mut self, cx: Context<'_>, records: &RecordStore, out: &mut Outbox) {
        self.next_naming = cx.now.at + RETRY;
        if self.name_subjects(cx.known, records) {
            self.persist_notified(out);
        }
    }

    /// Names the entries that are new, and forgets those that are gone. Returns whether it has named any.
    pub(super) fn name_subjects(&mut self, known: &Known, records: &RecordStore) -> bool {
        let entries = self.notified.values().flat_map(|list| &list.open).filter(|(_, it)| !it.is_tombstone);
        let open: BTreeSet<_> = entries.map(|(digest, _)| *digest).collect();
        self.names.retain(|digest, _| open.contains(digest));
        let before = self.names.len();
        if before == open.len() {
            return false;
        }

        for names in candidates(known, records) {
            for subject in Subject::with_names(&names) {
                let digests = known.handlers.notifiers.iter().map(|notifier| subject.digest(notifier));
                for digest in digests.filter(|digest| open.contains(digest)) {
                    self.names.entry(digest).or_insert_with(|| names.clone());
                }
            }
        }
        self.names.len() > before
    }

    /// The subjects of these entries in the list of `notifier`, as far as this node can name them.
    pub(super) fn subjects(&self, notifier: &HandlerName, open: &BTreeMap<ShortDigest, Reported>) -> BTreeSet<Subject> {
        let candidates = open.keys().filter_map(|digest| self.names.get(digest)).flat_map(Subject::with_names);
        candidates.filter(|subject| open.contains_key(&subject.digest(notifier))).collect()
    }
}

/// The names of everything that this node knows to exist, or to have existed.
fn candidates(known: &Known, records: &RecordStore) -> Vec<SubjectNames> {
    let mut servers: BTreeSet<_> = known.view.members().keys().collect();
    servers.extend(known.node_states.iter().map(|state| &state.node));
    servers.extend(known.remembered.iter().map(|(server, _)| server));

    let scopes = records.scopes().cloned().chain(known.receipts.iter().map(Receipt::scope));
    let mut handlers: BTreeMap<_, _> = scopes.map(|(digest, _)| (digest, None)).collect();
    handlers.extend(known.handlers.remote.iter().map(|(digest, it)| (*digest, Some(&it.name))));
    handlers.extend(known.settings.handlers.iter().map(|it| (ShortDigest::of_name(&it.name), Some(&it.name))));

    let mut all = Vec::new();
    for app in known.view.all_apps().cloned().map(Some).chain([None]) {
        let of_app = SubjectNames { app, ..SubjectNames::default() };
        for &server in &servers {
            all.push(SubjectNames { server: Some(server.clone()), ..of_app.clone() });
        }
        for (&digest, &name) in &handlers {
            all.push(SubjectNames { handler: name.cloned(), handler_digest: Some(digest), ..of_app.clone() });
        }
        all.push(of_app);
    }
    all
}
