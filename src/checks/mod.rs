//! The probe of a local application: one connection, with one request where it is an HTTP check, or one run of a
//! command; and one verdict.
//!
//! All is fresh each time, one clock is over all of it, and never more of an answer is taken than is needed, so that an
//! application that hangs, drips or floods costs a bounded amount and fails like any other. The driver calls this when
//! the core says that a check is due; what a verdict means is the core's to say.

pub(crate) mod account;
mod exec;
mod http;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use picored_core::config::{App, Check, ExecCheck, HttpCheck, Trust};
use picored_core::types::name::AppName;
use picored_core::types::status::CertificateStatus;
use picored_core::types::time::Wall;
use rustls::ClientConfig;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use self::exec::Runs;
use crate::net::tls::{self, Section, Tls};
use crate::sys::small_file;

/// At most this many lookups of an application run at a time. A lookup without an answer keeps its place for seconds,
/// and the next check asks again.
const LOOKUPS: usize = 2;

/// How long a connection must stay open if nothing is sent on it.
const RELAY: Duration = Duration::from_millis(300);

/// Why the checks of a config cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The file cannot be read.
    #[error("the ca_file {} of app {app} cannot be read: {error}", path.display())]
    CaFile {
        /// Whose check it is.
        app: String,
        /// The file.
        path: PathBuf,
        /// The system's word.
        error: io::Error,
    },
    /// The file is not what it should be.
    #[error("the ca_file {} of app {app} {why}", path.display())]
    Certificates {
        /// Whose check it is.
        app: String,
        /// The file.
        path: PathBuf,
        /// What is wrong with it, or with the machine.
        why: String,
    },
    /// TLS does not work at all.
    #[error("the check of app {app} cannot speak TLS: {why}")]
    Tls {
        /// Whose check it is.
        app: String,
        /// The library's word.
        why: String,
    },
    /// There is no such program, or it is none.
    #[error("the exec check of app {app} has a program that cannot be run: {}: {why}", path.display())]
    Program {
        /// Whose check it is.
        app: String,
        /// The program.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// It cannot be run as this user.
    #[error("the exec check of app {app} cannot be made as the user {user}: {why}")]
    User {
        /// Whose check it is.
        app: String,
        /// The user.
        user: String,
        /// What is missing.
        why: String,
    },
}

/// Makes probes: holds what they trust. Cheap to clone.
#[derive(Clone)]
pub struct Prober {
    platform: Arc<Tls>,
    /// For all trust but that in the platform.
    trusted: Arc<BTreeMap<Trust, Arc<ClientConfig>>>,
    /// For all checks that are commands.
    commands: Arc<BTreeMap<AppName, Runs>>,
    /// For all checks that have looked a name up: the right to do so.
    lookups: Arc<Mutex<BTreeMap<AppName, Arc<Semaphore>>>>,
}

impl Prober {
    /// Reads the files that the checks of `apps` name; each is held once. The `platform`'s roots are read when a check
    /// needs them. Programs and users are looked for.
    ///
    /// # Errors
    /// One for each app whose check could never be good.
    pub fn new(apps: &[App], platform: Arc<Tls>) -> Result<Self, Vec<CheckError>> {
        let mut trusted = BTreeMap::new();
        let mut commands = BTreeMap::new();
        let mut errors = Vec::new();
        for app in apps {
            let check = match &app.check {
                Check::Http(check) => check,
                Check::Exec(check) => {
                    match runs(app, check) {
                        Ok(runs) => drop(commands.insert(app.name.clone(), runs)),
                        Err(error) => errors.push(error),
                    }
                    continue;
                }
                Check::Tcp(_) | Check::Ttl(_) => continue,
            };
            let Some(tls) = check.tls.as_ref().filter(|tls| !trusted.contains_key(&tls.trust)) else { continue };
            let name = || app.name.to_string();
            let config = match &tls.trust {
                Trust::Platform => continue,
                Trust::Anyone => tls::trusting_anyone().map_err(|why| CheckError::Tls { app: name(), why }),
                Trust::CaFile(path) => match small_file::read(path) {
                    Ok(pem) => tls::trusting(&pem).map_err(|why| CheckError::Certificates {
                        app: name(),
                        path: path.clone(),
                        why,
                    }),
                    Err(error) => Err(CheckError::CaFile { app: name(), path: path.clone(), error }),
                },
            };
            match config {
                Ok(config) => drop(trusted.insert(tls.trust.clone(), tls::without_resumption(&config))),
                Err(error) => errors.push(error),
            }
        }
        match errors.is_empty() {
            true => {
                Ok(Self { platform, trusted: Arc::new(trusted), commands: Arc::new(commands), lookups: Arc::default() })
            }
            false => Err(errors),
        }
    }

