//! Describes the names of a DNS handler when their states differ, because the provider refuses some of them.

use picored_core::types::status::{DnsStatus, NameStatus, Status};
use picored_core::types::text::list;
use picored_core::types::text::printable;
use picored_core::types::time::Wall;

use super::when::moment;

/// A list has this many names or servers.
const MAX_NAMES: usize = 8;

/// The names of `dns`, grouped by their state.
fn groups(dns: &DnsStatus) -> Vec<Vec<&NameStatus>> {
    let mut groups: Vec<Vec<&NameStatus>> = Vec::new();
    for name in &dns.names {
        let is_same = |other: &NameStatus| NameStatus { name: name.name.clone(), ..other.clone() } == *name;
        match groups.iter_mut().find(|group| is_same(group[0])) {
            Some(group) => group.push(name),
            None => groups.push(vec![name]),
        }
    }
    groups
}

/// Whether the names of `dns` are in different states.
pub(super) fn differ(dns: &DnsStatus) -> bool {
    groups(dns).len() > 1
}

/// The names of the handlers of `app` whose names differ.
pub(super) fn differing<'a>(status: &'a Status, app: &str) -> Vec<&'a NameStatus> {
    status.dns.iter().filter(|dns| dns.app == app && differ(dns)).flat_map(|dns| &dns.names).collect()
}

/// Whether an update of `app` has failed that was to remove a server. It may have stopped halfway, after it had deleted the
/// record of a healthy one. Names that differ have their own [`notes`].
pub(super) fn is_content_unknown(status: &Status, app: &str) -> bool {
    let handlers = status.dns.iter().filter(|dns| dns.app == app && !differ(dns));
    let failing = Vec::from_iter(handlers.flat_map(|dns| &dns.names).filter(|name| !name.up_to_date));

    let must_leave = |server: &String| match status.members.iter().find(|member| member.name == *server) {
        Some(member) => member.apps.iter().any(|own| own.name == app && !own.wanted),
        None => true,
    };
    failing.iter().flat_map(|name| name.published.iter().flatten()).any(must_leave)
}

/// The servers in the names of `dns` that the node has not seen since it started. They may have been forgotten since.
pub(super) fn unseen_servers<'a>(status: &Status, dns: &'a DnsStatus) -> Vec<&'a str> {
    let published = dns.names.iter().flat_map(|name| name.published.iter().flatten());
    let unseen = published.filter(|server| status.members.iter().all(|member| member.name != **server));
    unseen.map(String::as_str).collect()
}

/// `a.example.org and b.example.org`
pub(super) fn join(names: &[&NameStatus]) -> String {
    list(&names.iter().map(|it| &it.name).collect::<Vec<_>>(), MAX_NAMES)
}

/// One line for each state among the names of `app`, if they differ.
pub(super) fn notes(status: &Status, app: &str, now: Wall) -> Vec<String> {
    let differing = status.dns.iter().filter(|dns| dns.app == app && differ(dns));
    differing.flat_map(groups).map(|group| format!("{}: {}", join(&group), state(group[0], now))).collect()
}

fn state(NameStatus { up_to_date, published, fallback, unconfirmed, time, .. }: &NameStatus, now: Wall) -> String {
    let (Some(published), Some(time)) = (published, time) else {
        return "NOT updated; never written, so the content is unknown".into();
    };
    let content = match published.len() {
        _ if *fallback => "the fallback".into(),
        0 => "no current server".into(),
        _ => list(published, MAX_NAMES),
    };
    let written = format!("last confirmed at {} with {content}", moment(time, now));
    match (up_to_date, unconfirmed.len()) {
        (true, _) => format!("up to date; {written}"),
        (false, 0) => format!("NOT updated; {written}"),
        (false, _) => format!("NOT updated; {written}; may also have {}", list(unconfirmed, MAX_NAMES)),
    }
}

/// ` under blog.example.org`, if updates fail and these names of `app` may still have `server`. Then the handlers
/// that have not confirmed its removal: ` (handler dns)`.
pub(crate) fn remaining(status: &Status, app: &str, server: &str) -> String {
    let names = status.dns.iter().filter(|dns| dns.app == app).flat_map(|dns| &dns.names);
    let names: Vec<_> = names.filter(|name| name.may_have(server)).collect();
    let names = if names.is_empty() { String::new() } else { format!(" under {}", join(&names)) };
    let listing = status.receipts.iter().filter(|it| it.app == app && it.published.iter().any(|it| it == server));
    let failing = status.dns.iter().filter(|dns| dns.app == app && dns.failure.is_some()).map(|dns| &dns.handler);
    names + &picored_core::types::role::awaited(listing.map(|it| &it.handler).chain(failing).flatten())
}

