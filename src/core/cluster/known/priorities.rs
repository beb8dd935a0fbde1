//! The priorities of an application's members, from what each has written in its config or inherits there.

use std::collections::BTreeMap;

use super::Known;
use crate::protocol::node_state::AppReport;
use crate::types::name::{AppName, NodeName};

impl Known {
    /// The priority of each member that has `app`. Inherited ones apply, unless the operator has ranked the members for it.
    ///
    /// Two servers may each be the other's backup: web2 for `www`, and web1 for `shop`. If web2 took its priority for `shop` from
    /// `www`, both would be equal there.
    pub(crate) fn priorities(&self, app: &AppName) -> BTreeMap<NodeName, u8> {
        let report = |name| Some((name, self.node_states.get(name)?.app(app)?));
        let reports: BTreeMap<_, _> = self.view.members().keys().filter_map(report).collect();
        let written = |report: &AppReport| report.selection.as_ref().map_or(1, |it| it.priority);

        // `join-script --backup` writes the priority that a server would inherit. That must not promote an earlier backup server
        // to the primary's side.
        let has_primary = reports.values().any(|it| written(it) == 1 && it.inherited_priority.is_none());
        let is_ranked = reports.values().any(|it| written(it) > 1 && (it.inherited_priority.is_none() || !has_primary));

        let priority = |report: &AppReport| report.inherited_priority.filter(|_| !is_ranked).unwrap_or(written(report));
        reports.into_iter().map(|(name, report)| (name.clone(), priority(report))).collect()
    }
}
