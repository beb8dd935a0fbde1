//! The daemon's end: sends each request to a `picored apply` process of its own.
//!
//! If `PICORED_APPLY_SOCKET` is set, systemd starts that process as root behind the socket. Otherwise the client starts
//! it as a child with the daemon's rights. The client never kills it. Called by the handlers' `local` capability.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use picored_core::permissions::shape::MAX_FILE_LEN;
use picored_core::types::name::{ActionName, FileName};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::Command;

use super::protocol::{MAX_MESSAGE_LEN, Request, Response};
use super::{Error, ErrorKind};
use crate::sys::children;

/// Writes managed files and runs actions. It holds no process or connection between requests.
///
/// Dropping a request's future never interrupts a write or an action. A request that has not started yet is abandoned,
/// so that it cannot overtake a newer one.
#[derive(Clone, Debug)]
pub struct Client {
    config_file: PathBuf,
    state_dir: PathBuf,
    server: Server,
}

#[derive(Clone, Debug)]
enum Server {
    Socket(PathBuf),
    Program(PathBuf),
}

impl Client {
    /// A client for the daemon with this config and state directory.
    pub fn new(config_file: PathBuf, state_dir: PathBuf) -> Self {
        let server = match std::env::var_os("PICORED_APPLY_SOCKET").filter(|path| !path.is_empty()) {
            Some(path) => Server::Socket(path.into()),
            None => Server::Program("/proc/self/exe".into()),
        };
        Self { config_file, state_dir, server }
    }

    /// Starts `program` as the child, for a caller that is not the `picored` binary itself.
    #[must_use]
    pub fn with_program(self, program: PathBuf) -> Self {
        Self { server: Server::Program(program), ..self }
    }

    /// Connects to `socket`, whatever the environment says.
    #[must_use]
    pub fn with_socket(self, socket: PathBuf) -> Self {
        Self { server: Server::Socket(socket), ..self }
    }

    /// Gives the file this text, then checks and reloads. Returns false if the text is unchanged and no reload was owed.
    pub async fn put(&self, file: &FileName, text: &str) -> Result<bool, Error> {
        self.put_in_run(file, text, false).await
    }

    /// Like [`Self::put`]. The text of a `recovery` run is tried even if it has failed its reload before.
    pub(crate) async fn put_in_run(&self, file: &FileName, text: &str, recovery: bool) -> Result<bool, Error> {
        if text.len() > MAX_FILE_LEN {
            let reason = format!("the text has {} bytes, and the limit is {} KiB", text.len(), MAX_FILE_LEN >> 10);
            return Err(Error::new(ErrorKind::Shape, reason));
        }
        self.send(Request::Put { file: file.clone(), text: text.to_owned(), recovery }).await
    }

    /// Returns the file's text, or only its block in block mode. The text is empty if there is none.
    pub async fn read(&self, file: &FileName) -> Result<String, Error> {
        self.send(Request::Read { file: file.clone() }).await
    }

    /// Runs the action once no other run of it is in progress. Returns the end of its output.
    pub async fn run(&self, action: &ActionName, arguments: &[String]) -> Result<String, Error> {
        self.send(Request::Run { action: action.clone(), arguments: arguments.to_vec() }).await
    }

    /// Like [`Self::run`], but returns the whole standard output, if the action shares it.
    pub async fn output(&self, action: &ActionName, arguments: &[String]) -> Result<String, Error> {
        self.send(Request::Output { action: action.clone(), arguments: arguments.to_vec() }).await
    }

    /// Completes interrupted writes, and makes the reloads that are owed.
    pub async fn recover(&self) -> Result<(), Error> {
        self.send(Request::Recover {}).await
    }

    /// Returns a warning for each file and action that would be refused, by the config as it is on disk.
    pub async fn inspect(&self) -> Result<Vec<String>, Error> {
        self.send(Request::Inspect {}).await
    }

    async fn send<T: DeserializeOwned>(&self, request: Request) -> Result<T, Error> {
        let request = serde_json::to_vec(&request).expect("a request consists of strings");
        let mut stream = self.connect().await?;
        let mut response = Vec::new();
        // A server that refuses a request answers without reading all of it, so only the response counts.
        let _ = stream.write_all(&request).await;
        let _ = stream.shutdown().await;
        let _ = stream.take(MAX_MESSAGE_LEN as u64).read_to_end(&mut response).await;
        match serde_json::from_slice(&response) {
            Ok(Response::Ok(value)) => Ok(value),
            Ok(Response::Error(error)) => Err(error),
            Err(_) => Err(Error::failed(match self.server {
                Server::Socket(_) => "`picored apply` ended without an answer: see `journalctl -u 'picored-apply@*'`",
                Server::Program(_) => "`picored apply` ended without an answer: it may have been killed",
            })),
        }
    }

    async fn connect(&self) -> Result<UnixStream, Error> {
        match &self.server {
            Server::Socket(path) => UnixStream::connect(path).await.map_err(|error| {
                let remedy = "run `systemctl enable --now picored-apply.socket`";
                Error::failed(format!("cannot connect to {}: {error}; {remedy}", path.display()))
            }),
            Server::Program(program) => self.spawn(program).map_err(|error| Error::io("start", program, error)),
        }
    }

    fn spawn(&self, program: &Path) -> io::Result<UnixStream> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        let theirs = OwnedFd::from(theirs);
        let mut command = Command::new(program);
        command.arg0("picored").arg("apply").arg("--config").arg(&self.config_file);
        command.arg("--lock-dir").arg(self.state_dir.join("apply"));
        command.env_clear().stdin(theirs.try_clone()?).stdout(theirs).stderr(Stdio::null());
        // In its own process group, the child does not get the daemon's Ctrl-C.
        command.process_group(0);
        let (mut child, own) = children::start(|| command.spawn(), |child| child.id())?;
        tokio::spawn(async move {
            let _ = child.wait().await;
            drop(own);
        });
        ours.set_nonblocking(true)?;
        UnixStream::from_std(ours)
    }
}
