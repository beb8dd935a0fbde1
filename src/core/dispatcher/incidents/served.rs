//! Notices about removed addresses that are still served. All names share one incident, because one wrong delegation
//! usually affects them all.

use super::assess::{Assessment, Notice};
use super::compare::Finding;
use super::subject::Subject;
use crate::dispatcher::records::{Served, Watched};

impl Assessment<'_> {
    /// The next notice about what this node's resolver serves.
    pub(super) fn still_served(&mut self, served: &Served) -> Option<Notice> {
        let names = served.names.iter().filter(|watched| self.handler.sees(&watched.app));
        let problem = names.clone().find_map(Watched::problem);
        let all_clear = names.map(Watched::all_clear).collect::<Option<Vec<_>>>();
        let has_records = self.records.iter().any(|records| self.handler.sees(&records.scope.1));

        let (finding, text) = match (problem, all_clear) {
            (Some(problem), _) => {
                let own = &self.cx.known.settings.name;
                (
                    Finding::FAILING,
                    format!("Failover may have no effect: on {own}, {}. {}", problem.text, problem.remedy),
                )
            }
            (None, Some(sentences)) if !sentences.is_empty() => (Finding::WORKING, sentences.join(" ")),
            (None, Some(_)) if !has_records => return None,
            _ => (Finding::Unknown, String::new()),
        };
        Some(self.compare([(Subject::Served, finding)])?.notice(&text))
    }
}
