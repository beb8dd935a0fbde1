//! How a message arrived, so that its answer goes back the same way.
//!
//! Gossip travels as datagrams. Messages that must not get lost use frames on a short-lived TCP connection to the same
//! address. So do questions to a member that no datagram reaches. This module only has values, which the node uses.

use std::net::SocketAddr;

/// A TCP connection, identified by a number from the side that opened it. A process uses each number once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Connection {
    /// This node opened it.
    Dialed(u64),
    /// A peer opened it, and the shell chose the number.
    Accepted(u64),
}

/// How a message arrived, or must be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// A datagram from or to this address.
    Datagram(SocketAddr),
    /// A frame on a connection.
    Stream {
        /// The connection.
        connection: Connection,
        /// The address of the other end. If a peer opened the connection, this is not the address at which it gossips.
        peer: SocketAddr,
    },
}

impl Route {
    /// The address of the other end.
    pub const fn peer(self) -> SocketAddr {
        match self {
            Self::Datagram(peer) | Self::Stream { peer, .. } => peer,
        }
    }

    /// The address at which the other end accepts new messages, if this route shows it.
    pub const fn dialable(self) -> Option<SocketAddr> {
        match self {
            Self::Datagram(peer) | Self::Stream { connection: Connection::Dialed(_), peer } => Some(peer),
            Self::Stream { connection: Connection::Accepted(_), .. } => None,
        }
    }

    /// The connection, if there is one.
    pub const fn connection(self) -> Option<Connection> {
        match self {
            Self::Datagram(_) => None,
            Self::Stream { connection, .. } => Some(connection),
        }
    }
}

impl From<SocketAddr> for Route {
    fn from(address: SocketAddr) -> Self {
        Self::Datagram(address)
    }
}
