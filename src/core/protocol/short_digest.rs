//! Short digests, which stand for names and subjects in node states, decisions and lists of incidents.

use ring::digest;
use serde::{Deserialize, Serialize};

use crate::types::address::Family;
use crate::types::name::{AppName, HandlerName, NodeName, SecretName};

/// The first four bytes of a SHA-256, because a node state has no room for more. Two different inputs look alike once in
/// four billion times. That is enough against mistakes, and only holders of the cluster's key can write node states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShortDigest(pub(super) [u8; 4]);

impl ShortDigest {
    /// The short form of `digest`.
    pub const fn new(digest: &[u8; 32]) -> Self {
        let [a, b, c, d, ..] = *digest;
        Self([a, b, c, d])
    }

    /// The digest of a node's name.
    pub(crate) fn of_node(name: &NodeName) -> Self {
        Self::of_bytes(name.as_str().as_bytes())
    }

    /// The digest of a handler's name, which is the same on every node.
    pub fn of_name(name: &HandlerName) -> Self {
        Self(name.digest())
    }

    /// The digest of the name of an application or member that an operator holds.
    pub(crate) fn of_held(name: &str) -> Self {
        Self::of_bytes(name.as_bytes())
    }

    /// The digest of an application's name.
    pub(crate) fn of_app(name: &AppName) -> Self {
        Self::of_bytes(name.as_str().as_bytes())
    }

    /// The digest of an application on a member.
    pub(crate) fn of_sight(app: &AppName, member: &NodeName) -> Self {
        Self::of_bytes([app.as_str(), member.as_str()].join("\0").as_bytes())
    }

    /// The digest under which observers report an application on a member, or one address family of it.
    pub(crate) fn of_observation(app: &AppName, member: &NodeName, family: Option<Family>) -> Self {
        let Some(family) = family else { return Self::of_sight(app, member) };
        let family = if family == Family::Ipv4 { "4" } else { "6" };
        Self::of_bytes([app.as_str(), member.as_str(), family].join("\0").as_bytes())
    }

    /// The digest of an observer that did not join the verdict on an observation.
    pub(crate) fn of_dissent(observation: Self, observer: &NodeName) -> Self {
        Self::of_bytes(&[b"\0dissent\0", &observation.0[..], observer.as_str().as_bytes()].concat())
    }

    /// The digest under which an observer reports the end of the verdict that stands `since` then.
    pub(crate) fn of_recovery(observation: Self, since: u64) -> Self {
        Self::of_bytes(&[b"\0recovery\0", &observation.0[..], &since.to_be_bytes()].concat())
    }

    /// The digest of the files and actions of a node.
    pub(crate) fn of_fault(node: &NodeName) -> Self {
        Self::of_bytes(&[b"\0fault\0", node.as_str().as_bytes()].concat())
    }

    /// The digest that says that a node's version of a handler has passed its probation.
    pub(crate) fn of_proof(handler: &HandlerName) -> Self {
        Self::of_scope(handler, "\0proven")
    }

    /// The digest that says whether most members, also counting absent ones, have a node's version of a handler.
    pub(crate) fn of_standing(handler: &HandlerName, is_of_majority: bool) -> Self {
        Self::of_scope(handler, if is_of_majority { "\0majority" } else { "\0minority" })
    }

    /// The digest that says that a node cannot reach the provider of a handler.
    pub(crate) fn of_refusal(handler: &HandlerName) -> Self {
        Self::of_scope(handler, "\0refused")
    }

    /// The digest that says that a node's last verification of a handler has failed, but not yet for long.
    pub(crate) fn of_doubt(handler: &HandlerName) -> Self {
        Self::of_scope(handler, "\0doubted")
    }

    /// The digest that says whether a node whose check fails refuses connections.
    pub(crate) fn of_refusing(refuses: bool) -> Self {
        Self::of_bytes(if refuses { b"\0refusing" } else { b"\0accepting" })
    }

    /// The digest of the certificate of an application on a member.
    pub(crate) fn of_certificate(app: &AppName, member: &NodeName) -> Self {
        Self::of_bytes(["\0certificate", app.as_str(), member.as_str()].join("\0").as_bytes())
    }

    /// The digest of the incident that the checks of a node pass and fail by turns.
    pub(crate) fn of_intermittent(node: &NodeName) -> Self {
        Self::of_bytes(&[b"\0intermittent\0", node.as_str().as_bytes()].concat())
    }

