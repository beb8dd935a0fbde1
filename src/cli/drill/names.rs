//! Looks up the published names of a drill, and compares the answers with what the handlers have written.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use picored_core::config::Resolver;
use picored_core::types::lookup::LookupResult;
use picored_core::types::status::{AppStatus, DnsStatus, ReceiptStatus, Status};
use picored_core::types::text::list;

use crate::net::resolver;

/// The pause between two lookups of a name.
pub(super) const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of addresses or names in a sentence.
pub(super) const MAX_LISTED: usize = 6;
/// Replaces the `*` of a wildcard.
const WILDCARD_LABEL: &str = "picored-drill";

pub(super) type Addresses = BTreeSet<IpAddr>;

/// The A and AAAA records of a name.
pub(super) struct Answer {
    pub(super) addresses: Addresses,
    /// Their longest TTL.
    pub(super) ttl: Duration,
}

impl Answer {
    /// Replaces each IPv6 address that a resolver with DNS64 has made up by the IPv4 address at its end.
    fn undo_dns64(&mut self, controlled: &Addresses) {
        for address in &self.addresses - controlled {
            let IpAddr::V6(ipv6) = address else { continue };
            let [.., a, b, c, d] = ipv6.octets();
            let ipv4 = IpAddr::from([a, b, c, d]);

            if controlled.contains(&ipv4) || self.addresses.contains(&ipv4) {
                self.addresses.remove(&address);
                self.addresses.insert(ipv4);
            }
        }
    }

    /// Whether it has exactly the `written` addresses. Some resolvers hide all AAAA records.
    pub(super) fn matches(&self, written: &Addresses) -> bool {
        let ipv4 = written.iter().filter(|it| it.is_ipv4());
        !self.addresses.is_empty() && (self.addresses == *written || self.addresses.iter().eq(ipv4))
    }
}

/// The name under which visitors ask for `record`, which may be a wildcard.
pub(super) fn host(record: &str) -> String {
    record.replacen('*', WILDCARD_LABEL, 1).to_lowercase()
}

/// Whether [`host`] has made this name up.
pub(super) fn stands_for_wildcard(name: &str) -> bool {
    name.split('.').next() == Some(WILDCARD_LABEL)
}

/// `None` if the resolver gives no usable answer.
pub(super) async fn look_up(resolver: Resolver, record: &str) -> Option<Answer> {
    let LookupResult::Answer(found) = resolver::look_up_any(resolver, &host(record)).await else { return None };
    let ttl = found.iter().map(|(_, ttl)| *ttl).max().unwrap_or_default();
    Some(Answer { addresses: found.iter().map(|(address, _)| *address).collect(), ttl })
}

/// Like [`look_up`], for a name that a handler writes.
pub(super) async fn look_up_record(resolver: Resolver, record: &String, status: &Status) -> Option<Answer> {
    let mut answer = look_up(resolver, record).await?;
    answer.undo_dns64(&controlled(status, record));
    Some(answer)
}

/// The result of looking up several names.
#[derive(Default)]
pub(super) struct Comparison {
    /// Describes an answer that is wrong or missing.
    pub(super) difference: Option<String>,
    /// The addresses of all answers.
    pub(super) addresses: Addresses,
    /// The longest TTL of all answers.
    pub(super) ttl: Duration,
}

pub(super) async fn compare(resolver: Resolver, records: &[String], status: &Status) -> Comparison {
    let mut comparison = Comparison::default();
    for record in records {
        let Some(answer) = look_up_record(resolver, record, status).await else {
            comparison.difference = Some(format!("the resolver gives no answer for {record}"));
            continue;
        };

        let written = written(status, record);
        if !answer.matches(&written) {
            let (served, written) = (spoken(&answer.addresses), spoken(&written));
            comparison.difference = Some(format!("{record} resolves to {served}, but should have {written}"));
        }
        comparison.addresses.extend(answer.addresses);
        comparison.ttl = comparison.ttl.max(answer.ttl);
    }
    comparison
}

pub(super) fn receipt<'a>(status: &'a Status, dns: &DnsStatus) -> Option<&'a ReceiptStatus> {
    status.receipts.iter().find(|it| it.app == dns.app && it.handler == dns.handler)
}

/// The servers that have `app`, each with its state there.
pub(super) fn instances<'a>(status: &'a Status, app: &str) -> Vec<(&'a String, &'a AppStatus)> {
    let all = status.members.iter().flat_map(|member| member.apps.iter().map(|it| (&member.name, it)));
    all.filter(|(_, it)| it.name == app).collect()
}

/// The addresses that DNS gets while `instance` is published.
pub(super) fn addresses_of(status: &Status, instance: &AppStatus) -> Addresses {
    let withdrawn = instance.unreached_family.iter().flat_map(|it| &it.withdrawn);
    let disabled = status.dns.iter().filter(|dns| dns.app == instance.name).flat_map(|dns| &dns.disabled);
    let missing = Vec::from_iter(withdrawn.chain(disabled));
    instance.publish.iter().filter(|it| !missing.contains(it)).copied().collect()
}

