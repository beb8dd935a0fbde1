//! Finds the cluster's members among the provider's servers, for `follow`.
//!
//! A member is unusable only if the provider has answered that it has no such server, or several. A lookup that fails or
//! takes too long says nothing about it.

use std::time::Instant;

use picored_handler::http::{Failed, Pending, Request, Response, wait_any};
use picored_handler::{Failure, config};

use crate::Floating;

/// The members that a run looks up besides the published one. It has 100 requests, and also needs some to poll.
const MAX_LOOKUPS: usize = 32;

/// The config key `servers`: members, each with the provider's name or ID for it.
pub(crate) struct Names(Vec<(String, String)>);

/// A member, and how to find it at the provider.
pub(crate) struct Server {
    pub(crate) member: String,
    key: Key,
}

enum Key {
    Name(String),
    Id(u64),
}

/// A member that the provider does not know unambiguously.
pub(crate) struct Unusable {
    pub(crate) member: String,
    /// What is wrong, with the remedy.
    pub(crate) problem: String,
}

impl Names {
    /// Every entry is checked, so that a mistake shows before a failover needs it.
    pub(crate) fn configured() -> Result<Self, Failure> {
        let servers = config::optional("servers")?.unwrap_or_default();
        let entries = servers.split([' ', ',']).filter(|entry| !entry.is_empty()).map(|entry| {
            let pair = entry.split_once('=').filter(|(member, name)| !member.is_empty() && !name.is_empty());
            pair.map(|(member, name)| (member.to_string(), name.to_string()))
                .ok_or_else(|| config::invalid("servers", format_args!("write `{entry}` as SERVER=NAME or SERVER=ID")))
        });
        entries.collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn has(&self, member: &str) -> bool {
        self.0.iter().any(|(key, _)| key == member)
    }

    pub(crate) fn server(&self, member: &str) -> Server {
        let key = match self.0.iter().find(|(key, _)| key == member) {
            Some((_, name)) => name.parse().map_or_else(|_| Key::Name(name.clone()), Key::Id),
            // A member whose own name is a number is still looked up by name.
            None => Key::Name(member.to_string()),
        };
        Server { member: member.to_string(), key }
    }
}

impl Server {
    pub(crate) fn configured_id(&self) -> Option<u64> {
        match self.key {
            Key::Id(id) => Some(id),
            Key::Name(_) => None,
        }
    }

    /// The request that looks the server up.
    pub(crate) fn request(&self, floating: &impl Floating) -> Request {
        match &self.key {
            Key::Name(name) => floating.search(name),
            Key::Id(id) => floating.server(*id),
        }
    }

    /// The server's ID according to the `answer` to its [request](Self::request). Fails if the lookup has failed.
    pub(crate) fn identify<F: Floating>(
        &self,
        answer: Result<Response, Failed>,
    ) -> Result<Result<u64, Unusable>, Failure> {
        let (member, provider) = (&self.member, F::PROVIDER);
        let problem = match (&self.key, answer) {
            (Key::Id(id), Ok(_)) => return Ok(Ok(*id)),
            (Key::Id(id), Err(failed)) if is_not_found(&failed) => {
                format!(
                    "{provider} has no server with the ID {id}: correct \"{member}={id}\" in the config key `servers`"
                )
            }
            (Key::Name(name), Ok(answer)) => {
                let mut found = F::found(&answer.body)?;
                found.retain(|(_, other)| other.eq_ignore_ascii_case(name));
                if let [(id, _)] = found[..] {
                    return Ok(Ok(id));
                }
                format!(
                    "{provider} has {} servers named `{name}`: add \"{member}=ID\" with the right one's ID to the config \
                     key `servers`",
                    found.len()
                )
            }
            (_, Err(failed)) => return Err(failed.into()),
        };
        Ok(Err(Unusable { member: member.clone(), problem }))
    }
}

/// Looks `servers` up in parallel, until `deadline` at the latest, and returns the unusable ones in their order.
pub(crate) fn find_unusable<F: Floating>(floating: &F, servers: &[Server], deadline: Instant) -> Vec<Unusable> {
    let lookups: Vec<Pending> = servers.iter().take(MAX_LOOKUPS).map(|it| it.request(floating).start()).collect();
    let unusable = |(server, lookup): (&Server, Pending)| {
        // The host cancels an unfinished request when the run ends.
        wait_any(std::slice::from_ref(&lookup), deadline.saturating_duration_since(Instant::now()))?;
        server.identify::<F>(lookup.wait()).ok()?.err()
    };
    servers.iter().zip(lookups).filter_map(unusable).collect()
}

fn is_not_found(failed: &Failed) -> bool {
    failed.is_refusal() && failed.status() == Some(404)
}
