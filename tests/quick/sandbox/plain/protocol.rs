//! The protocol of `docs/languages/other.md`, and the host's features through it.

use std::sync::Arc;
use std::time::Duration;

use picored::handler::Limits;
use picored::handler::case::Cases;
use picored_core::config::Handler;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_testkit::http::{Recorder, response};
use picored_testkit::support::{done, event, grant, run, run_fixture, snapshot};
use serde_json::json;

use super::{FAIL_WITH_LINE, Program, READ_TO_END, assert_stopped, line};

fn granting(server: &Recorder, program: &Program) -> Handler {
    Handler { http: vec![grant(&server.origin(), &["POST"], &["/"], &["127.0.0.1/32"])], ..program.section() }
}

#[tokio::test]
async fn input_has_the_event_the_config_and_the_published_sets() {
    let program = Program::new("", FAIL_WITH_LINE);
    let section = Handler { config: [("ttl".into(), "60".into())].into(), ..program.section() };
    let expected = json!({
        "event": {
            "id": "event-1", "kind": "app-down", "app": "web", "member": "b", "time": "2023-11-14T22:13:20.123Z",
            "attempt": 1, "attributes": {},
        },
        "config": { "ttl": "60" },
        "node": "a",
        "members": [
            { "name": "a", "status": "alive", "addresses": ["127.0.0.1"], "tags": {} },
            { "name": "b", "status": "down", "addresses": ["127.0.0.2"], "tags": {} },
        ],
        "apps": { "web": {
            "revision": "r1", "claimed": ["192.0.2.1", "2001:db8::2"],
            "endpoints": [{ "member": "a", "address": "192.0.2.1", "port": 80, "tags": {} }],
        }},
        "instances": { "web": [
            { "member": "a", "health": "healthy", "published": true, "since": "2023-11-14T22:13:20.123Z", "reason": null, "tags": {} },
            { "member": "b", "health": "unreachable", "published": false, "since": "2023-11-14T22:13:20.123Z", "reason": null, "tags": {} },
        ]},
        "values": {},
    });
    assert_eq!(line(&run(&program.load(section).await).await), expected);
}

#[tokio::test]
async fn environment_has_the_main_fields_and_nothing_else() {
    let steps = "(drop (call $environ_sizes (i32.const 8) (i32.const 12)))
                 (drop (call $environ (i32.const 256) (i32.const 1024)))
                 (call $write (i32.const 1) (i32.load (i32.const 12)))";
    let program = Program::new("", steps);
    let section = Handler { config: [("api-url".into(), "x".into())].into(), ..program.section() };
    let expected =
        ["EVENT=app-down", "APP=web", "MEMBER=b", "MESSAGE=", "NODE=a", "ADDRESSES=192.0.2.1", "CONFIG_API_URL=x"];
    assert_eq!(done(run(&program.load(section).await).await), expected.map(|it| format!("PICORED_{it}\\0")).concat());

    let (loaded, mut one_app) = (program.load(program.section()).await, snapshot());
    Arc::make_mut(&mut one_app).apps.remove("none");
    for (snapshot, has_addresses) in [(one_app, true), (snapshot(), false)] {
        let (end, _) = loaded.dry_run(Event { app: None, ..event() }, snapshot).await;
        assert_eq!(end.text().contains("PICORED_ADDRESSES=192.0.2.1"), has_addresses, "{end:?}");
    }
}

#[tokio::test]
async fn failed_call_fails_the_run_unless_its_answer_was_read() {
    let server = Recorder::start(|_| response(500, "", ""));
    let call = format!("{}\n", json!({ "http": { "method": "POST", "url": server.origin() } }));
    let end_of = async |steps: &str| {
        let program = Program::new(&call, steps);
        run(&program.load(granting(&server, &program)).await).await
    };
    for steps in ["PRINT", &format!("{READ_TO_END} PRINT")] {
        assert_eq!(end_of(steps).await, RunEnd::Retry("the call in line 1 of its output failed: status 500".into()));
    }
    done(end_of(&format!("PRINT {READ_TO_END}")).await);
}

