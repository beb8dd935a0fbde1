//! The drop-ins beside the new config: for a site whose data is on one server, and for refusing connections.

use std::path::Path;

use anyhow::ensure;
use picored_core::config::ConfigFile;

use super::new_files::{NewFiles, is_free};
use crate::cli::common::refusal::{self, spoken};
use crate::cli::common::standby;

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
