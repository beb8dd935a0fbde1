//! What a notice says about a failed server that refuses connections, as in `docs/refuse.md`.
//!
//! With a wrong check, that server turns the visitors of a working site away. The operator's own tests still pass, because
//! the servers exempt each other. Only the server itself knows whether it refuses, so it says that in its node state.

use std::time::Duration;

use super::assess::{Assessment, Wait};
use super::condition::{Cause, Condition, Health};
use crate::cluster::known::Known;
use crate::protocol::node_state::ShortDigest;

/// A server begins to refuse as it leaves DNS, and the others hear of that within this time.
const NEWS_TIME: Duration = Duration::from_secs(2);

/// A sentence to be appended to another. It is empty unless the server of these conditions refuses connections.
pub(super) fn sentence(known: &Known, conditions: &[&Condition<'_>]) -> String {
    let refusing = conditions.iter().find(|condition| says(known, condition, true));
    let Some(Condition { server, app: Some(app), .. }) = refusing else { return String::new() };
    format!(" {server} refuses connections meanwhile. If the site works there, `picored hold {app}` ends that.")
}

impl Assessment<'_> {
    /// Whether a notice should wait, because its server has a handler that may be about to refuse.
    pub(super) fn awaits_refusal(&mut self, conditions: &[&Condition<'_>]) -> bool {
        let accepting = conditions.iter().find(|condition| says(self.cx.known, condition, false));
        accepting.is_some_and(|condition| self.waited(Wait::Refusal(condition.server.clone())) < NEWS_TIME)
    }
}

/// Whether the check has failed, and the server says that it `refuses`, or that it does not.
fn says(known: &Known, condition: &Condition<'_>, refuses: bool) -> bool {
    let Some(state) = known.node_states.get(condition.server) else { return false };
    matches!(condition.health, Health::Down(Cause::Check(_)))
        && state.failing.contains(&ShortDigest::of_refusing(refuses))
}
