//! Judges whether this node's check tests the site on this server. Such a check keeps its behaviour, and is reported.

use std::time::Duration;

use super::{INTERVAL, RECHECK, REPEATS, RETRY, Schedule};
use crate::boundary::visit::Question;
use crate::cluster::known::Known;
use crate::config::App;
use crate::config::warnings::{asks_published_name, sees_other_site};
use crate::protocol::node_state::AppState;
use crate::types::status::ProblemStatus;
use crate::types::time::Instant;
use crate::types::visit::Finding;

/// The pause between two lookups of the check's name. Its addresses change with the record.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct OwnCheck {
    question: Question,
    pub(super) schedule: Schedule,
    /// Its page is requested only while the check passes.
    is_paused: bool,
    last: Finding,
    /// How many visits in a row have found `last`.
    repeats: u32,
}

impl OwnCheck {
    /// Continues `before` if it has the same question.
    pub(super) fn update(before: Option<Self>, known: &Known, app: &App, question: Question) -> Self {
        let own = known.view.members().get(&known.settings.name).and_then(|member| member.apps.get(&app.name));
        let is_up = own.is_some_and(|it| it.state == AppState::Up);
        let is_paused = !is_up && !matches!(question, Question::Destination(_));
        let Some(mut same) = before.filter(|it| it.question == question) else {
            return Self { question, schedule: Schedule::default(), is_paused, last: Finding::Unclear, repeats: 0 };
        };
        if same.is_paused && !is_paused {
            // The work on a server may have changed its sites.
            same.schedule.hurry();
        }
        Self { is_paused, ..same }
    }

    pub(super) fn start(&mut self, now: Instant, number: u64) -> Option<Question> {
        (!self.is_paused && self.schedule.is_due(now)).then(|| {
            self.schedule.start(now, number);
            self.question.clone()
        })
    }

    pub(super) fn finish(&mut self, now: Instant, finding: &Finding) {
        if matches!(self.question, Question::Destination(_)) {
            if *finding != Finding::Unclear {
                self.last = finding.clone();
            }
            return self.schedule.finish(now, LOOKUP_INTERVAL);
        }
        let is_repeated = *finding == self.last;
        (self.last, self.repeats) = (finding.clone(), if is_repeated { self.repeats.saturating_add(1) } else { 1 });
        match finding {
            Finding::Right => self.schedule.finish(now, INTERVAL),
            Finding::OtherSite(_) => self.schedule.finish(now, RECHECK),
            Finding::OtherPage(_) if self.repeats >= REPEATS => self.schedule.finish(now, RECHECK),
            Finding::OtherPage(_) if is_repeated => self.schedule.finish(now, RETRY),
            _ => self.schedule.back_off(now),
        }
    }

    /// The other site to which the check is redirected.
    pub(super) fn other_site(&self) -> Option<&str> {
        if let Finding::OtherSite(host) = &self.last { Some(host) } else { None }
    }

    pub(super) fn problem(&self, app: &App) -> Option<ProblemStatus> {
        match &self.last {
            Finding::OtherServer => asks_published_name(app),
            Finding::OtherPage(page) if self.repeats >= REPEATS => Some(sees_other_site(app, page)),
            _ => None,
        }
    }
}
