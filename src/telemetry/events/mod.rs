//! Recent events for `picored events`: a small in-memory buffer with one line of JSON per event, and a history on disk.
//!
//! The driver writes and clients of the admin socket read. Readers have no queues: they all read the same buffer at
//! their own pace, and a reader that falls behind is told how many events were overwritten. A reader therefore costs no
//! memory and never blocks the daemon. One additional reader writes the history.

mod body;
pub(crate) mod history;
mod sentence;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use picored_core::lifecycle::Takeover;
use picored_core::node::Notice;
use picored_core::protocol::node_state::AppState;
use picored_core::types::event::{EventKind, RunEnd};
use picored_core::types::status::name_taken;
use picored_core::types::text::truncate;
use picored_core::types::time::Wall;
use picored_core::uptime::DnsChange;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub(crate) use self::body::{EventBody, Format};
pub use self::history::History;
use self::history::Past;

/// The number of events in the buffer.
pub const REMEMBERED: usize = 128;
/// The buffer's maximum size in bytes: enough for all events, unless most of their text needs escaping.
const ROOM: usize = REMEMBERED * 1536;
/// Untrusted text is truncated to at most this many bytes.
const TEXT: usize = 1024;

/// The attribute of a plain program's run that has written something and has not set `changed`. Only its event counts that
/// as a change, because `changed` also schedules further runs, and released cases expect `unchanged`.
pub(crate) const WROTE: &str = "wrote";

/// The kinds that no handler gets, in the order of [`Happening::kind`]'s documentation.
const OTHER_KINDS: [&str; 41] = [
    "verdict",
    "refuted",
    "joined",
    "leader",
    "no-leader",
    "checked",
    "ended",
    "upgraded",
    "rolled-back",
    "upgrade-refused",
    "upgrade-held",
    "config-mismatch",
    "config-agreed",
    "degraded",
    "recovered",
    "held",
    "released",
    "fallback",
    "fallback-over",
    "refused",
    "cut-off",
    "reunited",
    "address",
    "rejoined",
    "renewed",
    "name-claimed",
    "name-taken",
    "drained",
    "leave-cancelled",
    "witness-up",
    "witness-down",
    "observed-up",
    "observed-down",
    "problem",
    "problem-over",
    "value-set",
    "value-unset",
    "rollout",
    "turn",
    "dns-removed",
    "dns-added",
];

/// All kinds.
pub fn kinds() -> impl Iterator<Item = &'static str> {
    EventKind::ALL.iter().map(|kind| kind.as_str()).chain(OTHER_KINDS)
}

/// One event. Fields that do not apply to its kind are left out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Happening {
    /// Counts up from 1 with each start of the daemon.
    pub number: u64,
    /// When this node learnt of it: RFC 3339, UTC.
    pub time: String,
    /// An event's kind (`app-down`), or `verdict` (why the member is down whose `member-down` comes next), `refuted`
    /// (it was suspected for longer than a probe takes, and is alive), `joined`, `leader` (the member leads the cluster
    /// from now on), `no-leader` (no majority is there), `checked` (this node's own verdict on an application changed),
    /// `ended` (a run of a handler, or what came of a delivery without one), `upgraded`, `rolled-back`,
    /// `upgrade-refused`, `upgrade-held` (another version of a handler), `config-mismatch` (the member's handler differs
    /// from most nodes'), `config-agreed` (no longer), `degraded` (the member answers over TCP alone), `recovered` (its
    /// datagrams come through again), `held`, `released`, `fallback`, `fallback-over`, `refused`,
    /// `cut-off` (most members were lost at once),
    /// `reunited` (they are back), `address` (an interface or `auto` has another one),
    /// `rejoined`, `renewed` (peers refused this node as outdated, and it has
    /// joined again), `name-claimed` (another live node has this node's name and is refused), `name-taken` (this node is
    /// refused), `drained` (it leaves when resolvers have forgotten it), `leave-cancelled` (it stays,
    /// because no other node is healthy), `witness-up`, `witness-down` (the one that
    /// vouches for one of two answers, or does not), `observed-up`, `observed-down` (this node, an observer of the
    /// member's application, reaches it, or does not any more), `problem` (something keeps this node from its cluster or
    /// puts the cluster at risk; `reason` is its kind), `problem-over`, `value-set`, `value-unset`, `rollout` (a signed
    /// order has reached the phase in `state`), `turn`, `dns-removed`, `dns-added` (the records in `text` have lost or
    /// gained the member).
    pub kind: String,
    /// The event's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The application that it is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<String>,
    /// The member that it is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The key of the cluster-wide value that it is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The application's state (`up`, `down`), or the phase of a rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Why it was `held`, `released` or `refused`, in a word.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The handler that ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handler: Option<String>,
    /// Its delivery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delivery: Option<String>,
    /// The event that it got.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The try, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
    /// `done`, `retry`, `dead`, `permanent`, `superseded`, `handed-over`, `cancelled`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
    /// How the run itself ended: as the outcome, or the reason why the host stopped it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_as: Option<String>,
    /// Whether it changed the world outside.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed: Option<bool>,
    /// How long it ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_ms: Option<f64>,
    /// A human-readable description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

