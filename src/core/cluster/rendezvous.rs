//! Chooses the runner of each handler and application, and names published sets.
//!
//! One node runs each scope of a handler: the first by rendezvous hash (Thaler and Ravishankar, 1998). So a node that
//! joins or leaves only moves its own share, and nodes that see the same members agree without messages.

use std::fmt::Write as _;

use data_encoding::HEXLOWER;
use ring::digest;

use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::snapshot::Endpoint;

/// The name of a set. Two names are equal exactly if the endpoints are equal, in order.
pub fn revision(endpoints: &[Endpoint]) -> String {
    let mut text = String::new();
    for Endpoint { member, address, port } in endpoints {
        let _ = writeln!(text, "{member} {address} {port}");
    }
    short_hash(text.as_bytes())
}

/// The first 16 hexadecimal digits of SHA-256.
pub fn short_hash(bytes: &[u8]) -> String {
    let hash = digest::digest(&digest::SHA256, bytes);
    HEXLOWER.encode(&hash.as_ref()[..8])
}

/// The runner of `scope` of `handler`: the node of `eligible` with the highest hash.
pub fn runner<'a>(
    handler: &HandlerName,
    scope: &str,
    eligible: impl Iterator<Item = &'a NodeName>,
) -> Option<&'a NodeName> {
    eligible.max_by_key(|node| (score(handler.as_str(), scope, node), *node))
}

/// The `count` nodes of `eligible` that observe the application of `member`: those with the highest hashes.
pub fn observers<'a>(
    app: &AppName,
    member: &NodeName,
    eligible: impl Iterator<Item = &'a NodeName>,
    count: usize,
) -> Vec<&'a NodeName> {
    let mut ranked: Vec<_> = eligible
        .filter(|node| *node != member)
        .map(|node| (score(app.as_str(), member.as_str(), node), node))
        .collect();
    ranked.sort_by(|a, b| b.cmp(a));
    ranked.into_iter().take(count).map(|(_, node)| node).collect()
}

/// A node's rank among others for the thing with these two names.
fn score(first: &str, second: &str, node: &NodeName) -> [u8; 8] {
    // Names have no zero byte, so different parts never give the same text.
    let text = [first, second, node.as_str()].join("\0");
    let hash = digest::digest(&digest::SHA256, text.as_bytes());
    <[u8; 8]>::try_from(&hash.as_ref()[..8]).expect("SHA-256 has more than 8 bytes")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn nodes(count: usize) -> Vec<NodeName> {
        (0..count).map(|i| NodeName::new(&format!("web{i}")).unwrap()).collect()
    }
    fn dns() -> HandlerName {
        HandlerName::new("dns").unwrap()
    }
    fn endpoint(member: &str, address: &str) -> Endpoint {
        Endpoint { member: NodeName::new(member).unwrap(), address: address.parse().unwrap(), port: 80 }
    }

    #[test]
    fn all_nodes_choose_the_same_runner() {
        let nodes = nodes(5);
        let forward = runner(&dns(), "www", nodes.iter());
        assert_eq!(forward, runner(&dns(), "www", nodes.iter().rev()));
        assert!(runner(&dns(), "www", [].into_iter()).is_none());
    }

    #[test]
    fn a_leaving_node_only_moves_its_own_share() {
        let all = nodes(7);
        for scope in (0..200).map(|i| format!("app{i}")) {
            let before = runner(&dns(), &scope, all.iter()).unwrap();
            let without: Vec<_> = all.iter().filter(|node| node.as_str() != "web3").collect();
            let after = runner(&dns(), &scope, without.into_iter()).unwrap();
            assert!(before == after || before.as_str() == "web3", "{scope}");
        }
    }

    #[test]
    fn scopes_are_spread_over_the_nodes() {
        let all = nodes(4);
        let mut share = BTreeMap::new();
        for scope in (0..400).map(|i| format!("app{i}")) {
            *share.entry(runner(&dns(), &scope, all.iter()).unwrap()).or_insert(0) += 1;
        }
        assert!(share.len() == 4 && share.values().all(|count| (60..140).contains(count)), "{share:?}");
    }

    #[test]
    fn revisions_are_equal_exactly_for_equal_sets() {
        let a = [endpoint("a", "192.0.2.1"), endpoint("b", "192.0.2.2")];
        assert_eq!(revision(&a), revision(&a.clone()));
        let mut port = a.clone();
        port[0].port = 81;
        let others = [&a[..1], &[], &[endpoint("a", "192.0.2.2"), endpoint("b", "192.0.2.1")], &port];
        for other in others {
            assert_ne!(revision(&a), revision(other));
        }
    }
}
