//! The state of an application on one server: whether its address is in DNS, and why. `status` and `why` share this
//! wording.

use picored_core::governor::Gate;
use picored_core::types::status::{
    AppStatus, DnsStatus, MaintenanceStatus, MemberStatus, NameStatus, ProblemKind, ReceiptStatus, Status,
    UnreachedFamily, all, state,
};
use picored_core::types::time::Wall;
use serde::Serialize;

use super::names;
use super::when::moment;
use crate::terminal::Style;

/// An application on a member, or a member without applications.
#[derive(Debug, Default, PartialEq, Serialize)]
pub(crate) struct Standing {
    pub(crate) member: String,
    /// The member's state.
    pub(crate) state: state::Member,
    #[serde(skip_serializing_if = "Option::is_none")]
    departure: Option<state::Departure>,
    #[serde(skip)]
    is_gone: bool,
    pub(crate) app: Option<String>,
    /// What the member itself reports.
    pub(crate) app_state: Option<state::Health>,
    /// The observers that cannot reach it.
    pub(crate) unreached_by: Vec<String>,
    /// Whether enough observers agree to mark it down.
    pub(crate) observed_down: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    unreached_family: Option<UnreachedFamily>,
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance: Option<MaintenanceStatus>,
    pub(crate) publish: Vec<String>,
    /// Why its last check failed.
    pub(crate) check_failure: Option<String>,
    /// Whether it should be published.
    pub(crate) wanted: bool,
    /// Whether it is healthy but not needed, or a replica in the primary mode.
    pub(crate) standby: bool,
    pub(crate) priority: Option<u8>,
    /// Whether it was in DNS when that was last confirmed; `None` if it never was.
    pub(crate) published: Option<bool>,
    /// The reason it is held, if it is.
    pub(crate) reason: Option<String>,
    pub(crate) explanation: Option<String>,
    pub(crate) evidence: Option<String>,
    /// The majority of members that could not reach a dead member.
    pub(crate) agreed: Vec<String>,
    /// When it came up or went down.
    pub(crate) since: Option<String>,
    /// Whether some names have it and others do not, because their updates fail.
    #[serde(skip)]
    pub(super) is_partly_published: bool,
    /// Whether a failed update may have changed the record since it was last confirmed.
    #[serde(skip)]
    is_record_unknown: bool,
    /// Which refused names are wrong about it, in words.
    #[serde(skip)]
    refused: Option<String>,
    #[serde(skip)]
    is_intermittent: bool,
    #[serde(skip)]
    is_stopping: bool,
    /// Whether it is in maintenance, and goes on working as the primary.
    #[serde(skip)]
    pub(super) is_maintained_primary: bool,
    /// What it does in its turn, or why it waits for one.
    #[serde(skip)]
    turn: Option<String>,
    #[serde(skip)]
    is_missing_voter: bool,
    #[serde(skip)]
    updates: Updates,
}

/// Whether DNS follows a change of its health.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Updates {
    #[default]
    Work,
    NoMajority,
    Fail,
    /// This server leaves the record to the other one of two, which it cannot reach.
    Yielded,
    /// The operator of the zone has disabled its addresses.
    Disabled,
}

/// The receipts of the DNS handlers of `app`.
pub(crate) fn receipts<'a>(status: &'a Status, app: &str) -> Vec<&'a ReceiptStatus> {
    status.receipts.iter().filter(|receipt| receipt.app == app && receipt.record.is_some()).collect()
}

/// Whether two servers cannot reach each other, and both may be writing the records of `app`.
pub(super) fn is_split(status: &Status, app: &str) -> bool {
    status.problems.iter().any(|it| it.kind == ProblemKind::Split && it.subject == app)
}

/// `it is in maintenance until 2026-01-31 14:00:00 UTC (new disk)`
fn in_maintenance(term: Option<&MaintenanceStatus>) -> String {
    let MaintenanceStatus { until, note } = term.cloned().unwrap_or_default();
    let until = until.map(|time| format!(" until {} UTC", time.get(..19).unwrap_or(&time).replace('T', " ")));
    let note = note.map(|note| format!(" ({note})"));
    format!("it is in maintenance{}{}", until.unwrap_or_default(), note.unwrap_or_default())
}

fn departed(departure: Option<&state::Departure>) -> &'static str {
    match departure {
        Some(state::Departure::Stopped) => "picored was stopped there",
        Some(state::Departure::Left) => "it left the cluster",
        Some(state::Departure::Forgotten) => "it was forgotten",
        _ => "it left the cluster, was forgotten, or picored was stopped there",
    }
}

/// A verdict stands also while its observers restart, and report nothing.
fn observers(names: &[String]) -> String {
    if names.is_empty() { "its observers".to_owned() } else { all(names) }
}

