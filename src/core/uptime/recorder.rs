//! Derives periods from samples of a node, and hands them out in segments.
//!
//! The recorder has no timer: its owner calls it after the node's own timeouts. It holds the latest moments back, because a
//! failure is dated back by the time that its detection takes, and because a node notices late that it is cut off.
//! So when the node loses its majority, the last 30 s become unknown. That time is longer with the profile `wan` or
//! with more than 31 servers, and the segments are then written later too.
//! The outage of an unreachable server is held back for longer (`split`, and `silence` for two servers).

use std::collections::BTreeMap;
use std::time::Duration;

use super::absence::{Absences, unseen_servers};
use super::segment::{Period, Segment, Watch};
use super::silence::Silence;
use super::split::{self, Splits};
use super::traffic::Traffic;
use crate::cluster::known::{Known, PERIOD};
use crate::cluster::presence::Presence;
use crate::cluster::service::{Downtime, Service};
use crate::node::Node;
use crate::protocol::node_state::AppState;
use crate::protocol::vote::MAX_VOTERS;
use crate::types::name::{AppName, NodeName};
use crate::types::time::{Instant, Now, Wall};
use crate::types::uptime::Cause;

/// The length of a segment without changes. A crash turns up to this much into unknown time.
const QUIET_SEGMENT: Duration = Duration::from_secs(600);
/// The length of a segment with changes.
const BUSY_SEGMENT: Duration = Duration::from_secs(20);
/// A sample takes time in proportion to the number of members, so the pause between two grows in the same way.
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(20);
/// Changes that touch neither the view nor a receipt, such as another TTL, are found after this time.
const MAX_SAMPLE_AGE: Duration = Duration::from_secs(10);
/// A node has a timeout each second. After this long without one, it was suspended.
const MAX_STALL: Duration = Duration::from_secs(5);
/// A larger difference between the two clocks means that the wall clock was set.
const MAX_DRIFT: Duration = Duration::from_secs(1);
/// A removal this close to a period belongs to it, since the period's ends are estimates.
const REMOVAL_SLACK: Duration = Duration::from_secs(2);

/// Records what one node sees.
#[derive(Debug, Default)]
pub struct Recorder {
    /// `None` while the node's view cannot be trusted.
    recording: Option<Recording>,
    last_call: Instant,
    /// A node that was away needs until then to correct its view.
    resume_at: Instant,
    /// `None` until the first call.
    absences: Option<Absences>,
}

#[derive(Debug)]
struct Recording {
    /// The start of the next segment.
    start: Now,
    sampled: Instant,
    /// The revisions of the view and of the receipts in the last sample.
    revision: (u64, u64),
    /// The earliest change that is in no segment yet.
    changed: Option<Instant>,
    silence: Option<Silence>,
    splits: Splits,
    apps: BTreeMap<AppName, App>,
}

#[derive(Debug, Default)]
struct App {
    traffic: Traffic,
    /// The states of each server since the start of the segment, in order. `None` is the site with its fallback.
    tracks: BTreeMap<Option<NodeName>, Vec<Change>>,
}

#[derive(Debug)]
struct Change {
    at: Instant,
    state: Service,
    /// Whether an outage was seen to begin with it.
    is_start: bool,
}

/// How long a node that is cut off may take to notice it. A node without a vote rarely hears the leader.
fn doubt(known: &Known) -> Duration {
    known.failover_time() * 5 + if known.view.members().len() > MAX_VOTERS { PERIOD * 3 } else { Duration::ZERO }
}

fn has_lost_most(known: &Known) -> bool {
    let dead = known.view.members().values().filter(|member| member.presence == Presence::Dead);
    dead.count() > known.view.running().count()
}

