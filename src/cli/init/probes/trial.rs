//! Tries an answer out: whether the website, another node and the witness respond.
//!
//! Each trial contacts only what the answer names, and changes nothing there. What does not respond now may do so
//! later, so a trial never refuses an answer. It only reports.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use picored_core::config::{App, Config};
use picored_core::permissions::policy::{Host, Target, closed_range};
use picored_core::types::certificate::Certificate;
use picored_core::types::failure::Failure;
use picored_core::types::quoting::toml_string;
use url::Url;

use crate::checks::Prober;
use crate::checks::look::{self, Request, Response};
use crate::cli::common::runtime::runtime;
use crate::net::host;

/// The limit for a lookup or a request. It outlasts a slow page, or a silent first resolver.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The wait before a refused request is repeated. Our own requests come fast enough to trip a rate limit.
pub(super) const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(1100);
/// Ranges in which an API may be that is not on the internet.
const INTERNAL: [&str; 4] = ["private", "unique local", "carrier-grade NAT", "loopback"];

/// Whether the website's check succeeds now.
pub(crate) fn check(app: &App) -> Result<(), Failure> {
    probe(app, async |prober| prober.probe_with_certificate(app, &mut Certificate::Unchecked).await)?
}

/// Whether this HOST:PORT accepts a TCP connection.
pub(crate) fn reach(place: &str) -> Result<(), String> {
    let app = app(&format!("tcp = {}", toml_string(place))).ok_or_else(|| format!("{place} is not HOST:PORT"))?;
    probe(&app, async |prober| prober.reach(&app).await)?.map_err(|why| format!("{place} does not answer now: {why}"))
}

/// Like [`reach`]. The error suspects the seed's firewall, unless its name has no address.
pub(crate) fn reach_seed(seed: &str) -> Result<(), String> {
    let Err(why) = reach(seed) else { return Ok(()) };

    let host = seed.rsplit_once(':').map_or(seed, |(host, _)| host);
    if seed.parse::<SocketAddr>().is_err() && lookup(host).is_empty() {
        return Err(why);
    }
    Err(format!("{why}. Its firewall must let TCP and UDP through"))
}

/// What `request` gets now.
pub(crate) fn send(request: &Request<'_>) -> Result<Response, Failure> {
    let app = App { timeout: TIMEOUT, ..app("ttl = \"1m\"").expect("the check is valid") };
    let look = || probe(&app, async |prober| prober.look(&app, request).await)?;
    let response = look()?;
    // nginx's `limit_req` answers 503.
    if !matches!(response.status, 429 | 503) {
        return Ok(response);
    }
    thread::sleep(RATE_LIMIT_PAUSE);
    look()
}

/// Whether `address` has a certificate for the name in `url`, whoever has issued it.
pub(crate) fn has_certificate(url: &Url, address: IpAddr) -> bool {
    block_on(look::has_certificate(url, address, TIMEOUT)) == Ok(true)
}

/// Whether this port accepts a connection.
pub(crate) fn listens(address: IpAddr, port: u16) -> bool {
    reach(&SocketAddr::new(address, port).to_string()).is_ok()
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
pub(crate) fn private_addresses(target: &Target) -> Vec<IpAddr> {
    let Host::Name(name) = target.host() else { return Vec::new() };
    lookup(name.as_str()).into_iter().filter(|address| is_internal(*address)).collect()
}

pub(super) fn is_internal(address: IpAddr) -> bool {
    closed_range(address).is_some_and(|range| INTERNAL.contains(&range))
}

/// The addresses of a host name, in order and each once. Empty if the lookup fails.
pub(crate) fn lookup(name: &str) -> Vec<IpAddr> {
    let found = block_on(async { tokio::time::timeout(TIMEOUT, host::find(name)).await });
    let Ok(Ok(Ok(found))) = found else { return Vec::new() };
    BTreeSet::from_iter(found).into_iter().collect()
}

/// Runs `work` with a prober for `app`.
fn probe<T>(app: &App, work: impl AsyncFnOnce(&Prober) -> T) -> Result<T, String> {
    let apps = std::slice::from_ref(app);
    let prober = Prober::new(apps, Arc::default()).map_err(|errors| errors[0].to_string())?;
    block_on(work(&prober))
}

fn block_on<T>(work: impl Future<Output = T>) -> Result<T, String> {
    let runtime = runtime().map_err(|error| error.to_string())?;
    let result = runtime.block_on(work);
    // Do not wait for a thread that is blocked on a silent resolver.
    runtime.shutdown_background();
    Ok(result)
}