/// The addresses that handlers have written to `record`, by their receipts.
pub(super) fn written(status: &Status, record: &String) -> Addresses {
    let mut addresses = Addresses::new();
    for dns in status.dns.iter().filter(|dns| dns.records.contains(record)) {
        let Some(receipt) = receipt(status, dns) else { continue };
        for (server, instance) in instances(status, &dns.app) {
            if receipt.published.contains(server) {
                addresses.extend(addresses_of(status, instance));
            }
        }
    }
    addresses
}

/// The addresses that handlers would add to `record` or remove from it.
pub(super) fn controlled(status: &Status, record: &String) -> Addresses {
    let sections = status.dns.iter().filter(|dns| dns.records.contains(record));
    sections.flat_map(|dns| instances(status, &dns.app)).flat_map(|(_, it)| it.publish.clone()).collect()
}

/// `192.0.2.1 and 192.0.2.2`
pub(super) fn spoken(addresses: &Addresses) -> String {
    if addresses.is_empty() {
        return "no address".into();
    }
    list(&Vec::from_iter(addresses.iter().map(IpAddr::to_string)), MAX_LISTED)
}

/// Follows the answers after a removal, to find out when no resolver has an old one any more.
pub(super) struct Expiry {
    /// When the last old answer expires, as far as is known.
    end: Instant,
    is_changed: bool,
}

impl Expiry {
    /// For resolvers that round the TTL, and for requests in flight.
    const MARGIN: Duration = Duration::from_secs(2);

    pub(super) const fn new(end: Instant) -> Self {
        Self { end, is_changed: false }
    }

    /// An old answer can come again, from a name server that lags behind the others.
    pub(super) fn on_old_answer(&mut self, now: Instant, ttl: Duration) {
        self.end = self.end.max(now + ttl);
        self.is_changed = false;
    }

    /// Another resolver may have got an old answer just before the first new one.
    pub(super) fn on_new_answer(&mut self, now: Instant, ttl: Duration) {
        if !self.is_changed {
            self.end = self.end.max(now + ttl);
        }
        self.is_changed = true;
    }

    pub(super) fn end(&self) -> Instant {
        self.end + Self::MARGIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> Addresses {
        text.split_whitespace().map(|it| it.parse().unwrap()).collect()
    }

    #[test]
    fn address_from_dns64_counts_as_its_ipv4_address() {
        let controlled = set("192.0.2.1 192.0.2.2 2001:db8::192.0.2.2");
        for (served, expected) in [
            ("192.0.2.1 64:ff9b::192.0.2.1", "192.0.2.1"),
            ("192.0.2.2 64:ff9b::192.0.2.1", "192.0.2.1 192.0.2.2"),
            ("192.0.2.9 64:ff9b::192.0.2.9", "192.0.2.9"),
            ("192.0.2.2 2001:db8::192.0.2.2", "192.0.2.2 2001:db8::192.0.2.2"),
            ("192.0.2.1 2001:db8::1", "192.0.2.1 2001:db8::1"),
        ] {
            let mut answer = Answer { addresses: set(served), ttl: Duration::ZERO };
            answer.undo_dns64(&controlled);
            assert_eq!(answer.addresses, set(expected), "{served}");
        }
    }

    #[test]
    fn whole_answer_is_judged() {
        for (served, written, expected) in [
            ("192.0.2.2 ::2", "192.0.2.2 ::2", true),
            ("192.0.2.2", "192.0.2.2 ::2", true),
            ("192.0.2.2 ::1", "192.0.2.2", false),
            ("192.0.2.2", "192.0.2.2 192.0.2.3", false),
            ("::2", "192.0.2.2 ::2", false),
            ("", "::2", false),
        ] {
            let answer = Answer { addresses: set(served), ttl: Duration::ZERO };
            assert_eq!(answer.matches(&set(written)), expected, "{served} for {written}");
        }
    }

    #[test]
    fn ttl_counts_from_the_last_change_of_the_answer() {
        let (start, minute) = (Instant::now(), Duration::from_secs(60));
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut expiry = Expiry::new(start);

        expiry.on_new_answer(at(10), minute);
        expiry.on_new_answer(at(20), minute);
        assert_eq!(expiry.end(), at(72));

        expiry.on_old_answer(at(30), Duration::ZERO);
        expiry.on_new_answer(at(40), minute);
        assert_eq!(expiry.end(), at(102));

        expiry.on_old_answer(at(50), 60 * minute);
        expiry.on_new_answer(at(60), minute);
        assert_eq!(expiry.end(), at(3652));
    }
}
