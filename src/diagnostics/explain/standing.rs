//! The state of an application on one server: whether its address is in DNS, and why. `status` and `why` share this
//! wording.

use picored_core::publisher::governor::Gate;
use picored_core::types::status::{AppStatus, MemberStatus, ReceiptStatus, Status, all};
use picored_core::types::time::Wall;
use serde::Serialize;

use super::when::moment;

/// An application on a member, or a member without applications.
#[derive(Debug, Default, PartialEq, Serialize)]
pub(crate) struct Standing {
    pub(crate) member: String,
    /// The member's state.
    pub(crate) state: String,
    pub(crate) app: Option<String>,
    /// What the member itself reports.
    pub(crate) app_state: Option<String>,
    /// The observers that cannot reach it.
    pub(crate) unreached_by: Vec<String>,
    /// Whether enough observers agree to mark it down.
    pub(crate) observed_down: bool,
    pub(crate) publish: Vec<String>,
    /// Whether it was in the last published set; `None` if no node has reported one.
    pub(crate) published: Option<bool>,
    /// The reason it is held, if it is.
    pub(crate) reason: Option<String>,
    pub(crate) explanation: Option<String>,
    pub(crate) evidence: Option<String>,
    /// The majority of members that could not reach a dead member.
    pub(crate) agreed: Vec<String>,
    /// When it came up or went down.
    pub(crate) since: Option<String>,
    /// Whether there is a majority, so that DNS can change.
    #[serde(skip)]
    pub(crate) can_change: bool,
}

/// The last writes for `app`; only those to DNS records if there are any.
pub(crate) fn receipts<'a>(status: &'a Status, app: &str) -> Vec<&'a ReceiptStatus> {
    let mut all: Vec<_> = status.receipts.iter().filter(|receipt| receipt.app == app).collect();
    if all.iter().any(|receipt| receipt.record.is_some()) {
        all.retain(|receipt| receipt.record.is_some());
    }
    all
}

impl Standing {
    pub(crate) fn of(member: &MemberStatus, app: Option<&AppStatus>, status: &Status) -> Self {
        let name = app.map(|app| &app.name);
        let hold = status.holds.iter().find(|hold| Some(&hold.app) == name && hold.member == member.name);
        let receipts = name.map(|name| receipts(status, name)).unwrap_or_default();
        let published = receipts.iter().any(|receipt| receipt.published.contains(&member.name));
        let gate = hold.and_then(|hold| Gate::ALL.into_iter().find(|it| it.as_str() == hold.reason));
        let holders = status.operator_holds.iter().filter(|held| Some(&held.name) == name || held.name == member.name);
        let releases: Vec<_> =
            holders.map(|held| format!("`picored release {}` on {}", held.name, held.node)).collect();
        let explain = |gate: Gate| match gate {
            Gate::Operator => format!("{}; {} ends it", gate.explanation(), releases.join(" and ")),
            _ => gate.explanation().to_owned(),
        };
        Self {
            member: member.name.clone(),
            state: member.state.clone(),
            app: name.cloned(),
            app_state: app.map(|app| app.state.clone()),
            unreached_by: app.map(|app| app.unreached_by.clone()).unwrap_or_default(),
            observed_down: app.is_some_and(|app| app.observed_down),
            publish: app.into_iter().flat_map(|app| &app.publish).map(ToString::to_string).collect(),
            published: (!receipts.is_empty()).then_some(published),
            reason: hold.map(|hold| hold.reason.clone()),
            explanation: gate.map(explain),
            evidence: member.evidence.as_ref().map(ToString::to_string),
            agreed: member.agreed.clone(),
            since: app.and_then(|app| app.since.clone()),
            can_change: status.quorum,
        }
    }

    /// Whether the application works there, as far as the cluster knows.
    pub(crate) fn is_healthy(&self) -> bool {
        self.trouble().is_none()
    }

    /// Whether it is healthy, and in DNS or out of it as it should be.
    pub(crate) fn is_well(&self) -> bool {
        self.is_healthy() && self.published != Some(false) && self.reason.is_none()
    }

    /// `in DNS` or `not in DNS`; `up` or `down` until a node has reported a DNS record.
    pub(crate) fn place(&self) -> &'static str {
        match (self.published, self.is_healthy()) {
            (Some(true), _) => "in DNS",
            (Some(false), _) => "not in DNS",
            (None, true) => "up",
            (None, false) => "down",
        }
    }

    /// Describes its problem, if any.
    fn trouble(&self) -> Option<String> {
        let observers = self.unreached_by.join(", ");
        match (self.state.as_str(), self.app_state.as_deref()?) {
            ("left", _) => Some("it left the cluster, was forgotten, or picored was stopped there".into()),
            ("down", _) if self.agreed.is_empty() => Some("the server does not answer".into()),
            ("down", _) => Some(format!("the server does not answer {}", all(&self.agreed))),
            (_, "up") if self.observed_down => {
                Some(format!("its own check passes, but most observers cannot reach it ({observers})"))
            }
            (_, "up") => None,
            (_, "down") => Some("its check fails".into()),
            (_, "maintenance") => Some("it is in maintenance".into()),
            _ => Some("picored has just started there and has not checked it yet".into()),
        }
    }

    /// Explains why it is or is not in DNS; `None` if there is no problem.
    pub(crate) fn why(&self) -> Option<String> {
        let is_known = self.app_state.as_deref() != Some("unknown");
        let pending = match (self.published, self.is_healthy(), self.can_change) {
            (Some(false), true, true) => Some("it is healthy and will be added next"),
            (Some(false), true, false) => Some("it is healthy and will be added when there is a majority"),
            (Some(true), false, true) if is_known => Some("it will be removed next"),
            (Some(true), false, false) if is_known => Some("it will be removed when there is a majority"),
            _ => None,
        };
        let gate = self.explanation.as_deref().or(pending.filter(|_| self.reason.is_none()));
        let words: Vec<_> = self.trouble().into_iter().chain(gate.map(Into::into)).collect();
        (!words.is_empty()).then(|| words.join("; "))
    }

    /// Since when, and why.
    pub(crate) fn words(&self, now: Wall) -> Option<String> {
        let since = self.since.as_ref().map_or_else(String::new, |since| format!("since {}: ", moment(since, now)));
        self.why().map(|why| since + &why)
    }
}
