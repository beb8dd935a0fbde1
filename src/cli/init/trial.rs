//! Tries an answer out: whether the website, another node, the witness and the DNS provider respond.
//!
//! Each trial contacts only what the answer names, and changes nothing there. What does not respond now may do so
//! later, so a trial never refuses an answer. It only reports.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use picored_core::config::{App, Config};
use picored_core::permissions::policy::{Host, Target, closed_range};
use picored_core::types::event::RunEnd;
use rustix::fs::{MemfdFlags, memfd_create};

use super::answers::{Answers, Check};
use super::text::quoted;
use crate::checks::{Mistake, Prober};
use crate::cli::handler::with_host;
use crate::diagnostics::config_lint::scene;
use crate::handler::{MAX_SECRET_BYTES, MIN_SECRET_BYTES, SecretError, Secrets};

/// How long the DNS handler may take to be compiled and run, which is a matter of seconds.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long a name may take to be looked up.
const LOOKUP: Duration = Duration::from_secs(5);
/// Ranges in which an API may be that is not on the internet.
const INTERNAL: [&str; 4] = ["private", "unique local", "carrier-grade NAT", "loopback"];

/// Whether the website's check succeeds now.
pub(super) fn check(answers: &Answers) -> Result<(), String> {
    let (Some(check), Some(app)) = (&answers.check, answers.config()?.apps.pop()) else { return Ok(()) };
    let Err(why) = probe(&app, async |prober| prober.probe(&app).await)? else { return Ok(()) };
    let Check::Site(check) = check else { return Err(format!("the check fails now: {why}")) };
    let has_status = |statuses: &[u16]| statuses.iter().any(|status| why.contains(&format!("status {status},")));
    let hint = if has_status(&[502, 503, 504]) {
        ". The application behind the web server seems to be down"
    } else if has_status(&[404, 421]) {
        ". The web server seems to lack this name or this page"
    } else {
        ""
    };
    Err(format!("the check fails now for {} at {}: {why}{hint}", check.url, check.address))
}

/// Whether a check with these keys succeeds now.
pub(super) fn passes(keys: &str) -> bool {
    app(keys).is_some_and(|app| probe(&app, async |prober| prober.probe(&app).await) == Ok(Ok(())))
}

/// Where the response to a check with these keys redirects to.
pub(super) fn redirect(keys: &str) -> Option<String> {
    let app = app(keys)?;
    match probe(&app, async |prober| prober.diagnose(&app).await) {
        Ok(Some(Mistake::Redirect(location))) => Some(location),
        _ => None,
    }
}

/// Whether this HOST:PORT accepts a TCP connection.
pub(super) fn reach(place: &str) -> Result<(), String> {
    let app = app(&format!("tcp = {}", quoted(place))).ok_or_else(|| format!("{place} is not HOST:PORT"))?;
    probe(&app, async |prober| prober.reach(&app).await)?.map_err(|why| format!("{place} does not answer now: {why}"))
}

/// An application whose check has these keys.
fn app(keys: &str) -> Option<App> {
    let text = format!(
        "node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}\n[[app]]\nname = \"a\"\n\
         publish = [\"127.0.0.1\"]\ncheck = {{ {keys} }}\n"
    );
    Config::parse(&text).ok()?.apps.pop()
}

/// The private addresses that the name in this URL stands for. It is only looked up: nothing is sent there.
pub(super) fn private_addresses(target: &Target) -> Vec<IpAddr> {
    let Host::Name(name) = target.host() else { return Vec::new() };
    let is_internal = |address: &IpAddr| closed_range(*address).is_some_and(|range| INTERNAL.contains(&range));
    lookup(name.as_str()).into_iter().filter(is_internal).collect()
}

