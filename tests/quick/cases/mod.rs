//! Case files: valid ones, and the place of each mistake.

mod cluster;

use std::time::Duration;

use picored::handler::case::{Cases, NetworkError};
use picored_core::types::event::{EventKind, RunEnd, StopReason};

/// Reads a case with these lines after its name.
fn case(lines: &str) -> picored::handler::case::Case {
    let text = format!("[config]\na = \"1\"\nb = 2\n[[case]]\nname = \"x\"\n{lines}\n");
    Cases::parse(&text).unwrap_or_else(|errors| panic!("{text}\n{errors}")).cases.remove(0)
}

#[test]
fn missing_values_have_sensible_defaults() {
    let case = case("expect = { done = \"unchanged\" }");
    assert_eq!((case.event.kind, case.event.app.as_ref().unwrap().as_str()), (EventKind::Reconcile, "www"));
    assert_eq!(case.config, [("a".into(), "1".into()), ("b".into(), "2".into())].into());
    assert_eq!(case.end, Some(RunEnd::Done { changed: false, text: "*".into(), attributes: Vec::new() }));
    assert_eq!((&case.state_after, case.http.len()), (&None, 0));
    assert_eq!(case.event().time.rfc3339(), "2026-01-31T12:00:00.000Z");
}

#[test]
fn the_example_in_the_docs_is_valid() {
    let page = include_str!("../../../docs/cases.md");
    let (_, rest) = page.split_once("```toml\n[config]").unwrap();
    let cases = Cases::parse(&format!("[config]{}", rest.split("```").next().unwrap())).unwrap();
    assert_eq!(cases.cases[0].http.len(), 2);
}

#[test]
fn a_request_has_its_answer() {
    let case = case(
        "config = { b = 3 }\nexpect = { retry = \"busy*\" }\n[[case.http]]\nrequest = \"GET http://A:80/x?y{b}\"\nstatus = 429\n\
         headers = { Retry-After = \"7\" }\nbody = \"no\"\n[[case.http]]\nrequest = \"PATCH http://a/x\"\nsends = \"{}\"\n\
         error = \"too-large\"\ndelay = \"2s\"",
    );
    assert_eq!(case.config["b"], "3");
    let [first, second] = &case.http[..] else { panic!("{:?}", case.http) };
    assert_eq!((first.target.to_string().as_str(), &first.body), ("http://a:80/x?y3", &None));
    let reply = first.answer.reply.as_ref().unwrap();
    assert_eq!((reply.status, &reply.headers[..]), (429, &[("retry-after".into(), "7".into())][..]));
    assert_eq!(second.answer.reply, Err(NetworkError::TooLarge));
    assert_eq!((second.answer.delay, second.body.as_deref()), (Duration::from_secs(2), Some("{}")));
}

#[test]
fn every_end_can_be_expected() {
    for (expect, end) in [
        ("done = \"changed\", text = \"t\"", RunEnd::Done { changed: true, text: "t".into(), attributes: Vec::new() }),
        ("retry = \"r\"", RunEnd::Retry("r".into())),
        ("permanent = \"p\"", RunEnd::Permanent("p".into())),
        ("retry-after = \"1m\"", RunEnd::RetryAfter(Duration::from_secs(60), "*".into())),
        ("stopped = \"trap\", text = \"*x\"", RunEnd::Stopped(StopReason::Trap, "*x".into())),
    ] {
        assert_eq!(case(&format!("expect = {{ {expect} }}")).end, Some(end));
    }
}

#[test]
fn the_snapshot_follows_the_case() {
    let case = case(
        "event = { kind = \"member-down\", app = \"shop\", member = \"web3\" }\nwanted = [\"192.0.2.2\", \"192.0.2.1\"]\n\
         claimed = [\"192.0.2.1\", \"192.0.2.3\"]\napps = [\"db\"]\nexpect = { retry = \"\" }",
    );
    let snapshot = case.snapshot();
    let members: Vec<_> =
        snapshot.members.iter().map(|it| format!("{} {} {}", it.name, it.address, it.state)).collect();
    assert_eq!(members, ["web1 192.0.2.2 alive", "web2 192.0.2.1 alive", "web3 192.0.2.3 down"]);
    let endpoints =
        |app: &str| snapshot.apps[app].endpoints.iter().map(|it| it.address.to_string()).collect::<Vec<_>>();
    assert_eq!(endpoints("shop"), ["192.0.2.2", "192.0.2.1"]);
    assert_eq!((endpoints("db").len(), snapshot.apps.len(), snapshot.apps["shop"].claimed.len()), (0, 2, 3));
}

#[test]
fn the_event_has_the_attributes_of_the_case() {
    let case = case("event = { kind = \"reconcile\", attributes = { cause = \"values\" } }\nexpect = { retry = \"\" }");
    assert_eq!(case.event().attributes, [("cause".to_owned(), "values".to_owned())]);
}