/// Says which servers may still have one of these applications of `server` in a managed file, and why.
pub(crate) fn still_listed(status: &Status, server: &str, is_one: impl Fn(&str) -> bool) -> Option<String> {
    let first = status.listed.iter().find(|it| it.member == server && is_one(&it.app))?;
    let same = status.listed.iter().filter(|it| (&it.member, &it.app) == (&first.member, &first.app));
    let proxies = picored_core::types::text::list(&same.map(|it| &it.node).collect::<Vec<_>>(), 5);
    let why = match status.faults.iter().find(|fault| fault.node == first.node) {
        Some(fault) => format!(" ({})", printable(&fault.text)),
        None if first.has_answered => String::new(),
        None => format!(" ({} does not answer)", first.node),
    };
    Some(format!("a managed file on {proxies} may still list {server} for {}{why}", first.app))
}

#[cfg(test)]
mod tests {
    use picored_core::types::status::DnsFailure;

    use super::super::tests::text;
    use super::super::tests::{noon, site};
    use super::super::verdict;
    use super::*;

    /// `blog` has been refused since web2 was in DNS. Meanwhile web3 was healthy for a while.
    fn refused() -> Status {
        let mut status = site();
        let servers = |names: &str| names.split(' ').map(String::from).collect::<Vec<_>>();
        let www = NameStatus {
            name: "www.example.org".into(),
            up_to_date: true,
            published: Some(servers("web1 web4")),
            time: Some("2026-01-31T11:59:00.000Z".into()),
            ..NameStatus::default()
        };
        let blog = NameStatus {
            name: "blog.example.org".into(),
            published: Some(servers("web1 web2")),
            unconfirmed: servers("web3 web4"),
            time: Some(status.receipts[0].time.clone()),
            ..NameStatus::default()
        };
        status.receipts[0].published = servers("web1 web2");
        let (node, since) = ("web4".into(), "2026-01-31T11:58:00.000Z".into());
        status.dns[0].failure = Some(DnsFailure { node, since, reason: "status 422".into() });
        status.dns[0].records.push(blog.name.clone());
        status.dns[0].names = vec![www, blog];
        status
    }

    #[test]
    fn refused_name_is_described_apart_from_the_others() {
        assert_eq!(
            verdict::alarms(&refused(), None, noon()).into_iter().map(|it| it.text).collect::<Vec<_>>(),
            ["DNS is wrong (web2 should be out; web4 should be in): updates of blog.example.org have failed since \
              11:58:00 UTC (2 min ago). dns on web4: status 422"]
        );
        assert_eq!(
            text(&refused(), "www", false, noon()),
            "\
www (blog.example.org, www.example.org): 1 of 4 servers in DNS, 2 partly
  web1  in DNS         192.0.2.1
  web2  partly in DNS  192.0.2.2  since 11:49:59 UTC (10 min ago): its check fails; it is still in blog.example.org, where updates fail
  web3  not in DNS     192.0.2.3  since 2026-01-29 08:00 UTC (2 days ago): the server does not answer; it may still be in \
             blog.example.org, where updates fail
  web4  partly in DNS  192.0.2.4  it is healthy, but may be missing from blog.example.org, where updates fail
  www.example.org: up to date; last confirmed at 11:59:00 UTC (1 min ago) with web1 and web4
  blog.example.org: NOT updated; last confirmed at 11:50:00 UTC (10 min ago) with web1 and web2; may also have web3 and web4
"
        );
    }

    #[test]
    fn record_is_unknown_only_after_a_failed_removal() {
        let mut status = refused();
        status.dns[0].names.remove(0);
        let shown = text(&status, "www", false, noon());
        assert!(shown.contains("the record is unknown") && shown.contains("web1  perhaps in DNS"), "{shown}");

        status.dns[0].names[0].published = Some(vec!["web1".into(), "web4".into()]);
        assert!(text(&status, "www", false, noon()).contains("2 of 4 servers in DNS"));

        status.unseen_by_app.insert("www".into(), vec!["web5".into()]);
        assert!(text(&status, "www", false, noon()).contains("2 of 5 servers in DNS"));

        status.dns[0].names[0].published = Some(vec!["web1".into(), "web4".into(), "web5".into()]);
        assert!(text(&status, "www", false, noon()).contains("the record is unknown"));

        status.unseen_by_app.clear();
        assert!(text(&status, "www", false, noon()).contains("the record is unknown"), "also once it is forgotten");
        let alarm = verdict::alarms(&status, None, noon()).remove(0).text;
        assert!(alarm.starts_with("DNS is wrong (web5 should be out)"), "{alarm}");
    }

    #[test]
    fn server_is_out_once_no_name_can_have_it() {
        let mut status = refused();
        for server in ["web2", "web3"] {
            assert_eq!(status.may_be_published_on(server, |_| true), Some("www"));
            assert_eq!(remaining(&status, "www", server), " under blog.example.org (handler dns)");
        }
        status.dns[0].names[1].published = Some(vec!["web1".into()]);
        assert_eq!(status.may_be_published_on("web2", |_| true), None, "the receipt is outdated");
        assert_eq!(status.unconfirmed_apps("web2").next(), None);
    }
}
