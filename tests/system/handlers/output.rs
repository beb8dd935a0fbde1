//! A handler reads the output of an action: the permission, the limit, redaction, dry runs and recordings.

use picored::apply::{Client, ErrorKind};
use picored::handler::case::Cases;
use picored_testkit::support::{done, event, run, snapshot};

use super::local::{Scene, WITH_SECRET};

/// The fixture reads what `script` prints. `settings` are further lines of its section.
async fn reading(script: &str, is_shared: bool, settings: &str) -> Scene {
    let action = format!("command = ['/bin/sh', '-c', '{script}']\nshare_output = {is_shared}");
    Scene::new(&format!("config.output = 'a'\n{settings}\n{WITH_SECRET}\n{action}")).await
}

#[tokio::test]
async fn the_handler_gets_only_standard_output() {
    let scene = reading("seq 50000 >&2; echo lag 0", true, "").await;
    // The event log would have the text a second time if picored logged it.
    assert_eq!(done(run(&scene.loaded).await), "a said lag 0");
}

/// A script that reads the file `token` through the action whose section ends `lines`.
async fn reading_the_token(lines: &str) -> Scene {
    // picored redacts outcomes too, so the script disguises what it has read.
    let script = "import { output } from 'picored'; export default () => [...output('a')].reverse().join('');";
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("reverse.js");
    std::fs::write(&path, script).unwrap();

    Scene::of(path, &format!("{lines}\ncommand = ['/bin/cat', 'FOLDER/token']\nshare_output = true")).await
}

#[tokio::test]
async fn the_handler_never_sees_a_secret_of_a_handler_or_a_health_check() {
    const OF_CHECK: &str = "actions = ['a']
        [secrets]
        health = { file = 'FOLDER/token' }
        [[app]]
        name = 'www'
        publish = ['192.0.2.1']
        check = { http = 'http://127.0.0.1/', auth = { scheme = 'basic', user = 'u', secret = 'health' } }
        [action.a]";

    for lines in [WITH_SECRET, OF_CHECK] {
        let scene = reading_the_token(lines).await;
        assert_eq!(done(run(&scene.loaded).await), "]terces[", "{lines}");

        std::fs::write(scene.path("token"), "a-new-value-that-no-request-has-used").unwrap();
        assert_eq!(done(run(&scene.loaded).await), "]terces[", "{lines}");
    }
}

#[tokio::test]
async fn nothing_runs_unless_the_action_shares_its_output() {
    let scene = reading("touch FOLDER/ran", false, "").await;
    let end = run(&scene.loaded).await;
    assert!(end.text().contains("share_output = true in [action.a]"), "{end:?}");

    let client = Client::new(scene.path("picored.toml"), scene.path(""));
    let client = client.with_program(env!("CARGO_BIN_EXE_picored").into());
    assert_eq!(client.output(&"a".parse().unwrap(), &[]).await.unwrap_err().kind, ErrorKind::Denied);
    assert!(!scene.path("ran").exists());
}

#[tokio::test]
async fn a_failed_command_or_a_part_of_its_output_is_no_answer() {
    for (script, word, expected) in [
        ("printf %-65536s x", "done", "a said x"),
        ("printf %-65537s x", "retry", "printed more than 64 KiB"),
        ("echo 0; echo no database >&2; false", "retry", "exited with 1: no database"),
        ("echo inactive; exit 3", "retry", "exited with 3: inactive"),
    ] {
        let end = run(&reading(script, true, "").await.loaded).await;
        assert!(end.word() == word && end.text().contains(expected), "{script}: {end:?}");
    }
}

#[tokio::test]
async fn a_dry_run_neither_runs_the_command_nor_makes_an_answer_up() {
    let scene = reading("touch FOLDER/ran", true, "").await;
    let (end, recorded) = scene.loaded.dry_run(event(), snapshot()).await;
    assert!(recorded.lacks_output && end.text().contains("no output to read"), "{end:?}");
    assert!(!scene.path("ran").exists());
}

#[tokio::test]
async fn a_recorded_failure_has_the_output() {
    let scene = reading("echo lag; echo 7", true, "config.url = 'https://denied.invalid/'").await;
    let (_, _, recording) =
        scene.loaded.run_and_record_failure(event(), 1, snapshot(), Default::default(), false).await;
    let cases = Cases::parse(&recording.unwrap().to_case()).unwrap();
    assert_eq!(cases.cases[0].actions[0].output.as_deref(), Some("lag\n7"));
}
