//! Notices about applications in the primary mode. A failed check is no incident there, but it is one if the check passes
//! on no server, or on several, for longer than a switchover takes.

use std::time::Duration;

use super::assess::{Assessment, Notice, Wait};
use super::condition::Cause;
use super::turns::is_part_of_turn;
use super::wording;
use crate::cluster::app_health::AppCondition;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;
use crate::types::name::AppName;

/// For how long a switchover may leave an application with no primary, or with two.
const MAX_SWITCHOVER: Duration = Duration::from_secs(30);

impl Assessment<'_> {
    /// The next notice about the primary of `app`.
    pub(super) fn primary(&mut self, app: &AppName) -> Option<Notice> {
        let (known, follows_primary) = (self.cx.known, self.cx.facts.governor.follows_primary(app));
        let open = (!self.open.is_empty()).then(|| self.open.get(&ShortDigest::of_primary(app)).copied()).flatten();
        if !follows_primary && open.is_none() {
            return None;
        }
        let claims = known.view.claims(app);
        let passing = claims.iter().filter(|(_, claim)| claim.standing == AppCondition::Up);
        let passing: Vec<_> = passing.map(|(server, _)| server).collect();
        let records: Vec<_> = self.records.iter().filter(|it| it.scope.1 == *app && it.has_receipts).collect();
        let (names, are_several) = (wording::servers(&passing), passing.len() > 1);
        let (state, text) = if claims.is_empty() {
            open.filter(|_| self.cx.facts.unseen.is_empty())?;
            ("resolved", format!("All clear: no server has {app} any more."))
        } else if !follows_primary {
            ("resolved", format!("All clear: {app} no longer has the primary mode."))
        } else if passing.len() == 1 {
            open?;
            // A server that has not been checked yet may be a second primary.
            let is_unsettled = claims.values().any(|claim| claim.standing == AppCondition::Unknown)
                || !self.cx.facts.governor.published(app).eq(passing)
                || records.iter().any(|it| self.is_changing(it));
            if is_unsettled && self.may_wait(None) {
                return None;
            }
            ("resolved", format!("All clear: {names} is the only primary of {app}."))
        } else {
            // The only server of an application takes its turn without a successor.
            let is_in_turn = claims.keys().all(|server| is_part_of_turn(known, server, Cause::Stop));
            let is_reported = open.is_some_and(|open| open.is_in_dns == are_several);
            if is_in_turn || is_reported || self.waited(Wait::Primary(app.clone())) < MAX_SWITCHOVER {
                return None;
            }
            let problem = match are_several {
                true => format!("{app} has more than one primary: its check passes on {names}."),
                false => format!("{app} has no primary: no server in service passes its check."),
            };
            if open.is_some() { ("update", format!("Update: {problem}")) } else { ("open", problem) }
        };
        let text = if records.is_empty() { text } else { format!("{text} {}.", wording::contents(known, &records)) };
        let reported = (state != "resolved").then_some(Reported { is_in_dns: are_several, ..Reported::default() });
        Some(Notice {
            kind: EventKind::Reconcile,
            app: Some(app.clone()),
            server: None,
            incident: format!("primary/{app}"),
            state,
            attributes: vec![("cause".into(), "primary".into()), wording::message(&text)],
            changes: vec![(ShortDigest::of_primary(app), reported)],
        })
    }
}
