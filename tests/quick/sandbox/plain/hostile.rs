//! Programs that take what they were not given. They are stopped or denied as components are.

use std::time::Duration;

use picored::handler::Limits;
use picored::handler::case::Cases;
use picored_core::config::Handler;
use picored_core::permissions::policy::AuthScheme;
use picored_core::types::event::StopReason;
use picored_testkit::http::{Recorder, response};
use picored_testkit::needs::had_no_stall;
use picored_testkit::support::{done, grant, host_with_secret, run, run_fixture};
use serde_json::json;

use super::{Program, assert_stopped, line};

#[tokio::test]
async fn floods_and_bombs_end_at_their_limits() {
    use StopReason::{Limit, Memory, Stack};
    let (endless, unread) = ("{".repeat(4096), "{\"file\": {\"name\": \"a\", \"text\": \"\"}}\n");
    for (text, steps, reason, words) in [
        (endless.as_str(), "(loop PRINT (br 0))", Limit, "bytes in one line of output than the 2097152"),
        (unread, "(loop PRINT (br 0))", Limit, "bytes of unread answers"),
        ("", "(loop (call $write (i32.const 2) (i32.const 4096)) (br 0))", Limit, "bytes in one line of output"),
        ("", "(call $write (i32.const 1) (i32.const 3000000))", Limit, "bytes in one write"),
        ("", "(drop (call $random (i32.const 0) (i32.const 3000000)))", Limit, "exceeds limit"),
        ("", "(drop (call $poll (i32.const 0) (i32.const 0) (i32.const 5000) (i32.const 0)))", Limit, "resources"),
        ("", "(loop (call $grow (i32.const 16)) (br 0))", Memory, "the limit is 67108864"),
        ("", "(drop (table.grow (ref.null func) (i32.const 1000000))) unreachable", Memory, "table"),
        ("", "(call $main)", Stack, "stack"),
    ] {
        assert_stopped(&Program::new(text, steps).run().await, reason, words);
    }
    assert_stopped(&run_fixture("plain-wasi", &[], vec![], Limits::default()).await, Limit, "one line of output");
}

#[tokio::test]
async fn much_text_does_not_fail_a_run() {
    let steps = "PRINT ".repeat(20);
    assert_eq!(done(Program::new(&"a line\n".repeat(500), &steps).run().await), "a line");
    assert!(done(Program::new(&"x".repeat(4096), &steps).run().await).ends_with("x…"));
}

