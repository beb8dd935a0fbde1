//! The privileged end: authenticates the caller, reads one request and the config, and carries the request out.
//!
//! Nothing in a request is trusted. Its text and arguments are matched against the config's shapes here, before any
//! file is opened or any command is started. Called by `picored apply`.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use picored_core::config::{Config, ManagedFile};
use picored_core::types::name::{ActionName, FileName};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::geteuid;
use serde_json::Value;

use super::action::{ReadSecrets, prepare, redacted};
use super::command::{self, Runnable};
use super::file::{self, Target};
use super::inspect::inspect;
use super::lock::Lock;
use super::output::wait_readable;
use super::protocol::{MAX_MESSAGE_LEN, Request, Response};
use super::trust::Trust;
use super::{Error, ErrorKind};
use crate::storage::config_file::{DropIns, Sources};
use crate::sys::accounts;

/// The time that a caller has to send its whole request.
const MAX_REQUEST_TIME: Duration = Duration::from_secs(5);
/// One lock covers all files, because the config does not say which of them a check or a reload reads.
const FILES_LOCK: &str = "files";

/// The command line of `picored apply`, which the caller cannot influence under systemd.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) config_file: PathBuf,
    /// The user that may send requests, besides root and this process's own.
    pub(crate) daemon_user: String,
    pub(crate) lock_dir: PathBuf,
    pub(crate) read_secrets: ReadSecrets,
}

/// Serves the request on standard input, and returns the response for standard output.
pub(crate) fn serve(settings: &Settings) -> String {
    command::reset_inheritance();
    let response = handle(settings).map_or_else(Response::Error, Response::Ok);
    serde_json::to_string(&response).expect("a response consists of strings") + "\n"
}

fn handle(settings: &Settings) -> Result<Value, Error> {
    let input = io::stdin();
    let caller = authenticate(input.as_fd(), &settings.daemon_user)?;
    let request = read_request(input.as_fd())?;
    let config = read_config(settings)?;
    match request {
        Request::Put { file: name, text, recovery } => {
            let file = managed_file(&config, &name)?;
            file.admit(&text, None).map_err(|error| Error::new(ErrorKind::Shape, error))?;
            let target = Target::open(&name, file, caller)?;
            let lock = acquire(settings, FILES_LOCK)?;
            file::settle_others(&config, &name, caller, &lock);
            let written = target.put(text.clone(), recovery, &lock);
            written.map(Value::from).map_err(|error| redacted(error, &config, &[text], settings.read_secrets))
        }
        Request::Read { file: name } => {
            Target::open(&name, managed_file(&config, &name)?, caller)?.read().map(Value::from)
        }
        Request::Run { action, arguments } => {
            let (runnable, lock) = admit_action(settings, &config, &action, &arguments)?;
            runnable.run(&arguments, &lock).map(Value::from)
        }
        Request::Output { action, arguments } => {
            if config.actions.get(&action).is_some_and(|it| !it.shares_output) {
                return Err(Error::denied(format!("[action.{action}] lacks `share_output = true`")));
            }

            let (runnable, lock) = admit_action(settings, &config, &action, &arguments)?;
            runnable.output(&arguments, &lock).map(Value::from)
        }
        Request::Recover {} => {
            let recovered = file::recover(&config, caller, &acquire(settings, FILES_LOCK)?);
            recovered.map(Value::from).map_err(|error| redacted(error, &config, &[], settings.read_secrets))
        }
        Request::Inspect {} => Ok(inspect(&settings.config_file, &config, caller, settings.read_secrets).into()),
    }
}

fn managed_file<'c>(config: &'c Config, name: &FileName) -> Result<&'c ManagedFile, Error> {
    config.files.get(name).ok_or_else(|| Error::denied(format!("the config has no [file.{name}]")))
}

/// Verifies a call of an action, and waits until no other one is in progress.
fn admit_action<'c>(
    settings: &Settings,
    config: &'c Config,
    name: &ActionName,
    arguments: &[String],
) -> Result<(Runnable<'c>, Lock), Error> {
    let action = config.actions.get(name).ok_or_else(|| Error::denied(format!("the config has no [action.{name}]")))?;
    action.admit(arguments, None).map_err(|error| Error::new(ErrorKind::Shape, error))?;
    let runnable = Runnable::verify(&action.command, action.user.as_deref(), action.timeout)?.of_action(name);
    let runnable = prepare(runnable, config, action, arguments, settings.read_secrets)?;
    Ok((runnable, acquire(settings, &format!("action-{name}"))?))
}

