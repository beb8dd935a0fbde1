//! What a successful run reports about DNS: the records that it wrote or read, their TTL, and the foreign addresses in
//! them, which belong to no member.
//!
//! A handler reports this in the attributes of its outcome, which `wit/handler.wit` documents. The limits here keep a
//! report within one datagram.

use std::net::IpAddr;
use std::time::Duration;

use crate::types::text::shorten;

const RECORD: &str = "dns-record";
const FOREIGN: &str = "dns-foreign";
const FOREIGN_RECORD: &str = "dns-foreign-record";
const MISSING: &str = "dns-missing";
const PROXIED: &str = "dns-proxied";
const TTL: &str = "dns-ttl";
const WARNING: &str = "dns-warning";

/// In the reason of a failed run, the names that the run has written or found right follow these words.
const UP_TO_DATE: &str = "; up to date: ";

/// The maximum number of foreign addresses in a report.
pub const MAX_FOREIGN: usize = 16;
/// The maximum number of disabled addresses in a report.
const MAX_DISABLED: usize = 4;
/// The maximum number of records in a report.
pub(crate) const MAX_RECORDS: usize = 8;
/// The maximum length of a domain name, and of all names in a report together.
const MAX_NAME: usize = 253;
const MAX_NAMES: usize = 400;
/// The maximum length of a record type's name.
const MAX_TYPE: usize = 10;
/// The maximum length of a warning, in bytes.
pub(crate) const MAX_WARNING: usize = 240;
/// Resolvers keep no record longer than this.
pub(crate) const MAX_TTL: Duration = Duration::from_secs(7 * 24 * 3600);

/// Splits the reason of a failed run before its suffix `; up to date: NAME, NAME`. The second part is empty if it has none.
pub fn split_up_to_date(reason: &str) -> (&str, &str) {
    let is_name = |name: &str| !name.is_empty() && !name.contains(char::is_whitespace);
    let start = reason.rfind(UP_TO_DATE).filter(|at| reason[at + UP_TO_DATE.len()..].split(", ").all(is_name));
    reason.split_at(start.unwrap_or(reason.len()))
}

/// The DNS records of one run. The default reports nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DnsReport {
    /// The foreign addresses, grouped by record in the order of `names`. Those after the last group are in a record
    /// without a name.
    pub foreign: Vec<IpAddr>,
    /// The name of each record without the final dot, and the number of its foreign addresses.
    pub names: Vec<(String, u8)>,
    /// Published addresses that the records lack, because the operator of the zone has disabled them.
    pub disabled: Vec<IpAddr>,
    /// The longest TTL of the records, plus the provider's lag.
    pub ttl: Option<Duration>,
    /// A problem that did not make the run fail, with its remedy.
    pub warning: Option<String>,
    /// Those of the names whose visitors go through the provider's proxy.
    pub proxied: Vec<String>,
    /// The first of the names that gets further addresses from a record which the handler cannot read, such as an alias, and
    /// that record's type.
    pub foreign_record: Option<(String, String)>,
}

impl DnsReport {
    /// The warning among the attributes of an outcome. A handler without DNS records may set one too.
    pub fn warning(attributes: &[(String, String)]) -> Option<String> {
        attributes.iter().find(|(key, _)| key == WARNING).map(|(_, value)| value.clone())
    }

    /// Reads the records from the attributes of an outcome. `None` if they describe none. Invalid values are skipped.
    pub fn from_attributes(attributes: &[(String, String)]) -> Option<Self> {
        attributes.iter().find(|(key, _)| key == RECORD || key == FOREIGN)?;
        let mut report = Self::default();
        // Addresses before the first name belong to the first record.
        let mut count = 0;
        for (key, value) in attributes {
            if key == RECORD {
                count = if report.names.is_empty() { count } else { 0 };
                report.names.push((value.trim_end_matches('.').to_owned(), count));
            } else if key == MISSING {
                report.disabled.extend(value.parse::<IpAddr>());
            } else if key == PROXIED {
                report.proxied.push(value.trim_end_matches('.').to_owned());
            } else if key == FOREIGN_RECORD {
                let Some((name, kind)) = value.split_once(' ') else { continue };
                report.foreign_record.get_or_insert_with(|| (name.trim_end_matches('.').to_owned(), kind.to_owned()));
            } else if key == TTL {
                report.ttl = report.ttl.max(value.parse().ok().map(Duration::from_secs));
            } else if let Some(address) = value.parse().ok().filter(|_| key == FOREIGN)
                && report.foreign.len() < MAX_FOREIGN
                && !report.foreign[report.foreign.len() - usize::from(count)..].contains(&address)
            {
                report.foreign.push(address);
                count += 1;
                report.names.last_mut().into_iter().for_each(|(_, own)| *own = count);
            }
        }
        Some(report.validated())
    }

    /// The report within its limits. A record whose name is invalid or does not fit is dropped with its addresses.
    pub fn validated(&self) -> Self {
        let ttl = self.ttl.map(|ttl| ttl.min(MAX_TTL));
        let warning = self.warning.as_ref().map(|warning| shorten(warning, MAX_WARNING));
        let disabled = self.disabled.iter().copied().take(MAX_DISABLED).collect();
        let (mut valid, mut room) = (Self { disabled, ttl, warning, ..Self::default() }, MAX_NAMES);
        for (name, foreign) in self.records() {
            let foreign = &foreign[..foreign.len().min(MAX_FOREIGN - valid.foreign.len())];
            if let Some(name) = name {
                let is_printable = !name.contains(|it: char| it.is_control() || it.is_whitespace());
                if !is_printable || !(1..=room.min(MAX_NAME)).contains(&name.len()) || valid.names.len() == MAX_RECORDS
                {
                    continue;
                }
                room -= name.len();
                valid.names.push((name.to_owned(), foreign.len() as u8));
                if self.proxied.iter().any(|it| it.eq_ignore_ascii_case(name)) {
                    valid.proxied.push(name.to_owned());
                }
            }
            valid.foreign.extend(foreign);
        }
        valid.foreign_record = valid.names.iter().find_map(|(name, _)| Some((name.clone(), self.foreign_type(name)?)));
        valid
    }