/// The addresses of a host name, in order and each once. Empty if the lookup fails.
pub(super) fn lookup(name: &str) -> Vec<IpAddr> {
    let Ok(runtime) = crate::cli::runtime() else { return Vec::new() };
    let found = runtime.block_on(async { tokio::time::timeout(LOOKUP, tokio::net::lookup_host((name, 0))).await });
    // Do not wait for a thread that is blocked on a silent resolver.
    runtime.shutdown_background();
    let Ok(Ok(found)) = found else { return Vec::new() };
    found.map(|address| address.ip()).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Runs `work` with a prober for `app`.
fn probe<T>(app: &App, work: impl AsyncFnOnce(&Prober) -> T) -> Result<T, String> {
    let apps = std::slice::from_ref(app);
    let prober = Prober::new(apps, Arc::default()).map_err(|errors| errors[0].to_string())?;
    let runtime = crate::cli::runtime().map_err(|error| error.to_string())?;
    let result = runtime.block_on(work(&prober));
    // Do not wait for a thread that is blocked on a silent resolver.
    runtime.shutdown_background();
    Ok(result)
}

/// Validates the format of a token. The error never quotes the token.
pub(super) fn token(answers: &Answers, token: &str) -> anyhow::Result<Result<(), String>> {
    let Some((answers, _in_memory)) = with_token(answers, token)? else { return Ok(Ok(())) };
    let config = answers.config().map_err(anyhow::Error::msg)?;
    let found = Secrets::read(&config.secrets, &config.handlers);
    Ok(found.map(drop).map_err(|errors| match errors.first() {
        // Its path would be that of the copy in memory.
        Some(SecretError::Content { reason, .. }) => {
            format!("{reason}: a token is one line of {MIN_SECRET_BYTES} to {MAX_SECRET_BYTES} characters")
        }
        Some(SecretError::Format { advice, .. }) => advice.clone(),
        error => format!("it cannot be a token{}", error.map(|error| format!(": {error}")).unwrap_or_default()),
    }))
}

/// The answers with a token that is only in memory, for as long as the file is open.
fn with_token(answers: &Answers, token: &str) -> anyhow::Result<Option<(Answers, File)>> {
    let mut answers = answers.clone();
    let Some(dns) = &mut answers.dns else { return Ok(None) };
    let (file, path) = in_memory(token)?;
    dns.token_file = Path::new(&path).to_owned();
    Ok(Some((answers, file)))
}

/// The result of a DNS handler's dry run.
pub(super) struct Report {
    /// What it would change.
    pub(super) text: String,
    /// How long resolvers may cache the existing record, in seconds.
    pub(super) ttl: Option<u32>,
    /// Whether one of the names has an address already.
    pub(super) exists: bool,
}

/// Whether a stock handler has found a record. Its attributes list only the addresses of other servers. Its text has a part
/// such as `A: 203.0.113.5 (added 203.0.113.5)` for each record, without `added` if this server is in it.
fn has_found_record(text: &str, attributes: &[(String, String)]) -> bool {
    attributes.iter().any(|(key, _)| key == "dns-foreign")
        || text.matches("A: ").count() > text.matches("(added ").count()
}

/// What the DNS handler would do with this token, or why it cannot: it reads the record and writes nothing. Without a
/// `token` its file is used.
pub(super) fn dns(answers: &Answers, token: Option<&str>) -> anyhow::Result<Result<Report, String>> {
    let in_memory = token.map(|token| with_token(answers, token)).transpose()?.flatten();
    let config = in_memory.as_ref().map_or(answers, |(answers, _)| answers).config().map_err(anyhow::Error::msg)?;
    let handler = config.handlers.first().context("there is no handler to try")?;
    let secrets = match Secrets::read(&config.secrets, &config.handlers) {
        Ok(secrets) => secrets,
        Err(errors) => return Ok(Err(errors[0].to_string())),
    };
    let apps: BTreeSet<_> = config.apps.iter().map(|app| &app.name).collect();
    let (event, snapshot) = scene(&config, handler, &apps).context("there is no application to publish")?;
    with_host(async |host| {
        host.replace_secrets(secrets);
        let run = async { anyhow::Ok(host.load(handler).await?.dry_run(event, Arc::new(snapshot)).await) };
        let Ok(ended) = tokio::time::timeout(TIMEOUT, run).await else {
            return Ok(Err(format!("this machine is too busy: the trial did not end within {TIMEOUT:?}")));
        };
        Ok(match ended?.0 {
            RunEnd::Done { text, attributes, .. } => {
                let ttls = attributes.iter().filter(|(key, _)| key == "dns-ttl");
                let exists = has_found_record(&text, &attributes);
                Ok(Report { text, exists, ttl: ttls.filter_map(|(_, seconds)| seconds.parse().ok()).max() })
            }
            RunEnd::Retry(why) | RunEnd::RetryAfter(_, why) | RunEnd::Permanent(why) | RunEnd::Stopped(_, why) => {
                Err(why)
            }
        })
    })
}

/// Stores the token in a memory-only file. The path is valid while the file is open.
fn in_memory(token: &str) -> anyhow::Result<(File, String)> {
    let file = memfd_create("token", MemfdFlags::CLOEXEC).context("cannot hold the token in memory")?;
    let mut file = File::from(file);
    file.write_all(token.as_bytes())?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok((file, path))
}
