//! The figures of a simulation.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::network::Packets;
use crate::oracle::Removals;
use crate::visitors::Served;

/// The figures of one simulation.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// The seed. With it and the same settings, every figure is the same again.
    pub seed: u64,
    /// How many machines there were.
    pub nodes: usize,
    /// How long all machines together were up.
    pub node_time: Duration,
    /// How often each node called each other node down without a reason. The other node was up and reachable, or had
    /// been away for at most three seconds. Machines are numbered from 0.
    pub false_downs_of: BTreeMap<(usize, usize), u64>,
    /// How often a live node was told that it is dead, and took a new generation.
    pub renewals: u64,
    /// The times from a crash until another node called the crashed one down: one for each crash and node, ascending.
    pub detections: Vec<Duration>,
    /// The times from a crash until all others had called the crashed node down: one for each crash, ascending.
    pub detected_by_all: Vec<Duration>,
    /// How many verdicts on crashes are outstanding.
    pub undetected: u64,
    /// The times from the end of a cut until all running nodes saw each other as up: one for each cut, ascending.
    pub heals: Vec<Duration>,
    /// After how many cuts that never happened.
    pub unhealed: u64,
    /// The times from an owner's verdict on its application until all others knew: one for each change, ascending.
    pub app_changes: Vec<Duration>,
    /// How many changes were not known to all when the next one came, or at the end.
    pub unknown_app_changes: u64,
    /// How many servers were removed from DNS records, and why.
    pub removals: Removals,
    /// How many runs saw a published set with two servers in the single mode, or with a server and the fallback.
    pub illegal_sets: u64,
    /// How often the DNS record of an application became empty.
    pub empty_records: u64,
    /// How often the DNS records were judged after faults had settled, with a majority.
    pub settled_records: u64,
    /// How often one of them had only dead or unreachable servers then, although a better one ran.
    pub stranded_records: u64,
    /// How often a DNS record got back a machine that had been down for more than a minute.
    pub dead_restored: u64,
    /// How many deliveries ended more than once in one life of a node.
    pub double_outcomes: u64,
    /// How many runs of DNS handlers there were.
    pub runs: u64,
    /// How often the provider changed a DNS record.
    pub writes: u64,
    /// The longest time that a machine was in a DNS record while it was down or stood still.
    pub dead_published: Duration,
    /// The shares of the visits that were served, if there were any.
    pub served: Option<Served>,
    /// The datagrams.
    pub packets: Packets,
}

impl Report {
    /// How often a node called another one down that was up.
    pub fn false_downs(&self) -> u64 {
        self.false_downs_of.values().sum()
    }

    /// How many removals had no cause, or came from a node without a majority.
    pub const fn wrong_removals(&self) -> u64 {
        self.removals.wrong + self.removals.by_minority
    }

    /// How many bytes of UDP payload a node sent per second.
    pub fn bytes_per_node_second(&self) -> f64 {
        self.packets.bytes as f64 / self.node_time.as_secs_f64().max(f64::MIN_POSITIVE)
    }

    /// The smallest figure that is not exceeded by the given share of all, from 0 to 1. `None` if there are no figures.
    pub fn quantile(sorted: &[Duration], share: f64) -> Option<Duration> {
        let rank = (sorted.len() as f64 * share).ceil() as usize;
        sorted.get(rank.saturating_sub(1).min(sorted.len().checked_sub(1)?)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_quantile_is_a_measured_figure() {
        let sorted: Vec<_> = (1..=100).map(Duration::from_secs).collect();
        let second = |share| Report::quantile(&sorted, share).unwrap().as_secs();
        assert_eq!([0.0, 0.5, 0.99, 1.0].map(second), [1, 50, 99, 100]);
        assert_eq!(Report::quantile(&sorted[..1], 0.5), Some(Duration::from_secs(1)));
        assert_eq!(Report::quantile(&[], 0.5), None);
    }
}
