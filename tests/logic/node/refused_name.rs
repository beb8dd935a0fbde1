//! While the provider refuses one name, every node knows what each name has.

use std::time::Duration;

use picored_core::config::Drain;
use picored_core::node::{Input, Notice};
use picored_core::types::event::RunEnd;
use picored_sim::What;

use crate::incidents::Change;
use crate::net::{Net, names, node_name, seeds};

const TWO_NAMES: Change = |_, settings| {
    settings.handlers[0].config = [("record".into(), "www blog".into()), ("zone".into(), "a.org".into())].into();
};
const REASON: &str = "blog.a.org: status 422";

impl Net {
    pub(crate) fn fail_runs(&mut self, reason: &str) {
        self.run_ends = (0..3).map(|slot| (slot, RunEnd::Permanent(reason.into()))).collect();
    }

    fn refuse_blog(&mut self) {
        self.fail_runs(&format!("{REASON}; up to date: www.a.org"));
    }

    /// Each name on `slot`: `!` unless it is up to date, its members, and after `?` those that it may have too.
    fn name_states(&self, slot: usize) -> Vec<String> {
        let states = self.node(slot).status().dns.remove(0).names.into_iter().map(|it| {
            let (mark, published) = (if it.up_to_date { "" } else { "!" }, it.published.unwrap_or_default());
            format!("{}{mark} {} ?{}", it.name, published.concat(), it.unconfirmed.concat()).replace("web", "")
        });
        states.collect()
    }

    #[track_caller]
    fn assert_names(&self, expected: &[&str]) {
        (0..3).for_each(|slot| assert_eq!(self.name_states(slot), expected, "on {}", node_name(slot)));
    }

    /// Whether `slot` found itself out of DNS at the end of its drain.
    fn has_drained(&self, slot: usize) -> Option<bool> {
        self.lines().filter(|line| line.machine == Some(slot)).find_map(|line| match line.what {
            What::Notice(Notice::Drained { is_out, .. }) => Some(is_out),
            _ => None,
        })
    }
}

/// A site whose refused name was last written without web3.
fn refused_without_web3(seed: u64) -> Net {
    let mut net = Net::with_chat(seed, TWO_NAMES);
    net.set_apps(2, false);
    net.run(30_000);
    net.refuse_blog();
    net.run(340_000);
    net
}

#[test]
fn state_of_each_name_survives_other_runners_and_total_failures() {
    for seed in seeds(2) {
        let mut net = refused_without_web3(seed);
        net.assert_names(&["www.a.org 12 ?", "blog.a.org! 12 ?"]);
        assert_eq!(net.node(0).status().dns[0].failure.as_ref().unwrap().reason, REASON);
        net.set_apps(2, true);
        net.run(30_000);
        net.set_apps(1, false);
        net.run(120_000);
        net.assert_names(&["www.a.org 13 ?", "blog.a.org! 12 ?3"]);

        net.fail_runs("status 401");
        net.set_apps(1, true);
        net.run(120_000);
        net.assert_names(&["www.a.org! 13 ?2", "blog.a.org! 12 ?3"]);
        let leader = net.leader();
        net.kill(leader);
        net.start_with_chat(leader, TWO_NAMES);
        net.run(120_000);
        net.assert_names(&["www.a.org! 13 ?2", "blog.a.org! 12 ?3"]);

        net.run_ends.clear();
        net.run(120_000);
        net.assert_names(&[]);
        assert_eq!(net.node(0).status().receipts[0].published, names(0..3));
    }
}

#[test]
fn refused_name_may_have_any_server_after_a_restart_of_all_nodes() {
    let mut net = refused_without_web3(1);
    (0..3).for_each(|slot| net.kill(slot));
    (0..3).for_each(|slot| net.start_with_chat(slot, TWO_NAMES));
    net.set_apps(2, false);
    net.run(60_000);
    net.assert_names(&["www.a.org 12 ?", "blog.a.org! 12 ?3"]);
}