/// Returns the caller's user ID, if that user may send requests.
fn authenticate(input: BorrowedFd<'_>, daemon_user: &str) -> Result<u32, Error> {
    let own = geteuid().as_raw();
    let caller = match peer_uid(input) {
        Ok(uid) => uid,
        // Without a socket, the caller is whoever had the right to start this process.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NOTSOCK) => own,
        Err(error) => return Err(Error::denied(format!("cannot identify the caller: {error}"))),
    };
    let is_daemon = |user: &accounts::User| user.name == daemon_user && user.uid == caller;
    if caller == 0 || caller == own || accounts::users().map_err(Error::failed)?.iter().any(is_daemon) {
        return Ok(caller);
    }
    Err(Error::denied(format!(
        "`picored apply` serves only root and the user {daemon_user}, not user id {caller}: if the daemon runs as \
         another user, name that user with --user"
    )))
}

/// The user at the other end of a socket. For anything but a Unix socket, the kernel reports an ID that no user has.
#[allow(unsafe_code)]
fn peer_uid(socket: BorrowedFd<'_>) -> io::Result<u32> {
    let mut peer = libc::ucred { pid: 0, uid: u32::MAX, gid: u32::MAX };
    let mut len = size_of::<libc::ucred>() as libc::socklen_t;
    // SAFETY: `peer` is a `ucred` of `len` bytes that may be written. rustix makes the same call, but cannot represent
    // the process ID 0 of a peer in another PID namespace.
    let status = unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_PEERCRED, (&raw mut peer).cast(), &raw mut len)
    };
    if status == 0 { Ok(peer.uid) } else { Err(io::Error::last_os_error()) }
}

fn read_request(input: BorrowedFd<'_>) -> Result<Request, Error> {
    let deadline = Instant::now() + MAX_REQUEST_TIME;
    let mut bytes = Vec::new();
    let mut chunk = [0; 16 << 10];
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if !wait_readable(input, remaining) {
            let reason = format!("the request did not arrive within {} s", MAX_REQUEST_TIME.as_secs());
            return Err(Error::new(ErrorKind::Timeout, reason));
        }
        match rustix::io::read(input, &mut chunk) {
            Ok(0) => break,
            Ok(count) => bytes.extend_from_slice(&chunk[..count]),
            Err(error) => return Err(Error::failed(format!("cannot read the request: {error}"))),
        }
        if bytes.len() > MAX_MESSAGE_LEN {
            return Err(Error::new(ErrorKind::Shape, format!("the request exceeds {} KiB", MAX_MESSAGE_LEN >> 10)));
        }
    }
    // The parser's message can quote the request, so it is cut short.
    serde_json::from_slice(&bytes)
        .map_err(|error| Error::failed(format!("invalid request: {:.200}", error.to_string())))
}

/// Templates are not read: they only choose a handler's text, which is not trusted anyway.
fn read_config(settings: &Settings) -> Result<Config, Error> {
    let path = &settings.config_file;
    let sources = match geteuid().is_root() {
        true => Sources::read_with(path, trusted_drop_ins(path).map_err(|mut errors| errors.remove(0))?),
        false => Sources::read(path),
    };
    sources.and_then(|sources| sources.config_without_templates()).map_err(|error| Error::failed(format!("{error:#}")))
}

/// Root reads only files that no other user can change. The drop-in directory is verified before it is listed, because
/// adding or removing a file changes the config too. The list of errors is never empty.
pub(super) fn trusted_drop_ins(path: &Path) -> Result<DropIns, Vec<Error>> {
    let failed = |error: anyhow::Error| vec![Error::failed(format!("{error:#}"))];
    let untrusted = |error: Error| error.context("cannot trust the config");
    let trust = Trust::own();
    let mut errors: Vec<_> = trust.verify_file(path).err().into_iter().collect();
    let mut drop_ins = DropIns::default();
    if let Some(directory) = DropIns::find_directory(path).map_err(failed)? {
        match trust.open_directory(&directory) {
            Ok(_) => drop_ins = DropIns::list(&directory).map_err(failed)?,
            Err(error) => errors.push(error),
        }
    }
    errors.extend(drop_ins.paths.iter().filter_map(|path| trust.verify_file(path).err()));
    errors.dedup();
    if errors.is_empty() { Ok(drop_ins) } else { Err(errors.into_iter().map(untrusted).collect()) }
}

/// Waits for the lock. Waiters are not served in order, so a request whose caller has gone is abandoned: it could undo
/// the request that replaced it.
fn acquire(settings: &Settings, name: &str) -> Result<Lock, Error> {
    let lock = Lock::acquire(&settings.lock_dir, name)?;
    let output = io::stdout();
    // A hang-up is reported even if no event is asked for.
    match poll(&mut [PollFd::new(&output, PollFlags::empty())], Some(&Timespec::default())) {
        Ok(1..) => Err(Error::failed("the caller has gone")),
        _ => Ok(lock),
    }
}