impl Recorder {
    /// Samples the node if it has changed. Returns a segment if one is due to be appended to the history.
    pub fn observe(&mut self, node: &Node, now: Now) -> Option<Segment> {
        let (known, last_call) = (node.known(), std::mem::replace(&mut self.last_call, now.at));
        // The first look sees the receipts from before the start, which a removal may replace before any sample.
        let absences = self.absences.get_or_insert_with(|| Absences::new(node, now.at));
        let Some(recording) = &mut self.recording else {
            if now.at >= self.resume_at && known.is_ready() && node.has_quorum(now.at) && !has_lost_most(known) {
                let (sampled, revision, changed, apps) = (now.at, (0, 0), None, BTreeMap::new());
                let splits = Splits::default();
                self.recording
                    .insert(Recording { start: now, sampled, revision, changed, silence: None, splits, apps })
                    .sample(node, absences, now);
            }
            return None;
        };
        if now.at.since(last_call) > MAX_STALL || known.is_leaving {
            return self.interrupt(known, last_call);
        }
        let receipts = known.receipts.iter().fold(0, |sum: u64, receipt| sum.wrapping_add(receipt.epoch));
        let (revision, age) = ((known.view.revision(), receipts), now.at.since(recording.sampled));
        let is_due = age >= PAUSE_PER_MEMBER * known.view.members().len() as u32
            && (revision != recording.revision || age >= MAX_SAMPLE_AGE);
        let certain = now.at - doubt(known);
        if let Some(silence) = &mut recording.silence {
            silence.record_activity(node.silent_activity());
            if silence.is_due(now.at) && silence.is_split(known.failover_time() * 2) {
                let start = silence.start;
                return self.interrupt(known, start);
            }
        }
        if !known.sees_majority() || is_due && has_lost_most(known) {
            return self.interrupt(known, certain);
        }
        if is_due {
            recording.revision = revision;
            recording.sample(node, absences, now);
        }
        let expected = recording.start.wall.after(now.at.since(recording.start.at));
        if now.wall.since(expected).max(expected.since(now.wall)) > MAX_DRIFT {
            let segment = recording.cut(now.at);
            recording.start.wall = now.wall;
            return segment;
        }

        recording.silence.take_if(|silence| silence.end < certain);
        let certain = recording.splits.writable_until(certain, now.at);
        let certain = recording.silence.as_ref().map_or(certain, |it| certain.min(it.held_from(now.at)));
        let length = if recording.changed.is_some_and(|at| at <= certain) { BUSY_SEGMENT } else { QUIET_SEGMENT };
        if certain.since(recording.start.at) >= length { recording.cut(certain) } else { None }
    }

    /// The time from the last segment until the last call of [`Self::observe`], for a report or a shutdown.
    pub fn pending(&self) -> Option<Segment> {
        self.recording.as_ref()?.segment(self.last_call)
    }

    fn interrupt(&mut self, known: &Known, end: Instant) -> Option<Segment> {
        self.resume_at = self.last_call + known.failover_time();
        self.recording.take()?.segment(end)
    }
}

impl Recording {
    fn sample(&mut self, node: &Node, absences: &mut Absences, now: Now) {
        absences.update(node, now.at);
        let known = node.known();
        let turns = node.turns_of_absent();
        let mut shares = node.shares();
        let mut unseen = unseen_servers(node);

        let before = std::mem::replace(&mut self.sampled, now.at);
        let start = self.start.at;
        // A timestamp that is not between the two samples is about an earlier change, or from a wrong clock.
        let instant = |wall: Wall| Some(now.at - now.wall.since(wall)).filter(|at| *at + MAX_DRIFT >= before);

        for name in known.view.apps().chain(unseen.keys().copied()) {
            // Without a record, it would show 100% even while it passes nowhere. The published application has its outages.
            if !known.is_primary_check(name) {
                self.apps.entry(name.clone()).or_default();
            }
        }

        for (name, App { traffic, tracks }) in &mut self.apps {
            let shares = shares.remove(name);
            let written = match &shares {
                Some(shares) if shares.written >= before => shares.written,
                _ => now.at,
            };
            let mut is_site_known = shares.is_some();
            if let Some(shares) = shares {
                traffic.record(written, shares.ttl, shares.by_server.into_iter().collect());
            }

            let unseen = unseen.remove(name).unwrap_or_default();
            let members = known.view.members().iter().filter(|(_, member)| member.apps.contains_key(name));
            for server in members.map(|(server, _)| server).chain(unseen.iter().copied()) {
                tracks.entry(Some(server.clone())).or_default();
            }

            let follows_primary = node.follows_primary(name);
            for (server, track) in tracks.iter_mut() {
                let Some(server) = server else { continue };
                let has_visitors = || traffic.is_cached(Some(server), now.at);
                // Visitors may still have it from a record that this node has not seen.
                let may_hide_losses = || !traffic.is_complete(now.at) && !has_visitors();
                if unseen.contains(server) {
                    is_site_known &= !may_hide_losses();
                    push(track, now.at, absences.of_unseen((known, &turns), server, now));
                    continue;
                }

                let member =
                    known.view.members().get(server).filter(|member| member.presence.is_member() || has_visitors());
                let Some(seen) = member.and_then(|member| member.apps.get(name)) else {
                    push(track, now.at, Service::Unknown);
                    continue;
                };

                let last = track.last().map_or(&Service::Unknown, |entry| &entry.state);
                let state = match absences.of_member((known, &turns), (server, name), last, now) {
                    // A restarted server stays as it was until it is checked.
                    Service::Unknown => {
                        is_site_known &= !(matches!(last, Service::Unknown) && has_visitors());
                        is_site_known &= !(seen.state == AppState::Down && may_hide_losses());
                        continue;
                    }
                    Service::Down(down) if down.cause == Cause::Check && follows_primary && !has_visitors() => {
                        Service::Up
                    }
                    Service::Up if node.shows_saved_pages(name, server) && has_visitors() => {
                        Service::Down(Downtime::saved_pages())
                    }
                    state => state,
                };
                is_site_known &= !(matches!(&state, Service::Down(down) if !down.is_serving) && may_hide_losses());

                let delay = match (last, &state) {
                    (Service::Up, Service::Down(down)) => down.detection_time(known, server, name),
                    (Service::Down(down), Service::Up) if seen.up => down.recovery_time(known, name),
                    _ => Duration::ZERO,
                };
                let noticed = seen.since.and_then(instant).unwrap_or(now.at);
                push(track, start.max(noticed - delay), state);
            }

            let site = match (is_site_known, traffic.is_cached(None, now.at)) {
                (false, _) => Service::Unknown,
                (true, false) => Service::Up,
                (true, true) => Service::Down(Downtime::new(Cause::Fallback, "")),
            };
            push(tracks.entry(None).or_default(), start.max(written), site);
        }
        self.find_change();

        let unreachable = self.unreachable_servers();
        self.follow_silence(known, &unreachable, now.at);
        self.splits.update(known, &unreachable, now.at);
    }