#[tokio::test]
async fn call_behind_text_fails_the_run_unless_it_is_also_made() {
    let server = Recorder::start(|_| response(200, "", ""));
    let [call, other] =
        ["a", "b"].map(|body| json!({ "http": { "method": "POST", "url": server.origin(), "body": body } }));
    let end_of = async |output: &str| {
        let program = Program::new(output, "PRINT");
        run(&program.load(granting(&server, &program)).await).await
    };
    for output in
        [format!("sending... {call}\n"), format!("\u{feff}{call} ok"), format!("to {{chat}}: {call}\n{other}\n")]
    {
        let end = end_of(&output).await;
        assert!(
            matches!(&end, RunEnd::Permanent(text) if text.contains("line 1 of its output was not made")),
            "{end:?}"
        );
    }
    assert_eq!(server.seen().len(), 1, "text is never executed");
    let spaced = call.to_string().replace("\":", "\": ");
    for output in
        [format!("sending {spaced}\n{call}\n"), format!("{call}\nsent {call}\n"), "got {\"http\": 200}\n".into()]
    {
        done(end_of(&output).await);
    }
}

#[tokio::test]
async fn success_without_the_write_of_a_file_is_marked_as_stale() {
    // The config has no such file, so the write fails.
    for (output, stale) in [("{\"file\": {\"name\": \"list\", \"text\": \"\"}}\n", Some("true")), ("\n", None)] {
        let program = Program::new(output, &format!("PRINT {READ_TO_END}"));
        let end = run(&program.load(Handler { files: vec!["list".parse().unwrap()], ..program.section() }).await).await;
        assert_eq!((end.word(), end.attribute("stale")), ("done", stale), "{end:?}");
    }
}

#[tokio::test]
async fn write_is_marked_unless_the_result_says_whether_it_changed_anything() {
    let server = Recorder::start(|_| response(200, "", ""));
    let unchanged = r#"{"result": {"changed": false}}"#;
    for (method, result, wrote) in [("POST", "", Some("true")), ("GET", "", None), ("POST", unchanged, None)] {
        let call = json!({ "http": { "method": method, "url": server.origin() } });
        let program = Program::new(&format!("{call}\n{result}"), "PRINT");
        let http = vec![grant(&server.origin(), &[method], &["/"], &["127.0.0.1/32"])];
        let end = run(&program.load(Handler { http, ..program.section() }).await).await;
        assert_eq!((end.word(), end.attribute("wrote")), ("done", wrote), "{method} {result}");
    }
}

#[tokio::test]
async fn exit_code_is_the_outcome() {
    let success = |changed, text: &str, attributes| RunEnd::Done { changed, text: text.into(), attributes };
    let details = r#"{"result": {"changed": true, "text": "t", "attributes": [["a", "b"]], "retry_after_ms": 5}}"#;
    for (output, code, expected) in [
        ("first\r\nlast\r\n\n", 0, success(false, "last", vec![])),
        (details, 0, success(true, "t", vec![("a".into(), "b".into())])),
        ("fine\n", 1, RunEnd::Retry("exited with code 1 after: fine".into())),
        (details, 1, RunEnd::RetryAfter(Duration::from_millis(5), "t".into())),
        (details, 78, RunEnd::Permanent("t".into())),
        (details, 2, RunEnd::Stopped(StopReason::Trap, "exited with code 2".into())),
        ("", 256, RunEnd::Stopped(StopReason::Trap, "exited with code 256".into())),
    ] {
        let steps = format!("(call $sleep (i64.const 1000)) PRINT (call $exit (i32.const {code}))");
        assert_eq!(Program::new(output, &steps).run().await, expected);
    }
}

#[tokio::test]
async fn text_is_logged_once_and_stderr_explains_a_trap() {
    let program = Program::new("a\nbc\n", "PRINT (call $write (i32.const 2) (i32.const 3)) unreachable");
    let (end, recorded) = program.load(program.section()).await.dry_run(event(), snapshot()).await;
    assert_stopped(&end, StopReason::Trap, "stderr: a\\nb");
    assert_eq!(recorded.log, ["info: a", "info: bc", "info: a"]);
}

