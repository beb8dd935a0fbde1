//! Finds the addresses of a host that picored connects to. No other module asks the C library for them.
//!
//! Each call asks anew. `lookup` adds the last answer for those callers that may use one.

use std::io;
use std::net::{IpAddr, SocketAddr};

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType};

/// Runs [`find_blocking`] on another thread, which goes on if the caller stops waiting.
pub(crate) async fn find(name: &str) -> io::Result<Vec<IpAddr>> {
    let name = name.to_owned();
    tokio::task::spawn_blocking(move || find_blocking(&name)).await.map_err(io::Error::other)?
}

/// Like [`find`], with `port` added to each address.
pub(crate) async fn find_with_port(name: String, port: u16) -> io::Result<Vec<SocketAddr>> {
    Ok(find(&name).await?.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

/// Fails with `NotFound` if the name has no address. The standard library cannot tell that from a failing resolver.
pub(crate) fn find_blocking(name: &str) -> io::Result<Vec<IpAddr>> {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found = dns_lookup::getaddrinfo(Some(name), None, Some(hints)).map_err(|error| match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => io::Error::new(io::ErrorKind::NotFound, error),
        _ => io::Error::other(error),
    })?;

    let mut addresses = Vec::new();
    for entry in found {
        let address = entry?.sockaddr.ip();
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Ok(addresses)
}
