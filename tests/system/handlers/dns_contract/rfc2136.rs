//! `dns-rfc2136` against an imitation of a primary server, and the guards of `picored:dns` that need no real one.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::rdata::tsig::make_tsig_record;
use hickory_proto::rr::{DNSClass, RData, Record, RecordType};
use hickory_proto::serialize::binary::BinEncoder;
use picored::handler::{Host, Loaded, Secrets};
use picored_core::config::Config;
use picored_core::types::event::{RunEnd, StopReason};
use picored_testkit::support::{done, fixture, guest, host_of, run};
use picored_testkit::tcp::Listener;
use ring::hmac;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::writer::Writers;
use super::zone::{Provider, Refused, Zone, relative};
use super::{CONFIG, Writes, check};

const KEY: &[u8] = b"0123456789abcdef";
const KEY_IN_BASE64: &str = "MDEyMzQ1Njc4OWFiY2RlZg==";
const OPEN: &str = "allow_private = [\"127.0.0.1/32\"]";

/// Starts a server that signs its responses with `key`.
async fn start(key: &'static [u8]) -> (SocketAddr, Provider) {
    let (listener, provider) = (Listener::new(), Provider::default());
    let (address, served) = (listener.address(), provider.clone());
    listener.serve(move |stream| {
        let served = served.clone();
        async move { serve(stream, &served, key).await }
    });
    (address, provider)
}

/// Answers until the client closes the connection, or the provider stops answering.
async fn serve(mut stream: TcpStream, provider: &Provider, key: &[u8]) -> Option<()> {
    loop {
        let mut bytes = vec![0; stream.read_u16().await.ok()?.into()];
        stream.read_exact(&mut bytes).await.ok()?;
        let request = Message::from_vec(&bytes).unwrap();
        let mut response = Message::response(request.metadata.id, request.metadata.op_code);
        response.metadata.authoritative = true;
        response.add_queries(request.queries.clone());

        let text = format!("{} if {:?} then {:?}", request.queries[0], request.answers, request.authorities);
        let copy = request.clone();
        let answered = provider.request(text, move |zone| answer(zone, &copy))?;
        let (code, records) = answered.unwrap_or((ResponseCode::Refused, Vec::new()));
        response.metadata.response_code = code;
        response.add_answers(records);

        let bytes = signed(response, &request.additionals[0], key);
        stream.write_all(&[&u16::try_from(bytes.len()).unwrap().to_be_bytes(), &bytes[..]].concat()).await.ok()?;
    }
}

fn answer(zone: &mut Zone, request: &Message) -> Result<(ResponseCode, Vec<Record>), Refused> {
    if request.metadata.op_code == OpCode::Update {
        return Ok((update(zone, request)?, Vec::new()));
    }

    let (name, kind) = (request.queries[0].name(), request.queries[0].query_type());
    let record = |(ttl, address): (u32, IpAddr)| Record::from_rdata(name.clone(), ttl, address.into());
    Ok((ResponseCode::NoError, stored(zone, &name.to_ascii(), kind).into_iter().map(record).collect()))
}

/// The TTLs and addresses of one set, sorted.
fn stored(zone: &Zone, name: &str, kind: RecordType) -> Vec<(u32, IpAddr)> {
    let records = zone.records.iter().filter(|it| it.name == relative(name) && it.kind == kind.to_string());
    let mut found: Vec<_> = records.map(|record| (record.ttl, record.value.parse().unwrap())).collect();
    found.sort_unstable();
    found
}

/// The addresses that `section` has for the name and type of `set`.
fn listed(section: &[Record], set: &Record) -> Vec<IpAddr> {
    let same = section.iter().filter(|record| record.name == set.name && record.record_type() == set.record_type());
    same.filter_map(|record| record.data.ip_addr()).collect()
}

fn update(zone: &mut Zone, request: &Message) -> Result<ResponseCode, Refused> {
    for prerequisite in &request.answers {
        let name = prerequisite.name.to_ascii();
        let found = stored(zone, &name, prerequisite.record_type()).into_iter().map(|(_, address)| address);
        match prerequisite.dns_class {
            DNSClass::ANY if zone.sets(relative(&name)).is_empty() => return Ok(ResponseCode::NXDomain),
            DNSClass::ANY => {}
            _ if found.eq(listed(&request.answers, prerequisite)) => {}
            DNSClass::NONE => return Ok(ResponseCode::YXRRSet),
            _ => return Ok(ResponseCode::NXRRSet),
        }
    }
    for record in &request.authorities {
        let (name, kind) = (record.name.to_ascii(), record.record_type().to_string());
        match record.data.ip_addr() {
            Some(address) => drop(zone.add(relative(&name), &kind, &address.to_string(), record.ttl)?),
            None => zone.replace(relative(&name), &kind, 0, &[])?,
        }
    }
    Ok(ResponseCode::NoError)
}