    /// Asks the application, which is one of those that this was made for, once. `Err` is a short reason for people;
    /// the whole probe ends within the application's `timeout`. When this is dropped, it ends as well.
    pub async fn probe(&self, app: &App) -> Result<(), String> {
        let config = self.tls(app).await?;
        let deadline = Instant::now() + app.timeout;
        let mut doing = "resolving the name";
        let work = async {
            match &app.check {
                Check::Http(check) => {
                    let answer = self.ask(app, check, config, deadline, &mut doing).await?;
                    if let Some(tls) = &check.tls {
                        let (user, host) = (Section::App(app.name.to_string()), tls.server_name.to_string());
                        self.platform.expiring.note(user, host, answer.end);
                    }
                    answer.verdict
                }
                Check::Tcp(check) => {
                    let mut addresses = self.resolve(&app.name, &check.host, check.port, &mut doing).await?;
                    loop {
                        let stream = connect(&check.host, &addresses, deadline, &mut doing).await?;
                        let peer = stream.peer_addr().map_err(|error| io_reason(&error))?;
                        let verdict = is_served(stream, deadline, &mut doing).await;
                        addresses.retain(|address| *address != peer);
                        if verdict.is_ok() || addresses.is_empty() {
                            break verdict;
                        }
                    }
                }
                Check::Exec(check) => match self.commands.get(&app.name) {
                    Some(runs) => runs.ask(check, &mut doing).await,
                    None => Err("its command was not looked at".into()),
                },
                Check::Ttl(_) => Err("it is not asked, it says itself how it is".into()),
            }
        };
        let verdict = timeout_at(deadline, work).await;
        verdict.unwrap_or_else(|_| Err(format!("timed out after {:?} {doing}", app.timeout)))
    }

    /// The certificates that end soon, as the probes and the handlers met them.
    pub fn expiring(&self, now: Wall) -> Vec<CertificateStatus> {
        self.platform.expiring.list(now)
    }

    /// Whether the host of `app`, which has a TCP check, takes a connection: all that is asked of a witness.
    pub async fn reach(&self, app: &App) -> Result<(), String> {
        let Check::Tcp(check) = &app.check else { return self.probe(app).await };
        let deadline = Instant::now() + app.timeout;
        let mut doing = "resolving the name";
        let work = async {
            let addresses = self.resolve(&app.name, &check.host, check.port, &mut doing).await?;
            connect(&check.host, &addresses, deadline, &mut doing).await.map(drop)
        };
        let verdict = timeout_at(deadline, work).await;
        verdict.unwrap_or_else(|_| Err(format!("timed out after {:?} {doing}", app.timeout)))
    }

    /// Where the URL of an HTTP check redirects to, if all that it answers is a redirect.
    pub async fn redirect(&self, app: &App) -> Option<String> {
        let Check::Http(check) = &app.check else { return None };
        let config = self.tls(app).await.ok()?;
        let deadline = Instant::now() + app.timeout;
        let mut doing = "";
        let answer = timeout_at(deadline, self.ask(app, check, config, deadline, &mut doing)).await;
        answer.ok()?.ok()?.redirect
    }