#[test]
fn each_mistake_has_its_place_and_a_remedy() {
    const HEAD: &str = "[[case]]\nname = \"x\"\n";
    const GOOD: &str = "expect = { done = \"changed\" }\n";
    let http = |lines: &str| format!("{HEAD}{GOOD}[[case.http]]\n{lines}");
    let expect = |inside: &str| format!("{HEAD}expect = {{ {inside} }}");
    for (text, place, message) in [
        (String::new(), (1, 1), "there is no [[case]]"),
        ("cases = []".into(), (1, 1), "`cases` is not a key of the case file"),
        (format!("[[case]]\n{GOOD}"), (1, 1), "[[case]] has no `name`"),
        (HEAD.into(), (1, 1), "[[case]] has no `expect`"),
        (format!("{HEAD}{GOOD}{HEAD}{GOOD}"), (5, 8), "two cases have the name `x`"),
        (format!("{HEAD}{GOOD}wanted = [\"a\"]"), (4, 11), "`wanted` has no IP address in \"a\""),
        (format!("{HEAD}{GOOD}wanted = [\"::1\", \"::1\"]"), (4, 18), "`wanted` has ::1 twice"),
        (format!("{HEAD}{GOOD}event = {{ kind = \"app-gone\" }}"), (4, 18), "there is no `kind` \"app-gone\""),
        (format!("{HEAD}{GOOD}state = {{ a = [] }}"), (4, 15), "`a` takes a single value, not a list"),
        (format!("{HEAD}{GOOD}[[case.dns]]\nrequest = \"GET a\""), (5, 11), "`request` is not a DNS call"),
        (format!("{HEAD}{GOOD}[[case.dns]]\nrequest = \"QUERY a\"\nrecords = [\"A ::1\"]"), (6, 12), "TTL TYPE VALUE"),
        (format!("{HEAD}{GOOD}[[case.dns]]\nrequest = \"QUERY a\"\nchanges = []"), (6, 11), "has no effect here"),
        (format!("{HEAD}{GOOD}grants = [\"dns a\"]"), (4, 11), "is not SERVER ZONE NAME"),
        (http("status = 200"), (4, 1), "[[case.http]] has no `request`"),
        (http("request = \"GET\""), (5, 11), "`request` is not METHOD URL: \"GET\""),
        (http("request = \"GET {api}/\""), (5, 11), "`request` has {api}, for which the config has no value"),
        (http("request = \"get http://a\""), (5, 11), "methods are case-sensitive"),
        (http("request = \"GET a\""), (5, 11), "it does not start with http://"),
        (http("request = \"GET http://a\"\nstatus = 100"), (6, 10), "`status` is out of range"),
        (http("request = \"GET http://a\"\nerror = \"invalid\""), (6, 9), "there is no `error` \"invalid\""),
        (http("request = \"GET http://a\"\nreason = \"b\""), (6, 10), "no effect without `error`"),
        (http("request = \"GET http://a\"\nbody = \"\"\nbody_file = \"b\""), (7, 13), "cannot both be set"),
        (http("request = \"GET http://a\"\nbody.hex = \"abc\""), (6, 12), "`hex` is not hexadecimal"),
        (http("request = \"GET http://a\"\nheaders = [[\"a\"]]"), (6, 12), "an entry of `headers` is no pair"),
        (format!("{HEAD}{GOOD}event = {{ kind = \"app-up\", time = \"noon\" }}"), (4, 35), "`time` is not a time"),
        (format!("{HEAD}{GOOD}cluster.node = \"a\""), (4, 16), "`a` is not a member"),
        (format!("{HEAD}{GOOD}port = 1\ncluster.node = \"a\""), (4, 8), "so `port` cannot be set as well"),
        (http("request = \"GET http://a\"\nerror = \"tls\"\nbody = \"\""), (6, 9), "so `body` cannot be set"),
        (http("request = \"GET http://a\"\ndelay = 2"), (6, 9), "`delay` is a number without a unit"),
        (format!("{HEAD}{GOOD}port = 65536"), (4, 8), "`port` is out of range"),
        (format!("{HEAD}{GOOD}servers = {{ web2 = {{}} }}"), (4, 13), "this case has no server `web2`"),
        (format!("{HEAD}{GOOD}values = {{ a = \"-x\" }}"), (4, 16), "the value `a` is not valid"),
        (format!("{HEAD}{GOOD}[[case.file]]\ntext = \"\""), (4, 1), "[[case.file]] has no `name`"),
        (format!("{HEAD}{GOOD}[[case.file]]\nname = \"a\"\nlines = [\"{{ipp}}\"]"), (6, 10), "unknown placeholder"),
        (format!("{HEAD}{GOOD}[[case.action]]\nname = \"a\"\nerror = \"tls\""), (6, 9), "there is no `error` \"tls\""),
        (format!("{HEAD}{GOOD}[[case.action]]\nname = \"a\"\nreason = \"b\""), (6, 10), "no effect without `error`"),
        (expect(""), (3, 10), "does not say how the run ends"),
        (expect("done = \"changed\", retry = \"\""), (3, 10), "has `done` and `retry`"),
        (expect("done = \"yes\""), (3, 19), "there is no `done` \"yes\""),
        (expect("retry = true"), (3, 20), "`retry` takes text, not true or false"),
        (expect("permanent = \"a\", text = \"b\""), (3, 36), "`permanent` already has the text"),
        (expect("stopped = \"fenced\""), (3, 22), "there is no `stopped` \"fenced\""),
    ] {
        let Err(errors) = Cases::parse(&text) else { panic!("taken:\n{text}") };
        let [error] = errors.iter().collect::<Vec<_>>()[..] else { panic!("{text}\n{errors}") };
        assert_eq!((error.line, error.column), place, "{text}\n{error}");
        assert!(error.message.contains(message) && !error.help.is_empty(), "{text}\n{error}");
    }
}

#[test]
fn case_has_lists_like_a_config() {
    let text = "config.a = [1]\n[[case]]\nname = \"x\"\nconfig.b = [2]\nexpect.retry = \"\"";
    let config = Cases::parse(text).unwrap().cases.remove(0).config;
    assert_eq!(config.values().collect::<Vec<_>>(), [r#"["1"]"#, r#"["2"]"#]);
}