/// `response`, signed for the request that had this `signature`.
fn signed(mut response: Message, signature: &Record, key: &[u8]) -> Vec<u8> {
    let RData::TSIG(request) = &signature.data else { panic!("the request is not signed") };
    let tsig = request.clone();
    let mut variables = Vec::new();
    tsig.emit_tsig_for_mac(&mut BinEncoder::new(&mut variables), &signature.name).unwrap();
    let covered = [&[0, 32][..], &request.mac, &response.to_vec().unwrap(), &variables].concat();
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), &covered).as_ref().to_vec();
    response.add_additional(make_tsig_record(signature.name.clone(), tsig.set_mac(mac)).into_record_of_rdata());
    response.to_vec().unwrap()
}

/// Loads a component with `config`, and a grant for `server` that has `more` keys.
async fn load(component: &Path, config: &[(&str, &str)], server: &str, more: &str) -> (Host, Arc<Loaded>) {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, format!("hmac-sha256:picored:{KEY_IN_BASE64}")).unwrap();
    let config: String = config.iter().map(|(key, value)| format!("config.{key} = {value:?}\n")).collect();
    let text = format!(
        "node = {{ name = \"n\", bind = \"127.0.0.1:0\" }}\ncluster.name = \"c\"\nsecrets.tsig.file = {:?}\n\
         [[handler]]\nname = \"dns\"\nsource = \"file:{}\"\ntimeout = \"2m\"\n{config}[[handler.dns]]\n\
         server = {server:?}\nzone = \"example.org\"\nnames = [\"@\", \"www\", \"*\"]\nsecret = \"tsig\"\n{more}",
        key.path(),
        component.display(),
    );
    let config = Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}\n{text}"));
    let host = host_of(Secrets::read(&config.secrets, &config.handlers).unwrap());
    let loaded = host.load(&config.handlers[0]).await.unwrap();
    (host, loaded)
}

async fn stock(server: &str, more: &str) -> (Host, Arc<Loaded>) {
    load(&guest("dns-rfc2136"), &[&CONFIG[..], &[("server", server), ("app", "web")]].concat(), server, more).await
}

#[tokio::test]
async fn rfc2136() {
    let (address, provider) = start(KEY).await;
    let (host, loaded) = stock(&address.to_string(), OPEN).await;
    let mut writers = Writers::load(&host, &loaded, &provider).await;
    check("dns-rfc2136", &loaded, &provider, Writes::OneForAll, &mut writers).await;
}

#[tokio::test]
async fn answers_with_a_wrong_signature_lead_to_no_update() {
    let (address, provider) = start(b"the key of an impostor").await;
    let end = run(&stock(&address.to_string(), OPEN).await.1).await;
    assert!(matches!(&end, RunEnd::Retry(reason) if reason.contains("has a wrong signature")), "{end:?}");
    assert_eq!(provider.state().zone.records, []);
}

#[tokio::test]
async fn server_name_that_resolves_to_a_private_address_is_not_dialled() {
    let (address, provider) = start(KEY).await;
    let end = run(&stock(&format!("localhost:{}", address.port()), "").await.1).await;
    assert!(
        end.text().contains("no address of the host is allowed") && end.text().contains("allow_private"),
        "{end:?}"
    );
    assert!(provider.state().history.is_empty());
}

#[tokio::test]
async fn a_run_has_a_limited_number_of_calls() {
    let (address, provider) = start(KEY).await;
    let calls =
        format!("{address}|example.org|mail.example.org\n").repeat(100) + &format!("{address}|example.org|example.org");
    let said = done(run(&load(&fixture("dns"), &[("calls", &calls)], &address.to_string(), OPEN).await.1).await);
    assert!(said.ends_with("denied | limit"), "{said}");
    assert!(provider.state().history.is_empty());
}

#[tokio::test]
async fn run_that_loses_its_right_to_act_sends_nothing_more_on_an_open_connection() {
    let (listener, provider) = (Listener::new(), Provider::default());
    let (host, loaded) = stock(&listener.address().to_string(), OPEN).await;
    let server = listener.serve_inline(async |stream| {
        stream.peek(&mut [0]).await.unwrap();
        host.may_act_until(Duration::ZERO);
        serve(stream, &provider, KEY).await;
    });
    let end = tokio::select! { end = run(&loaded) => end, () = server => unreachable!() };
    assert!(matches!(end, RunEnd::Stopped(StopReason::Fenced, _)), "{end:?}");
    assert_eq!(provider.state().history.len(), 1, "only the first query");
}
