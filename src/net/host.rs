//! Finds the addresses of a host that picored connects to. No other module asks the C library for them.
//!
//! Nothing is cached. `lookup` adds the last answer for those callers that may use one.
//!
//! musl, the C library of the static program, misses names that the system's other programs find. It asks all name servers at
//! once and believes the fastest denial, and it drops the A records if the query for AAAA records fails. So a failed lookup
//! gets a second opinion. Builds for glibc do the same, so that there is one behaviour to test.

use std::ffi::c_int;
use std::io;
use std::net::{IpAddr, SocketAddr};

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType};

use super::resolv_conf::ResolvConf;
use super::resolver;

/// Runs [`find_blocking`] on another thread, which goes on if the caller stops waiting.
pub(crate) async fn find(name: &str) -> io::Result<Vec<IpAddr>> {
    let name = name.to_owned();
    tokio::task::spawn_blocking(move || find_blocking(&name)).await.map_err(io::Error::other)?
}

/// Like [`find`], with `port` added to each address.
pub(crate) async fn find_with_port(name: String, port: u16) -> io::Result<Vec<SocketAddr>> {
    Ok(find(&name).await?.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

/// The addresses of `name`, each once. Fails with `NotFound` if it has none. No async task may call this.
pub(crate) fn find_blocking(name: &str) -> io::Result<Vec<IpAddr>> {
    find_with(name, ask_library, ResolvConf::read)
}

fn find_with(
    name: &str,
    ask_library: impl Fn(&str, c_int) -> io::Result<Vec<IpAddr>>,
    resolv_conf: impl FnOnce() -> ResolvConf,
) -> io::Result<Vec<IpAddr>> {
    let error = match ask_library(name, libc::AF_UNSPEC) {
        Ok(addresses) => return Ok(addresses),
        Err(error) => error,
    };

    // A denial for IPv4 alone says nothing about IPv6, so the first error is the one to report.
    match ask_library(name, libc::AF_INET) {
        Ok(addresses) => return Ok(addresses),
        Err(second) if [error.kind(), second.kind()].contains(&io::ErrorKind::NotFound) => {}
        Err(_) => return Err(error),
    }

    // This thread can outlive the caller's runtime.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(ask_in_order(&resolv_conf(), name)).ok_or(error)
}

/// Asks the name servers one after another, and believes the first that answers, as glibc does.
async fn ask_in_order(conf: &ResolvConf, name: &str) -> Option<Vec<IpAddr>> {
    // A single name server cannot have been overtaken.
    if conf.servers.len() < 2 {
        return None;
    }

    for candidate in conf.candidates(name) {
        for server in &conf.servers {
            match resolver::host_addresses(*server, &candidate).await {
                Some(addresses) if addresses.is_empty() => break,
                Some(addresses) => return Some(addresses),
                None => {}
            }
        }
    }
    None
}

/// Calls `getaddrinfo`. The standard library cannot tell a name without addresses from a failing resolver.
fn ask_library(name: &str, family: c_int) -> io::Result<Vec<IpAddr>> {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), address: family, ..AddrInfoHints::default() };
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

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use hickory_proto::op::ResponseCode::{self, NXDomain, NoError, ServFail};
    use hickory_proto::op::{Message, MessageType};
    use hickory_proto::rr::{RData, Record, RecordType};

    use super::*;

    const NAME: &str = "api.corp.test";
    const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

    /// The response codes of a name server for the A and the AAAA records of [`NAME`].
    type Codes = [ResponseCode; 2];
    const KNOWS: Codes = [NoError; 2];
    const DENIES: Codes = [NXDomain; 2];
    const FAILS: Codes = [ServFail; 2];

    /// Starts a name server that answers as dnsmasq does from its hosts file.
    fn name_server([for_ipv4, for_ipv6]: Codes) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        std::thread::spawn(move || {
            let mut buffer = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut buffer) {
                let mut message = Message::from_vec(&buffer[..length]).unwrap();
                let (name, kind) = (message.queries[0].name().clone(), message.queries[0].query_type());

                message.metadata.message_type = MessageType::Response;
                message.metadata.authoritative = true;
                message.metadata.response_code = if kind == RecordType::A { for_ipv4 } else { for_ipv6 };
                if (kind, for_ipv4) == (RecordType::A, NoError) && name.to_ascii() == format!("{NAME}.") {
                    message.add_answer(Record::from_rdata(name, 0, RData::A(ADDRESS.into())));
                }
                socket.send_to(&message.to_vec().unwrap(), client).unwrap();
            }
        });
        address
    }

    fn after_a_denial(name: &str, servers: [Codes; 2]) -> Result<Vec<IpAddr>, io::ErrorKind> {
        let mut conf = ResolvConf::parse("search other.test corp.test");
        conf.servers = servers.map(name_server).into();
        find_with(name, |_, _| Err(io::ErrorKind::NotFound.into()), || conf).map_err(|error| error.kind())
    }

    #[test]
    fn first_name_server_that_answers_overrules_a_denial() {
        for servers in [[KNOWS, DENIES], [FAILS, KNOWS], [[NoError, ServFail], DENIES], [[NoError, NXDomain], DENIES]] {
            assert_eq!(after_a_denial(NAME, servers), Ok(vec![ADDRESS.into()]), "{servers:?}");
        }
        assert_eq!(after_a_denial("api", [KNOWS, DENIES]), Ok(vec![ADDRESS.into()]));
    }

    #[test]
    fn denial_of_the_first_name_server_that_answers_stands() {
        for servers in [[DENIES, KNOWS], [FAILS, DENIES]] {
            assert_eq!(after_a_denial(NAME, servers), Err(io::ErrorKind::NotFound), "{servers:?}");
        }
    }

    #[test]
    fn failed_query_for_ipv6_does_not_hide_the_ipv4_address() {
        for kind in [io::ErrorKind::NotFound, io::ErrorKind::Other] {
            let library = |_: &str, family| match family {
                libc::AF_INET => Ok(vec![ADDRESS.into()]),
                _ => Err(kind.into()),
            };
            assert_eq!(find_with(NAME, library, || ResolvConf::parse("")).unwrap(), [ADDRESS]);
        }
    }

    #[test]
    fn failing_resolver_is_no_denial() {
        let found = find_with(NAME, |_, _| Err(io::Error::other("try again")), || panic!("all were asked already"));
        assert_eq!(found.unwrap_err().kind(), io::ErrorKind::Other);
    }
}