fn half_reached(UnreachedFamily { family, by, reason, withdrawn }: &UnreachedFamily) -> String {
    let reason = reason.as_ref().map(|why| format!(" ({})", why.trim_start_matches(&format!("over {family}: "))));
    let withdrawn: Vec<_> = withdrawn.iter().map(ToString::to_string).collect();
    let result = match withdrawn.len() {
        0 => "that address stays, because it is held or no other server has a working one".to_owned(),
        1 => format!("{} is left out", withdrawn[0]),
        _ => format!("{} are left out", all(&withdrawn)),
    };
    format!("{} cannot reach it over {family}{}; {result}", observers(by), reason.unwrap_or_default())
}

/// Which of `names` are wrong about `server`, or may be, because their updates fail.
fn refused(names: &[&NameStatus], server: &str, is_wanted: bool) -> Option<String> {
    let failing = names.iter().copied().filter(|it| !it.up_to_date);
    let wrong: Vec<_> =
        failing.filter(|it| if is_wanted { it.had(server) == Some(false) } else { it.may_have(server) }).collect();
    let state = match is_wanted {
        true => "is healthy, but may be missing from",
        false if wrong.iter().all(|it| it.had(server) == Some(true)) => "is still in",
        false => "may still be in",
    };
    (!wrong.is_empty()).then(|| format!("it {state} {}, where updates fail", names::join(&wrong)))
}

impl Standing {
    pub(crate) fn of(member: &MemberStatus, app: Option<&AppStatus>, status: &Status) -> Self {
        let name = app.map(|app| &app.name);
        let hold = status.holds.iter().find(|hold| Some(&hold.app) == name && hold.member == member.name);
        let contents = name.map(|name| status.contents(name)).unwrap_or_default();
        let dns: Vec<_> = status.dns.iter().filter(|dns| Some(&dns.app) == name).collect();
        let is_disabled = |dns: &&DnsStatus| {
            !dns.disabled.is_empty() && app.is_some_and(|app| app.publish.iter().all(|it| dns.disabled.contains(it)))
        };
        let updates = match status.quorum {
            _ if dns.iter().any(is_disabled) => Updates::Disabled,
            false => Updates::NoMajority,
            true if dns.iter().any(|dns| dns.failure.is_some() && !names::differ(dns)) => Updates::Fail,
            true if name.is_some_and(|app| is_split(status, app)) => Updates::Yielded,
            true => Updates::Work,
        };
        let gate = hold.and_then(|hold| Gate::ALL.into_iter().find(|it| it.as_str() == hold.reason));
        let holders = status.operator_holds.iter().filter(|held| Some(&held.name) == name || held.name == member.name);
        let releases: Vec<_> =
            holders.map(|held| format!("`picored release {}` on {}", held.name, held.node)).collect();
        let selection = name.and_then(|app| super::selection::of(status, app));
        let is_maintained_primary =
            selection.is_some_and(|it| it.primary_in_maintenance.as_ref() == Some(&member.name));
        let explain = |gate: Gate| {
            let text = match gate {
                Gate::NeverEmpty if is_maintained_primary => "it stays the primary until you switch over".into(),
                _ if !contents.is_empty() => gate.explanation(),
                Gate::NeverEmpty => "it stays published: no server is healthy, and the set is never emptied".into(),
                _ if gate.keeps_out() => format!("it is not published yet: {}", gate.reason()),
                _ => format!("it stays published: {}", gate.reason()),
            };
            if gate == Gate::Operator { format!("{text}; {} ends it", releases.join(" and ")) } else { text }
        };
        let standing = Self {
            member: member.name.clone(),
            state: member.state.clone(),
            departure: member.departure.clone(),
            is_gone: member.is_gone(),
            app: name.cloned(),
            app_state: app.map(|app| app.state.clone()),
            unreached_by: app.map(|app| app.unreached_by.clone()).unwrap_or_default(),
            observed_down: app.is_some_and(|app| app.observed_down),
            unreached_family: app.and_then(|app| app.unreached_family.clone()),
            maintenance: app.and_then(|app| app.maintenance.clone()),
            publish: app.into_iter().flat_map(|app| &app.publish).map(ToString::to_string).collect(),
            check_failure: app.and_then(|app| app.check_failure.clone()),
            wanted: app.is_some_and(|app| app.wanted),
            standby: app.is_some_and(|app| app.standby),
            priority: app.and_then(|app| app.priority),
            published: None,
            reason: hold.map(|hold| hold.reason.clone()),
            explanation: gate.map(explain),
            evidence: member.evidence.as_ref().map(ToString::to_string),
            agreed: member.agreed.clone(),
            since: app.and_then(|app| app.since.clone()),
            is_partly_published: false,
            is_record_unknown: name.is_some_and(|app| names::is_content_unknown(status, app)),
            refused: None,
            is_intermittent: app.is_some_and(|app| app.intermittent),
            is_stopping: member.stopping,
            is_maintained_primary,
            turn: status.turns.iter().find(|turn| turn.node == member.name).map(|turn| turn.text.clone()),
            is_missing_voter: status.missing_votes.contains(&member.name),
            updates,
        };
        // If the records of an application differ, the one that is wrong counts.
        let is_wanted = standing.is_healthy() && !standing.standby;
        let listed = contents.iter().map(|content| content.published.contains(&member.name));
        let published = if is_wanted { listed.min() } else { listed.max() };
        let is_enabled = updates != Updates::Disabled;
        let names = name.filter(|_| is_enabled).map(|name| names::differing(status, name)).unwrap_or_default();
        Self {
            published: published.map(|listed| listed && is_enabled),
            is_partly_published: [true, false]
                .iter()
                .all(|had| names.iter().any(|it| it.had(&member.name) == Some(*had))),
            refused: refused(&names, &member.name, is_wanted),
            ..standing
        }
    }

