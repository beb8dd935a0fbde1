//! The drop-ins beside the new config: for the chat, for a site whose data is on one server, and for refusing connections.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use picored_core::config::ConfigFile;

use super::new_files::{NewFiles, is_free};
use crate::cli::common::refusal::{self, spoken};
use crate::cli::common::standby;
use crate::storage::config_file::DropIns;

/// The chat's drop-in for the config at `main`. A push leaves the main file of a backend as it is, so a chat in there would keep
/// its old URL on the servers that may be the majority.
pub(crate) fn chat_path(main: &Path) -> PathBuf {
    DropIns::directory_of(main).join("chat.toml")
}

/// Writes the chat's drop-in beside the config at `main`, and returns a line about it.
pub(crate) fn write_chat(main: &Path, text: &str, files: &mut NewFiles) -> anyhow::Result<String> {
    let path = chat_path(main);
    if is_free(&path) {
        files.drop_in(&path, text)?;
        return Ok(format!("wrote {}", path.display()));
    }

    ensure!(
        std::fs::read_to_string(&path).is_ok_and(|found| found == text),
        "nothing was written, because {} is there already, with other settings. Delete that file, or keep it with --chat none",
        path.display()
    );
    Ok(format!("{} is there already and stays as it is", path.display()))
}

/// Fails unless `standby set-up` has prepared this server, whose config will be at `main`.
pub(crate) fn require_standby(main: &Path) -> anyhow::Result<()> {
    let path = standby::path(main);
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    let file = ConfigFile { name: path.display().to_string(), text };
    ensure!(
        !standby::is_placeholder(&file),
        "nothing was written, because this server would get visitors without having the site's data. Make it a standby \
         first: see `picored help standby`. If this is the server with the data, repeat this command with `--seed none`. \
         If all servers share the data, repeat it with --local-data=no"
    );
    Ok(())
}

/// Stores that the first server has the data, beside the config at `main`, and returns a line about it.
pub(crate) fn write_standby(main: &Path, files: &mut NewFiles) -> anyhow::Result<String> {
    let path = standby::path(main);
    if !is_free(&path) {
        return Ok(format!("{} is there already and stays as it is", path.display()));
    }

    files.drop_in(&path, standby::PLACEHOLDER)?;
    Ok(format!("wrote {}: no server is added before the standby is set up", path.display()))
}

/// Writes the drop-in that refuses `ports` beside the config at `main`, and returns a line about it.
pub(crate) fn write_refusal(main: &Path, ports: &[u16], files: &mut NewFiles) -> anyhow::Result<String> {
    let path = refusal::path(main);
    if !is_free(&path) {
        return Ok(format!("{} is there already and stays as it is", path.display()));
    }

    files.drop_in(&path, &refusal::text(ports))?;
    Ok(format!("wrote {}: while the site fails, this server refuses {}", path.display(), spoken(ports)))
}
