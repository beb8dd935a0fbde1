//! Shared by the verbs that sign with the operator's key: the flags, the key, and the connection to one server.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use picored_core::config::Config;

use super::client::Daemon;
use super::interrupts::unless_interrupted;
use super::signing_key::SigningKey;
use super::ssh::Tunnel;
use crate::admin::Command;
use crate::admin::client::{self, ClientError};
use crate::storage::config_file;
use crate::sys::clock;

/// The environment variable that replaces `--key`.
const KEY_VARIABLE: &str = "PICORED_OPERATOR_KEY";

/// The verb must have an argument with the ID `signed`.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct SigningArgs {
    /// The operator's private key. Set PICORED_KEY_PASSWORD to avoid the prompt for its password [default:
    /// $PICORED_OPERATOR_KEY, or ~/.config/picored/operator.key]
    #[arg(long = "key", value_name = "FILE", requires = "signed")]
    key_file: Option<PathBuf>,
    /// Reach the server through ssh, so that the key stays on this machine. --socket is then a path on the server.
    /// --config then has no default, and can name a copy of the server's config
    #[arg(long, value_name = "[USER@]HOST", requires = "signed")]
    ssh: Option<String>,
    /// With --ssh, run picored on the server with `sudo -n`
    #[arg(long, requires = "ssh")]
    sudo: bool,
}

/// The server through which a signed change enters the cluster. Its answers are not trusted.
pub(in crate::cli) struct Server {
    socket: PathBuf,
    tunnel: Option<(String, Tunnel)>,
}

impl SigningArgs {
    /// Opens the private key, and asks for its password if it has one.
    pub(in crate::cli) fn key(&self) -> anyhow::Result<SigningKey> {
        if let Some(path) = self.key_file.clone().or_else(|| std::env::var_os(KEY_VARIABLE).map(PathBuf::from)) {
            return SigningKey::open(&path);
        }
        let usual = usual_key_path().context("name the operator's private key with --key")?;
        if !usual.exists() {
            bail!(
                "there is no operator key at {0}: name yours with --key, or make one with `picored keygen --signing \
                 --out {0}` and add it to [operator] in each server's config",
                usual.display()
            );
        }
        SigningKey::open(&usual)
    }

    /// The cluster's config, if this machine has a copy. With `--ssh`, the usual path may belong to another cluster.
    pub(in crate::cli) fn config(&self, daemon: &Daemon) -> anyhow::Result<Option<Config>> {
        match self.ssh {
            Some(_) => daemon.named_config().map(config_file::read).transpose(),
            None => daemon.config(),
        }
    }

    pub(in crate::cli) fn connect(&self, daemon: &Daemon) -> anyhow::Result<Server> {
        let Some(host) = &self.ssh else { return Ok(Server { socket: daemon.socket()?, tunnel: None }) };
        let tunnel = Tunnel::open(host, self.sudo, daemon.named_socket())?;
        Ok(Server { socket: tunnel.socket().to_owned(), tunnel: Some((host.clone(), tunnel)) })
    }
}

impl Server {
    /// Runs `question` with the socket's path.
    pub(in crate::cli) fn ask<T>(
        &self,
        question: impl AsyncFnOnce(&Path) -> Result<T, ClientError>,
    ) -> anyhow::Result<T> {
        let answer = unless_interrupted(async { Ok(question(&self.socket).await) })?;
        answer.map_err(|error| match (error, &self.tunnel) {
            (ClientError::Refused { status: 403, text, .. }, Some((host, _))) => {
                anyhow::anyhow!("{host} refused: {text}. Add --sudo, or log in as root")
            }
            (ClientError::Refused { text, .. }, Some((host, _))) => anyhow::anyhow!("{host} refused: {text}"),
            (ClientError::Ended(_) | ClientError::NobodyListens(_), Some((host, _))) => {
                anyhow::anyhow!("the connection to the daemon on {host} has ended")
            }
            (error, _) => error.into(),
        })
    }

    pub(in crate::cli) fn send<C: Command<Body = ()>>(&self, command: &C) -> anyhow::Result<C::Response> {
        self.ask(async |socket| client::send(socket, command).await)
    }
}

/// Waits between two requests. Signal handlers are installed by then, so a plain sleep would ignore Ctrl-C.
pub(in crate::cli) fn pause(time: Duration) -> anyhow::Result<()> {
    unless_interrupted(async {
        tokio::time::sleep(time).await;
        Ok(())
    })
}

/// Where the private key is unless the operator says otherwise.
pub(in crate::cli) fn usual_key_path() -> Option<PathBuf> {
    let named = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(named.or_else(|| Some(std::env::home_dir()?.join(".config")))?.join("picored/operator.key"))
}

/// The time in Unix milliseconds, which orders signed changes.
pub(in crate::cli) fn now_ms() -> u64 {
    clock::now().0
}