    /// Whether it is one of the application's servers. One that is gone for good counts only while it is in DNS.
    pub(super) fn counts(&self) -> bool {
        !self.is_gone || self.published == Some(true)
    }

    /// Whether an operator has taken it out. A check that fails before a turn's work has begun is not planned.
    pub(crate) fn is_planned(&self) -> bool {
        self.state == state::Member::Left
            || self.state != state::Member::Down
                && self.app_state == Some(state::Health::Maintenance)
                && self.check_failure.is_none()
    }

    /// Whether the application works there, as far as the cluster knows.
    pub(crate) fn is_healthy(&self) -> bool {
        self.trouble().is_none()
    }

    /// Whether it is healthy or a working primary, or its site is known to answer although its server does not.
    pub(super) fn serves(&self) -> bool {
        self.is_healthy() || self.is_maintained_primary || self.reason.as_deref() == Some(Gate::SiteAnswers.as_str())
    }

    /// Whether its server runs, and its own check or those of its observers fail.
    fn fails_check(&self) -> bool {
        !self.is_healthy() && !self.is_planned() && self.state != state::Member::Down
    }

    /// Whether its check fails in the primary mode, and it should not be published.
    pub(super) fn is_replica(&self) -> bool {
        self.standby && self.fails_check() && self.app_state == Some(state::Health::Down)
    }

    /// Whether it is healthy and not needed, or a replica, and is not in DNS.
    pub(crate) fn is_on_standby(&self) -> bool {
        self.standby && (self.is_healthy() || self.is_replica() || self.is_planned()) && self.published != Some(true)
    }

    /// Whether it is healthy or a replica, and in DNS or out of it as it should be.
    pub(crate) fn is_well(&self) -> bool {
        (self.is_healthy() || self.is_replica())
            && self.published != Some(self.standby)
            && self.reason.is_none()
            && self.unreached_family.is_none()
            && !self.is_intermittent
    }

