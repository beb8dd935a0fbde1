//! Files: the state directory, the journal inside it, and the config file.

pub(crate) mod config_file;
pub mod journal;
pub mod state_dir;
