//! Address families, and the addresses of this machine's network interfaces as the shell reports them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::types::name::{AppName, NodeName};

/// A version of IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Family {
    /// IPv4: `A` records.
    Ipv4,
    /// IPv6: `AAAA` records.
    Ipv6,
}

impl Family {
    /// Both families.
    pub const ALL: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    /// The family of `address`.
    pub const fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::Ipv4 } else { Self::Ipv6 }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ipv4 => "IPv4",
            Self::Ipv6 => "IPv6",
        })
    }
}

/// How long an interface keeps an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lifetime {
    /// It was configured without an end.
    Static,
    /// It comes from DHCP or a router advertisement, and is renewed.
    Leased,
    /// It is temporary (RFC 8981), deprecated, or has not passed duplicate address detection.
    Transient,
}

/// An address of a network interface. Lists of them have the oldest address of each interface and family first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// The interface's name.
    pub interface: String,
    /// The address.
    pub address: IpAddr,
    /// How long it lasts.
    pub lifetime: Lifetime,
}

/// Addresses that members have published, by application, each with its member if that is known. Several members may
/// have published the same address.
pub type OwnedAddresses = BTreeMap<AppName, BTreeSet<(IpAddr, Option<NodeName>)>>;
