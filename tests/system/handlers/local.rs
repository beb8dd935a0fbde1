//! Files and actions in the host: the run's clock and fence, the output of commands, preflights and test cases.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use picored::apply::Client;
use picored::handler::case::Cases;
use picored::handler::{Host, Limits, Loaded, Managed, Secrets};
use picored_core::config::Config;
use picored_core::types::event::{RunEnd, StopReason};
use picored_testkit::http::{Recorder, response};
use picored_testkit::script_engine;
use picored_testkit::support::{done, event, fixture, guest, handler, host, run, run_in, snapshot};
use picored_testkit::tcp::Listener;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The fixture `local`, or another component, as the only handler of a config.
pub(super) struct Scene {
    folder: TempDir,
    host: Host,
    pub(super) loaded: Arc<Loaded>,
}

impl Scene {
    /// `lines` continue the handler's section. `FOLDER` in them stands for a temporary folder with the file `token`.
    pub(super) async fn new(lines: &str) -> Self {
        Self::of(fixture("local"), lines).await
    }

    pub(super) async fn of(component: PathBuf, lines: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let text = format!(
            "node = {{ name = \"a\", bind = \"127.0.0.1:1\" }}\ncluster = {{ name = \"c\" }}\n[[handler]]\n\
             name = \"tested\"\nsource = \"file:{}\"\n{}",
            component.display(),
            lines.replace("FOLDER", folder.path().to_str().unwrap())
        );
        let (path, config) = (folder.path().join("picored.toml"), Config::parse(&text).unwrap());
        fs::write(&path, text).unwrap();
        fs::write(folder.path().join("token"), "s3cr3t-t0ken-0123456789").unwrap();
        let is_script = component.extension().is_some_and(|extension| extension == "js");
        let host = if is_script { script_engine::host(Limits::default()) } else { host(Limits::default()) };
        host.replace_secrets(Secrets::read_for_daemon(&config, &config.handlers).unwrap());
        let client = Client::new(path, folder.path().to_owned()).with_program(env!("CARGO_BIN_EXE_picored").into());
        host.replace_managed(Managed::of(&config, client));
        let loaded = host.load(&config.handlers[0]).await.unwrap();
        Self { folder, host, loaded }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

/// Runs an action that outlasts the handler's timeout, then a request. Returns the end and whether the request arrived.
async fn after_long_action(run_on: &str, sleep_ms: u32) -> (RunEnd, bool) {
    let server = Listener::new();
    let url = server.origin();
    let scene = Scene::new(&format!(
        "run_on = \"{run_on}\"\ntimeout = \"2s\"\nactions = [\"slow\"]\n\
         config = {{ action = \"slow\", url = \"{url}/\", sleep_ms = {sleep_ms} }}\n\
         http = [{{ allow = \"{url}\", methods = [\"GET\"], allow_private = [\"127.0.0.1/32\"] }}]\n\
         [action.slow]\ncommand = [\"/bin/sleep\", \"2.5\"]"
    ))
    .await;
    let mut has_arrived = false;
    let serve = async {
        let mut stream = server.connection().await;
        has_arrived = stream.read(&mut [0; 1024]).await.unwrap() > 0;
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        std::future::pending().await
    };
    let end = tokio::select! {
        end = run(&scene.loaded) => end,
        end = serve => end,
    };
    (end, has_arrived)
}

#[tokio::test]
async fn an_action_may_outlast_the_timeout_but_the_guest_and_the_fence_may_not() {
    let (own, sleeping, for_cluster) =
        tokio::join!(after_long_action("every", 0), after_long_action("every", 3_600_000), after_long_action("one", 0));
    assert_eq!((done(own.0).as_str(), own.1), ("ran slow, fetched 204", true));
    assert!(matches!(sleeping, (RunEnd::Stopped(StopReason::Timeout, _), true)), "{sleeping:?}");
    assert!(matches!(for_cluster, (RunEnd::Stopped(StopReason::Fenced, _), false)), "{for_cluster:?}");
    assert!(for_cluster.0.text().contains("raise `timeout`"), "{for_cluster:?}");
}

#[tokio::test]
async fn a_throttled_run_is_repeated_only_if_it_has_run_no_action() {
    let (api, folder) = (Recorder::start(|_| response(503, "", "")), tempfile::tempdir().unwrap());
    let (url, path) = (api.origin(), folder.path().join("script.js"));
    for (call, word) in [("run('a', [])", "done"), ("", "retry")] {
        let script = format!(
            "import {{ run }} from 'picored';
             export default async () => {{ {call}; await fetch('{url}', {{ method: 'POST' }}); }}"
        );
        fs::write(&path, script).unwrap();
        let lines = format!(
            "actions = ['a']\nhttp = [{{ allow = '{url}', methods = ['POST'], allow_private = ['127.0.0.1/32'] }}]\n\
             [action.a]\ncommand = ['/bin/true']"
        );
        let scene = Scene::of(path.clone(), &lines).await;
        let end = run(&scene.loaded).await;
        assert_eq!(end.word(), word, "{end:?}");
    }
}

#[tokio::test]
async fn a_runner_without_the_leader_starts_no_action() {
    for (run_on, may_act) in [("one", false), ("every", true)] {
        let scene = Scene::new(&format!(
            "run_on = \"{run_on}\"\nactions = [\"a\"]\nconfig.action = \"a\"\n\
             [action.a]\ncommand = [\"/bin/touch\", \"FOLDER/ran\"]"
        ))
        .await;
        scene.host.may_act_until(Duration::ZERO);
        let end = run(&scene.loaded).await;
        let expected = if may_act { "done" } else { "fenced" };
        assert_eq!((end.word(), scene.path("ran").exists()), (expected, may_act), "{end:?}");
    }
}

#[tokio::test]
async fn the_output_of_a_command_is_reported_once_printable_and_redacted() {
    let scene = Scene::new(
        r#"actions = ["a"]
        config.action = "a"
        http = [{ allow = "https://api.example.org", methods = ["GET"], auth = { scheme = "bearer", secret = "t" } }]
        [secrets]
        t = { file = "FOLDER/token" }
        [action.a]
        command = ["/bin/sh", "-c", 'seq 2000; printf "\033[2J"; cat FOLDER/token; test ! -e FOLDER/fail']"#,
    )
    .await;
    let worked = run(&scene.loaded).await;
    fs::write(scene.path("fail"), "").unwrap();
    let failed = run(&scene.loaded).await;
    for (end, word, start) in [(worked, "done", "ran a; action `a`: "), (failed, "retry", "action `a`: failed: ")] {
        let text = end.text();
        assert!(end.word() == word && text.starts_with(start) && text.ends_with("[2J[secret]"), "{end:?}");
        assert!(text.matches("[secret]").count() == 1 && !text.contains(char::is_control), "{end:?}");
    }
}

pub(super) const WITH_SECRET: &str = r#"actions = ["a"]
    http = [{ allow = "https://api.example.org", auth = { scheme = "bearer", secret = "t" } }]
    [secrets]
    t = { file = "FOLDER/token" }
    [action.a]"#;

#[tokio::test]
async fn output_that_is_cut_inside_a_secret_shows_none_of_it() {
    for (rest, expected) in [("echo; seq 1000 1815", "...1000"), ("printf %4080s x", "too long to show")] {
        let command = format!("command = [\"/bin/sh\", \"-c\", \"cat FOLDER/token; {rest}; false\"]");
        let end = run(&Scene::new(&format!("config.action = \"a\"\n{WITH_SECRET}\n{command}")).await.loaded).await;
        assert!(end.text().contains(expected) && !end.text().contains("456789"), "{end:?}");
    }
}

#[tokio::test]
async fn errors_do_not_confirm_a_guess_at_a_secret() {
    let script = r#"import { put, run } from "picored";
        const reason = (call) => { try { call(); } catch (error) { return error.val; } };
        const guess = "s3cr3t-t0ken-0123456789";
        const calls = [() => put(guess, ""), () => run("a", [`${guess} !`]), () => run("a", [guess])];
        export default () => calls.map((call) => reason(call).includes("[secret]")).join();"#;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("guess.js");
    fs::write(&path, script).unwrap();
    let action = "command = [\"/bin/sh\", \"-c\", \"echo no $0; false\"]\narguments = [\"{word}\"]";
    let scene = Scene::of(path, &format!("{WITH_SECRET}\n{action}")).await;
    let text = done(run(&scene.loaded).await);
    assert!(text.starts_with("false,false,false") && text.ends_with("no [secret]"), "{text}");
}

#[tokio::test]
async fn only_a_live_run_writes_or_runs_anything() {
    let scene = Scene::new(
        r#"files = ["list"]
        actions = ["a"]
        config.action = "a"
        [file.list]
        path = "FOLDER/list"
        lines = ["server {endpoint};"]
        [action.a]
        command = ["/bin/touch", "FOLDER/ran"]"#,
    )
    .await;
    assert_eq!(scene.loaded.preflight(event(), snapshot()).await, None);
    let (end, recorded) = scene.loaded.dry_run(event(), snapshot()).await;
    assert_eq!((done(end).as_str(), recorded.calls.len()), ("put list, ran a", 2));
    assert!(!scene.path("list").exists() && !scene.path("ran").exists());
    done(run(&scene.loaded).await);
    assert_eq!(fs::read_to_string(scene.path("list")).unwrap(), "server 192.0.2.1:80;\n");
    assert!(scene.path("ran").exists());
}

#[tokio::test]
async fn a_file_may_keep_a_line_about_an_unknown_server_but_not_gain_one() {
    for (present, expected) in
        [("", Some("line 2")), ("198.51.100.7\n", Some("line 3")), ("198.51.100.7\n198.51.100.8\n", None)]
    {
        let scene = Scene::new(
            r#"files = ["list"]
            config.text = "192.0.2.1\n198.51.100.7\n198.51.100.8\n"
            [file.list]
            path = "FOLDER/list"
            lines = ["{ip}"]"#,
        )
        .await;
        fs::write(scene.path("list"), present).unwrap();
        let end = run(&scene.loaded).await;
        assert!(end.text().contains(expected.unwrap_or("put list")), "{end:?}");
        assert_eq!(fs::read_to_string(scene.path("list")).unwrap() == present, expected.is_some());
    }
}

#[tokio::test]
async fn writes_that_the_check_rejects_do_not_count_towards_the_limit() {
    let scene = Scene::of(
        guest("template"),
        r#"files = ["list"]
        config.template = "{{ members | join(' ') }}"
        [file.list]
        path = "FOLDER/list"
        any_text = true
        check = ["/bin/grep", "-v", "web6", "FOLDER/list"]"#,
    )
    .await;
    let wanted: Vec<_> = (1..=6).map(|host| format!("192.0.2.{host}")).collect();
    let cases = Cases::parse(&format!("[[case]]\nname = \"x\"\nwanted = {wanted:?}\nexpect.retry = \"\"")).unwrap();
    let end = run_in(&scene.loaded, Arc::new(cases.cases[0].snapshot())).await;
    assert_eq!(fs::read_to_string(scene.path("list")).ok().as_deref(), Some("web1 web2 web3 web4 web5\n"), "{end:?}");
}

#[tokio::test]
async fn a_case_names_each_difference_in_files_and_actions() {
    let loaded = host(Limits::default()).load(&handler(fixture("local"))).await.unwrap();
    let deploy = "config = { action = \"deploy\", arguments = \"v2\" }";
    for (lines, expected) in [
        ("file = [{ name = \"a\", text = \"server *:81;\" }]".to_owned(), "file 1, line 1: \"server 192.0.2.1:80;\""),
        ("file = [{ name = \"a\", lines = [\"x\"] }]".to_owned(), "file 1: shape: line 1"),
        ("file = [{ name = \"a\" }, { name = \"a\" }]".to_owned(), "file 2: nothing"),
        ("files = [\"a\"]".to_owned(), "file 1: a"),
        (format!("{deploy}\naction = [{{ name = \"other\" }}]"), "action 1: deploy"),
        (format!("{deploy}\naction = [{{ name = \"deploy\", arguments = [] }}]"), "action 1, arguments: [\"v2\"]"),
        (format!("{deploy}\naction = [{{ name = \"deploy\", shapes = [\"{{number}}\"] }}]"), "action 1: shape: "),
    ] {
        let text = format!("[[case]]\nname = \"x\"\nwanted = [\"192.0.2.1\"]\nexpect.done = \"changed\"\n{lines}");
        let differences = loaded.test(&Cases::parse(&text).unwrap().cases[0]).await;
        let first = differences.first().map(|it| format!("{}: {}", it.place, it.found)).unwrap_or_default();
        assert!(first.starts_with(expected), "{lines}\n{differences:?}");
    }
}

#[tokio::test]
async fn a_case_grants_no_file_that_describe_does_not_ask_for() {
    let loaded = host(Limits::default()).load(&handler(fixture("inject"))).await.unwrap();
    let text = "[[case]]\nname = \"x\"\nconfig.endpoint = \"192.0.2.1:80\"\nexpect.done = \"changed\"\n\
                file = [{ name = \"backends\" }]";
    let differences = loaded.test(&Cases::parse(text).unwrap().cases[0]).await;
    assert_eq!(differences[0].found, "backends, which `describe` does not ask for");
}

#[tokio::test]
async fn a_rolling_action_without_a_turn_ends_the_run_as_busy_whatever_the_guest_returns() {
    // `local` fails with the error, and `inject` ignores all errors.
    for (guest, rolling, expected) in [("local", true, "busy"), ("inject", true, "busy"), ("inject", false, "done")] {
        let lines = format!(
            r#"actions = ["deploy"]
            config = {{ action = "deploy", arguments = "v1", endpoint = "192.0.2.1:80" }}
            [action.deploy]
            command = ["/bin/sh", "-c", "touch FOLDER/ran"]
            arguments = ["{{word}}"]
            rolling = {rolling}"#
        );
        let scene = Scene::of(fixture(guest), &lines).await;
        let end = run(&scene.loaded).await;
        let is_busy = matches!(end, RunEnd::Stopped(StopReason::Busy, _));
        let found = (if is_busy { "busy" } else { end.word() }, scene.path("ran").exists());
        assert_eq!(found, (expected, !rolling), "{guest}: {end:?}");
    }
}

#[tokio::test]
async fn test_message_by_an_action_is_not_called_sent() {
    let scene = Scene::new(
        "actions = [\"mail\"]\nconfig = { action = \"mail\" }\n[action.mail]\ncommand = [\"/bin/touch\", \"FOLDER/sent\"]",
    )
    .await;
    let end = scene.loaded.test_notice(event(), snapshot()).await;
    assert!(matches!(&end, RunEnd::Permanent(why) if why.contains("a test skips those")), "{end:?}");
    assert!(!scene.path("sent").exists());

    done(run(&scene.loaded).await);
    assert!(scene.path("sent").exists());
}
