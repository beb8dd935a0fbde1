//! Every node knows the members that a handler cannot publish.

use picored_core::permissions::policy::{Grant, Target};
use picored_core::types::event::RunEnd;

use crate::incidents::{Change, FLOATING};
use crate::net::{Net, names, node_name, www};

const TEXT: &str = "the provider does not know the server";
const REMEDY: &str = "add it to `servers`";

pub(crate) fn grant(method: &str) -> Vec<Grant> {
    vec![Grant::for_request(method.parse().unwrap(), &Target::canonical("https://api.example.org/ips").unwrap())]
}

const WRITER: Change = |slot, settings| {
    FLOATING(slot, settings);
    settings.handlers[0].http = grant("POST");
};

impl Net {
    /// Lets all further runs succeed and name these members as unusable.
    fn name_unusable(&mut self, slots: &[usize]) {
        let members = names(slots.iter().copied()).into_iter().chain(["no name".into(), "stranger".into()]);
        let mut attributes: Vec<_> = members.map(|name| ("unusable-member".to_owned(), name)).collect();
        attributes.extend(slots.first().map(|_| ("dns-warning".into(), REMEDY.into())));
        let end = RunEnd::Done { changed: false, text: TEXT.into(), attributes };
        self.run_ends = (0..3).map(|slot| (slot, end.clone())).collect();
    }

    /// The members that are passed over; all nodes must agree.
    fn passed_over(&self) -> Vec<String> {
        let [first, second, third] = [0, 1, 2].map(|slot| self.node(slot).passed_over(&www()));
        assert!(first == second && first == third, "{first:?} {second:?} {third:?}");
        first.iter().map(ToString::to_string).collect()
    }

    /// The published member, then the two standbys.
    fn holder_and_standbys(&self) -> [usize; 3] {
        let mut slots = [0, 1, 2];
        slots.sort_by_key(|slot| !self.record().contains(&node_name(*slot).to_string()));
        slots
    }
}

#[test]
fn unusable_standby_is_a_warning_on_every_node_until_a_run_omits_it() {
    let mut net = Net::with_chat(1, WRITER);
    let [_, standby, _] = net.holder_and_standbys();
    net.name_unusable(&[standby]);
    assert_eq!(net.messages(340), [""; 0]);
    assert_eq!(net.passed_over(), names([standby]));
    for status in (0..3).map(|slot| net.node(slot).status()) {
        let [warning] = &status.update_warnings[..] else { panic!("{:?}", status.update_warnings) };
        assert_eq!((warning.warning.as_deref(), &warning.unusable), (Some(REMEDY), &names([standby])));
        assert!(status.dns.is_empty() && status.failed_updates.is_empty() && status.receipts[0].record.is_none());
    }
    net.run_ends = (0..3).map(|slot| (slot, RunEnd::Permanent("status 401".into()))).collect();
    net.run(340_000);
    assert_eq!(net.passed_over(), names([standby]), "a failure keeps the list");
    net.name_unusable(&[]);
    net.run(340_000);
    assert!(net.passed_over().is_empty() && net.node(0).status().update_warnings.is_empty());
}

#[test]
fn unusable_successor_is_passed_over_at_a_failover() {
    let mut net = Net::with_chat(1, WRITER);
    let [holder, first, second] = net.holder_and_standbys();
    net.name_unusable(&[first]);
    net.kill(holder);
    net.run(15_000);
    for status in [first, second].map(|slot| net.node(slot).status()) {
        assert_eq!((&status.receipts[0].published, status.failed_updates.len()), (&names([second]), 0));
        assert!(status.members[first].apps[0].standby);
    }
}

#[test]
fn server_without_the_application_is_no_warning() {
    let mut net = Net::with_chat(1, WRITER);
    net.start_with(3, |settings| (settings.apps, settings.handlers) = Default::default());
    net.name_unusable(&[3]);
    net.run(340_000);
    assert_eq!(net.node(0).status().update_warnings, []);
}

#[test]
fn run_that_cannot_use_its_member_fails_and_adds_to_the_list() {
    let mut net = Net::with_chat(1, WRITER);
    let [holder, first, second] = net.holder_and_standbys();
    net.name_unusable(&[first]);
    net.set_apps(first, false);
    net.run(30_000);
    net.name_unusable(&[second]);
    net.set_apps(holder, false);
    let messages = net.messages(60);
    assert!(messages.iter().any(|it| it.starts_with("Updates fail for www") && it.ends_with(TEXT)), "{messages:?}");
    assert_eq!(net.passed_over(), names([first, second]));
    for status in (0..3).map(|slot| net.node(slot).status()) {
        assert_eq!(status.receipts[0].published, names([holder]));
        assert_eq!(status.failed_updates[0].failure.reason, TEXT);
        assert_eq!(status.update_warnings[0].warning.as_deref(), Some(REMEDY));
    }
    net.name_unusable(&[]);
    net.run(340_000);
    let status = net.node(0).status();
    assert_eq!((&status.receipts[0].published, status.failed_updates.len()), (&names([second]), 0));
}

#[test]
fn member_in_the_receipt_is_not_passed_over() {
    let mut net = Net::with_chat(1, WRITER);
    let [holder, standby, _] = net.holder_and_standbys();
    net.name_unusable(&[holder, standby]);
    net.run(340_000);
    assert_eq!(net.passed_over(), names([standby]));
}

#[test]
fn only_a_handler_that_can_write_steers_the_choice_also_on_nodes_that_lack_it() {
    let reader: Change = |slot, settings| {
        FLOATING(slot, settings);
        settings.handlers[0].http = grant("GET");
        settings.handlers.retain(|_| slot != 2);
    };
    let writer: Change = |slot, settings| {
        WRITER(slot, settings);
        settings.handlers.retain(|_| slot != 2);
    };
    for (change, count) in [(reader, 0), (writer, 1)] {
        let mut net = Net::with_chat(1, change);
        let [_, standby, _] = net.holder_and_standbys();
        net.name_unusable(&[standby]);
        net.run(340_000);
        assert_eq!(net.passed_over().len(), count);
    }
}
