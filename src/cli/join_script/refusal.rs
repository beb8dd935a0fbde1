//! Whether the new server refuses connections while its site fails.
//!
//! It may have other sites on the same ports, so it never inherits this server's choice: only the flag turns it on.

use anyhow::bail;
use picored_core::config::{Config, ConfigFile, Handler, Mode, Source};

use super::Args;
use crate::cli::common::refusal::{WEB_PORTS, spoken};

/// Whether `file` has the section of a handler that refuses connections.
pub(super) fn is_in(file: &ConfigFile, here: &Config) -> bool {
    let keys = file.keys();
    handlers(here).any(|handler| keys.iter().any(|key| key[..] == ["handler", handler.name.as_str(), "source"]))
}

/// Fails if such a file has other settings too, which the new server would lack without it.
pub(super) fn verify_dispensable(file: &ConfigFile, here: &Config) -> anyhow::Result<()> {
    if file.keys().iter().all(|key| handlers(here).any(|handler| is_part_of(handler, key))) {
        return Ok(());
    }

    bail!(
        "{} would make the new server refuse connections too. If this site is its only one on those ports, add \
         --refuse-connections. Otherwise move that handler and its action to a drop-in of their own",
        file.name
    )
}

/// A line for the operator about the choice. `is_copied` says that the new server gets this server's own drop-in.
pub(super) fn note(args: &Args, there: &Config, is_copied: bool) -> Option<String> {
    if args.refuse_connections && args.backup {
        return Some("note: a backup refuses only if another server has been in DNS beside it\n".to_owned());
    }
    if args.refuse_connections {
        let ports = spoken(&WEB_PORTS);
        return (!is_copied).then(|| format!("note: while its site fails, the new server will refuse {ports}\n"));
    }

    let has_record = there.handlers.iter().any(|handler| handler.config.contains_key("record"));
    let has_equal_servers = there.apps.iter().any(|app| app.selection.mode == Mode::All) && !args.backup;
    (has_record && has_equal_servers).then(|| {
        "note: visitors leave a failed server minutes sooner if it refuses their connections. If this site is the new \
         server's only one, add --refuse-connections: see `picored help refuse`\n"
            .to_owned()
    })
}

fn handlers(config: &Config) -> impl Iterator<Item = &Handler> {
    config.handlers.iter().filter(|handler| matches!(&handler.source, Source::Builtin(name) if name == "refuse"))
}

fn is_part_of(handler: &Handler, key: &[String]) -> bool {
    match key {
        [section, name, ..] if section == "handler" => name == handler.name.as_str(),
        [section, name, ..] if section == "action" => handler.actions.iter().any(|action| action.as_str() == name),
        _ => false,
    }
}
