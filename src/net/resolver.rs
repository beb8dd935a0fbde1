//! Asks a resolver for the addresses of a published name. The driver calls this, and the node compares the answer with
//! what was written. `host` uses it to ask one name server at a time.
//!
//! The C library's lookup cannot do that: it reads `/etc/hosts`, appends search domains and hides the TTL.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use picored_core::config::Resolver;
use picored_core::types::lookup::LookupResult;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use super::resolv_conf::ResolvConf;
use crate::sys::random;

/// The time limit for one name server.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of an answer over UDP without EDNS.
const MAX_DATAGRAM: usize = 512;

type Addresses = Vec<(IpAddr, Duration)>;

/// Looks up the A and AAAA records of `name`.
pub(crate) async fn look_up(resolver: Resolver, name: &str) -> LookupResult {
    look_up_any(resolver.for_name(name), name).await
}

/// Like [`look_up`], but asks the system's resolver even for a name that cannot be public.
pub(crate) async fn look_up_any(resolver: Resolver, name: &str) -> LookupResult {
    if resolver == Resolver::Off {
        return LookupResult::Skipped;
    }
    for server in servers(resolver) {
        let both =
            async { Some([ask(server, name, RecordType::A).await?, ask(server, name, RecordType::AAAA).await?]) };
        if let Ok(Some(addresses)) = tokio::time::timeout(TIMEOUT, both).await {
            return LookupResult::Answer(addresses.concat());
        }
        tracing::debug!(target: "picored::driver", %server, name, "the resolver gave no usable answer");
    }
    LookupResult::Failed
}

/// The NS records of the zone that has `name`, without their final dots. Empty if the resolver does not tell.
pub(crate) async fn authorities(resolver: Resolver, name: &str) -> Vec<String> {
    for server in servers(resolver) {
        if let Ok(Some(found)) = tokio::time::timeout(TIMEOUT, ask_for_authorities(server, name)).await {
            return found;
        }
    }
    Vec::new()
}

async fn ask_for_authorities(server: SocketAddr, mut name: &str) -> Option<Vec<String>> {
    let mut found = Vec::new();
    while let Some((_, parent)) = name.split_once('.').filter(|_| found.is_empty()) {
        let (query, response) = exchange(server, name, RecordType::NS).await?;
        if response.metadata.id != query.metadata.id {
            return None;
        }

        for record in &response.answers {
            if let RData::NS(authority) = &record.data {
                found.push(authority.0.to_ascii().trim_end_matches('.').to_owned());
            }
        }
        name = parent;
    }
    Some(found)
}

fn servers(resolver: Resolver) -> Vec<SocketAddr> {
    match resolver {
        Resolver::Off => Vec::new(),
        Resolver::At(address) => vec![address],
        Resolver::System => ResolvConf::read().servers,
    }
}

/// The addresses that `server` has for a host, also in its own hosts file. `None` if it neither gives nor denies any.
pub(super) async fn host_addresses(server: SocketAddr, name: &str) -> Option<Vec<IpAddr>> {
    let ask = async |kind| {
        let (query, response) = tokio::time::timeout(TIMEOUT, exchange(server, name, kind)).await.ok()??;
        any_addresses(&query, &response)
    };
    let (ipv4, ipv6) = tokio::join!(ask(RecordType::A), ask(RecordType::AAAA));

    // Some name servers fail every query for AAAA records.
    let found = Vec::from_iter(ipv4.iter().chain(&ipv6).flatten().map(|(address, _)| *address));
    (ipv4.is_some() || !found.is_empty()).then_some(found)
}

async fn ask(server: SocketAddr, name: &str, kind: RecordType) -> Option<Addresses> {
    let (query, response) = exchange(server, name, kind).await?;
    addresses(&query, &response)
}

/// Returns the query and its response.
async fn exchange(server: SocketAddr, name: &str, kind: RecordType) -> Option<(Message, Message)> {
    let mut query = Message::new(u16::from_ne_bytes(random::bytes()), MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(Name::from_labels(name.split('.').map(str::as_bytes)).ok()?, kind));
    let bytes = query.to_vec().ok()?;
    let datagram = Message::from_vec(&over_udp(server, &bytes).await.ok()?);
    let response = match datagram.ok().filter(|response| !response.metadata.truncation) {
        Some(response) => response,
        None => Message::from_vec(&over_tcp(server, &bytes).await.ok()?).ok()?,
    };
    Some((query, response))
}

/// The addresses in `response`. `None` unless it says what DNS has for `query`.
fn addresses(query: &Message, response: &Message) -> Option<Addresses> {
    // Local stub resolvers answer like this from `/etc/hosts`, and for the machine's own name.
    let is_local = response.metadata.authoritative && response.answers.iter().any(|record| record.ttl == 0);
    any_addresses(query, response).filter(|_| !is_local)
}

/// The addresses in `response`, wherever its sender has found them. `None` unless it answers `query`.
fn any_addresses(
    query: &Message,
    Message { metadata, queries, answers, authorities, .. }: &Message,
) -> Option<Addresses> {
    let is_response =
        metadata.message_type == MessageType::Response && metadata.id == query.metadata.id && *queries == query.queries;
    let has_result = matches!(metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain);
    let is_referral = answers.is_empty()
        && !authorities.is_empty()
        && authorities.iter().all(|record| record.record_type() == RecordType::NS);
    let found = answers.iter().filter_map(|it| Some((it.data.ip_addr()?, Duration::from_secs(it.ttl.into()))));
    (is_response && has_result && !is_referral).then(|| found.collect())
}

async fn over_udp(server: SocketAddr, query: &[u8]) -> std::io::Result<Vec<u8>> {
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut response = Vec::with_capacity(MAX_DATAGRAM);
    socket.recv_buf(&mut response).await?;
    Ok(response)
}

async fn over_tcp(server: SocketAddr, query: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&(query.len() as u16).to_be_bytes(), query].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::{RData, Record};

    use super::*;

    #[test]
    fn errors_foreign_responses_and_hosts_entries_are_no_answer() {
        let (name, address) = (Name::from_ascii("www.example.org.").unwrap(), Ipv4Addr::new(192, 0, 2, 1));
        let mut query = Message::new(7, MessageType::Query, OpCode::Query);
        query.add_query(Query::query(name.clone(), RecordType::A));
        let after = |change: fn(&mut Message)| {
            let mut response = query.clone();
            response.metadata.message_type = MessageType::Response;
            response.add_answer(Record::from_rdata(name.clone(), 0, RData::A(address.into())));
            change(&mut response);
            addresses(&query, &response)
        };
        assert_eq!(after(|_| {}), Some(vec![(address.into(), Duration::ZERO)]));
        assert_eq!(after(|it| it.answers.clear()), Some(Vec::new()));
        assert_eq!(after(|it| it.metadata.response_code = ResponseCode::ServFail), None);
        assert_eq!(after(|it| it.metadata.id = 8), None);
        assert_eq!(after(|it| it.queries.clear()), None);
        assert_eq!(after(|it| it.metadata.authoritative = true), None);
    }
}
