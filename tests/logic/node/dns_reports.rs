//! Only a handler that can write speaks for DNS, and the TTL that it reports delays a drain for at most an hour.

use std::time::Duration;

use picored_core::config::Drain;
use picored_core::types::event::RunEnd;

use crate::incidents::Change;
use crate::net::Net;
use crate::unusable::grant;

const UNGRANTED: Change = |_, settings| settings.handlers[0].http.clear();
/// Some providers' APIs write on a `GET`.
const GET_ONLY: Change = |_, settings| settings.handlers[0].http = grant("GET");

const DRAIN: Drain = Drain { timeout: Duration::from_secs(30), wait: None };

fn site_whose_runs_end(end: &RunEnd, change: Change) -> Net {
    let mut net = Net::new(1);
    net.run_ends = (0..3).map(|slot| (slot, end.clone())).collect();
    (0..3).for_each(|slot| net.start_with_chat(slot, change));
    net.run(50_000);
    net
}

fn report() -> RunEnd {
    let attributes =
        [("dns-record", "a.example.org"), ("dns-ttl", "604800"), ("dns-foreign", "::9"), ("dns-warning", "repair it")];
    let attributes = attributes.map(|(key, value)| (key.into(), value.into())).into();
    RunEnd::Done { changed: false, text: String::new(), attributes }
}

#[test]
fn handler_that_cannot_write_has_no_records_but_may_warn() {
    let net = site_whose_runs_end(&report(), UNGRANTED);
    for node in (0..3).map(|slot| net.node(slot)) {
        let status = node.status();
        assert!(status.dns.is_empty() && status.foreign.is_empty(), "{status:?}");
        assert!(status.receipts.iter().all(|it| it.record.is_none()), "{status:?}");
        let [warning] = &status.update_warnings[..] else { panic!("{status:?}") };
        assert_eq!((warning.handler.as_deref(), warning.warning.as_deref()), (Some("dns"), Some("repair it")));
        assert_eq!(node.drain_wait(DRAIN), Drain::DEFAULT_TTL);
    }
}

#[test]
fn failure_of_a_handler_that_cannot_write_names_no_records() {
    let end = RunEnd::Permanent("refused; up to date: a.example.org".into());
    for (change, expected) in [(UNGRANTED, (0, 1)), (GET_ONLY, (1, 0))] {
        let status = site_whose_runs_end(&end, change).node(0).status();
        assert_eq!((status.dns.len(), status.failed_updates.len()), expected, "{status:?}");
    }
}

#[test]
fn reported_ttl_is_shown_but_delays_a_drain_for_an_hour_at_most() {
    let net = site_whose_runs_end(&report(), GET_ONLY);
    for node in (0..3).map(|slot| net.node(slot)) {
        let [dns] = &node.status().dns[..] else { panic!("{:?}", node.status()) };
        assert_eq!((&dns.records[..], dns.ttl), (&["a.example.org".to_owned()][..], Some(604_800)));
        assert_eq!(node.drain_wait(DRAIN), Duration::from_secs(3600));
    }
}

#[test]
fn drain_of_a_proxied_name_waits_for_the_ttl_only_after_it_was_unproxied() {
    let end = |ttl: &str, proxied: &str| {
        let names = [("dns-record", "a.example.org"), ("dns-record", "b.example.org")];
        let attributes = names.into_iter().chain([("dns-ttl", ttl), ("dns-proxied", proxied)]);
        let attributes = attributes.map(|(key, value)| (key.into(), value.into())).collect();
        RunEnd::Done { changed: false, text: String::new(), attributes }
    };
    let mut net = site_whose_runs_end(&end("900", "other.example.org"), GET_ONLY);
    assert!(net.node(0).status().dns[0].proxied.is_empty());

    // The operator turns the proxy on, at some time before the next run.
    net.run_ends = (0..3).map(|slot| (slot, end("300", "b.example.org."))).collect();
    let is_known = |net: &Net| (0..3).all(|slot| net.node(slot).status().dns[0].proxied == ["b.example.org"]);
    for _ in 0..400 {
        if !is_known(&net) {
            net.run(1000);
        }
    }
    assert!(is_known(&net));
    assert!(net.node(1).drain_wait(DRAIN) > Duration::from_secs(897));

    net.run(605_000);
    assert_eq!(net.node(1).drain_wait(DRAIN), Duration::from_secs(300));
}

#[test]
fn lowered_ttl_counts_after_a_restart_and_on_a_new_server() {
    let ends = |ttl: &str| {
        let attributes = [("dns-record", "a.example.org"), ("dns-ttl", ttl)].map(|(key, it)| (key.into(), it.into()));
        RunEnd::Done { changed: false, text: String::new(), attributes: attributes.into() }
    };
    let mut net = site_whose_runs_end(&ends("3600"), GET_ONLY);
    net.run_ends = (0..4).map(|slot| (slot, ends("60"))).collect();

    (0..3).for_each(|slot| net.kill(slot));
    net.run(600_000);
    (0..3).for_each(|slot| net.start_with_chat(slot, GET_ONLY));
    net.run(50_000);
    net.start_with_chat(3, GET_ONLY);
    net.run(50_000);

    for slot in 0..4 {
        let wait = net.node(slot).drain_wait(DRAIN).as_secs();
        assert!((2850..=2900).contains(&wait), "{slot}: {wait} s");
    }

    net.run(2_900_000);
    assert!((0..4).all(|slot| net.node(slot).drain_wait(DRAIN) == Duration::from_secs(60)));
}

#[test]
fn a_read_after_a_refused_change_is_no_all_clear_but_one_after_an_outage_is() {
    for (end, is_refusal) in
        [(RunEnd::Permanent("status 403".into()), true), (RunEnd::Retry("status 503".into()), false)]
    {
        let mut net = Net::new(1);
        (0..3).for_each(|machine| net.start_with_chat(machine, |_, _| {}));
        net.run(50_000);
        let warned = |net: &Net| [0, 1, 2].map(|machine| net.node(machine).status().dns[0].warning.is_some());
        let drill = |net: &mut Net| {
            for is_on in [true, false] {
                net.maintain(2, is_on, None).unwrap();
                net.run(30_000);
            }
        };
        net.run_ends = (0..3).map(|machine| (machine, end.clone())).collect();
        drill(&mut net);
        net.run_ends.clear();
        let messages = net.messages(400);
        assert_eq!(messages.iter().any(|it| it.contains("updates work again")), !is_refusal, "{messages:?}");
        assert_eq!(warned(&net), [is_refusal; 3]);
        drill(&mut net);
        assert_eq!(warned(&net), [false; 3]);
    }
}
