//! Scripts that take what they were not given. Each is stopped with a named reason, even if it catches every error.

use std::time::Duration;

use picored::handler::Limits;
use picored_core::config::Handler;
use picored_core::types::event::{RunEnd, StopReason};
use picored_testkit::needs::had_no_stall;
use picored_testkit::script_engine;
use picored_testkit::server::Server;
use picored_testkit::support::{done, grant, handler, run};

use super::hostile::short;
use super::script::load;

/// Runs `body` as the handler's function, in a section that `configure` has changed.
async fn run_with(limits: Limits, body: &str, configure: impl FnOnce(Handler) -> Handler) -> RunEnd {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("hostile.js");
    let script = format!("import {{ storage }} from 'picored';\nexport default async function () {{ {body} }}");
    std::fs::write(&path, script).unwrap();
    run(&script_engine::host(limits).load(&configure(handler(path))).await.unwrap()).await
}

async fn assert_stopped(limits: Limits, body: &str, expected: StopReason) {
    let end = run_with(limits, body, |handler| handler).await;
    assert!(matches!(end, RunEnd::Stopped(reason, _) if reason == expected), "{body}: {end:?}");
}

#[tokio::test]
async fn endless_computation_ends_at_the_cpu_limit() {
    for body in [
        "for (;;) try { for (;;); } catch {}",
        "for (;;) await null;",
        "await new Promise(() => { const again = () => queueMicrotask(again); again(); });",
        "/^(a+)+$/.test('a'.repeat(64) + '!');",
    ] {
        assert_stopped(short(), body, StopReason::Cpu).await;
    }
}

#[tokio::test]
async fn endless_timers_end_at_the_timeout() {
    for body in ["await new Promise(() => setInterval(() => {}, 10));", "await new Promise((f) => setTimeout(f, 1e9));"]
    {
        let timeout = Duration::from_millis(200);
        let end = run_with(Limits::default(), body, |handler| Handler { timeout, ..handler }).await;
        if had_no_stall(&end) {
            assert!(matches!(end, RunEnd::Stopped(StopReason::Timeout, _)), "{body}: {end:?}");
        }
    }
}

#[tokio::test]
async fn memory_bombs_end_at_the_memory_limit() {
    for body in [
        "const all = []; for (;;) try { all.push(new Uint8Array(1 << 20)); } catch {}",
        "let list; for (;;) list = { list };",
        "for (;;) setTimeout(() => {}, 1000, new Uint8Array(1 << 16));",
    ] {
        let limits = Limits { memory_bytes: 16 << 20, cpu: Duration::from_secs(60), ..Limits::default() };
        assert_stopped(limits, body, StopReason::Memory).await;
    }
}

#[tokio::test]
async fn deep_recursion_fails_the_run() {
    for body in [
        "const deeper = () => 1 + deeper(); deeper();",
        "JSON.parse('['.repeat(1e6));",
        "let nested = []; for (let i = 0; i < 1e5; i++) nested = [nested]; JSON.stringify(nested);",
        "(0, eval)('('.repeat(1e6));",
    ] {
        // The engine notices most overflows itself, and throws.
        match run_with(Limits::default(), body, |handler| handler).await {
            RunEnd::Stopped(StopReason::Stack, _) => {}
            RunEnd::Retry(text) if text.contains("stack") => {}
            other => panic!("{body}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn floods_of_log_lines_and_keys_end_at_their_limits() {
    assert_stopped(short(), "for (;;) try { console.log('flood'); } catch {}", StopReason::Cpu).await;
    let keys = "for (let i = 0; ; i++) try { storage.set(`${i}`, 'x'); } catch {}";
    assert_stopped(Limits::default(), keys, StopReason::Limit).await;
}

#[tokio::test]
async fn flood_of_requests_reaches_the_server_only_up_to_the_limit() {
    let server = Server::start("").await;
    let origin = server.origin();
    let body = format!(
        "const all = await Promise.allSettled(Array.from({{ length: 150 }}, () => fetch('{origin}/')));
         return `${{all.filter((it) => it.status === 'fulfilled').length}} answers`;"
    );
    let http = vec![grant(&origin, &["GET"], &["/"], &["127.0.0.1/32"])];
    let limits = Limits { cpu: Duration::from_secs(60), ..Limits::default() };
    let end = run_with(limits, &body, |handler| Handler { http, ..handler }).await;
    assert_eq!((done(end).as_str(), server.seen().len()), ("100 answers", 100));
}

#[tokio::test]
async fn hostile_top_level_code_is_stopped_at_load_and_harms_no_other_script() {
    let host = script_engine::host(short());
    let good = load(&host, "good.js", "export default () => `${globalThis.mark}`").await.unwrap();
    let error = load(&host, "bad.js", "globalThis.mark = 1; for (;;);").await.err().unwrap();
    assert!(error.ends_with("its top-level code was stopped: used more than 300ms of CPU time"), "{error}");
    assert_eq!(done(run(&good).await), "undefined");
}
