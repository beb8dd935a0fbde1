//! Plain WASI programs. Most are modules that consist of a few steps, in WebAssembly's text format.

mod description;
mod hostile;
mod protocol;

use std::sync::Arc;

use picored::handler::{Host, Limits, Loaded};
use picored_core::config::Handler;
use picored_core::types::event::{Event, EventKind, RunEnd, StopReason};
use picored_testkit::support::{event, handler, host_in, run, snapshot};
use tempfile::TempDir;

/// The functions that steps can call. Address 0 has an iovec, 8 and 12 results, and 1024 a buffer.
const LIBRARY: &str = r#"
    (import "wasi_snapshot_preview1" "fd_read" (func $fd_read (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "environ_sizes_get" (func $environ_sizes (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "environ_get" (func $environ (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_prestat_get" (func $preopened (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
    (memory (export "memory") 64)
    (table 0 funcref)
    (func $write (param $descriptor i32) (param $length i32)
        (i32.store (i32.const 0) (i32.const 1024))
        (i32.store (i32.const 4) (local.get $length))
        (drop (call $fd_write (local.get $descriptor) (i32.const 0) (i32.const 1) (i32.const 8))))
    (func $read (result i32)
        (i32.store (i32.const 0) (i32.const 1024))
        (i32.store (i32.const 4) (i32.const 60000))
        (drop (call $fd_read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
        (i32.load (i32.const 8)))
    (func $sleep (param $nanoseconds i64)
        (i32.store (i32.const 80) (i32.const 1))
        (i64.store (i32.const 88) (local.get $nanoseconds))
        (drop (call $poll (i32.const 64) (i32.const 128) (i32.const 1) (i32.const 8))))
    (func $grow (param $pages i32)
        (if (i32.lt_s (memory.grow (local.get $pages)) (i32.const 0)) (then (call $exit (i32.const 1)))))
"#;

const READ_TO_END: &str = "(loop (br_if 0 (call $read)))";
/// Fails with the next line of stdin as the reason.
const FAIL_WITH_LINE: &str = "(call $write (i32.const 2) (call $read)) (call $exit (i32.const 1))";

/// A module in a file, with a cache of its own.
struct Program(TempDir);

impl Program {
    /// In `steps`, `PRINT` writes `text` to stdout.
    fn new(text: &str, steps: &str) -> Self {
        let (data, length): (String, _) = (text.bytes().map(|byte| format!("\\{byte:02x}")).collect(), text.len());
        let print = format!(
            "(memory.init $text (i32.const 1024) (i32.const 0) (i32.const {length}))
             (call $write (i32.const 1) (i32.const {length}))"
        );
        let steps = steps.replace("PRINT", &print);
        Self::of(&format!(r#"{LIBRARY} (data $text "{data}") (func $main (export "_start") {steps})"#))
    }

    fn of(fields: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("plain.wasm"), wat::parse_str(format!("(module {fields})")).unwrap())
            .unwrap();
        Self(folder)
    }

    /// Makes one call, and fails with its answer.
    fn calling(call: &serde_json::Value) -> Self {
        Self::new(&format!("{call}\n"), &format!("{READ_TO_END} PRINT {FAIL_WITH_LINE}"))
    }

    fn section(&self) -> Handler {
        handler(self.0.path().join("plain.wasm"))
    }

    fn host(&self, limits: Limits) -> Host {
        host_in(&self.0.path().join("cache"), limits)
    }

    /// With so much CPU time that any other limit is reached first.
    async fn load(&self, section: Handler) -> Arc<Loaded> {
        let limits = Limits { cpu: std::time::Duration::from_secs(60), ..Limits::default() };
        self.host(limits).load(&section).await.unwrap()
    }

    async fn run(&self) -> RunEnd {
        run(&self.load(self.section()).await).await
    }
}

/// The line with which a program has failed.
#[track_caller]
fn line(end: &RunEnd) -> serde_json::Value {
    serde_json::from_str(end.text()).unwrap_or_else(|_| panic!("{end:?}"))
}

#[track_caller]
fn assert_stopped(end: &RunEnd, expected: StopReason, words: &str) {
    let is_expected = matches!(end, RunEnd::Stopped(reason, text) if *reason == expected && text.contains(words));
    assert!(is_expected, "expected {expected} with {words:?}: {end:?}");
}

#[tokio::test]
async fn crash_is_a_defect_only_if_it_happens_on_every_event_and_no_real_run_has_succeeded() {
    // The id is in the first line, so a long one makes that line longer than any other.
    let crash_if_long = "(if (i32.gt_u (call $read) (i32.const 5000)) (then unreachable))";
    let fail_if_long = "(call $exit (i32.gt_u (call $read) (i32.const 5000)))";
    let scene = |length| (Event { id: "x".repeat(length), ..event() }, snapshot());
    for (steps, lengths, is_defect) in [
        (crash_if_long, [5000, 5000], true),
        (crash_if_long, [5000, 1], false),
        (fail_if_long, [5000, 5000], true),
        (fail_if_long, [5000, 1], false),
        ("PRINT (call $exit (i32.const 1))", [1, 1], false),
    ] {
        let program = Program::new(r#"{"http": {"method": "POST", "url": "https://chat.example/"}}"#, steps);
        let (loaded, scenes) = (program.load(program.section()).await, lengths.map(scene));
        loaded.find_defect(&scenes).await;
        assert_eq!(loaded.defect().is_some(), is_defect, "{steps} {lengths:?}");
        let other = Event { kind: EventKind::MemberLeft, ..event() };
        loaded.run_and_record_failure(other, 1, snapshot(), Default::default(), false).await;
        assert_eq!(loaded.defect(), None);
        loaded.find_defect(&scenes).await;
        assert_eq!(loaded.defect(), None);
    }
}

#[tokio::test]
async fn reason_is_the_last_error_that_is_not_indented() {
    for (printed, reason) in [
        ("first\nSyntaxError: no\n    at <cmdline>:3:17\n\n", "SyntaxError: no"),
        ("Traceback:\n\tline 1\nNameError: c\n", "NameError: c"),
        (" first\n second\n", "second"),
    ] {
        let fail =
            format!("PRINT (call $write (i32.const 2) (i32.const {})) (call $exit (i32.const 1))", printed.len());
        assert_eq!(Program::new(printed, &fail).run().await.text().trim(), reason);
    }
}
