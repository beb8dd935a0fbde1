//! Files: the state directory, the journal inside it, the config file, case files and the user's cache.

pub(crate) mod config_file;
pub mod journal;
pub(crate) mod own_files;
pub mod state_dir;
pub(crate) mod uptime;
pub(crate) mod user_cache;