/// What a reader gets in place of the events that it missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lost {
    /// How many events were overwritten before this reader reached them.
    pub lost: u64,
}

impl Happening {
    pub(crate) fn of_dns(DnsChange { app, member, is_added, names }: &DnsChange) -> Self {
        Self {
            kind: if *is_added { "dns-added" } else { "dns-removed" }.to_owned(),
            app: Some(app.to_string()),
            member: Some(member.to_string()),
            text: Some(names.join(", ")),
            ..Self::default()
        }
    }

    pub(crate) fn of(notice: &Notice) -> Self {
        let some = |text: &dyn std::fmt::Display| Some(text.to_string());
        let kind = |kind: &str| Self { kind: kind.to_owned(), ..Self::default() };
        match notice {
            Notice::Joined { members } => Self { text: Some(format!("{members} servers")), ..kind("joined") },
            Notice::Event(event) => Self {
                id: Some(event.id.clone()),
                app: event.app.as_ref().map(ToString::to_string),
                member: event.member.as_ref().map(ToString::to_string),
                ..kind(event.kind.as_str())
            },
            Notice::Verdict { member, evidence } => {
                Self { member: some(member), text: Some(evidence.to_string()), ..kind("verdict") }
            }
            Notice::Refuted { member, evidence } => {
                Self { member: some(member), text: Some(evidence.to_string()), ..kind("refuted") }
            }
            Notice::Health { app, state, reason } => Self {
                app: some(app),
                state: some(&state.as_str()),
                text: Some(reason.clone()).filter(|reason| !reason.is_empty()),
                ..kind("checked")
            },
            Notice::Ended { delivery, outcome, end, took } => Self {
                id: Some(delivery.event.id.clone()),
                app: delivery.key.app.as_ref().map(ToString::to_string),
                handler: some(&delivery.key.handler),
                delivery: some(&delivery.id),
                event: some(&delivery.event.kind),
                attempt: Some(delivery.attempt),
                outcome: some(&outcome.as_str()),
                ended_as: end.as_ref().map(|end| end.word().to_owned()),
                changed: end.as_ref().map(has_changed),
                run_ms: end.as_ref().map(|_| (took.as_secs_f64() * 1e6).round() / 1e3),
                text: end.as_ref().map(|end| end.text().to_owned()),
                ..kind("ended")
            },
            Notice::Takeover { handler, takeover, version, before } => {
                let before = before.map_or_else(|| "nothing".to_owned(), |before| before.short());
                let done = if *takeover == Takeover::Rollback { "rolled-back" } else { "upgraded" };
                let text = format!("now runs {}, before {before}", version.short());
                Self { handler: some(handler), text: Some(text), ..kind(done) }
            }
            Notice::RolledBack { handler, version, failed, reason } => {
                let text = format!("runs {} again: {} failed: {reason}", version.short(), failed.short());
                Self { handler: some(handler), text: Some(text), ..kind("rolled-back") }
            }
            Notice::Rollout { handler, sequence, phase, reason } => {
                let colon = if reason.is_empty() { "" } else { ": " };
                let text = Some(format!("{}{colon}{reason}", phase.explanation()));
                Self { id: some(sequence), handler: some(handler), state: some(phase), text, ..kind("rollout") }
            }
            Notice::UpgradeRefused { handler, reason } => {
                let text = format!("the new version cannot be used, so the old one keeps running: {reason}");
                Self { handler: some(handler), text: Some(text), ..kind("upgrade-refused") }
            }
            Notice::UpgradeHeld { handler, held } => {
                let text = format!("{} waits for `{}`: {}", held.says, held.approval(handler.as_str()), held.reason);
                Self { handler: some(handler), text: Some(text), ..kind("upgrade-held") }
            }
            Notice::Mismatch { handler, node, differs } => {
                let text = differs.map(|differs| format!("its {} differs from most servers'", differs.as_str()));
                let happened = if differs.is_some() { "config-mismatch" } else { "config-agreed" };
                Self { handler: some(handler), member: some(node), text, ..kind(happened) }
            }
            Notice::Value { key, text, node } => Self {
                key: some(key),
                member: node.as_ref().map(ToString::to_string),
                text: Some(text.as_ref().map_or_else(|| key.to_string(), |text| format!("{key} = {text}"))),
                ..kind(if text.is_some() { "value-set" } else { "value-unset" })
            },
            Notice::Leader(Some(leader)) => Self { member: some(&leader.name), text: some(leader), ..kind("leader") },
            Notice::Leader(None) => {
                Self { text: some(&"no majority of the servers is there: nothing changes in DNS"), ..kind("no-leader") }
            }
            Notice::Degraded { member, recovered } => {
                let text = (!recovered).then(|| "it answers over TCP only: no UDP packet gets through".to_owned());
                Self { member: some(member), text, ..kind(if *recovered { "recovered" } else { "degraded" }) }
            }
            Notice::Observed { app, member, state, reason } => {
                let is_down = *state == AppState::Down;
                Self {
                    app: some(app),
                    member: some(member),
                    text: is_down.then(|| format!("this server cannot reach it: {reason}")),
                    ..kind(if is_down { "observed-down" } else { "observed-up" })
                }
            }
            Notice::Witness { state, reason } => {
                let is_down = *state == AppState::Down;
                let text = is_down.then(|| format!("the witness does not answer: {reason}"));
                Self { text, ..kind(if is_down { "witness-down" } else { "witness-up" }) }
            }
            Notice::Turn { phase, failure } => {
                Self { state: some(&phase.map_or("over", |it| it.as_str())), text: failure.clone(), ..kind("turn") }
            }
            Notice::Drained { is_out, .. } => {
                let text = if *is_out { "its addresses are out of DNS" } else { "its addresses may still be in DNS" };
                Self { text: some(&text), ..kind("drained") }
            }
            Notice::LeaveCancelled { app } => {
                Self { app: some(app), text: some(&"no other server is healthy"), ..kind("leave-cancelled") }
            }
            Notice::Held { app, member, reason, standing } => Self {
                app: some(app),
                member: some(member),
                reason: some(reason),
                text: Some(format!("{}; {}", standing.explanation(), reason.explanation())),
                ..kind("held")
            },
            Notice::Released { app, member, reason, is_published } => {
                let text = if *is_published { "its address goes into DNS" } else { "its address leaves DNS" };
                Self {
                    app: some(app),
                    member: some(member),
                    reason: some(reason),
                    text: some(&text),
                    ..kind("released")
                }
            }
            Notice::Fallback { app, is_active } => {
                Self { app: some(app), ..kind(if *is_active { "fallback" } else { "fallback-over" }) }
            }
            Notice::Problem { problem, is_over } => {
                let text =
                    if *is_over { problem.text.clone() } else { format!("{}. {}", problem.text, problem.remedy) };
                let happened = if *is_over { "problem-over" } else { "problem" };
                Self { reason: some(&problem.kind), text: Some(text), ..kind(happened) }
            }
            Notice::Refused { refusal, from, count } => {
                let text = format!("{count} messages so far, the last from {from}: {refusal}");
                Self { reason: some(&refusal.as_str()), text: Some(text), ..kind("refused") }
            }
            Notice::CutOff { lost, left } => {
                let text =
                    format!("{lost} servers stopped answering at once, {left} are left: this server may be cut off");
                Self { text: Some(text), ..kind("cut-off") }
            }
            Notice::Address(change) => Self { text: some(change), ..kind("address") },
            Notice::Reunited { members } => Self { text: Some(format!("{members} servers")), ..kind("reunited") },
            Notice::Rejoined { .. } => {
                Self { text: some(&"the others had declared this server dead"), ..kind("rejoined") }
            }
            Notice::Renewed { status, .. } => Self { text: some(status), ..kind("renewed") },
            Notice::NameClaimed(claim) => Self { text: some(claim), ..kind("name-claimed") },
            Notice::NameTaken { holder, own, .. } => Self { text: Some(name_taken(holder, own)), ..kind("name-taken") },
        }
    }
}