    /// The servers that are unreachable, and since when.
    fn unreachable_servers(&self) -> BTreeMap<NodeName, Instant> {
        let mut servers = BTreeMap::new();
        for (server, track) in self.apps.values().flat_map(|app| &app.tracks) {
            let (Some(server), Some(last)) = (server, track.last()) else { continue };
            if matches!(&last.state, Service::Down(down) if down.cause == Cause::Unreachable) {
                let since = servers.entry(server.clone()).or_insert(last.at);
                *since = last.at.min(*since);
            }
        }
        servers
    }

    /// Follows the outage of the other one of two servers.
    fn follow_silence(&mut self, known: &Known, unreachable: &BTreeMap<NodeName, Instant>, now: Instant) {
        if let Some(silence) = self.silence.as_mut().filter(|it| it.is_open) {
            silence.end = now;
            silence.is_open = false;
        }

        let Some(other) = known.lost_peer() else { return };
        let Some(start) = unreachable.get(other).copied() else { return };

        let active_at = self.silence.take().filter(|it| it.start == start).and_then(|it| it.active_at);
        self.silence = Some(Silence { start, end: now, is_open: true, active_at });
    }

    fn find_change(&mut self) {
        let changes = self.apps.values().flat_map(|app| app.tracks.values().flatten());
        self.changed = changes.map(|it| it.at).filter(|at| *at >= self.start.at).min();
    }

    /// Returns the segment until `end`, and forgets that time.
    fn cut(&mut self, end: Instant) -> Option<Segment> {
        let segment = self.segment(end)?;
        let length = Duration::from_millis(segment.length);
        self.start = Now { at: self.start.at + length, wall: self.start.wall.after(length) };
        self.splits.expire(self.start.at);
        self.apps.retain(|_, app| {
            app.traffic.expire(self.start.at - REMOVAL_SLACK);
            app.tracks.retain(|_, track| {
                track.drain(..track.iter().rposition(|it| it.at < self.start.at).unwrap_or(0));
                track.shrink_to_fit();
                track.iter().any(|it| !matches!(it.state, Service::Unknown))
            });
            !app.tracks.is_empty()
        });
        self.find_change();
        Some(segment)
    }

