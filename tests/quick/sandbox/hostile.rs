//! Guests that take what they were not given. Each ends with its named reason, and other work goes on meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use picored::handler::{Limits, Loaded};
use picored_core::types::event::{RunEnd, StopReason};
use picored_testkit::needs::had_no_stall;
use picored_testkit::support::{configured, done, event, fixture, handler, host, run, run_fixture, snapshot};
use picored_testkit::wait::{found, until};

/// A runtime like the daemon's: one thread for everything.
macro_rules! one_thread {
    ($(async fn $name:ident() $body:block)*) => {
        $(#[tokio::test(flavor = "current_thread")]
        async fn $name() $body)*
    };
}

/// Runs it beside a task that wakes every millisecond, and counts how often it got to.
async fn beside(loaded: &Arc<Loaded>) -> (RunEnd, u64) {
    let count = Arc::new(AtomicU64::new(0));
    let counter = count.clone();
    let other = tokio::spawn(async move {
        let mut interval = tokio::time::interval(Duration::from_millis(1));
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            interval.tick().await;
            counter.fetch_add(1, Ordering::Relaxed);
        }
    });
    let end = run(loaded).await;
    other.abort();
    (end, count.load(Ordering::Relaxed))
}

#[track_caller]
fn stopped(end: &RunEnd, wanted: StopReason, words: &str) {
    match end {
        RunEnd::Stopped(reason, text) => {
            assert_eq!(*reason, wanted, "{text}");
            assert!(text.contains(words), "{text:?} should speak of {words:?}");
        }
        other => panic!("should have been stopped for {wanted}: {other:?}"),
    }
}

/// Little CPU time, so that the tests do not wait long.
pub(super) fn short() -> Limits {
    Limits { cpu: Duration::from_millis(300), ..Limits::default() }
}

/// Enough CPU time that the thread which interrupts guests gets its turn on a busy machine.
fn one_second() -> Limits {
    Limits { cpu: Duration::from_secs(1), ..Limits::default() }
}

/// Runs a fixture that takes its behaviour from the number of the attempt.
async fn attempt(name: &str, number: u32, limits: Limits) -> RunEnd {
    let loaded = host(limits).load(&handler(fixture(name))).await.unwrap();
    until("every run ends", String::new, loaded.run(event(), number, snapshot())).await
}

/// So much CPU time that another limit is reached first, also in a debug build.
fn patient(memory_bytes: usize) -> Limits {
    Limits { cpu: Duration::from_secs(60), memory_bytes, ..Limits::default() }
}

