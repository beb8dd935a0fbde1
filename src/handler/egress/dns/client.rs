//! Sends one granted call to its server.
//!
//! The order is fixed: resolve once, address filter, fence, dial exactly those addresses, and then for each message:
//! sign, fence, send, verify. It uses TCP, so no answer is truncated and no update is sent twice. A connection lasts for
//! one call.

use std::io;

use hickory_proto::ProtoError;
use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use picored_core::permissions::policy::{DnsGrant, DnsName, dropped_addresses};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout_at;

use super::call::{MAX_RECORDS, Operation};
use super::error::{self, Error};
use super::{Answer, message, signature};
use crate::handler::case::DnsRecord;
use crate::handler::egress::secrets::tsig::Key;
use crate::handler::egress::{Egress, Kind};
use crate::handler::limits::HttpLimits;
use crate::sys::clock;
use crate::sys::random;

/// Carries out `operation`, which `grant` allows. Never call it on the guest's stack.
pub(crate) async fn send(egress: &Egress, limits: &HttpLimits, grant: &DnsGrant, operation: &Operation) -> Answer {
    let mut dropped = None;
    let work = async {
        let mut session = Session::open(egress, limits, grant, &mut dropped).await?;
        dropped = None;
        match operation {
            Operation::Query(name) => session.records(name).await,
            Operation::Update(changes) => {
                let update = message::update(random_id(), message::name(&grant.zone)?, changes)?;
                session.exchange(&update, &[ResponseCode::NoError]).await.map(|_| Vec::new())
            }
        }
    };
    let (limit, allowed) = egress.silence().begin_request(limits.total);
    let deadline = egress.fence().until().min(limit);
    let Ok(answer) = timeout_at(deadline, work).await else {
        // After a stall the response may be waiting although the timer fired first.
        if egress.fence().stood_still().is_some() {
            egress.check_fence()?;
        }
        let when = match deadline < limit {
            true => "before the run's time was over: if it is slow, raise `timeout` in this [[handler]]".to_owned(),
            false => format!("within {allowed:?}"),
        };
        let error = Kind::Timeout.because(format!("{} did not answer {when}", grant.server));
        return Err(error.with_dropped(dropped.as_deref()).into());
    };
    answer
}

/// A connection to the server of a grant.
struct Session<'a> {
    egress: &'a Egress,
    grant: &'a DnsGrant,
    key: Key,
    stream: TcpStream,
}

impl<'a> Session<'a> {
    /// `dropped` receives the addresses that the filter drops, so that the caller has them after a timeout too.
    async fn open(
        egress: &'a Egress,
        limits: &HttpLimits,
        grant: &'a DnsGrant,
        dropped: &mut Option<String>,
    ) -> Result<Self, Error> {
        let secret = grant.secret.as_ref().ok_or_else(|| Kind::Denied.because("the grant has no `secret`"))?;
        let (key, server) = (Key::of(egress.secrets(), secret)?, &grant.server);
        let resolved = egress.resolve(&server.host, limits.resolve).await?;
        let addresses = grant.allowed_addresses(&resolved)?;
        *dropped = dropped_addresses(server, &resolved, &addresses);
        let stream = egress.dial(&addresses, server.port, limits.connect).await.map_err(|error| match error.kind {
            Kind::Connect => Kind::Connect
                .because(format!("{}; {server} must be reachable over TCP", error.reason))
                .with_dropped(dropped.as_deref()),
            _ => error,
        })?;
        // After an ordinary close the kernel would retransmit an update that timed out, long after the fence.
        stream.set_zero_linger().map_err(|error| Kind::Connect.because(format!("{server}: {error}")))?;
        Ok(Self { egress, grant, key, stream })
    }

    /// The addresses that the zone has at `name`, or its CNAME.
    async fn records(&mut self, name: &DnsName) -> Answer {
        let name = message::name(name)?;
        let mut records = self.lookup(&name, RecordType::A).await?;
        if records.iter().all(|record| record.record_type() == RecordType::A) {
            records.extend(self.lookup(&name, RecordType::AAAA).await?);
        }
        if records.len() > MAX_RECORDS {
            return Err(Kind::TooLarge.because(format!("{name} has more than {MAX_RECORDS} addresses")).into());
        }
        if self.is_synthesized(&name, &records).await? {
            return Ok(Vec::new());
        }
        let plain = |it: &Record| DnsRecord { ttl: it.ttl, kind: it.record_type().to_string(), value: value(it) };
        Ok(records.iter().map(plain).collect())
    }

