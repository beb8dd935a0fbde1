//! Warns about a script or a plain program that has a programming error before its first call to the outside.

use std::sync::Arc;

use picored_core::config::Config;

use crate::handler::{Defect, Loaded};

pub(super) async fn warning(loaded: &Arc<Loaded>, config: &Config) -> Option<String> {
    let name = &loaded.handler().name;
    let Defect { event, reason, is_certain } = loaded.find_defect(&super::scenes(config, loaded.handler())).await?;
    Some(match is_certain {
        true => format!("handler {name} would fail each time on {event}, until its script is corrected: {reason}"),
        false => format!(
            "handler {name} fails in a test with one server, no values and empty storage: {reason}. To try it with real \
             data, run `picored handler run {name} --event {event} --dry-run`"
        ),
    })
}