fn has_changed(end: &RunEnd) -> bool {
    matches!(end, RunEnd::Done { changed: true, .. }) || end.attribute(WROTE) == Some("true")
}

/// The event buffer. Cheap to clone; all clones share the same state.
#[derive(Clone, Debug)]
pub struct Events(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    history: Option<History>,
    ring: Mutex<Ring>,
    /// The number of the latest event.
    news: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Ring {
    /// The JSON lines in one allocation, because separate allocations would each pin a heap page.
    text: String,
    /// The number of lines.
    count: usize,
    /// The number of the latest event.
    last: u64,
}

impl Default for Events {
    fn default() -> Self {
        Self::new(None)
    }
}

/// The events that a reader wants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Whether to keep streaming new events.
    pub follow: bool,
    /// Only events since this time, including those on disk; in the format of [`Happening::time`].
    pub since: Option<String>,
    /// Only these kinds; all kinds if empty.
    pub kinds: Vec<String>,
}

impl Wanted {
    /// Whether a line is wanted. A [`Lost`] always is.
    fn includes(&self, line: &str) -> bool {
        #[derive(Deserialize)]
        struct Head<'a> {
            time: &'a str,
            kind: &'a str,
        }
        if self.since.is_none() && self.kinds.is_empty() {
            return true;
        }
        match serde_json::from_str::<Head<'_>>(line) {
            Ok(Head { time, kind }) => {
                let is_kind = self.kinds.is_empty() || self.kinds.iter().any(|wanted| wanted == kind);
                // All timestamps have the same format, so string order is chronological.
                is_kind && self.since.as_deref().is_none_or(|since| time >= since)
            }
            Err(_) => true,
        }
    }

    fn of(&self, text: String) -> String {
        text.split_inclusive('\n').filter(|line| self.includes(line)).collect()
    }
}

