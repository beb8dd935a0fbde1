//! What the handlers for floating addresses share: which server must have the address, and waiting for a provider.
//!
//! Every run compares the assignment with the published set, whatever the event was. The address is moved with one
//! request and never unassigned, so an interrupted run leaves it on the old server or the new one.
//!
//! The host chooses the server. The handler only names those that the provider does not know, so that they are passed over.

mod servers;

use std::thread::sleep;
use std::time::{Duration, Instant};

use picored_handler::http::Request;
use picored_handler::{Delay, Event, Failure, Outcome, cluster};

use crate::servers::{Names, Server, Unusable, find_unusable};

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
/// The states of a member that the host may publish.
const RUNNING: [&str; 3] = ["alive", "degraded", "suspect"];
/// The first delay between polls. It doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// How long a run waits in all, which is below the handlers' default `timeout`.
const MAX_WAIT: Duration = Duration::from_secs(45);
/// How long a run waits for the lookups of the other members. The next run, which may be a failover, waits for this one.
const MAX_LOOKUP_TIME: Duration = Duration::from_secs(2);

/// One floating address at a provider.
pub trait Floating {
    /// The provider, for messages.
    const PROVIDER: &str;

    /// The request that searches for servers with this name.
    fn search(&self, name: &str) -> Request;

    /// The ID and the name of each server in the answer to [`search`](Self::search).
    fn found(answer: &[u8]) -> Result<Vec<(u64, String)>, Failure>;

    /// The request that reads one server. The provider answers with status 404 if there is none.
    fn server(&self, id: u64) -> Request;

    /// The address, and the ID of the server that has it.
    fn read(&self, wait: &Wait) -> Result<(String, Option<u64>), Failure>;

    /// Assigns the address to `server`, and waits until that is done.
    fn assign(&self, server: u64, wait: &Wait) -> Result<(), Failure>;
}

/// Assigns `floating` to the published server, and reports the servers that cannot take it.
pub fn follow<F: Floating>(event: &Event, floating: &F) -> Result<Outcome, Failure> {
    let app = cluster::app("app")?;
    if event.app.as_ref().is_some_and(|other| *other != app) {
        // Only runs for the same application are serialised, so this one could undo a newer move.
        return Ok(Outcome::unchanged(format!("this handler only follows `{app}`")));
    }
    let (member, names, members) = (published_member(&app)?, Names::configured()?, cluster::members());
    let is_fallback = member == FALLBACK && members.iter().all(|server| server.name != FALLBACK);
    // The snapshot does not say which members have the application, so each running one may be the next.
    let others = members.iter().filter(|other| other.name != member && RUNNING.contains(&other.status.as_str()));
    let others: Vec<_> = others.map(|other| names.server(&other.name)).collect();
    let wait = Wait { provider: F::PROVIDER, deadline: Instant::now() + MAX_WAIT };

    let moved = if is_fallback && !names.has(FALLBACK) {
        Ok(Outcome::unchanged("no server is healthy, so the address stays"))
    } else {
        move_to(floating, &names.server(&member), &wait)?
    };
    let mut unusable = find_unusable(floating, &others, wait.deadline.min(Instant::now() + MAX_LOOKUP_TIME));
    match moved {
        Ok(outcome) => Ok(report(outcome, &unusable)),
        Err(published) if is_fallback || unusable.len() == others.len() => Err(Failure::Permanent(published.problem)),
        Err(published) => {
            unusable.insert(0, published);
            Ok(report(Outcome::unchanged("the address needs another server"), &unusable))
        }
    }
}

/// Assigns the address to `server`, unless it has it already or the provider does not know it.
fn move_to<F: Floating>(floating: &F, server: &Server, wait: &Wait) -> Result<Result<Outcome, Unusable>, Failure> {
    let look_up = || server.identify::<F>(server.request(floating).send());
    let id = match server.configured_id().map_or_else(look_up, |id| Ok(Ok(id)))? {
        Ok(id) => id,
        Err(unusable) => return Ok(Err(unusable)),
    };
    let (member, (address, holder)) = (&server.member, floating.read(wait)?);
    if holder == Some(id) {
        return Ok(Ok(Outcome::unchanged(format!("{address} is on {member} (server {id})"))));
    }
    if let Err(failure) = floating.assign(id, wait) {
        // A configured ID is checked only now, so that the lookup cannot delay a move.
        let is_suspect = server.configured_id().is_some() && matches!(failure, Failure::Permanent(_));
        return match is_suspect.then(look_up) {
            Some(Ok(Err(unusable))) => Ok(Err(unusable)),
            _ => Err(failure),
        };
    }
    let before = holder.map_or_else(|| "it was unassigned".to_string(), |id| format!("it was on server {id}"));
    Ok(Ok(Outcome::changed(format!("{address} moved to {member} (server {id}); {before}"))))
}

/// Tells the host to pass over the `unusable` members, and the operator how to fix the first.
fn report(mut outcome: Outcome, unusable: &[Unusable]) -> Outcome {
    let Some(first) = unusable.first() else { return outcome };
    let members: Vec<_> = unusable.iter().map(|it| it.member.as_str()).collect();
    outcome.text += &format!("; {} cannot take it: {}", members.join(", "), first.problem);
    outcome.attributes.extend(members.iter().map(|member| ("unusable-member".to_string(), member.to_string())));
    match &members[1..] {
        [] => outcome.with_dns_warning(&first.problem),
        more => outcome.with_dns_warning(&format!("{}; likewise for {}", first.problem, more.join(", "))),
    }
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