#[tokio::test]
async fn request_is_answered_after_the_end_of_the_input() {
    let server = Recorder::start(|_| b"HTTP/1.1 404 \r\nx-a: 1\r\nx-a: 2\r\ncontent-length: 1\r\n\r\n\xff".to_vec());
    let request = json!({ "method": "POST", "url": server.origin(), "headers": { "x-b": "3" }, "body_base64": "aGk=" });
    let program = Program::calling(&json!({ "http": request }));
    let answer = line(&run(&program.load(granting(&server, &program)).await).await);
    let headers = json!({ "x-a": "1, 2", "content-length": "1" });
    assert_eq!(answer, json!({ "ok": false, "status": 404, "headers": headers, "body_base64": "/w==" }));
    let seen = server.seen().concat();
    assert!(seen.contains("x-b: 3\r\n") && seen.ends_with("\r\n\r\nhi"), "{seen}");
}

#[tokio::test]
async fn dry_run_sends_no_write_and_a_failure_is_recorded() {
    let server = Recorder::start(|_| response(500, "", "broken"));
    let program = Program::calling(&json!({ "http": { "method": "POST", "url": server.origin(), "body": "hi" } }));
    let loaded = program.load(granting(&server, &program)).await;
    let (_, recorded) = loaded.dry_run(event(), snapshot()).await;
    assert_eq!((recorded.requests[0].body.as_str(), server.seen().len()), ("hi", 0));

    let (.., recording) = loaded.run_and_record_failure(event(), 1, snapshot(), Default::default(), false).await;
    let replayed = loaded.judge(&Cases::parse(&recording.unwrap().to_case()).unwrap().cases[0]).await;
    assert!(replayed.log.concat().contains("broken") && server.seen().len() == 1, "{replayed:?}");
}

#[tokio::test]
async fn case_sees_calls_whose_answers_are_not_read() {
    let calls = r#"{"file": {"name": "list", "text": "a\n"}}
                   {"action": {"name": "deploy", "arguments": ["v2"]}}
                   {"http": {"url": "https://a.example/", "headers": null}}"#;
    let case = r#"[[case]]
        name = "all calls"
        expect = { done = "unchanged" }
        file = [{ name = "list", text = "a\n" }]
        action = [{ name = "deploy", arguments = ["v2"] }]
        http = [{ request = "GET https://a.example/" }]"#;
    let program = Program::new(calls, "PRINT");
    let loaded = program.load(program.section()).await;
    assert_eq!(loaded.test(&Cases::parse(case).unwrap().cases[0]).await, []);
    assert_eq!(loaded.test(&Cases::parse(&case.replace("v2", "v3")).unwrap().cases[0]).await.len(), 1);
}

#[tokio::test]
async fn malformed_call_names_its_line_and_its_mistake() {
    for (call, words) in [
        ("{", "EOF while parsing"),
        (r#"{"level": "info"}"#, "`level`, expected one of `http`, `file`, `action`, `output`, `result`"),
        (r#"{"http": {"url": "x", "bdy": ""}}"#, "unknown field `bdy`"),
        (r#"{"http": {"url": "x", "body": "", "body_base64": ""}}"#, "both"),
        (r#"{"http": {"url": "x", "body": {}}}"#, "encode other values first"),
        (r#"{"file": {"name": "x"}}"#, "missing field `text`"),
        (&json!({ "action": { "name": "x", "arguments": vec![""; 1025] } }).to_string(), "more than 1024 items"),
    ] {
        let end = Program::new(&format!("text\n{call}\n"), "PRINT").run().await;
        assert_stopped(&end, StopReason::Trap, "line 2 of its standard output is not a valid call: ");
        assert_stopped(&end, StopReason::Trap, words);
    }
}

#[tokio::test]
async fn component_uses_wasi_http_within_its_grants() {
    let server = Recorder::start(|_| response(200, "", ""));
    let address = server.address().to_string();
    let run = async |grants| run_fixture("plain-wasi", &[("server", &address)], grants, Limits::default()).await;
    let denied = run(vec![]).await;
    assert!(matches!(&denied, RunEnd::Retry(reason) if reason.contains("denied")), "{denied:?}");
    assert_eq!(done(run(vec![grant(&server.origin(), &["GET"], &["/"], &["127.0.0.1/32"])]).await), "status 200");
}

#[tokio::test]
async fn handler_with_a_main_function_is_not_run_as_a_program() {
    assert_eq!(done(run_fixture("with-main", &[], vec![], Limits::default()).await), "handled");
}