    async fn ask(
        &self,
        app: &App,
        check: &HttpCheck,
        config: Option<Arc<ClientConfig>>,
        deadline: Instant,
        doing: &mut &'static str,
    ) -> Result<http::Answer, String> {
        let host = check.url.host_str().ok_or("the URL has no host")?.trim_matches(['[', ']']);
        let addresses = self.resolve(&app.name, host, http::port(check)?, doing).await?;
        let stream = connect(host, &addresses, deadline, doing).await?;
        http::ask(check, config, stream, doing).await
    }

    /// Asks another member's application from outside, at any of the addresses that it publishes; else as
    /// [`Self::probe`].
    pub async fn observe(&self, app: &App) -> Result<(), String> {
        let Check::Http(check) = &app.check else { return Err("it is not asked by a URL".into()) };
        let config = self.tls(app).await?;
        let (port, limit) = (http::port(check)?, app.timeout);
        let mut asked = JoinSet::new();
        for address in app.publish.iter().map(|address| SocketAddr::new(*address, port)) {
            let (check, config) = (check.clone(), config.clone());
            asked.spawn(async move {
                let mut doing = "connecting";
                let work = async {
                    let stream = TcpStream::connect(address).await.map_err(|error| io_reason(&error))?;
                    http::ask(&check, config, stream, &mut doing).await?.verdict
                };
                timeout(limit, work).await.unwrap_or_else(|_| Err(format!("timed out after {limit:?} {doing}")))
            });
        }
        let mut verdict = Err("nothing is published".to_owned());
        while let Some(Ok(other)) = asked.join_next().await {
            verdict = other;
            if verdict.is_ok() {
                break;
            }
        }
        verdict
    }

    /// All addresses of the host.
    async fn resolve(
        &self,
        app: &AppName,
        host: &str,
        port: u16,
        doing: &mut &'static str,
    ) -> Result<Vec<SocketAddr>, String> {
        let lookup = tokio::net::lookup_host((host.to_owned(), port));
        let found = in_turn(self.lookups_of(app), lookup, doing).await;
        found.map(Iterator::collect).map_err(|_| format!("cannot resolve {host}"))
    }

    fn lookups_of(&self, app: &AppName) -> Arc<Semaphore> {
        let mut lookups = self.lookups.lock().unwrap_or_else(PoisonError::into_inner);
        lookups.entry(app.clone()).or_insert_with(|| Arc::new(Semaphore::new(LOOKUPS))).clone()
    }

    /// What a check by HTTPS trusts. To read the platform's roots may take longer than a check may, and is not the
    /// application's fault.
    async fn tls(&self, app: &App) -> Result<Option<Arc<ClientConfig>>, String> {
        match &app.check {
            Check::Http(HttpCheck { tls: Some(tls), .. }) => Ok(Some(self.config(&tls.trust).await?)),
            _ => Ok(None),
        }
    }

    async fn config(&self, trust: &Trust) -> Result<Arc<ClientConfig>, String> {
        match self.trusted.get(trust) {
            Some(config) => Ok(config.clone()),
            None => Ok(tls::without_resumption(&*self.platform.platform().await?)),
        }
    }
}

/// What is needed to run the command of `app`, which is `check`.
fn runs(app: &App, check: &ExecCheck) -> Result<Runs, CheckError> {
    let why = match check.program.metadata() {
        Err(error) => Some(error.to_string()),
        Ok(found) if !found.is_file() => Some("it is no file".to_owned()),
        Ok(found) if found.permissions().mode() & 0o111 == 0 => Some("it is not executable (see chmod)".to_owned()),
        Ok(_) => None,
    };
    if let Some(why) = why {
        return Err(CheckError::Program { app: app.name.to_string(), path: check.program.clone(), why });
    }
    let Some(user) = &check.user else { return Ok(Runs::new(None)) };
    let account = account::find(user);
    account.map(Runs::new).map_err(|why| CheckError::User { app: app.name.to_string(), user: user.clone(), why })
}

