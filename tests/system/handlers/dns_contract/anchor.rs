//! The contract for one server that finds a dead address in the anchor, at an API with ids.
//!
//! The anchor is our record with the smallest id, and a run edits it instead of deleting it. The failover must complete
//! even if the API refuses that edit as a duplicate, if the token may not edit, or if the run is cut off after any request.

use picored_core::types::event::RunEnd;

use super::two_writers::{others, own_addresses, zone_with};
use super::writer::{Addresses, Writers};
use super::zone::{Rules, State, Zone};
use super::{FOREIGN, Writes, differ};

const HEALTHY: &str = "192.0.2.1";
const ONE_STAYS: Addresses = &[FOREIGN, "192.0.2.2", HEALTHY];
const NONE_STAYS: Addresses = &["192.0.2.2", "192.0.2.3"];

pub(super) async fn check(writers: &Writers, writes: Writes) {
    // An API with batches has one permission for all that a batch can do.
    check_failovers(writers, matches!(writes, Writes::OneForEachName)).await;
}

pub(super) async fn check_failovers(writers: &Writers, can_forbid_edits: bool) {
    for (before, refuses_duplicates, forbids_edits, max_gap) in [
        (ONE_STAYS, false, false, 0),
        (ONE_STAYS, false, true, 0),
        // The staying record must go before the anchor can get its address.
        (ONE_STAYS, true, false, 1),
        // The second edit fails too, so the next request must add the address back.
        (ONE_STAYS, true, true, 2),
        (NONE_STAYS, true, false, 0),
        (NONE_STAYS, false, true, 0),
    ] {
        if forbids_edits && !can_forbid_edits {
            continue;
        }

        let start = zone_with(before, Rules { refuses_duplicates, forbids_edits, ..Rules::default() });
        survives_every_interruption(writers, &start, max_gap).await;
    }
}

async fn survives_every_interruption(writers: &Writers, start: &Zone, max_gap: usize) {
    let history = fails_over(writers, start, max_gap).await;

    // A run that is cut off after a request without an effect leaves one of the same zones.
    for last in (2..=history.len()).filter(|last| differ(&history[last - 2], &history[last - 1])) {
        let state = State { zone: start.clone(), last_request: Some(last), ..State::default() };
        let (end, cut) = writers.run(&[HEALTHY], state).await;
        assert!(matches!(end, RunEnd::Retry(_)), "{start:?}, cut off after request {last}: {end:?}");

        fails_over(writers, &cut.zone, max_gap).await;
    }
}

/// Checks a complete run, and returns the zone after each request. Once the name has the healthy address, it may lack
/// it after at most `max_gap` requests.
async fn fails_over(writers: &Writers, start: &Zone, max_gap: usize) -> Vec<Zone> {
    let (end, state) = writers.run(&[HEALTHY], State { zone: start.clone(), ..State::default() }).await;
    let requests: Vec<_> = state.sent.iter().map(|request| &request.text).collect();
    let place = format!("{start:?}: {end:?} after {requests:#?}");

    assert!(matches!(end, RunEnd::Done { .. }), "{place}");
    assert_eq!(own_addresses(state.zone.served()), [HEALTHY], "{place}");

    for zone in &state.history {
        assert_eq!(others(&zone.records), others(&start.records), "{place}");
        assert!(!own_addresses(&zone.records).is_empty(), "{place}");
    }

    let lacks_healthy = |zone: &&Zone| !own_addresses(&zone.records).contains(&HEALTHY);
    let gap = state.history.iter().skip_while(lacks_healthy).filter(lacks_healthy).count();
    assert!(gap <= max_gap, "the healthy address is missing after {gap} requests: {place}");
    state.history
}
