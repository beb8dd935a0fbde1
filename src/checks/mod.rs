//! Probes an application and returns one verdict. A probe is one connection (with one request for an HTTP or gRPC check,
//! and another for each redirect that it follows) or one run of a command.
//!
//! Each probe makes new connections, has a deadline, and reads no more of a response than it needs. An application
//! that hangs, trickles or floods therefore has a bounded cost and fails like any other. The driver calls this when the
//! core says a check is due, and the core interprets the verdict.

pub(crate) mod account;
mod answered;
pub(crate) mod browse;
mod compare;
mod connection;
mod credentials;
mod exec;
mod fetch;
mod http;
pub(crate) mod look;
mod request;
mod site_redirect;
mod step;
mod tcp;
mod timer;
mod visit;
mod walk;
mod web_server;
pub(crate) mod welcome;
mod witness;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};

use picored_core::config::{App, Check, ExecCheck, HttpCheck, Trust};
use picored_core::types::certificate::Certificate;
use picored_core::types::failure::Failure;
use picored_core::types::name::AppName;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::answered::Answered;
use self::connection::{connect, io_failure, io_reason, is_own_end};
use self::credentials::Credentials;
use self::exec::Runs;
use self::http::{Reading, Redirect, Request, Transport};
pub use self::request::Mistake;
use self::site_redirect::Route;
use self::timer::Timer;
use crate::handler::Secrets;
use crate::net::host;
use crate::net::tls::{self, Tls};
use crate::storage::journal::{Journal, Values};
use crate::sys::small_file;

/// The maximum number of concurrent DNS lookups per application. An unanswered lookup holds its slot for seconds, while
/// the next check starts another.
const LOOKUPS: usize = 2;