    /// `in DNS`, `perhaps in DNS`, `partly in DNS`, `not in DNS` or `standby`.
    /// `up` or `down` unless a DNS handler has confirmed the record.
    pub(crate) fn place(&self) -> &'static str {
        match (self.published, self.is_healthy()) {
            _ if self.is_partly_published => "partly in DNS",
            _ if self.is_on_standby() => "standby",
            (Some(true), _) if self.is_record_unknown => "perhaps in DNS",
            (Some(true), _) => "in DNS",
            (Some(false), _) => "not in DNS",
            (None, true) => "up",
            (None, false) => "down",
        }
    }

    /// Its health and its [`place`](Self::place), such as `failing, in DNS`.
    pub(super) fn label(&self) -> String {
        match self.place() {
            "up" | "down" => self.health().to_owned(),
            place => format!("{}, {place}", self.health()),
        }
    }

    fn health(&self) -> &'static str {
        match self.state {
            state::Member::Left if self.is_gone => "gone",
            state::Member::Left => "stopped",
            state::Member::Down if self.serves() => "serving",
            state::Member::Down => "unreachable",
            _ if self.is_healthy() && (self.is_intermittent || self.unreached_family.is_some()) => "partly failing",
            _ if self.is_healthy() => "healthy",
            _ if self.is_replica() => "not primary",
            _ if self.is_planned() && self.is_stopping => "stopping",
            _ if self.is_planned() && self.standby => "healthy",
            _ if self.is_planned() => "maintenance",
            _ if self.app_state == Some(state::Health::Unknown) => "unchecked",
            _ => "failing",
        }
    }

    /// The colour of its [`place`](Self::place).
    pub(super) fn style(&self) -> Style {
        match self.is_well() {
            true if self.is_on_standby() => Style::Plain,
            true => Style::Green,
            false if self.serves() || self.is_planned() => Style::Yellow,
            false => Style::Red,
        }
    }

    /// Describes its problem, if any.
    fn trouble(&self) -> Option<String> {
        let reason = self.check_failure.as_ref().map_or_else(String::new, |reason| format!(" ({reason})"));
        match (&self.state, self.app_state.as_ref()?) {
            (state::Member::Left, _) if self.is_missing_voter => {
                Some("picored was stopped there; it keeps its vote".into())
            }
            (state::Member::Left, _) => Some(departed(self.departure.as_ref()).into()),
            (state::Member::Down, _) if self.agreed.is_empty() => Some("the server does not answer".into()),
            (state::Member::Down, _) => Some(format!("{} cannot reach the server", all(&self.agreed))),
            (_, state::Health::Up) if self.observed_down => {
                Some(format!("its own check passes, but {} cannot reach it{reason}", observers(&self.unreached_by)))
            }
            (_, state::Health::Up) => None,
            (_, state::Health::Down) if self.standby => Some(format!("it is not the primary{reason}")),
            (_, state::Health::Down) => Some(format!("its check fails{reason}")),
            (_, state::Health::Maintenance) if self.is_stopping => Some("picored is stopping there".into()),
            (_, state::Health::Maintenance) if self.standby => {
                let cause = self.turn.as_deref().unwrap_or("lacks the current release");
                Some(format!("it is healthy, and serves only if the others fail: it {cause}"))
            }
            (_, state::Health::Maintenance) => {
                let turn = self.turn.as_ref().map(|turn| format!(", and {turn}")).unwrap_or_default();
                let failure =
                    self.check_failure.as_ref().map(|_| format!("its check fails{reason}; ")).unwrap_or_default();
                Some(failure + &in_maintenance(self.maintenance.as_ref()) + &turn)
            }
            _ => Some("it has had no check or beat since a start, a pause or maintenance".into()),
        }
    }

    /// Explains why it is or is not in DNS; `None` if it is healthy and there is no problem.
    pub(crate) fn why(&self) -> Option<String> {
        let is_known = self.app_state != Some(state::Health::Unknown);
        let pending = match (self.published, self.is_healthy() && !self.standby, self.updates) {
            (Some(false), true, Updates::Work) => Some("it is healthy and will be added next"),
            (Some(false), true, Updates::NoMajority) => {
                Some("it is healthy and will be added when there is a majority")
            }
            (Some(false), true, Updates::Fail) => Some("it is healthy and should be in DNS, but DNS updates fail"),
            (Some(false), true, Updates::Disabled) => Some("it is healthy, but its addresses are disabled in the zone"),
            (Some(false), true, Updates::Yielded) => Some("it is healthy, but leaves the record to the other server"),
            (Some(true), false, _) if !is_known => None,
            (Some(true), false, Updates::Work) if self.wanted && self.fails_check() => {
                Some("it will be removed if it still fails after another server has passed")
            }
            (Some(true), false, Updates::Work) => Some("it will be removed next"),
            (Some(true), false, Updates::NoMajority) => Some("it will be removed when there is a majority"),
            (Some(true), false, Updates::Fail) => Some("it should be out of DNS, but DNS updates fail"),
            _ => None,
        };
        let pending = self.refused.as_deref().or(pending);
        let gate = self.explanation.as_deref().or(pending.filter(|_| self.reason.is_none()));
        let is_surplus = self.standby && self.is_healthy() && !self.is_on_standby();
        let trouble = self.trouble().or_else(|| is_surplus.then(|| "it is healthy, but not needed".into()));
        let words: Vec<_> = trouble
            .into_iter()
            .chain(
                self.is_intermittent
                    .then(|| "its check fails now and then, but too seldom in a row to remove it".into()),
            )
            .chain(self.unreached_family.as_ref().map(half_reached))
            .chain(gate.map(Into::into))
            .collect();
        (!words.is_empty()).then(|| words.join("; "))
    }

    /// `since 02:16:54 UTC (10 min ago)`
    pub(super) fn onset(&self, now: Wall) -> Option<String> {
        // The time is that of its last change of state, and it is still up.
        let since = self.since.as_ref().filter(|_| !self.is_intermittent)?;
        Some(format!("since {}", moment(since, now)))
    }

    /// Since when, and why. Without a problem, the priority of a backup.
    pub(crate) fn words(&self, now: Wall) -> Option<String> {
        let backup = || self.priority.filter(|priority| *priority > 1).map(|priority| format!("priority {priority}"));
        let since = self.onset(now).map_or_else(String::new, |onset| onset + ": ");
        self.why().map(|why| since + &why).or_else(backup)
    }
}
