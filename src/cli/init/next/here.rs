//! How the operator runs commands on this server, so that each printed command works as it is.

use std::path::Path;

use picored_core::config::Config;
use rustix::fs::{Access, access};

use crate::cli::init::files::answers::Answers;
use crate::cli::init::files::service;
use crate::sys::shell::shell_word;

/// How this server is started.
pub(crate) struct Here {
    /// As a service.
    pub(crate) has_service: bool,
    /// The user who is root only by `sudo`.
    pub(crate) user: Option<String>,
    /// Whether the user's own shell lacks the rights to run the daemon.
    needs_sudo: bool,
    /// The word that runs this program in a shell.
    pub(crate) picored: String,
}

impl Here {
    pub(crate) fn new(program: &Path, has_service: bool, config: &Config) -> Self {
        let user = std::env::var("SUDO_USER").ok().filter(|user| !user.is_empty() && user != "root");
        let existing = config.node.state_dir.ancestors().find(|folder| folder.exists());
        let lacks_rights = !service::is_root() && existing.is_none_or(|it| access(it, Access::WRITE_OK).is_err());
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found = std::env::split_paths(&path).find_map(|folder| folder.join("picored").canonicalize().ok());
        // `sudo` replaces the user's `PATH` with the system's, which on Red Hat lacks /usr/local/bin.
        let is_found = found.as_deref() == Some(program) && (!lacks_rights || program.starts_with("/usr/bin"));
        let picored = if is_found { "picored".to_owned() } else { shell_word(program) };
        Self { has_service, needs_sudo: user.is_some() || lacks_rights, user, picored }
    }

    /// The prefix that runs a command as root.
    pub(crate) fn sudo(&self) -> &'static str {
        if self.needs_sudo { "sudo " } else { "" }
    }

    /// The user and the address for `ssh` to this server, as a word for a shell.
    pub(crate) fn login(&self, answers: &Answers) -> String {
        shell_word(format!("{}@{}", self.user.as_deref().unwrap_or("root"), answers.host()))
    }
}
