//! Counts the visits that one DNS record serves. Unlike the count of the other storms, it leaves no time out.
//!
//! Visitors come at a steady rate and try one address once. The ages of their cached records spread evenly over one TTL.

use std::collections::VecDeque;

/// In seconds.
pub(super) const TTL: u64 = 60;

#[derive(Default)]
pub(super) struct Visits {
    /// The machines of each record that is still cached, with the time of its write. The newest is first.
    records: VecDeque<(u64, Vec<usize>)>,
    /// In seconds of the whole site's traffic.
    pub(super) lost: f64,
}

impl Visits {
    /// Counts the `seconds` until `now`. An empty `record` is not written.
    pub(super) fn count(&mut self, now: u64, seconds: u64, record: &[usize], working: &[usize]) {
        if !record.is_empty() && self.records.front().is_none_or(|(_, newest)| newest != record) {
            self.records.push_front((now, record.to_vec()));
        }
        if let Some(oldest) = self.records.iter().position(|(written, _)| written + TTL <= now) {
            self.records.truncate(oldest + 1);
        }

        let mut with_newer = 0.0;
        for (index, (written, machines)) in self.records.iter().enumerate() {
            let is_oldest = index + 1 == self.records.len();
            let with_this_or_newer = if is_oldest { 1.0 } else { (now - written) as f64 / TTL as f64 };
            let failing = machines.iter().filter(|it| !working.contains(it)).count() as f64 / machines.len() as f64;

            self.lost += seconds as f64 * (with_this_or_newer - with_newer) * failing;
            with_newer = with_this_or_newer;
        }
    }
}

#[test]
fn an_instant_removal_of_one_of_two_servers_loses_a_quarter_of_a_ttl() {
    let mut visits = Visits::default();
    visits.count(0, 1, &[0, 1], &[0, 1]);
    for now in 1..200 {
        visits.count(now, 1, &[0], &[0]);
    }

    assert_eq!(visits.lost.round(), 15.0);
}
