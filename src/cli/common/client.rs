//! The flags that select a daemon, and the connection to it, for all verbs that use the admin socket.

use std::path::{Path, PathBuf};

use picored_core::config::{Config, DEFAULT_ADMIN_SOCKET};

use super::runtime::runtime;
use crate::admin::Command;
use crate::admin::client::{self, ClientError};
use crate::storage::config_file;

/// Where the daemon is.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Location {
    #[arg(long, value_name = "PATH")]
    #[arg(help = format!("The admin socket of the daemon to ask [default: the one in the config, or {DEFAULT_ADMIN_SOCKET}]"))]
    socket: Option<PathBuf>,
    #[arg(long, value_name = "FILE")]
    #[arg(help = format!("Ask the daemon that runs with this config [default: {}, if it can be read]", config_file::USUAL))]
    config: Option<PathBuf>,
}

/// Where the daemon is, and how its answer is printed.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Daemon {
    #[command(flatten)]
    location: Location,
    /// Print JSON, for programs
    #[arg(long)]
    pub(in crate::cli) json: bool,
}

impl Daemon {
    /// The daemon that runs with `config`.
    pub(in crate::cli) fn of(config: &Path) -> Self {
        Self { location: Location { socket: None, config: Some(config.to_owned()) }, json: false }
    }

    /// The daemon's config, if it is known: that of `--config`, or the default one unless `--socket` is given.
    pub(in crate::cli) fn config(&self) -> anyhow::Result<Option<Config>> {
        match (self.named_config(), self.named_socket()) {
            (Some(path), _) => config_file::read(path).map(Some),
            (None, None) => config_file::usual(),
            (None, Some(_)) => Ok(None),
        }
    }

    /// The value of `--config`.
    pub(in crate::cli) fn named_config(&self) -> Option<&Path> {
        self.location.config.as_deref()
    }

    /// The value of `--socket`.
    pub(in crate::cli) fn named_socket(&self) -> Option<&Path> {
        self.location.socket.as_deref()
    }

    /// Sends `command` to the daemon and waits for its result.
    pub(in crate::cli) fn send<C: Command<Body = ()>>(&self, command: &C) -> anyhow::Result<C::Response> {
        self.ask(async |socket| client::send(&socket, command).await)
    }

    /// Runs `question` with the socket's path.
    pub(in crate::cli) fn ask<T>(
        &self,
        question: impl AsyncFnOnce(PathBuf) -> Result<T, ClientError>,
    ) -> anyhow::Result<T> {
        Ok(runtime()?.block_on(question(self.socket()?))?)
    }

    /// Its admin socket.
    pub(in crate::cli) fn socket(&self) -> anyhow::Result<PathBuf> {
        self.location.socket()
    }
}

impl Location {
    /// The daemon's admin socket.
    pub(in crate::cli) fn socket(&self) -> anyhow::Result<PathBuf> {
        Ok(match (&self.socket, &self.config) {
            (Some(socket), _) => socket.clone(),
            (None, Some(config)) => {
                let sources = config_file::Sources::read(config)?;
                let socket = sources.admin_socket();
                // If no daemon runs, an error in the config is more useful than one about a guessed path.
                if !socket.exists() {
                    sources.config_without_templates()?;
                }
                socket
            }
            // A user who may ask the node may not be able to read its config.
            (None, None) => config_file::Sources::read(Path::new(config_file::USUAL))
                .map_or_else(|_| DEFAULT_ADMIN_SOCKET.into(), |sources| sources.admin_socket()),
        })
    }
}