    /// The digest of the port at which a member publishes an application.
    pub(crate) fn of_port(app: &AppName, member: &NodeName) -> Self {
        Self::of_bytes(["\0port", app.as_str(), member.as_str()].join("\0").as_bytes())
    }

    /// The digest under which a member reports whether the addresses of another one respond to its visits.
    pub(crate) fn of_visited(member: &NodeName) -> Self {
        Self::of_bytes(["\0visited", member.as_str()].join("\0").as_bytes())
    }

    /// The digest of an application's site on a member whose daemon is away.
    pub(crate) fn of_away_site(app: &AppName, member: &NodeName) -> Self {
        Self::of_bytes(["\0away", app.as_str(), member.as_str()].join("\0").as_bytes())
    }

    /// The digest of the incident that others cannot connect to a node's site.
    pub(crate) fn of_closed_ports(node: &NodeName) -> Self {
        Self::of_bytes(&[b"\0closed ports\0", node.as_str().as_bytes()].concat())
    }

    /// The digest of the turn of a node.
    pub(crate) fn of_turn(node: &NodeName) -> Self {
        Self::of_bytes(&[b"\0turn\0", node.as_str().as_bytes()].concat())
    }

    /// The digest of the description of a turn's work.
    pub(crate) fn of_job(description: &str) -> Self {
        Self::of_bytes(description.as_bytes())
    }

    /// The digest of a call of an action.
    pub fn of_call(action: &str, arguments: &[String]) -> Self {
        Self::of_bytes(arguments.iter().fold(action.to_owned(), |call, word| call + "\0" + word).as_bytes())
    }

    /// The digest of a handler's scope.
    pub fn of_scope(handler: &HandlerName, scope: &str) -> Self {
        // Names have no zero byte, so different parts never give the same text.
        Self::of_bytes([handler.as_str(), scope].join("\0").as_bytes())
    }

    /// The digest of a component of the handler with this name.
    pub(crate) fn of_version(handler: Self, component: Self) -> Self {
        Self::of_bytes(&[&handler.0[..], b"\0\0\0", &component.0].concat())
    }

    /// The digest of the DNS records that the handler with this name maintains for `app`.
    pub(crate) fn of_records(handler: Self, app: &AppName) -> Self {
        Self::of_bytes(&[&handler.0[..], b"\0\0", app.as_str().as_bytes()].concat())
    }

    /// The digest under which the leader's choice of members for `app` travels.
    pub(crate) fn of_choice(app: &AppName) -> Self {
        Self::of_bytes(&[b"\0chosen\0", app.as_str().as_bytes()].concat())
    }

    /// The digest of a list of applications, in this order.
    pub(crate) fn of_apps<'a>(apps: impl Iterator<Item = &'a AppName>) -> Self {
        Self::of_bytes(apps.flat_map(|app| ["\0app\0", app.as_str()]).collect::<String>().as_bytes())
    }

    /// The digest of the incident that `app` has no primary, or several.
    pub(crate) fn of_primary(app: &AppName) -> Self {
        Self::of_bytes(&[b"\0primary\0", app.as_str().as_bytes()].concat())
    }

    /// The digest of a failure that the members of `app` share.
    pub(crate) fn of_shared_failure(app: &AppName) -> Self {
        Self::of_bytes(&[b"\0shared\0", app.as_str().as_bytes()].concat())
    }

    /// The key under which a node stores the names that still resolve to removed addresses.
    pub(crate) fn of_still_served() -> Self {
        Self::of_bytes(b"\0still served")
    }

    /// The digest of the incident that the site would not survive the next failure.
    pub(crate) fn of_protection() -> Self {
        Self::of_bytes(b"\0protection\0")
    }

    /// Marks a reason as that of a timeout.
    pub(crate) fn of_timeout() -> Self {
        Self::of_bytes(b"\0timeout\0")
    }

    /// The digest of the title of a config's section.
    pub(crate) fn of_section(title: &str) -> Self {
        Self::of_bytes(title.as_bytes())
    }

    /// The digest of a secret's name.
    pub(crate) fn of_secret(name: &SecretName) -> Self {
        Self::of_bytes(&[b"\0secret\0", name.as_str().as_bytes()].concat())
    }

    /// The digest of a list of digests, in this order.
    pub(crate) fn of_list<'a>(digests: impl Iterator<Item = &'a Self>) -> Self {
        Self::of_bytes(&digests.flat_map(|digest| digest.0).collect::<Vec<_>>())
    }

    pub(super) fn of_bytes(bytes: &[u8]) -> Self {
        let hash = digest::digest(&digest::SHA256, bytes);
        Self::new(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}
