//! The notice that a site would not survive the next failure. All applications share one incident.

use std::time::Duration;

use super::assess::{self, Assessment, Notice};
use super::compare::{Finding, Grade};
use super::subject::Subject;
use super::wording::MAX_NAMES;
use crate::boundary::effect::{ProtectionNews, Unprotected};
use crate::protocol::node_state::ShortDigest;
use crate::types::name::{AppName, NodeName};
use crate::types::text::list;

/// An operator has this long to finish a change, such as one server after the other.
const LASTING_GAP: Duration = Duration::from_secs(600);
/// The all-clear waits for this long, so that a witness that comes and goes does not flood the chat.
const LASTING_REPAIR: Duration = Duration::from_secs(30);

impl Assessment<'_> {
    /// The next notice about the protection of the applications that the handler sees.
    pub(super) fn protection(&mut self, news: Option<&ProtectionNews>) -> Option<Notice> {
        let (finding, text) = match news.map(|news| (self.warning(news), self.all_clear(news))) {
            Some((Some(warning), _)) => (Finding::Failing(Grade::Usual, LASTING_GAP), warning),
            Some((None, Some(all_clear))) => (Finding::Working(LASTING_REPAIR), all_clear),
            _ => (Finding::Unknown, String::new()),
        };
        Some(self.compare([(Subject::Protection, finding)])?.notice(&text))
    }

    fn warning(&self, news: &ProtectionNews) -> Option<String> {
        let mut new = news.unprotected.iter().filter(|it| self.handler.sees(&it.app) && !self.is_reported(it));
        let first @ Unprotected { text, remedy, .. } = new.next()?;
        let apps: Vec<_> = [first].into_iter().chain(new.filter(|it| it.text == *text)).map(|it| &it.app).collect();
        let verb = if apps.len() == 1 { "is" } else { "are" };
        Some(format!("The next failover may fail. {} {verb} {text}. {remedy}", list(&apps, MAX_NAMES)))
    }

    fn all_clear(&self, news: &ProtectionNews) -> Option<String> {
        let sees = |app: &&AppName| self.handler.sees(app);
        let needs_promotion =
            self.cx.known.view.apps().filter(sees).any(|app| self.cx.facts.governor.follows_primary(app));
        let text = match &news.by_choice.iter().filter(sees).collect::<Vec<_>>()[..] {
            [] if needs_promotion => "All clear: DNS would follow a new primary, once you promote one.".to_owned(),
            [] => "All clear: the site is protected against the failure of any one server.".to_owned(),
            apps => format!("All clear: as configured, only {} would miss a failover.", list(apps, MAX_NAMES)),
        };
        news.unsettled.iter().find(sees).is_none().then_some(text)
    }

    /// Whether an open incident is the reason for this gap.
    fn is_reported(&self, gap: &Unprotected) -> bool {
        let is_open = |key| self.open.get(&key).is_some_and(|it| !it.is_planned);
        let has_incident = |server: &NodeName| {
            self.cx.known.view.all_apps().map(Some).chain([None]).any(|app| is_open(assess::subject(server, app)))
                || is_open(ShortDigest::of_turn(server))
        };
        self.is_open(&Subject::NoHealthyServer(gap.app.clone()))
            || gap.failed_servers.iter().any(has_incident)
            || gap.handler.iter().any(|it| is_open(ShortDigest::of_refusal(it)))
    }
}
