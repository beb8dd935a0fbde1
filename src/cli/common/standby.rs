//! The drop-in of a site whose data is on one server.
//!
//! `init` writes it with nothing but a comment, and `standby set-up` replaces it on both servers. A further server is added only
//! once it has that second version. Otherwise its empty copy of the site would pass the check, and take writes that nobody keeps.

use std::path::{Path, PathBuf};

use picored_core::config::{Config, ConfigFile};
use picored_core::types::standby::COPY_APP;

use crate::storage::config_file::DropIns;

/// What the drop-in has until the standby is set up.
pub(in crate::cli) const PLACEHOLDER: &str = "\
# The site keeps uploads or a database on this server, so `picored join-script` adds no other one yet.
# `standby set-up` replaces this file: see `picored help standby`.
# If all servers share the site's data, or if it has none, delete this file.
";

/// The drop-in's path for the config at `main`.
pub(in crate::cli) fn path(main: &Path) -> PathBuf {
    DropIns::directory_of(main).join("standby.toml")
}

/// Whether the drop-in at [`path`] still waits for `standby set-up`.
pub(in crate::cli) fn is_placeholder(file: &ConfigFile) -> bool {
    file.keys().is_empty()
}

/// Whether `standby set-up` has run for the server with `config`.
pub(in crate::cli) fn is_set_up(config: &Config) -> bool {
    config.apps.iter().any(|app| app.name.as_str() == COPY_APP)
}
