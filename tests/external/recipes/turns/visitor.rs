//! A visitor who asks the resolver and fetches a page 20 times a second, and never tries a second address.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::ensure;
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::RecordType;
use picored_testkit::powerdns::NAME;
use tokio::net::UdpSocket;
use tokio::time::{interval, timeout};

use crate::recipes::programs::get;

const INTERVAL: Duration = Duration::from_millis(50);
/// Long enough for a busy machine. A stopped server refuses connections at once.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Visits {
    pub(super) requests: usize,
    pub(super) failures: Vec<String>,
    /// The different pages that were served.
    pub(super) pages: BTreeSet<String>,
}

/// The sorted addresses of the site, according to the resolver on this machine.
pub(super) async fn resolve() -> anyhow::Result<Vec<IpAddr>> {
    let mut question = Message::query();
    question.metadata.recursion_desired = true;
    question.add_query(Query::query(NAME.parse()?, RecordType::A));
    let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0").await?, [0; 512]);
    socket.connect("127.0.0.1:53").await?;
    socket.send(&question.to_vec()?).await?;
    let length = timeout(TIMEOUT, socket.recv(&mut buffer)).await??;
    let answer = Message::from_vec(&buffer[..length])?;
    let addresses: BTreeSet<_> = answer.answers.iter().filter_map(|record| record.data.ip_addr()).collect();
    ensure!(!addresses.is_empty(), "no address: {}", answer.metadata.response_code);
    Ok(addresses.into_iter().collect())
}

/// Successive visits rotate through the addresses, so a stopped server in the answer is hit within three of them.
async fn visit(number: usize) -> anyhow::Result<String> {
    let addresses = resolve().await?;
    let address = format!("{}:8080", addresses[number % addresses.len()]);
    timeout(TIMEOUT, get(&address, "/")).await?.map_err(|error| anyhow::anyhow!("{address}: {error}"))
}

/// Visits the site for as long as `work` takes.
pub(super) async fn during<T>(work: impl Future<Output = T>) -> (T, Visits) {
    let visits = RefCell::new(Visits::default());
    let visitor = async {
        let mut ticks = interval(INTERVAL);
        for number in 0.. {
            ticks.tick().await;
            let page = visit(number).await;
            let mut visits = visits.borrow_mut();
            visits.requests += 1;
            match page {
                Ok(page) => drop(visits.pages.insert(page)),
                Err(error) => visits.failures.push(format!("request {number}: {error}")),
            }
        }
    };
    let result = tokio::select! {
        result = work => result,
        () = visitor => unreachable!("the visitor never stops"),
    };
    (result, visits.into_inner())
}