    /// Whether the server made up `records` from a wildcard, because `name` does not exist.
    ///
    /// An answer does not show that, but a prerequisite does. Servers log and queue updates, so the prerequisite is only
    /// sent if a wildcard beside the name gives the same answer.
    async fn is_synthesized(&mut self, name: &Name, records: &[Record]) -> Result<bool, Error> {
        let zone = message::name(&self.grant.zone)?;
        let Some(first) = records.first().filter(|_| *name != zone) else { return Ok(false) };
        let wildcard = self.lookup(&name.clone().into_wildcard(), first.record_type()).await?;
        if !wildcard.iter().any(|record| record.data == first.data) {
            return Ok(false);
        }
        let probe = message::name_in_use(random_id(), zone, name.clone());
        let response = self.exchange(&probe, &[ResponseCode::NoError, ResponseCode::NXDomain]).await?;
        Ok(response.metadata.response_code == ResponseCode::NXDomain)
    }

    /// The records of this type at `name` itself, or its CNAME, in order.
    async fn lookup(&mut self, name: &Name, kind: RecordType) -> Result<Vec<Record>, Error> {
        let query = message::query(random_id(), name.clone(), kind);
        let response = self.exchange(&query, &[ResponseCode::NoError, ResponseCode::NXDomain]).await?;
        if !response.metadata.authoritative {
            return Err(error::not_served("its answer is not authoritative", self.grant, &self.key));
        }
        let zone = message::name(&self.grant.zone)?;
        let is_other_zone = |record: &Record| record.record_type() == RecordType::SOA && record.name != zone;
        if response.answers.is_empty() && response.authorities.iter().any(is_other_zone) {
            return Err(error::not_served("another zone answers for it", self.grant, &self.key));
        }
        let mut records = response.answers;
        records.retain(|record| record.name == *name && [kind, RecordType::CNAME].contains(&record.record_type()));
        // Servers shuffle them.
        records.sort_by_key(|record| record.data.ip_addr());
        Ok(records)
    }

    /// Sends `request`, and returns its authenticated response if that has one of the `expected` codes.
    async fn exchange(&mut self, request: &Message, expected: &[ResponseCode]) -> Result<Message, Error> {
        let now = || clock::now().0 / 1000;
        let signed = signature::sign(request, &self.key, now())?;
        let length = u16::try_from(signed.bytes.len()).map_err(|_| ProtoError::from("the message is too large"))?;
        self.egress.pass_fence().await?;
        let bytes = self.round_trip(&[&length.to_be_bytes(), &signed.bytes[..]].concat()).await.map_err(|error| {
            Kind::Protocol.because(format!("{} closed the connection without an answer: {error}", self.grant.server))
        })?;
        self.egress.silence().record_answer();
        let op_code: OpCode = request.metadata.op_code;
        let response = signed.verify(&bytes, &self.key, now());
        let response = response.map_err(|rejection| error::rejected(rejection, op_code, self.grant, &self.key))?;
        match response.metadata.response_code {
            _ if response.metadata.truncation => Err(Kind::TooLarge.because("the answer is truncated").into()),
            code if expected.contains(&code) => Ok(response),
            code => Err(error::failed(code, op_code, self.grant, &self.key)),
        }
    }

    async fn round_trip(&mut self, frame: &[u8]) -> io::Result<Vec<u8>> {
        self.stream.write_all(frame).await?;
        let mut response = vec![0; self.stream.read_u16().await?.into()];
        self.stream.read_exact(&mut response).await?;
        Ok(response)
    }
}

impl From<ProtoError> for Error {
    fn from(error: ProtoError) -> Self {
        Kind::Invalid.because(error.to_string()).into()
    }
}

/// An address, or the target of a CNAME in ASCII.
fn value(record: &Record) -> String {
    match &record.data {
        RData::CNAME(target) => target.0.to_ascii(),
        data => data.ip_addr().map(|address| address.to_string()).unwrap_or_default(),
    }
}

/// With a fixed id, two equal requests in one second would have the same MAC, and accept each other's responses.
fn random_id() -> u16 {
    u16::from_ne_bytes(random::bytes())
}