    /// The type of the foreign record, if `name` has it.
    pub fn foreign_type(&self, name: &str) -> Option<String> {
        let (owner, kind) = self.foreign_record.as_ref()?;
        let is_type = (1..=MAX_TYPE).contains(&kind.len()) && kind.bytes().all(|it| it.is_ascii_alphanumeric());
        (is_type && owner.eq_ignore_ascii_case(name)).then(|| kind.clone())
    }

    /// Each record's name, if it has one, and its foreign addresses.
    pub fn records(&self) -> impl Iterator<Item = (Option<&str>, &[IpAddr])> {
        let (mut names, mut rest) = (self.names.iter(), self.foreign.as_slice());
        std::iter::from_fn(move || {
            let (name, count) = match names.next() {
                Some((name, count)) => (Some(name.as_str()), rest.len().min(usize::from(*count))),
                None if rest.is_empty() => return None,
                None => (None, rest.len()),
            };
            Some((name, rest.split_off(..count)?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `key=value` words.
    fn report(words: &str) -> Option<DnsReport> {
        let pairs = words.split(' ').filter_map(|word| word.split_once('='));
        DnsReport::from_attributes(&pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect::<Vec<_>>())
    }

    #[test]
    fn foreign_addresses_belong_to_the_preceding_record() {
        for (words, expected) in [
            ("dns-record=a.org.", "a.org []"),
            ("dns-foreign=::1", "- [::1]"),
            ("dns-foreign=::1 dns-record=a dns-foreign=::2", "a [::1, ::2]"),
            ("dns-record=a dns-foreign=::1 dns-record=b dns-record=c dns-foreign=::1", "a [::1]; b []; c [::1]"),
            ("dns-record=a dns-foreign=::1 dns-foreign=0::1 dns-foreign=x other=::2", "a [::1]"),
            ("dns-record= dns-foreign=::1 dns-record=a\nb dns-record=c dns-foreign=::2", "c [::2]"),
        ] {
            let report = report(words).unwrap();
            let records = report.records().map(|(name, foreign)| format!("{} {foreign:?}", name.unwrap_or("-")));
            assert_eq!(records.collect::<Vec<_>>().join("; "), expected, "{words}");
        }
    }

    #[test]
    fn foreign_record_needs_a_reported_name_and_a_type() {
        for (value, expected) in [
            ("B.org. LUA", Some(("b.org", "LUA"))),
            ("c.org LUA", None),
            ("b.org", None),
            ("b.org L\nUA", None),
            ("b.org MUCHTOOLONG", None),
        ] {
            let attributes = [(RECORD, "a.org"), (RECORD, "b.org"), (FOREIGN_RECORD, value)];
            let report =
                DnsReport::from_attributes(&attributes.map(|(key, value)| (key.into(), value.into()))).unwrap();
            assert_eq!(report.foreign_record, expected.map(|(name, kind)| (name.into(), kind.into())), "{value}");
        }
    }

    #[test]
    fn longest_valid_ttl_counts() {
        let ttl = |words| report(words).unwrap().ttl.map(|ttl| ttl.as_secs());
        assert_eq!(ttl("dns-record=a dns-ttl=300 dns-record=b dns-ttl=60 dns-ttl=x"), Some(300));
        assert_eq!(ttl("dns-record=a dns-ttl=-1"), None);
        assert_eq!(ttl("dns-record=a dns-ttl=18446744073709551615"), Some(MAX_TTL.as_secs()));
    }

    #[test]
    fn other_attributes_are_not_a_report() {
        assert_eq!((report(""), report("record=a foreign=::1")), (None, None));
    }

    #[test]
    fn only_a_final_list_of_names_is_the_suffix() {
        assert_eq!(split_up_to_date("a: no; up to date: b, *.c"), ("a: no", "; up to date: b, *.c"));
        for reason in ["no", "no; up to date: ", "no; up to date: a; or not", "no; up to date: a, "] {
            assert_eq!(split_up_to_date(reason), (reason, ""));
        }
    }

    #[test]
    fn report_is_bounded() {
        let sizes = |length: usize| {
            let words: String = (0..99).map(|n| format!("dns-record={n:x>length$} dns-foreign=::{n} ")).collect();
            let report = report(&words).unwrap();
            (report.names.len(), report.foreign.len())
        };
        assert_eq!([sizes(9), sizes(MAX_NAME), sizes(MAX_NAME + 1)], [(MAX_RECORDS, MAX_RECORDS), (1, 1), (0, 0)]);
        let many: String = (0..999).map(|n| format!("dns-foreign=::{n} ")).collect();
        assert_eq!(report(&many).unwrap().foreign.len(), MAX_FOREIGN);
        let names = vec![("a".into(), 255)];
        let received = DnsReport { foreign: vec![[0; 4].into(); 99], names, ..DnsReport::default() };
        assert_eq!(received.validated().names, [("a".to_owned(), MAX_FOREIGN as u8)]);
    }
}
