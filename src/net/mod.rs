//! Network I/O: the gossip port, and the TCP, TLS and HTTP building blocks of all clients and servers.

pub(crate) mod accept;
pub(crate) mod dial;
pub mod gossip;
pub(crate) mod host;
pub(crate) mod http;
pub(crate) mod interfaces;
pub(crate) mod lookup;
mod resolv_conf;
pub(crate) mod resolver;
pub mod tls;
