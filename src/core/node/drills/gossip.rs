//! Shares what drills have found with the other nodes.
//!
//! Servers usually have the same check. Suppose that a drill on web1 finds it blind, and the operator corrects it only there.
//! All servers would then call the site protected, although a broken web2 stays in DNS. So web2 adopts the finding, and keeps it
//! until its own check changes or passes a drill.

use super::check_text;
use crate::boundary::effect::Effect;
use crate::config::App;
use crate::node::Node;
use crate::protocol::drill::{BlindCheck, DrillFinding, DrillNews, StoredDrill};
use crate::protocol::node_state::ShortDigest;
use crate::types::drill::DrillStep;
use crate::types::name::{AppName, NodeName};
use crate::types::status::DrillResult;
use crate::types::time::Now;

impl Node {
    /// This node's part of its node state.
    pub(in crate::node) fn drill_news(&self) -> Vec<DrillNews> {
        let mut news = Vec::new();
        for app in &self.known.settings.apps {
            let Some(stored) = self.turns.last_drill(&app.name) else { continue };
            let has_failure = self.findings(app).iter().any(|it| it.is_failure);

            // The check may have changed since. A server that was off meanwhile must still hear of the old one.
            let was_blind = stored.findings.iter().any(|it| it.step == DrillStep::Check);
            let blind_check = stored.blind_check.filter(|_| was_blind);

            if has_failure || blind_check.is_some() {
                news.push(DrillNews { app: ShortDigest::of_app(&app.name), has_failure, blind_check });
            }
        }
        news
    }

    /// Gossips this node's findings if they have changed.
    pub(in crate::node) fn announce_drills(&mut self, now: Now) {
        let news = self.drill_news();
        if news != self.announced_drills {
            self.announced_drills = news;
            self.carry_out(now, Effect::Announce);
        }
    }

    /// Another member on which a failure of `app` stands.
    pub(super) fn member_with_failure(&self, app: &AppName) -> Option<&NodeName> {
        let (member, _) = self.news_of_others(app).into_iter().find(|(_, news)| news.has_failure)?;
        Some(member)
    }

    /// Takes over what drills on other servers have found about the checks that this node has too.
    pub(in crate::node) fn adopt_blind_checks(&mut self, now: Now) {
        if self.known.node_states.iter().all(|state| state.drills.is_empty()) {
            return;
        }

        for app in self.known.settings.apps.clone() {
            if let Some(blind_check) = self.new_blind_check(&app) {
                self.adopt(now, &app, blind_check);
            }
        }
    }

    fn new_blind_check(&self, app: &App) -> Option<BlindCheck> {
        let reported = self.news_of_others(&app.name).into_iter().filter_map(|(_, news)| news.blind_check);
        let latest =
            reported.filter(|it| it.check == check_text::shared_digest(&app.check)).max_by_key(|it| it.time)?;

        let known = self.turns.last_drill(&app.name).and_then(|drill| drill.blind_check);
        known.is_none_or(|known| known.time < latest.time).then_some(latest)
    }

    fn adopt(&mut self, now: Now, app: &App, blind_check: BlindCheck) {
        let mut findings = self.findings(app);
        if !findings.iter().any(|it| it.step == DrillStep::Check) {
            findings.push(DrillFinding {
                step: DrillStep::Check,
                is_failure: true,
                time: blind_check.time,
                reason: String::new(),
                setup: Some(self.setup(app, DrillStep::Check)),
                is_adopted: true,
            });
        }

        let blind_check = Some(blind_check);
        let drill = match self.turns.last_drill(&app.name) {
            Some(stored) => StoredDrill { findings, blind_check, ..stored.clone() },
            None => StoredDrill {
                result: DrillResult::Untested,
                time: now.wall,
                reason: String::new(),
                setup: self.setup(app, DrillStep::Full),
                components: None,
                findings,
                blind_check,
            },
        };
        self.store_drill(now, app, drill);
    }

    fn news_of_others(&self, app: &AppName) -> Vec<(&NodeName, &DrillNews)> {
        let mut found = Vec::new();
        for state in self.known.node_states.iter().filter(|state| !state.drills.is_empty()) {
            if state.node == self.known.settings.name || self.known.is_former_member(&state.node) {
                continue;
            }
            if let Some(news) = state.drills.iter().find(|news| news.app == ShortDigest::of_app(app)) {
                found.push((&state.node, news));
            }
        }
        found
    }
}
