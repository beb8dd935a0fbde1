//! The line about this server's last drill, for `status` and the page.

use picored_core::types::status::{DrillResult, Status};
use picored_core::types::time::Wall;

use super::selection::has_standby;
use super::when::moment;

/// The line for `app`, if this server can drill it.
pub(super) fn line(status: &Status, app: &str, now: Wall) -> Option<String> {
    let drill = status.drills.iter().find(|it| it.app == app)?;
    let time = moment(drill.time.as_deref().unwrap_or_default(), now);

    let text = match &drill.result {
        // A drill cannot move such a site, and the recipe tests its copy itself.
        DrillResult::Untested if has_standby(status, app) => return None,
        DrillResult::Untested if status.primaries(app).is_some() => {
            "not yet tested; `picored drill` says how".to_owned()
        }
        DrillResult::Untested => "not yet tested; `picored drill` tries a failover".to_owned(),
        DrillResult::Outdated => format!("outdated; the check or a publisher has changed since {time}"),
        DrillResult::Partial => format!("passed at {time}; not tested: {}", drill.reason),
        DrillResult::Refused => format!("refused at {time}: {}", drill.reason),
        // A failure's reason is in its warning.
        result => format!("{result} at {time}"),
    };
    Some(format!("drill of {}: {text}", status.node))
}