    fn segment(&self, end: Instant) -> Option<Segment> {
        let offset = |at: Instant| at.since(self.start.at).as_millis() as u64;
        let (mut periods, mut watched) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (name, App { traffic, tracks }) in &self.apps {
            let known_times = |track| known_times(track, self.start.at, end);
            let site = tracks.get(&None).map(|track| known_times(track)).unwrap_or_default();
            let mut site_without_splits = site.clone();
            let mut servers = BTreeMap::<_, Vec<_>>::new();
            for (server, track) in tracks {
                for (from, until) in known_times(track).into_iter().filter(|_| server.is_some()) {
                    servers.entry((offset(from), offset(until))).or_default().push(server.clone());
                }
                for (from, until, change) in spans(track, self.start.at, end) {
                    let Service::Down(down) = &change.state else { continue };
                    let overlaps = site.iter().map(|it| (it.0.max(from), it.1.min(until))).filter(|it| it.0 < it.1);
                    let visits: Duration = overlaps.map(|it| traffic.visits(server.as_ref(), it.0, it.1)).sum();

                    // A standby that shows saved pages has not failed, so its visits count only against the site.
                    let server = server.clone().filter(|_| down.cause != Cause::Fallback);
                    let dns = Some(traffic).filter(|_| server.is_some() && !site.is_empty());
                    let removal = dns.and_then(|it| it.removal(server.as_ref(), from - REMOVAL_SLACK));

                    let is_split = down.cause == Cause::Unreachable && self.splits.contains(server.as_ref(), change.at);
                    if is_split {
                        split::make_unknown(&mut site_without_splits, from, visits);
                    }

                    periods.push(Period {
                        app: name.clone(),
                        server: server.clone(),
                        from: offset(from),
                        until: offset(until),
                        down: offset(until) - offset(from),
                        lost: if down.is_serving || is_split { 0 } else { visits.as_millis() as u64 },
                        starts: (change.is_start && change.at == from).into(),
                        is_open: until == end,
                        cause: down.cause,
                        detail: if is_split { split::DETAIL.to_owned() } else { down.detail.clone() },
                        was_in_dns: dns.and_then(|it| it.had(server.as_ref(), from - REMOVAL_SLACK)),
                        dns_after: removal
                            .filter(|at| *at < until + REMOVAL_SLACK)
                            .map(|at| at.since(from).as_millis() as u64),
                    });
                }
            }
            for (from, until) in site_without_splits {
                servers.entry((offset(from), offset(until))).or_default().insert(0, None);
            }
            servers.into_iter().for_each(|group| watched.entry(group).or_default().push(name.clone()));
        }
        periods.retain(|it| it.down > 0);
        let watches = watched.into_iter().map(|(((from, until), servers), apps)| Watch { from, until, apps, servers });
        Some(Segment { start: self.start.wall, length: offset(end), watches: watches.collect(), periods })
            .filter(|it| it.length > 0)
    }
}

/// Adds a state to a track, unless it is the current one.
fn push(track: &mut Vec<Change>, at: Instant, state: Service) {
    let is_start = match (track.last().map_or(&Service::Unknown, |it| &it.state), &state) {
        (Service::Up, Service::Up) | (Service::Unknown, Service::Unknown) => return,
        (Service::Down(old), Service::Down(new)) if (old.cause, old.is_serving) == (new.cause, new.is_serving) => {
            return;
        }
        (Service::Down(old), Service::Down(new)) => old.cause.is_planned() != new.cause.is_planned(),
        (old, _) => matches!(old, Service::Up),
    };
    // However a change is dated back, the state before it remains visible.
    let at = track.last().map_or(at, |last| at.max(last.at + Duration::from_millis(1)));
    track.reserve_exact(1);
    track.push(Change { at, state, is_start });
}

/// The states of a track between `start` and `end`, each with its own start and end.
fn spans(track: &[Change], start: Instant, end: Instant) -> impl Iterator<Item = (Instant, Instant, &Change)> {
    let ends = track.iter().skip(1).map(move |next| next.at.min(end)).chain([end]);
    track.iter().zip(ends).map(move |(it, until)| (it.at.max(start), until, it)).filter(|(from, until, _)| from < until)
}

fn known_times(track: &[Change], start: Instant, end: Instant) -> Vec<(Instant, Instant)> {
    let mut times: Vec<(Instant, Instant)> = Vec::new();
    for (from, until, _) in spans(track, start, end).filter(|(.., it)| !matches!(it.state, Service::Unknown)) {
        match times.last_mut().filter(|last| last.1 == from) {
            Some(last) => last.1 = until,
            None => times.push((from, until)),
        }
    }
    times
}
