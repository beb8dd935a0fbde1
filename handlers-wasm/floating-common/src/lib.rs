//! What the handlers for floating addresses share: which server must have the address, and waiting for a provider.
//!
//! Every run compares the assignment with the published set, whatever the event was. The address is moved with one
//! request and never unassigned, so an interrupted run leaves it on the old server or the new one.

use std::thread::sleep;
use std::time::{Duration, Instant};

use picored_handler::{Delay, Event, Failure, Outcome, cluster, config};

/// The permissions that each such handler asks for.
pub const WANTS: [(&str, &str, &str); 6] = [
    ("event", "member-*", "Moves the address when its server fails or leaves"),
    ("event", "app-*", "Moves the address when the application goes down on its server"),
    ("event", "reconcile", "Moves the address back if somebody else has assigned it"),
    ("cluster", "endpoints", "The one published server"),
    ("config", "app", "Needed if the handler sees several applications: the one that the address follows"),
    (
        "config",
        "servers",
        "Optional: the provider's name or ID of servers that it calls otherwise, as \"web1=4711 web2=shop\"",
    ),
];

/// The member's name in the endpoints of an application's `fallback`.
const FALLBACK: &str = "fallback";
/// The first delay between polls. It doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// How long a run waits in all, which is below the handlers' default `timeout`.
const MAX_WAIT: Duration = Duration::from_secs(45);

/// One floating address at a provider.
pub trait Floating {
    /// The provider, for messages.
    const PROVIDER: &str;

    /// The IDs of the servers with this name.
    fn find(&self, name: &str) -> Result<Vec<u64>, Failure>;

    /// The address, and the ID of the server that has it.
    fn read(&self, wait: &Wait) -> Result<(String, Option<u64>), Failure>;

    /// Assigns the address to `server`, and waits until that is done.
    fn assign(&self, server: u64, wait: &Wait) -> Result<(), Failure>;
}

/// Assigns `floating` to the published server.
pub fn follow<F: Floating>(event: &Event, floating: &F) -> Result<Outcome, Failure> {
    let app = cluster::app("app")?;
    if event.app.as_ref().is_some_and(|other| *other != app) {
        // Only runs for the same application are serialised, so this one could undo a newer move.
        return Ok(Outcome::unchanged(format!("this handler only follows `{app}`")));
    }
    let member = published_member(&app)?;
    let configured = provider_name(&config::optional("servers")?.unwrap_or_default(), &member)?;
    // A member whose own name is a number is still looked up by name.
    let id = configured.as_ref().and_then(|name| name.parse().ok());
    let name = match configured {
        Some(name) => name,
        None if member == FALLBACK && cluster::members().iter().all(|server| server.name != FALLBACK) => {
            return Ok(Outcome::unchanged("no server is healthy, so the address stays"));
        }
        None => member.clone(),
    };
    let server = id.ok_or(()).or_else(|()| match floating.find(&name)?[..] {
        [id] => Ok(id),
        ref found => Err(Failure::Permanent(format!(
            "{} has {} servers named `{name}`: add \"{member}=ID\" with the right one's ID to the config key `servers`",
            F::PROVIDER,
            found.len()
        ))),
    })?;
    let wait = Wait { provider: F::PROVIDER, deadline: Instant::now() + MAX_WAIT };
    let (address, holder) = floating.read(&wait)?;
    if holder == Some(server) {
        return Ok(Outcome::unchanged(format!("{address} is on {member} (server {server})")));
    }
    floating.assign(server, &wait)?;
    let before = holder.map_or_else(|| "it was unassigned".to_string(), |id| format!("it was on server {id}"));
    Ok(Outcome::changed(format!("{address} moved to {member} (server {server}); {before}")))
}

fn published_member(app: &str) -> Result<String, Failure> {
    let set = cluster::endpoints(app).map_err(|reason| Failure::Retry(format!("application `{app}`: {reason}")))?;
    let mut members = set.endpoints.into_iter().map(|endpoint| endpoint.member);
    let first = members.next().ok_or_else(|| Failure::Retry(format!("application `{app}` has no server yet")))?;
    match members.find(|member| *member != first) {
        None => Ok(first),
        Some(second) => Err(Failure::Permanent(format!(
            "`{app}` publishes both {first} and {second}, but the address can be on one server only: set mode = \"single\" \
             in its [[app]] on every server"
        ))),
    }
}

/// What `servers` says about `member`. Every entry is checked, so that a mistake shows before a failover needs it.
fn provider_name(servers: &str, member: &str) -> Result<Option<String>, Failure> {
    let mut found = None;
    for entry in servers.split([' ', ',']).filter(|entry| !entry.is_empty()) {
        let (key, name) = entry
            .split_once('=')
            .filter(|(key, name)| !key.is_empty() && !name.is_empty())
            .ok_or_else(|| config::invalid("servers", format_args!("write `{entry}` as SERVER=NAME or SERVER=ID")))?;
        found = found.or((key == member).then(|| name.to_string()));
    }
    Ok(found)
}

/// The time that a run has for a provider's asynchronous actions.
#[derive(Debug)]
pub struct Wait {
    provider: &'static str,
    deadline: Instant,
}

impl Wait {
    /// Polls until `look` returns a value. When the time is over, the run is retried soon.
    pub fn until<T>(&self, mut look: impl FnMut() -> Result<Option<T>, Failure>) -> Result<T, Failure> {
        let mut pause = FIRST_PAUSE;
        loop {
            if let Some(value) = look()? {
                return Ok(value);
            }
            if Instant::now() >= self.deadline {
                let reason = format!("{} has not finished moving the address: it will be checked again", self.provider);
                return Err(Failure::RetryAfter(Delay { milliseconds: 1000, reason }));
            }
            sleep(pause);
            pause = MAX_PAUSE.min(pause * 2);
        }
    }
}