impl Events {
    /// Creates an empty buffer, with an optional history on disk.
    pub fn new(history: Option<History>) -> Self {
        Self(Arc::new(Shared { history, ring: Mutex::default(), news: watch::Sender::new(0) }))
    }

    /// Returns the matching events in chunks.
    pub fn lines(&self, wanted: Wanted) -> Lines {
        let history = self.0.history.clone().filter(|_| wanted.since.is_some());
        Lines { wanted: Arc::new(wanted), history, past: None, reader: self.reader() }
    }

    /// Records the event of a notice.
    pub fn note(&self, notice: &Notice, time: Wall) {
        self.record(Happening::of(notice), time);
    }

    /// Records an event and wakes the following readers.
    pub(crate) fn record(&self, mut happening: Happening, time: Wall) {
        happening.time = time.rfc3339();
        happening.text = happening.text.map(|text| truncate(&text, TEXT));
        let mut ring = self.ring();
        happening.number = ring.last + 1;
        debug_assert!(kinds().any(|kind| kind == happening.kind), "{} is asked for by its name", happening.kind);
        let line = serde_json::to_string(&happening).expect("plain data has a JSON form");
        while ring.count == REMEMBERED || (ring.count > 0 && ring.text.len() + line.len() >= ROOM) {
            let first = ring.text.find('\n').map_or(0, |end| end + 1);
            ring.text.drain(..first);
            ring.count -= 1;
        }
        ring.text += &line;
        ring.text.push('\n');
        (ring.count, ring.last) = (ring.count + 1, happening.number);
        drop(ring);
        self.0.news.send_replace(happening.number);
    }