/// Why the checks of a config cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The file cannot be read.
    #[error("the ca_file {} of app {app} cannot be read: {error}", path.display())]
    CaFile {
        /// The application's name.
        app: String,
        /// The file.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// The file has no usable certificates.
    #[error("the ca_file {} of app {app} {why}", path.display())]
    Certificates {
        /// The application's name.
        app: String,
        /// The file.
        path: PathBuf,
        /// What is wrong with it, or with the machine.
        why: String,
    },
    /// TLS cannot be initialized.
    #[error("cannot set up TLS for the check of app {app}: {why}")]
    Tls {
        /// The application's name.
        app: String,
        /// The TLS library's error.
        why: String,
    },
    /// A secret or the client certificate is unusable.
    #[error("the check of app {app} cannot authenticate: {why}")]
    Credentials {
        /// The application's name.
        app: String,
        /// What is wrong with which file.
        why: String,
    },
    /// The program is missing or not executable.
    #[error("the exec check of app {app} has a program that cannot be run: {}: {why}", path.display())]
    Program {
        /// The application's name.
        app: String,
        /// The program.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// The command cannot be run as this user.
    #[error("the exec check of app {app} cannot be made as the user {user}: {why}")]
    User {
        /// The application's name.
        app: String,
        /// The user.
        user: String,
        /// What is missing.
        why: String,
    },
}

/// Runs probes and holds their TLS configs. Cheap to clone.
#[derive(Clone)]
pub struct Prober {
    platform: Arc<Tls>,
    /// The TLS config for each trust setting other than the platform's roots.
    trusted: Arc<BTreeMap<Trust, Arc<tls::Client>>>,
    /// The credentials of each check that has some.
    credentials: Arc<BTreeMap<AppName, Credentials>>,
    /// All secrets of the daemon, to redact them from the reason of a failure.
    secrets: Arc<Secrets>,
    /// The state of each exec check.
    commands: Arc<BTreeMap<AppName, Runs>>,
    /// The DNS lookup permits of each check that has resolved a name.
    lookups: Arc<Mutex<BTreeMap<AppName, Arc<Semaphore>>>>,
    answered: Arc<Answered>,
    /// The names, beside a check's own, to which it follows a redirect by default.
    published_names: Vec<String>,
    /// The ports at which visitors ask for those names, as far as they are known. `None` if they are not tested.
    visitor_ports: Option<Vec<u16>>,
    timer: Timer,
}

impl Prober {
    /// Loads each file named by the checks of `apps` once, and looks up their programs and users. The `platform` roots
    /// are loaded when a check first needs them.
    ///
    /// # Errors
    /// One error for each application whose check could never pass.
    pub fn new(apps: &[App], platform: Arc<Tls>) -> Result<Self, Vec<CheckError>> {
        let mut trusted = BTreeMap::new();
        let mut credentials = BTreeMap::new();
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
            let name = || app.name.to_string();
            match Credentials::read(&check.options) {
                Ok(read) => credentials.extend(read.map(|read| (app.name.clone(), read))),
                Err(why) => errors.push(CheckError::Credentials { app: name(), why }),
            }
            let Some(trust) = check.trust().filter(|trust| !trusted.contains_key(*trust)) else { continue };
            let config = match trust {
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
                Ok(config) => drop(trusted.insert(trust.clone(), tls::without_resumption(&config))),
                Err(error) => errors.push(error),
            }
        }
        match errors.is_empty() {
            true => Ok(Self {
                platform,
                trusted: Arc::new(trusted),
                credentials: Arc::new(credentials),
                secrets: Secrets::none(),
                commands: Arc::new(commands),
                lookups: Arc::default(),
                answered: Arc::default(),
                published_names: Vec::new(),
                visitor_ports: None,
                timer: Timer::REAL,
            }),
            false => Err(errors),
        }
    }

    /// The same prober, which redacts `secrets` from the reasons of failures. Those reach the chat, and every handler.
    #[must_use]
    pub fn redacting(self, secrets: Arc<Secrets>) -> Self {
        Self { secrets, ..self }
    }

    /// Restores what has answered the checks of `apps` from `values`, the content of `journal`, and persists it there from now on.
    pub fn persist_in(&mut self, journal: Journal, values: &Values, apps: &[App]) {
        self.answered = Arc::new(Answered::restore(journal, values));
        self.answered.reconfigure(apps);
    }

    /// Becomes the prober of a reloaded config with these `apps`, and keeps what has answered their checks.
    pub fn reload(&mut self, new: Self, apps: &[App]) {
        self.answered.reconfigure(apps);
        *self = Self { answered: self.answered.clone(), ..new };
    }

    /// The same prober, which knows what has answered the checks of `running`, and changes nothing there.
    #[must_use]
    pub fn with_memory_of(self, running: &Self) -> Self {
        Self { answered: Arc::new(running.answered.copy()), ..self }
    }

    /// Forgets which ports, services and certificates have worked. So an operator can end a failure after closing a port or
    /// replacing a service on purpose.
    pub fn forget(&self) {
        self.answered.forget();
    }

    /// A prober for an application that is published under these `names`, and that visitors ask for at these `ports`.
    #[must_use]
    pub fn for_site(&self, names: Vec<String>, ports: Option<Vec<u16>>) -> Self {
        Self { published_names: names, visitor_ports: ports, ..self.clone() }
    }

    /// Probes `app` once; it must be one of the applications passed to `new`. `Err` is a short reason for the operator.
    /// The configured check finishes within the application's `timeout`. So does each step that may follow it: the redirects,
    /// a CDN's way and the visitors' way through the web server. Dropping the future cancels the probe.
    pub async fn probe(&self, app: &App) -> Result<(), String> {
        self.probe_with_certificate(app, &mut Certificate::Unchecked).await.map_err(|failure| failure.text)
    }

    /// Like [`Self::probe`], but also tells the failure's kind, and sets `certificate` if an HTTP or gRPC server responds.
    pub async fn probe_with_certificate(&self, app: &App, certificate: &mut Certificate) -> Result<(), Failure> {
        let redirect = self.probe_as_configured(app, certificate).await?;

        // Boxed, so that each task of a check does not reserve room for this large future.
        let verdict = Box::pin(self.probe_further(app, redirect, certificate)).await;
        if verdict.is_err() && !app.check.verifies_certificate() && *certificate == Certificate::Fine {
            // An expired certificate behind a redirect would otherwise get an all-clear.
            *certificate = Certificate::Unchecked;
        }
        verdict.map_err(|failure| self.redact_failure(app, failure))
    }

    fn redact_failure(&self, app: &App, failure: Failure) -> Failure {
        failure.map_text(|text| self.secrets.scrub_output(&self.redact(app, text)))
    }

    /// Tests what visitors need beyond the configured check, which has passed, perhaps with a `redirect`.
    async fn probe_further(
        &self,
        app: &App,
        redirect: Option<Redirect>,
        certificate: &mut Certificate,
    ) -> Result<(), Failure> {
        if let Check::Http(check) = &app.check
            && let Some(redirect) = redirect.filter(|_| check.options.follows_within_site)
        {
            self.follow_within_site(app, check, Route::Redirect, redirect, certificate).await?;
        }
        self.probe_web_server(app, certificate).await
    }

    /// Returns the redirect with which the check has passed, if there is one.
    async fn probe_as_configured(&self, app: &App, certificate: &mut Certificate) -> Result<Option<Redirect>, Failure> {
        let config = self.tls(app).await?;
        let deadline = Instant::now() + app.timeout;
        let mut doing = "resolving the name";
        let work = async {
            match &app.check {
                Check::Http(check) => {
                    let verdict = self.request(app, check, config, deadline, &mut doing, certificate).await;
                    verdict.map_err(|failure| self.redact_failure(app, failure))
                }
                Check::Tcp(check) => {
                    let verdict = self.probe_tcp(app, check, deadline, &mut doing).await;
                    verdict.map(|()| None).map_err(|failure| self.redact_failure(app, failure))
                }
                Check::Exec(check) => match self.commands.get(&app.name) {
                    Some(runs) => {
                        runs.ask(check, &self.secrets, &mut doing).await.map(|()| None).map_err(Failure::from_report)
                    }
                    None => Err("the command is not part of the loaded config".into()),
                },
                Check::Ttl(_) => Err("TTL checks are passive and cannot be probed".into()),
            }
        };
        let verdict = self.timer.timeout(app.timeout, pin!(work)).await;
        verdict.unwrap_or_else(|| Err(Failure::timeout(format!("timed out after {:?} {doing}", app.timeout))))
    }

    /// Returns a warning for each secret or key of a check that every user can read.
    pub fn warnings(&self) -> Vec<String> {
        self.credentials.values().flat_map(Credentials::warnings).collect()
    }

    /// Like [`Self::probe`], but probes another server's application from outside, at any of its published addresses.
    pub async fn observe(&self, app: &App) -> Result<(), Failure> {
        let Check::Http(check) = &app.check else { return Err("only HTTP checks can be observed".into()) };
        let config = self.tls(app).await?;
        let (port, limit, timer) = (http::port(check)?, app.timeout, self.timer);
        let mut asked = JoinSet::new();
        for address in app.publish.iter().map(|address| SocketAddr::new(*address, port)) {
            let (check, config) = (check.clone(), config.clone());
            asked.spawn(async move {
                let mut doing = "connecting";
                let reading = Reading::Judge(Instant::now() + limit);
                let work = async {
                    let stream = TcpStream::connect(address).await.map_err(|error| io_reason(&error))?;
                    let transport = Transport::tcp(stream, &check.options).await?;
                    let request = Request { check: &check, secrets: &[], reading };
                    http::ask(&request, config, transport, &mut doing).await.map_err(|failure| failure.text)?.verdict
                };
                let verdict = timer.timeout(limit, pin!(work)).await;
                match verdict {
                    Some(verdict) => verdict.map_err(Failure::from),
                    None => Err(Failure::timeout(format!("timed out after {limit:?} {doing}"))),
                }
            });
        }
        let mut verdict = Err("the server publishes no address".into());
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
        if let Ok(address) = host.parse() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }
        let lookup = host::find_with_port(host.to_owned(), port);
        let found = in_turn(self.lookups_of(app), lookup, doing).await;
        found.map_err(|_| format!("cannot resolve {host}"))
    }

    fn lookups_of(&self, app: &AppName) -> Arc<Semaphore> {
        let mut lookups = self.lookups.lock().unwrap_or_else(PoisonError::into_inner);
        lookups.entry(app.clone()).or_insert_with(|| Arc::new(Semaphore::new(LOOKUPS))).clone()
    }

    /// Returns the TLS config for an HTTPS check. Loading the platform's roots may take longer than the check's
    /// timeout, and must not count against the application.
    async fn tls(&self, app: &App) -> Result<Option<Arc<tls::Client>>, String> {
        match &app.check {
            Check::Http(HttpCheck { tls: Some(tls), .. }) => Ok(Some(self.config(&tls.trust).await?)),
            _ => Ok(None),
        }
    }

    async fn config(&self, trust: &Trust) -> Result<Arc<tls::Client>, String> {
        match self.trusted.get(trust) {
            Some(config) => Ok(config.clone()),
            None if *trust == Trust::Anyone => Ok(tls::without_resumption(&*tls::trusting_anyone()?)),
            None => Ok(tls::without_resumption(&*self.platform.platform().await?)),
        }
    }
}

/// Prepares to run `check`, the command of `app`.
fn runs(app: &App, check: &ExecCheck) -> Result<Runs, CheckError> {
    let why = match check.program.metadata() {
        Err(error) => Some(error.to_string()),
        Ok(found) if !found.is_file() => Some("it is not a file".to_owned()),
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

/// Runs `lookup` once a permit is free. A thread blocked in the resolver cannot be cancelled, so each application is
/// limited to [`LOOKUPS`] such threads. Otherwise an unresponsive resolver would take another thread with every check
/// until none were left.
async fn in_turn<T: Send + 'static>(
    turn: Arc<Semaphore>,
    lookup: impl Future<Output = io::Result<T>> + Send + 'static,
    doing: &mut &'static str,
) -> io::Result<T> {
    *doing = "waiting for earlier DNS lookups";
    let turn = turn.acquire_owned().await.map_err(io::Error::other)?;
    *doing = "resolving the name";
    // Use a separate task, which continues if the caller is cancelled.
    let lookup = tokio::spawn(async move {
        let found = lookup.await;
        drop(turn);
        found
    });
    lookup.await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests;
