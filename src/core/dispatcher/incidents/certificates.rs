//! Notices about certificates that expire soon. All servers share one incident, because a renewal that fails usually fails
//! on all of them.

use std::time::Duration;

use super::assess::{Assessment, Notice, Wait};
use super::wording::{self, MAX_NAMES};
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Reported;
use crate::types::certificate::Certificate;
use crate::types::event::EventKind;
use crate::types::name::{AppName, NodeName};
use crate::types::text::list;

/// How long a notice waits for the checks of other servers. A web server that reloads may also alternate between its old
/// and its new certificate for a moment.
const GATHER: Duration = Duration::from_secs(10);

/// An application on a server.
type Place<'a> = (&'a AppName, &'a NodeName);

impl Assessment<'_> {
    /// The next notice about the certificates of the servers that `concerns` accepts.
    pub(super) fn certificates(&mut self, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let known = self.cx.known;
        let key = |(app, server): Place<'_>| ShortDigest::of_certificate(app, server);
        let is_open = |place: Place<'_>| !self.open.is_empty() && self.open.contains_key(&key(place));
        let (mut new, mut over, mut open, mut first) = (Vec::new(), Vec::new(), Vec::new(), None);
        for (server, member) in known.view.members().iter().filter(|(server, _)| concerns(server)) {
            let state = known.node_states.get(server);
            for app in known.view.all_apps().filter(|app| state.is_some() && self.handler.sees(app)) {
                let place = (app, server);
                // An application that was removed has no certificate to renew.
                match state.and_then(|state| state.app(app)).map_or(&Certificate::Fine, |app| &app.certificate) {
                    seen if is_open(place) && (*seen == Certificate::Fine || member.is_gone()) => over.push(place),
                    _ if is_open(place) => open.push(place),
                    Certificate::Expiring { host, until } if member.state.is_active() && *until > known.seen.wall => {
                        new.push(place);
                        first = first.into_iter().chain([(*until, server, host)]).min();
                    }
                    _ => {}
                }
            }
        }
        // A server that has not been seen since this node started may still have its old certificate.
        for (server, _) in self.cx.facts.unseen {
            open.extend(known.view.apps().map(|app| (app, server)).filter(|place| is_open(*place)));
        }
        if new.is_empty() && over.is_empty() || self.waited(Wait::Certificates) < GATHER {
            return None;
        }
        let (state, text, changes) = if let Some((until, server, host)) = first {
            let until = until.rfc3339()[.."2026-01-31T12:00".len()].replace('T', " ");
            let text = format!(
                "A certificate expires soon for {}. The certificate of {host} on {server} is valid until {until} UTC, and \
                 its check fails after that. Renew it, and reload the server that uses it.",
                places(&new)
            );
            let changes = new.iter().map(|place| (key(*place), Some(Reported::default()))).collect();
            (if open.is_empty() && over.is_empty() { "open" } else { "update" }, text, changes)
        } else {
            let fine = format!("no certificate expires soon for {}.", places(&over));
            let changes = over.iter().map(|place| (key(*place), None)).collect();
            match &open[..] {
                [] => ("resolved", format!("All clear: {fine}"), changes),
                _ => ("update", format!("Update: {fine} A renewal is still missing for {}.", places(&open)), changes),
            }
        };
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: "certificate".into(),
            state,
            attributes: vec![("cause".into(), "certificate".into()), wording::message(&text)],
            changes,
        })
    }
}

/// `api on web1; www on web1 and web2`
fn places(places: &[Place<'_>]) -> String {
    let mut sorted = places.to_vec();
    sorted.sort_unstable();
    let of_app = |group: &[Place<'_>]| {
        let servers: Vec<_> = group.iter().map(|(_, server)| server.as_str()).collect();
        format!("{} on {}", group[0].0, list(&servers, MAX_NAMES))
    };
    sorted.chunk_by(|a, b| a.0 == b.0).map(of_app).collect::<Vec<_>>().join("; ")
}