#[test]
fn name_that_was_never_written_may_have_any_server() {
    let mut net = Net::with_chat(1, TWO_NAMES);
    let attributes = vec![("dns-record".into(), "www.a.org".into())];
    let only_www = RunEnd::Done { changed: false, text: String::new(), attributes };
    net.run_ends = (0..3).map(|slot| (slot, only_www.clone())).collect();
    net.run(340_000);
    net.refuse_blog();
    net.set_apps(2, false);
    net.run(30_000);
    net.assert_names(&["www.a.org 12 ?", "blog.a.org!  ?123"]);
}

#[test]
fn failure_that_calls_all_names_up_to_date_confirms_none() {
    let mut net = Net::with_chat(1, TWO_NAMES);
    net.fail_runs("refused; up to date: www.a.org, blog.a.org");
    net.set_apps(2, false);
    net.run(30_000);
    net.assert_names(&["www.a.org! 123 ?", "blog.a.org! 123 ?"]);
}

#[test]
fn refused_name_is_reported_although_not_all_names_fit() {
    let many: Change = |_, settings| {
        settings.handlers[0].config = [("record".into(), "a. b. c. d. e. f. g. h. bücher.".into())].into();
    };
    let mut net = Net::with_chat(1, many);
    net.fail_runs("refused; up to date: a, b, c, d, e, f, g, xn--bcher-kva");
    net.set_apps(2, false);
    net.run(30_000);
    assert_eq!(net.name_states(0)[..2], ["h! 123 ?", "a 12 ?"]);
}

#[test]
fn notices_name_only_the_refused_name() {
    let mut net = Net::with_chat(1, TWO_NAMES);
    net.refuse_blog();
    let messages = net.messages(340);
    assert!(messages.len() == 1 && messages[0].starts_with("DNS updates fail for blog.a.org. "), "{messages:?}");
    net.set_apps(2, false);
    let down = "www is down on web3: the check failed (timed out).";
    let still = format!("{down} web3 is still in DNS (blog.a.org): the DNS update failed: {REASON}.");
    assert_eq!(net.messages(60), [still]);
    net.fail_runs("status 401");
    let messages = net.messages(200);
    let all = "DNS updates fail for www.a.org and blog.a.org. DNS is wrong: web3 is still in DNS";
    assert!(messages.len() == 1 && messages[0].starts_with(all), "{messages:?}");
}

#[test]
fn notice_does_not_call_a_server_out_that_a_refused_name_may_have() {
    let mut net = refused_without_web3(1);
    net.set_apps(2, true);
    net.messages(60);
    net.set_apps(2, false);
    let messages = net.messages(60);
    assert!(messages.len() == 1 && messages[0].contains("web3 may still be in DNS (blog.a.org)"), "{messages:?}");
}

#[test]
fn drain_succeeds_only_if_the_refused_name_cannot_have_the_node() {
    for (slot, is_out) in [(2, true), (1, false)] {
        let mut net = refused_without_web3(1);
        let (now, rules) = (net.now(), Drain { timeout: Duration::from_secs(30), wait: Some(Duration::ZERO) });
        net.node_mut(slot).drain(now, rules);
        net.flush(slot);
        net.run_until("it leaves", 60_000, |net| net.has_left(slot));
        assert_eq!(net.has_drained(slot), Some(is_out));
    }
}

#[test]
fn stop_waits_for_the_writable_name_and_not_for_the_refused_one() {
    // The receipt lacks web3 and lists web2.
    for (seed, slot) in seeds(2).into_iter().flat_map(|seed| [(seed, 2), (seed, 1)]) {
        let mut net = refused_without_web3(seed);
        net.set_apps(2, true);
        net.run(30_000);
        net.tell(slot, Input::Stop);
        assert_eq!(net.node(slot).status().state, "draining");
        net.run_until("it stops waiting", 2000, |net| net.has_drained(slot).is_some());
        assert_eq!(net.has_drained(slot), Some(false));
        net.run_until("it leaves", 5000, |net| net.has_left(slot));
        assert_eq!(net.name_states(0)[0], if slot == 2 { "www.a.org 12 ?" } else { "www.a.org 13 ?" });
    }
}