one_thread! {
    async fn a_guest_cannot_catch_its_stop() {
        assert_eq!(done(attempt("exceptions", 8, patient(2 << 20)).await), "caught");
        for (number, limits, reason, words) in [
            (1, short(), StopReason::Cpu, "CPU time"),
            (2, short(), StopReason::Cpu, "CPU time"),
            (3, patient(2 << 20), StopReason::Memory, "the limit is 2097152"),
            (4, patient(2 << 20), StopReason::Stack, "stack"),
            (5, short(), StopReason::Cpu, "CPU time"),
            (6, patient(2 << 20), StopReason::Memory, "the limit is 2097152"),
            (7, patient(2 << 20), StopReason::Trap, "exception"),
        ] {
            stopped(&attempt("exceptions", number, limits).await, reason, words);
        }
    }

    async fn garbage_collected_objects_are_bounded() {
        for (number, limits, reason, words) in [
            (1, patient(64 << 20), StopReason::Memory, "the limit is 67108864"),
            (2, patient(64 << 20), StopReason::Memory, "the limit is 67108864"),
            (3, patient(64 << 20), StopReason::Trap, "too large"),
            (4, short(), StopReason::Cpu, "CPU time"),
            (5, patient(64 << 20), StopReason::Stack, "stack"),
        ] {
            stopped(&attempt("gc", number, limits).await, reason, words);
        }
    }

    async fn the_gc_heap_and_linear_memory_share_one_limit() {
        assert_eq!(done(attempt("gc", 6, patient(64 << 20)).await), "done");
        stopped(&attempt("gc", 7, patient(64 << 20)).await, StopReason::Memory, "the limit is 67108864");
    }

    async fn garbage_does_not_count_against_the_limit() {
        assert_eq!(done(attempt("gc", 8, patient(4 << 20)).await), "done");
    }

    async fn an_endless_loop_ends_at_its_cpu_time() {
        let loaded = host(one_second()).load(&handler(fixture("spin"))).await.unwrap();
        let (end, other) = beside(&loaded).await;
        stopped(&end, StopReason::Cpu, "1s of CPU time");
        assert!(other >= 10, "other work ran {other} times");
    }

    async fn an_endless_loop_ends_at_its_deadline_too() {
        let limited = picored_core::config::Handler {
            timeout: Duration::from_secs(1),
            ..handler(fixture("spin"))
        };
        let loaded = host(Limits { cpu: Duration::from_secs(60), ..Limits::default() }).load(&limited).await.unwrap();
        let (end, other) = beside(&loaded).await;
        if had_no_stall(&end) {
            stopped(&end, StopReason::Timeout, "1s: if the provider is slow, raise `timeout`");
            assert!(other >= 3, "other work ran {other} times");
        }
    }

    async fn a_guest_that_sleeps_ends_at_its_deadline_and_uses_no_cpu_time() {
        let limited = picored_core::config::Handler {
            timeout: Duration::from_secs(2),
            ..handler(fixture("sleep"))
        };
        let loaded = host(short()).load(&limited).await.unwrap();
        let (end, other) = beside(&loaded).await;
        if had_no_stall(&end) {
            stopped(&end, StopReason::Timeout, "2s");
            assert!(other >= 10, "other work ran {other} times");
        }
    }

    async fn a_guest_that_asks_the_host_over_and_over_pays_with_cpu_time() {
        let loaded = host(one_second()).load(&configured("sleep", &[("how", "poll")], vec![])).await.unwrap();
        let (end, other) = beside(&loaded).await;
        stopped(&end, StopReason::Cpu, "CPU time");
        assert!(other >= 10, "other work ran {other} times");
    }

    async fn memory_is_bounded() {
        let loaded = host(Limits::default()).load(&handler(fixture("bomb-memory"))).await.unwrap();
        stopped(&beside(&loaded).await.0, StopReason::Memory, "bytes of memory; the limit is 67108864");
    }

    async fn tables_are_bounded() {
        let loaded = host(Limits::default()).load(&handler(fixture("bomb-table"))).await.unwrap();
        stopped(&beside(&loaded).await.0, StopReason::Memory, "table");
    }

    async fn deep_recursion_runs_out_of_stack() {
        stopped(&run_fixture("recurse", &[], vec![], Limits::default()).await, StopReason::Stack, "stack");
    }

    async fn handles_are_bounded() {
        stopped(&run_fixture("bomb-handles", &[], vec![], Limits::default()).await, StopReason::Limit, "");
        let few = Limits { component_handles: 100, ..Limits::default() };
        stopped(&run_fixture("bomb-handles", &[], vec![], few).await, StopReason::Limit, "handle limit");
        let few = Limits { resources: 100, ..Limits::default() };
        stopped(&run_fixture("bomb-handles", &[], vec![], few).await, StopReason::Limit, "resources");
    }

    async fn what_one_call_hands_over_is_bounded() {
        for to in ["log", "url", "body", "headers", "key", "value", "text", "attributes", "reason"] {
            let end = run_fixture("bomb-string", &[("to", to)], vec![], Limits::default()).await;
            stopped(&end, StopReason::Limit, "hostcall");
        }
    }

    async fn a_long_text_within_the_bounds_is_cut() {
        let saying = async |bytes| {
            run_fixture("bomb-string", &[("to", "text"), ("bytes", bytes)], vec![], Limits::default()).await
        };
        let text = done(saying("65536").await);
        assert!(text.len() < 2000 && text.ends_with('…'), "{}", text.len());
        stopped(&saying("65537").await, StopReason::Limit, "a text of 65537 bytes");
    }

    async fn log_lines_beyond_the_limit_are_dropped_and_counted() {
        let section = configured("flood-log", &[("lines", "1000"), ("bytes", "1000")], vec![]);
        let loaded = host(Limits::default()).load(&section).await.unwrap();
        let (end, recorded) = loaded.dry_run(event(), snapshot()).await;
        assert_eq!(done(end), "logged 1000 lines");

        let kept = recorded.log.iter().filter(|line| line.starts_with("info: xxx")).count();
        assert!((55..65).contains(&kept), "{kept}");
        assert_eq!(recorded.log.last(), Some(&format!("info: a run may log 64 KiB; dropped lines: {}", 1000 - kept)));
    }

    async fn a_flood_of_log_lines_ends_at_the_cpu_limit() {
        let flood = configured("flood-log", &[("lines", "4000000000")], vec![]);
        let (end, turns) = beside(&host(one_second()).load(&flood).await.unwrap()).await;
        stopped(&end, StopReason::Cpu, "CPU time");
        assert!(turns > 1, "other work goes on");
    }

    async fn a_flood_of_keys_ends_the_run_and_leaves_nothing() {
        let flood = configured("flood-keyvalue", &[("bytes", "0")], vec![]);
        let loaded = host(Limits::default()).load(&flood).await.unwrap();
        for _ in 0..2 {
            stopped(&run(&loaded).await, StopReason::Limit, "key-value bytes than the 65536");
        }
        let little = &[("keys", "3"), ("bytes", "100")];
        assert_eq!(done(run_fixture("flood-keyvalue", little, vec![], Limits::default()).await), "wrote 3 keys");
    }

    async fn a_trap_comes_with_what_the_guest_said_last() {
        let end = run_fixture("trap", &[], vec![], Limits::default()).await;
        stopped(&end, StopReason::Trap, "unreachable");
        stopped(&end, StopReason::Trap, "told to trap by event-1");
    }

    async fn after_a_hostile_run_the_next_one_works() {
        let host = host(short());
        let good = host.load(&handler(fixture("ok"))).await.unwrap();
        for name in ["spin", "bomb-memory", "recurse", "trap"] {
            let bad = host.load(&handler(fixture(name))).await.unwrap();
            let (bad, good) = tokio::join!(run(&bad), run(&good));
            assert!(matches!(bad, RunEnd::Stopped(..)), "{name}: {bad:?}");
            assert_eq!(done(good), "done");
        }
    }

    async fn a_run_that_is_dropped_is_over() {
        let loaded = host(Limits { cpu: Duration::from_secs(60), ..Limits::default() });
        let loaded = loaded.load(&handler(fixture("spin"))).await.unwrap();
        let dropped = tokio::time::timeout(Duration::from_millis(50), run(&loaded)).await;
        assert!(dropped.is_err());
        // Its hold on the code goes with it.
        let freed = found(async || (!loaded.is_mapped()).then_some(()));
        until("a dropped run lets go of the code", String::new, freed).await;
    }
}