    /// The number of the latest event; 0 if there is none.
    pub fn last(&self) -> u64 {
        *self.0.news.borrow()
    }

    /// A reader that starts with the oldest event in memory.
    pub fn reader(&self) -> Reader {
        let ring = self.ring();
        let next = ring.last + 1 - ring.count as u64;
        drop(ring);
        Reader { news: self.0.news.subscribe(), events: self.clone(), next }
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.0.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One reader's position.
#[derive(Debug)]
pub struct Reader {
    events: Events,
    news: watch::Receiver<u64>,
    next: u64,
}

impl Reader {
    /// Returns the buffered events since the last call as lines of JSON, preceded by a [`Lost`] if some were
    /// overwritten. Empty if there are no new events.
    pub fn lines(&mut self) -> String {
        // The events read now must not wake this reader again.
        self.news.mark_unchanged();
        let ring = self.events.ring();
        let first = ring.last + 1 - ring.count as u64;
        let mut text = String::new();
        if first > self.next {
            let lost = Lost { lost: first - self.next };
            text += &serde_json::to_string(&lost).expect("plain data has a JSON form");
            text.push('\n');
            self.next = first;
        }
        let skip = usize::try_from(self.next - first).unwrap_or(usize::MAX);
        text.extend(ring.text.split_inclusive('\n').skip(skip));
        self.next = ring.last + 1;
        text
    }

    /// The number of the last event that this reader has passed.
    fn seen(&self) -> u64 {
        self.next - 1
    }

    /// Waits for new events and returns them as [`Self::lines`] does.
    pub async fn wait(&mut self) -> String {
        loop {
            let text = self.lines();
            if !text.is_empty() {
                return text;
            }
            // Never fails: this reader holds the sender.
            let _ = self.news.changed().await;
        }
    }
}

/// Yields the matching events in chunks: first from disk, then from the buffer, then as they happen.
#[derive(Debug)]
pub struct Lines {
    wanted: Arc<Wanted>,
    /// The history, until it has been opened.
    history: Option<History>,
    past: Option<Past>,
    reader: Reader,
}

impl Lines {
    /// The next lines of JSON; none at the end.
    pub async fn next(&mut self) -> Option<String> {
        if let Some(history) = self.history.take()
            && let Ok((past, last)) = tokio::task::spawn_blocking(move || history.read()).await
        {
            // Events that are not on disk are either in the buffer or lost.
            (self.past, self.reader.next) = (Some(past), last + 1);
        }
        while let Some(mut past) = self.past.take() {
            let wanted = self.wanted.clone();
            let read = tokio::task::spawn_blocking(move || (past.chunk(&wanted), past)).await;
            if let Ok((text, past)) = read
                && !text.is_empty()
            {
                self.past = Some(past);
                return Some(text);
            }
        }
        loop {
            let text = if self.wanted.follow { self.reader.wait().await } else { self.reader.lines() };
            let is_end = text.is_empty();
            let text = self.wanted.of(text);
            if !text.is_empty() || is_end {
                return Some(text).filter(|_| !is_end);
            }
        }
    }
}

#[cfg(test)]
mod tests;
