//! The steps that replace the script while events arrive: first with a broken version, then with a good one.
//!
//! The events are real: one server goes into maintenance and back, which fails no visit. Each event follows as soon as the
//! previous one has arrived at the chat, because gossip would merge faster changes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, ensure};
use tokio::time::timeout;

use super::logs::{Fact, FactKind};
use super::report::{Events, Replacement, Step};
use super::script::{self, ALERT, ORIGINAL};
use super::testbed::Testbed;
use crate::admin::{Maintenance, client};

/// A step that has its result goes on until it has sent this many events, or has taken [`ENOUGH_TIME`].
const ENOUGH_EVENTS: usize = 10;
const ENOUGH_TIME: Duration = Duration::from_secs(5);
/// An event that takes longer counts as lost.
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);
const OLD_GREETING: &str = "Heads up";
const NEW_GREETING: &str = "Hello";

/// Saves a version that loads, but crashes on an event. Checks that the nodes roll it back and lose no event.
pub(super) async fn with_broken_version(testbed: &mut Testbed, site: usize) -> anyhow::Result<Step> {
    let begin = SystemTime::now();
    let mut stream = Stream::new(site);
    stream.send_pair(testbed).await?;

    script::save(testbed, &ORIGINAL.replace("${event.member}", "${event.server.name}"))?;
    let mut crash = None;
    while crash.is_none() || !stream.is_long_enough() {
        stream.send_pair(testbed).await?;
        crash = testbed.logs().borrow().find_since(begin, type_error);
    }
    script::wait_until_running(testbed, ORIGINAL).await?;

    let seconds = begin.elapsed().unwrap_or_default();
    Ok(Step { seconds, crash, events: Some(stream.counts()), ..Step::default() })
}

/// Saves a version with another message. Checks that the same processes post it, and lose no event.
pub(super) async fn with_good_version(testbed: &mut Testbed, site: usize) -> anyhow::Result<Step> {
    let begin = Instant::now();
    let pids_before = pids(testbed).await?;
    let mut stream = Stream::new(site);
    let message_before = stream.send_pair(testbed).await?;
    ensure!(message_before.starts_with(OLD_GREETING), "expected the old message, got: {message_before}");

    let version = ORIGINAL.replace(OLD_GREETING, NEW_GREETING);
    script::save(testbed, &version)?;
    let mut message_after = String::new();
    while !message_after.starts_with(NEW_GREETING) || !stream.is_long_enough() {
        message_after = stream.send_pair(testbed).await?;
    }
    script::wait_until_running(testbed, &version).await?;

    let pids_after = pids(testbed).await?;
    ensure!(pids_before == pids_after, "a daemon restarted: process ids {pids_before:?} became {pids_after:?}");
    let replacement = Some(Replacement { pids_before, pids_after, message_before, message_after });
    Ok(Step { seconds: begin.elapsed(), replacement, events: Some(stream.counts()), ..Step::default() })
}

/// Events about one server.
struct Stream {
    site: usize,
    begin: Instant,
    sent: usize,
    /// The ids of the events that have arrived. An event that arrives twice counts once.
    received: BTreeSet<String>,
}

impl Stream {
    fn new(site: usize) -> Self {
        Self { site, begin: Instant::now(), sent: 0, received: BTreeSet::new() }
    }

    /// Causes an `app-down` and an `app-up`, and returns the script's message for the latter.
    async fn send_pair(&mut self, testbed: &mut Testbed) -> anyhow::Result<String> {
        self.send(testbed, "app-down").await?;
        self.send(testbed, "app-up").await
    }

    async fn send(&mut self, testbed: &mut Testbed, kind: &str) -> anyhow::Result<String> {
        let order = Maintenance { server: None, app: None, on: kind == "app-down", limit: None, note: None };
        client::send(&testbed.socket_path(self.site), &order).await?;
        self.sent += 1;

        let message = timeout(EVENT_TIMEOUT, self.receive(testbed, kind)).await.ok();
        message.with_context(|| format!("{} events sent, but only {} received", self.sent, self.received.len()))?
    }

    async fn receive(&mut self, testbed: &mut Testbed, kind: &str) -> anyhow::Result<String> {
        loop {
            let post = testbed.chat.next_about(ALERT, kind, testbed.sites[self.site].name).await?;
            let is_new = self.received.insert(post.event_id);
            if is_new {
                return Ok(post.body);
            }
        }
    }

    fn is_long_enough(&self) -> bool {
        self.sent >= ENOUGH_EVENTS || self.begin.elapsed() >= ENOUGH_TIME
    }

    fn counts(&self) -> Events {
        Events { events_sent: self.sent, events_received: self.received.len() }
    }
}

fn type_error(fact: &Fact) -> Option<String> {
    match &fact.kind {
        FactKind::Failed { handler, error } if handler == ALERT && error.contains("TypeError") => Some(error.clone()),
        _ => None,
    }
}

async fn pids(testbed: &Testbed) -> anyhow::Result<[u32; 3]> {
    let mut pids = [0; 3];
    for (site, pid) in pids.iter_mut().enumerate() {
        *pid = client::status(&testbed.socket_path(site)).await?.pid;
    }
    Ok(pids)
}
