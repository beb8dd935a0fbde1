//! How fast membership works: the timings of each profile, and the config of foca that follows from them.
//!
//! Numbers only. [`Membership`](super::Membership) reads them again when the size of the cluster changes.

use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use foca::PeriodicParams;

use crate::config::Profile;

/// Every update is sent at least this often. Foca's own formula gives 1 for two nodes, so one lost datagram would lose
/// the update.
pub(super) const MIN_TRANSMISSIONS: u8 = 10;
/// A down member is forgotten after this time.
pub const FORGET_AFTER: Duration = Duration::from_secs(72 * 3600);
/// Foca's list keeps it a day longer. All nodes must first hear that it is forgotten, or those that learnt of its death
/// later would report it again.
const LIST_FOR: Duration = Duration::from_secs(96 * 3600);
/// If it cannot be forgotten then, the next attempt is this much later.
pub(super) const FORGET_LATER: Duration = Duration::from_secs(3600);

/// The timings of one profile.
pub(super) struct Timing {
    pub(super) probe_period: Duration,
    pub(super) probe_rtt: Duration,
    pub(super) suspicion_multiplier: f64,
    pub(super) gossip_period: Duration,
    pub(super) gossip_members: usize,
}

pub(super) const fn timing(profile: Profile) -> Timing {
    match profile {
        Profile::Lan => Timing {
            probe_period: Duration::from_secs(1),
            probe_rtt: Duration::from_millis(500),
            suspicion_multiplier: 3.5,
            gossip_period: Duration::from_millis(200),
            gossip_members: 3,
        },
        Profile::Wan => Timing {
            probe_period: Duration::from_secs(5),
            probe_rtt: Duration::from_secs(3),
            suspicion_multiplier: 6.0,
            gossip_period: Duration::from_millis(500),
            gossip_members: 4,
        },
        Profile::Local => Timing {
            probe_period: Duration::from_millis(500),
            probe_rtt: Duration::from_millis(200),
            suspicion_multiplier: 4.0,
            gossip_period: Duration::from_millis(100),
            gossip_members: 3,
        },
        Profile::Fast => Timing {
            probe_period: Duration::from_millis(350),
            probe_rtt: Duration::from_millis(150),
            suspicion_multiplier: 4.5,
            gossip_period: Duration::from_millis(100),
            gossip_members: 3,
        },
    }
}

/// How long a suspect that others suspect as well has to refute, in a cluster of `nodes`. Up to ten nodes it is
/// `multiplier` probe periods. Larger clusters add a quarter of what memberlist adds (`log10 n`), because here a
/// suspect is told directly and answers directly.
pub(super) fn suspicion(timing: &Timing, nodes: usize) -> Duration {
    let size = f64::max(1.0, libm::log10(nodes.max(1) as f64));
    timing.probe_period.mul_f64(timing.suspicion_multiplier * (3.0 + size) / 4.0)
}

pub(super) fn config(timing: &Timing, nodes: usize, max_packet: usize) -> foca::Config {
    let log = 4.0 * libm::log10((nodes + 1) as f64);
    let transmissions = (log as u8).max(MIN_TRANSMISSIONS);
    foca::Config {
        probe_period: timing.probe_period,
        probe_rtt: timing.probe_rtt,
        num_indirect_probes: NonZeroUsize::new(3).expect("not zero"),
        max_transmissions: NonZeroU8::new(transmissions).expect("not zero"),
        suspect_to_down_after: suspicion(timing, nodes),
        remove_down_after: Some(LIST_FOR),
        max_packet_size: NonZeroUsize::new(max_packet).expect("an envelope leaves room"),
        notify_down_members: true,
        // Foca answers each announce with its whole member list. The node itself announces, and only where it helps.
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        periodic_gossip: Some(PeriodicParams {
            frequency: timing.gossip_period,
            num_members: NonZeroUsize::new(timing.gossip_members).expect("not zero"),
        }),
    }
}