/// Does `lookup` when it is its turn. A thread that waits for a resolver cannot be called back: where none answers, an
/// application has [`LOOKUPS`] such threads, and not one more with each check until none are left for others.
async fn in_turn<T: Send + 'static>(
    turn: Arc<Semaphore>,
    lookup: impl Future<Output = io::Result<T>> + Send + 'static,
    doing: &mut &'static str,
) -> io::Result<T> {
    *doing = "waiting for the resolver, which still owes the answers to the checks before";
    let turn = turn.acquire_owned().await.map_err(io::Error::other)?;
    *doing = "resolving the name";
    // A task of its own, which goes on if nobody waits for it any more.
    let lookup = tokio::spawn(async move {
        let found = lookup.await;
        drop(turn);
        found
    });
    lookup.await.map_err(io::Error::other)?
}

/// Connects to the host, whatever address of it takes it.
async fn connect(
    host: &str,
    addresses: &[SocketAddr],
    deadline: Instant,
    doing: &mut &'static str,
) -> Result<TcpStream, String> {
    *doing = "connecting";
    match dial(addresses, deadline).await {
        Ok(stream) => Ok(stream),
        Err(Some(error)) => Err(io_reason(&error)),
        Err(None) => Err(format!("{host} has no address")),
    }
}

/// Connects to the first address that takes it. One that does not answer leaves the others their share of the time.
async fn dial(addresses: &[SocketAddr], deadline: Instant) -> Result<TcpStream, Option<io::Error>> {
    let mut refusal = None;
    for (index, address) in addresses.iter().enumerate() {
        let left = u32::try_from(addresses.len() - index).unwrap_or(u32::MAX);
        let share = deadline.saturating_duration_since(Instant::now()) / left;
        let connecting = TcpStream::connect(address);
        // The last one has all that is left, which is the caller's to measure.
        let connected = if left == 1 { Ok(connecting.await) } else { timeout(share, connecting).await };
        match connected {
            // Where nobody listens Linux may choose the very port that is asked, and connect the socket to itself.
            Ok(Ok(stream)) if is_own_end(&stream) => refusal = Some(io::ErrorKind::ConnectionRefused.into()),
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => refusal = Some(error),
            Err(_) => {}
        }
    }
    Err(refusal)
}

/// Whether somebody serves the connection. A relay, such as docker's proxy, accepts for a service that is not there, and
/// closes as soon as it knows. A server that waits for its client to speak does not; one that says something first may
/// close then.
async fn is_served(mut stream: TcpStream, deadline: Instant, doing: &mut &'static str) -> Result<(), String> {
    *doing = "looking whether the connection stays open";
    let now = Instant::now();
    let until = now + RELAY.min(deadline.saturating_duration_since(now) / 2);
    let ended = match timeout_at(until, stream.read(&mut [0])).await {
        Err(_) | Ok(Ok(1..)) => return Ok(()),
        Ok(Ok(0)) => "connection closed".to_owned(),
        Ok(Err(error)) => io_reason(&error),
    };
    Err(format!("{ended} at once, before a word was said: is anything running behind this port?"))
}

fn is_own_end(stream: &TcpStream) -> bool {
    stream.local_addr().is_ok_and(|own| stream.peer_addr().is_ok_and(|peer| own == peer))
}

/// The system's error without its number, where it has a plain name.
fn io_reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "connection closed before the response was complete".into(),
        kind @ (io::ErrorKind::ConnectionRefused
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::HostUnreachable
        | io::ErrorKind::NetworkUnreachable
        | io::ErrorKind::BrokenPipe) => kind.to_string(),
        _ => tls::of_connection(error).unwrap_or_else(|| error.to_string()),
    }
}

#[cfg(test)]
mod tests;
