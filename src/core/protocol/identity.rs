//! A member's identity for foca: its name, its generation, and the address at which it gossips.
//!
//! Foca finds a member by its name alone, so a node that returns with another IP address is the same member. Of two
//! identities with one name the higher generation wins, so a restart replaces the earlier process.

use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::types::name::NodeName;

/// No honest node has reached this generation.
pub(crate) const ABSURD: u64 = 1 << 61;

/// A member and its last known address.
pub type Place = (NodeName, SocketAddr);

/// One generation of a member.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The member's name, unique in the cluster.
    pub name: NodeName,
    /// A number that grows with each start of the process, and each time the member has to refute its own death.
    pub generation: u64,
    /// The address at which it gossips.
    pub address: SocketAddr,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}@{}", self.name, self.generation, self.address)
    }
}

impl foca::Identity for Identity {
    /// The name's key. Foca compares it with that of each member whenever it hears of one.
    type Addr = u64;

    fn renew(&self) -> Option<Self> {
        Some(Self { generation: self.generation.checked_add(1)?, ..self.clone() })
    }

    fn addr(&self) -> u64 {
        self.name.key()
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        // A node cannot exceed a forged generation, and would try for ever if that one won.
        let rank = |identity: &Self| (identity.generation < ABSURD, identity.generation, identity.address);
        rank(self) > rank(adversary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use foca::Identity as _;

    fn identity(generation: u64, address: &str) -> Identity {
        Identity { name: NodeName::new("web1").unwrap(), generation, address: address.parse().unwrap() }
    }

    #[test]
    fn the_higher_generation_wins_at_any_address() {
        let (old, new) = (identity(1, "127.0.0.1:9"), identity(2, "127.0.0.1:1"));
        assert!(new.win_addr_conflict(&old));
        assert!(!old.win_addr_conflict(&new));
        assert_eq!(old.addr(), new.addr());
    }

    #[test]
    fn a_forged_generation_loses() {
        let (honest, forged) = (identity(1, "127.0.0.1:1"), identity(u64::MAX, "127.0.0.1:1"));
        assert!(honest.win_addr_conflict(&forged) && !forged.win_addr_conflict(&honest));
    }

    #[test]
    fn exactly_one_side_wins_a_tie() {
        let (a, b) = (identity(1, "127.0.0.1:1"), identity(1, "127.0.0.2:1"));
        assert_ne!(a.win_addr_conflict(&b), b.win_addr_conflict(&a));
    }

    #[test]
    fn renewal_wins_and_never_wraps() {
        let a = identity(1, "127.0.0.1:1");
        assert!(a.renew().unwrap().win_addr_conflict(&a));
        assert_eq!(identity(u64::MAX, "127.0.0.1:1").renew(), None);
    }
}
