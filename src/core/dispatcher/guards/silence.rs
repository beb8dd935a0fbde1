//! Whether the silence of the other one of two servers was its own failure, and so counts towards `flap`.
//!
//! It counts once the removal has reached the provider, which shows that this node was online. It ceases to count if the other
//! server turns out to have been running: its site has answered, or it has reached the provider too. The uptime history asks
//! for the latter as well.

use super::Guards;
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::dispatcher::facts::Context;
use crate::governor::Blame;
use crate::protocol::message::Message;
use crate::protocol::reports::RunReport;
use crate::types::name::{AppName, NodeName};
use crate::types::time::{Instant, Wall};

/// The current or the last absence.
#[derive(Debug, Default)]
pub(super) struct Silence {
    began: Wall,
    ended: Option<Wall>,
    counted: Vec<(AppName, NodeName)>,
    answers_since: Option<Instant>,
    /// The reports of this node's first run meanwhile. The other server needs them even if its own are newer.
    first_reports: Vec<Message>,
    /// The same for its last run, if there were several.
    last_reports: Vec<Message>,
    /// The first and the last time at which the other server is known to have reached the provider meanwhile.
    activity: Option<[Instant; 2]>,
}

impl Silence {
    pub(super) fn follow_absence(&mut self, cx: Context<'_>, out: &mut Outbox) {
        if cx.known.absent.is_some() {
            let Self { first_reports, last_reports, .. } = std::mem::take(self);
            *self = Self { began: cx.now.wall, first_reports, last_reports, ..Self::default() };
            return;
        }

        self.ended = Some(cx.now.wall);
        // The site of a server that comes back answers a moment before its daemon does.
        if self.answers_since.is_some_and(|since| cx.now.at.since(since) > cx.known.failover_time() * 2) {
            self.record_life(out);
        }
    }

    pub(super) fn record_answer(&mut self, now: Instant, answers: bool) {
        self.answers_since = self.answers_since.or(Some(now)).filter(|_| answers);
    }

    pub(super) fn record_removal(&mut self, app: &AppName, member: &NodeName, out: &mut Outbox) {
        self.counted.retain(|(other, _)| other != app);
        self.counted.push((app.clone(), member.clone()));
        out.push(Effect::WeighSilence { app: app.clone(), member: member.clone(), blame: Blame::Likely });
    }

    /// Records that the other server has reached the provider at `time`, although it was silent.
    pub(super) fn record_activity(&mut self, time: Instant, out: &mut Outbox) {
        let [first, last] = self.activity.unwrap_or([time; 2]);
        self.activity = Some([first.min(time), last.max(time)]);
        self.record_life(out);
    }

    fn record_life(&mut self, out: &mut Outbox) {
        for (app, member) in self.counted.drain(..) {
            out.push(Effect::WeighSilence { app, member, blame: Blame::Refuted });
        }
    }
}

impl Guards {
    /// Times at which the other one of two servers has reached the provider although it was silent.
    pub(crate) fn silent_activity(&self) -> impl Iterator<Item = Instant> {
        self.silence.activity.into_iter().flatten()
    }

    pub(crate) fn keep_reports(&mut self, mut reports: Vec<Message>) {
        reports.retain(|it| matches!(it, Message::RunReport(_)));
        if self.silence.first_reports.is_empty() {
            self.silence.first_reports = reports;
        } else {
            self.silence.last_reports = reports;
        }
    }

    /// Confirms the removals once the other server is published again, and its reports have had the time to arrive.
    pub(crate) fn confirm_silence(&mut self, cx: Context<'_>, out: &mut Outbox) {
        if self.silence.ended.is_some_and(|ended| cx.now.wall.since(ended) >= cx.known.answer_time()) {
            // Until then, taking over the last decision would restore its weight.
            let is_published = |(app, member): &mut (AppName, NodeName)| cx.facts.governor.is_published(app, member);
            for (app, member) in self.silence.counted.extract_if(.., is_published) {
                out.push(Effect::WeighSilence { app, member, blame: Blame::Confirmed });
            }
        }
    }

    /// Sends those reports to the other server, which is back.
    pub(crate) fn send_reports(&mut self, member: &NodeName, out: &mut Outbox) {
        let Silence { first_reports, last_reports, .. } = &mut self.silence;
        for message in first_reports.drain(..).chain(last_reports.drain(..)) {
            out.push(Effect::Tell(member.clone(), message));
        }
    }

    /// Follows the report that a returning server sends about its last run.
    pub(crate) fn record_report(&mut self, known: &Known, node: &NodeName, report: &RunReport, out: &mut Outbox) {
        let Silence { began, ended, .. } = self.silence;
        let is_meanwhile = began.0 < report.epoch && ended.is_none_or(|ended| report.epoch < ended.0);
        if *node != known.settings.name && report.failure.is_none() && is_meanwhile {
            let age = known.seen.wall.since(Wall(report.epoch));
            self.silence.record_activity(known.seen.at.before(age), out);
        }
    }
}
