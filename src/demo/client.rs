//! A visitor of the site: asks the DNS server for its address and fetches a page, again and again, and keeps count.
//!
//! It asks DNS again for each request and takes a random address, so that it sees what many different visitors see. It
//! never retries: each failure is counted. For comparison, each visit is also made with a fixed record of all servers.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Request;
use hyper::header::HOST;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::sys::random;

/// From the start of one request to the start of the next.
const EVERY: Duration = Duration::from_millis(50);
/// The timeout of a visitor who measures outages.
pub const TIMEOUT: Duration = Duration::from_millis(500);
/// The largest page read, in bytes.
const MAX_PAGE_BYTES: usize = 4096;

/// What a visitor saw.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// How many requests finished, including failures.
    pub requests: u64,
    /// How many of them failed.
    pub failures: u64,
    /// How many of the same visits failed with a fixed record.
    pub fixed_record_failures: u64,
    /// The longest time without a page, among those in which a request failed: from the success before the failures to
    /// the one after.
    pub longest_outage: Duration,
    last_success: Duration,
    failing: bool,
}

impl Tally {
    /// Counts a request that ended at `at`, on a clock that began when the visitor did.
    pub fn count(&mut self, at: Duration, success: bool) {
        self.requests += 1;
        if success {
            self.end_outage(at);
            self.last_success = at;
        } else {
            self.failures += 1;
            self.failing = true;
        }
    }

    /// The figures as of `at`; an ongoing outage counts until then.
    pub fn closed(mut self, at: Duration) -> Self {
        self.end_outage(at);
        self
    }

    /// Whether the last request failed.
    pub fn is_failing(&self) -> bool {
        self.failing
    }

    fn end_outage(&mut self, at: Duration) {
        if self.failing {
            self.longest_outage = self.longest_outage.max(at.saturating_sub(self.last_success));
            self.failing = false;
        }
    }
}

/// Where a visitor goes.
#[derive(Clone, Debug)]
pub struct Visit {
    /// The DNS server to ask.
    pub dns: SocketAddr,
    /// The site's name, absolute.
    pub name: Name,
    /// The port that the site answers at.
    pub port: u16,
    /// The timeout for the DNS answer, and again for the page.
    pub timeout: Duration,
}

/// Visits until dropped, through DNS and through `fixed_record` at the same time, and updates `tally` after each pair.
///
/// # Errors
/// If the system has no random numbers.
pub async fn visit_repeatedly(
    visit: Visit,
    fixed_record: BTreeSet<IpAddr>,
    tally: watch::Sender<Tally>,
) -> anyhow::Result<()> {
    let start = Instant::now();
    let mut ticks = interval(EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        // With one draw for both, they choose different servers only while the records differ.
        let draw = u16::from_ne_bytes(random::bytes());
        let (managed, fixed) = tokio::join!(visit_by_name(&visit, draw), visit_one_of(&visit, &fixed_record, draw));
        tally.send_modify(|tally| {
            tally.count(start.elapsed(), managed.is_ok());
            tally.fixed_record_failures += u64::from(fixed.is_err());
        });
    }
}

/// One visit: the page's text.
///
/// # Errors
/// If DNS or the site does not answer in time, or answers with an error.
pub async fn visit_once(visit: &Visit) -> anyhow::Result<String> {
    visit_by_name(visit, u16::from_ne_bytes(random::bytes())).await
}

async fn visit_by_name(visit: &Visit, draw: u16) -> anyhow::Result<String> {
    let addresses = timeout(visit.timeout, resolve(visit.dns, &visit.name)).await.context("DNS did not answer")??;
    visit_one_of(visit, &addresses.into_iter().collect(), draw).await
}

async fn visit_one_of(visit: &Visit, addresses: &BTreeSet<IpAddr>, draw: u16) -> anyhow::Result<String> {
    let choice = usize::from(draw).checked_rem(addresses.len()).and_then(|index| addresses.iter().nth(index));
    let address = SocketAddr::new(*choice.with_context(|| format!("{} has no address", visit.name))?, visit.port);
    timeout(visit.timeout, fetch(address, &visit.name)).await.with_context(|| format!("{address} did not answer"))?
}

/// Asks the server at `dns` for the IPv4 addresses of `name`, in the order of the answer.
///
/// # Errors
/// If the server returns an error or answers another question. The caller sets the timeout.
pub async fn resolve(dns: SocketAddr, name: &Name) -> anyhow::Result<Vec<IpAddr>> {
    let query = Query::query(name.clone(), RecordType::A);
    let mut question = Message::query();
    question.metadata.id = u16::from_ne_bytes(random::bytes());
    question.add_query(query.clone());
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket.connect(dns).await?;
    socket.send(&question.to_vec()?).await?;
    let mut buffer = [0; 4096];
    let length = socket.recv(&mut buffer).await?;
    let answer = Message::from_vec(&buffer[..length])?;
    ensure!(answer.metadata.id == question.metadata.id && answer.queries == [query], "an answer to another question");
    if answer.metadata.response_code != ResponseCode::NoError {
        bail!("{name}: {}", answer.metadata.response_code);
    }
    Ok(answer.answers.iter().filter_map(|record| record.data.ip_addr()).collect())
}

async fn fetch(address: SocketAddr, name: &Name) -> anyhow::Result<String> {
    let stream = TcpStream::connect(address).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let name = name.to_string();
    let host = format!("{}:{}", name.trim_end_matches('.'), address.port());
    let request = Request::get("/").header(HOST, host).body(Empty::<Bytes>::new())?;
    let exchange = async {
        let response = sender.send_request(request).await?;
        ensure!(response.status().is_success(), "{address} answered {}", response.status());
        let body = Limited::new(response.into_body(), MAX_PAGE_BYTES).collect().await.map_err(io::Error::other)?;
        Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
    };
    // The connection must be driven for the exchange to proceed, and may finish first after delivering all bytes.
    tokio::select! {
        page = exchange => page,
        Err(error) = connection => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(ends: &[(u64, bool)]) -> Tally {
        let mut tally = Tally::default();
        for (at, success) in ends {
            tally.count(Duration::from_millis(*at), *success);
        }
        tally
    }

    #[test]
    fn an_outage_runs_from_success_to_success_over_failures() {
        for (ends, requests, failures, longest) in [
            (&[][..], 0, 0, 0),
            (&[(50, true), (100, true)], 2, 0, 0),
            // Slow is not down.
            (&[(50, true), (900, true)], 2, 0, 0),
            (&[(50, true), (100, false), (150, true)], 3, 1, 100),
            // Two runs of failures: the longer counts, and a success separates them.
            (&[(50, true), (100, false), (150, true), (200, false), (250, false), (300, true)], 6, 3, 150),
            (&[(50, true), (100, false), (400, true), (450, false), (500, true)], 5, 2, 350),
            // Failing from the start: since the start.
            (&[(50, false), (100, true)], 2, 1, 100),
        ] {
            let tally = tally(ends);
            assert_eq!((tally.requests, tally.failures), (requests, failures), "{ends:?}");
            assert_eq!(tally.longest_outage, Duration::from_millis(longest), "{ends:?}");
        }
    }

    #[test]
    fn an_ongoing_outage_counts_when_the_tally_is_closed() {
        let open = tally(&[(50, true), (100, false), (150, false)]);
        assert!(open.is_failing());
        assert_eq!(open.longest_outage, Duration::ZERO);
        let closed = open.closed(Duration::from_millis(250));
        assert_eq!(closed.longest_outage, Duration::from_millis(200));
        assert!(!tally(&[(50, false), (100, true)]).is_failing());
    }
}