#[tokio::test]
async fn endless_work_ends_at_the_cpu_limit() {
    for program in [
        Program::new("", "(loop (br 0))"),
        Program::new(&"\n".repeat(10_000), "(loop PRINT (br 0))"),
        Program::new("", "(loop (drop (call $read)) (br 0))"),
        Program::new(&"{\"result\": {}}\n".repeat(1000), "(loop PRINT (br 0))"),
        Program::of(r#"(func $spin (export "_start") (loop (br 0))) (start $spin)"#),
    ] {
        let host = program.host(Limits { cpu: Duration::from_millis(200), ..Limits::default() });
        assert_stopped(&run(&host.load(&program.section()).await.unwrap()).await, StopReason::Cpu, "CPU time");
    }
}

#[tokio::test]
async fn sleep_ends_at_the_timeout() {
    let program = Program::new("", "(call $sleep (i64.const 3600000000000))");
    let section = Handler { timeout: Duration::from_millis(200), ..program.section() };
    let end = run(&program.load(section).await).await;
    if had_no_stall(&end) {
        assert_stopped(&end, StopReason::Timeout, "200ms");
    }
}

#[tokio::test]
async fn nothing_is_reachable_without_a_grant() {
    let server = Recorder::start(|_| response(200, "", ""));
    for call in [
        json!({ "http": { "url": server.origin() } }),
        json!({ "file": { "name": "list", "text": "" } }),
        json!({ "action": { "name": "deploy" } }),
    ] {
        assert_eq!(line(&Program::calling(&call).run().await)["error"], "denied", "{call}");
    }
    assert!(server.seen().is_empty());
    // The first directory would be descriptor 3, and 8 is `EBADF`.
    let directory = Program::new("", "(call $exit (call $preopened (i32.const 3) (i32.const 8)))");
    assert_stopped(&directory.run().await, StopReason::Trap, "exited with code 8");
}

#[tokio::test]
async fn reflected_secret_does_not_reach_the_program() {
    const SECRET: &str = "s3cr3t-t0ken-0123456789";
    // A binary body arrives in Base64, so the test does not depend on the redaction of the program's own output.
    let server = Recorder::start(|_| [b"HTTP/1.1 200 \r\n\r\n\xff", SECRET.as_bytes()].concat());
    let program = Program::calling(&json!({ "http": { "url": server.origin() } }));
    let section =
        Handler { http: vec![grant(&server.origin(), &["GET"], &["/"], &["127.0.0.1/32"])], ..program.section() };
    let (host, section) = host_with_secret(SECRET, AuthScheme::Bearer, section);
    let answer = line(&run(&host.load(&section).await.unwrap()).await);
    let body =
        base64::Engine::decode(&base64::engine::general_purpose::STANDARD, answer["body_base64"].as_str().unwrap());
    assert!(server.seen()[0].contains(SECRET) && !String::from_utf8_lossy(&body.unwrap()).contains(SECRET), "{answer}");
}

#[tokio::test]
async fn foreign_imports_and_oversized_instances_are_refused_at_load() {
    for (fields, words) in [
        (r#"(import "env" "abort" (func))"#.to_owned(), "imports abort from `env`"),
        (r#"(import "wasi_snapshot_preview1" "sock_open" (func))"#.to_owned(), "sock_open"),
        ("(global i32 (i32.const 0))".repeat(70_000), "too many imports, globals"),
        ("(memory 1 1 shared)".to_owned(), "threads"),
    ] {
        let program = Program::of(&format!(r#"{fields} (func (export "_start"))"#));
        let error = program.host(Limits::default()).load(&program.section()).await.err().unwrap().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[tokio::test]
async fn unfit_module_is_refused_before_its_code_is_compiled() {
    // The compiler would refuse this function, which returns nothing.
    let program = Program::of(r#"(import "gojs" "debug" (func)) (func (export "run") (result i32))"#);
    let error = program.host(Limits::default()).load(&program.section()).await.err().unwrap().to_string();
    assert!(
        error.contains("does not fit this host: it imports debug from `gojs`") && error.contains("GOOS"),
        "{error}"
    );
}

#[tokio::test]
async fn memory_limit_is_raised_only_within_the_budget() {
    let parse = |limit| {
        Handler::parse_section(&format!("[[handler]]\nname = 'a'\nsource = 'builtin:a'\nmemory_limit = '{limit}'"))
    };
    for invalid in ["89MiB", "63MiB", "1GiB", "96"] {
        assert!(parse(invalid).unwrap_err().to_string().contains(r#"write "64MiB" to "88MiB""#));
    }
    // 86 MiB in all.
    let program = Program::new("", "(call $grow (i32.const 1312))");
    let raised = Handler { memory_limit: parse("88MiB").unwrap().memory_limit, ..program.section() };
    done(run(&program.load(raised.clone()).await).await);
    let publisher = Handler { publishes: Some(true), ..raised };
    assert_stopped(&run(&program.load(publisher).await).await, StopReason::Memory, "the limit is 83886080");

    let usual = program.load(program.section()).await;
    assert_stopped(&run(&usual).await, StopReason::Memory, "the limit is 67108864 (see `memory_limit`)");
    let cases = Cases::parse("[[case]]\nname = 'a'\nmemory_limit = '88MiB'\nexpect.done = 'unchanged'").unwrap();
    assert_eq!(usual.test(&cases.cases[0]).await, []);
}
