//! The right to read what an action prints.
//!
//! Unlike other rights, it takes two sections: the handler's must grant the action, and the action's must share its
//! output. So a signed order cannot give it by itself. Called wherever an operator is shown a handler's rights.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Named, WantStatus};
use crate::config::{Action, Config, Handler};
use crate::types::name::ActionName;

/// The actions with `share_output = true`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedOutput(BTreeSet<ActionName>);

impl Config {
    /// The actions whose output handlers may read.
    pub fn shared_output(&self) -> SharedOutput {
        SharedOutput::among(&self.actions)
    }
}

impl SharedOutput {
    /// The `kind` of the want.
    pub const WANT: &str = "output";

    /// Those of `actions` that share their output.
    pub fn among(actions: &BTreeMap<ActionName, Action>) -> Self {
        Self(actions.iter().filter(|(_, action)| action.shares_output).map(|(name, _)| name.clone()).collect())
    }

    /// The rights that `new` has and `old` lacks, such as `output lag`.
    pub fn gains(&self, old: Option<&Handler>, new: &Handler) -> Vec<String> {
        let added = new.actions.iter().filter(|name| old.is_none_or(|old| !old.actions.contains(name)));
        added.filter(|name| self.0.contains(*name)).map(|name| format!("{} {name}", Self::WANT)).collect()
    }

    /// The status of a want; `None` if it is of another kind.
    pub fn permission(&self, kind: &str, value: &str, handler: &Handler) -> Option<WantStatus> {
        if kind != Self::WANT {
            return None;
        }

        let action = Named::Action.permission(Named::Action.as_str(), value, handler)?;
        if action != WantStatus::Granted {
            return Some(action);
        }

        let wanted = Named::Action.wanted(value, &handler.config).ok()?;
        let mut readable = handler.actions.iter().filter(|name| self.0.contains(*name));
        if readable.any(|name| wanted.as_ref().is_none_or(|wanted| wanted == name.as_str())) {
            return Some(WantStatus::Granted);
        }

        let header = Named::Action.header(wanted.as_deref().unwrap_or("NAME"))?;
        Some(WantStatus::Missing(format!("# add to {header}\nshare_output = true")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = r#"
        node = { name = "a", bind = "127.0.0.1:1" }
        cluster.name = "c"
        handler = [{ name = "h", source = "builtin:a", actions = ["lag", "promote"] }]
        action.promote = { command = ["/a"] }
        action.other = { command = ["/a"], share_output = true }
        [action.lag]
        command = ["/a"]
        share_output = true
    "#;

    #[test]
    fn the_right_takes_both_sections() {
        let config = Config::parse(CONFIG).unwrap();
        let shared = config.shared_output();
        let handler = &config.handlers[0];
        let status = |value| shared.permission("output", value, handler).unwrap();

        assert_eq!([status("lag"), status("*")], [WantStatus::Granted, WantStatus::Granted]);
        assert_eq!(status("promote").remedy(), "# add to [action.promote]\nshare_output = true");
        assert!(status("other").remedy().starts_with("actions = "));
        assert_eq!(shared.gains(None, handler), ["output lag"]);
        assert!(shared.gains(Some(handler), handler).is_empty());
    }

    #[test]
    fn a_rolling_action_cannot_share_its_output() {
        let error = Config::parse(&format!("{CONFIG}rolling = true")).unwrap_err();
        assert!(format!("{error:?}").contains("a rolling action cannot have `share_output`"));
    }
}
