//! Components that were built for other versions than this host's: they run where they can, and are told what to change
//! where they cannot.

use std::fs;
use std::path::Path;

use picored::handler::Limits;
use picored_core::config::Handler;
use picored_core::types::event::{RunEnd, StopReason};
use picored_testkit::support::{configured, done, event, fixture, handler, host, run, snapshot};
use tempfile::TempDir;

/// A copy of `component` in which `old` stands as `new`. Both have one length, so that it stays well formed.
fn renamed(directory: &TempDir, component: &Path, names: &[(&str, &str)]) -> Handler {
    let mut bytes = fs::read(component).unwrap();
    for (old, new) in names {
        assert_eq!(old.len(), new.len());
        let places: Vec<_> =
            bytes.windows(old.len()).enumerate().filter(|(_, found)| *found == old.as_bytes()).map(|it| it.0).collect();
        assert!(!places.is_empty(), "{old}");
        for place in places {
            bytes[place..place + new.len()].copy_from_slice(new.as_bytes());
        }
    }
    let path = directory.path().join("renamed.wasm");
    fs::write(&path, bytes).unwrap();
    handler(path)
}

#[tokio::test]
async fn a_handler_for_a_newer_contract_runs() {
    let directory = TempDir::new().unwrap();
    let newer = [("guest@0.1.4", "guest@0.1.9"), ("cluster@0.1.4", "cluster@0.1.9")];
    let renamed = renamed(&directory, &fixture("echo"), &newer);
    let said = done(run(&host(Limits::default()).load(&renamed).await.unwrap()).await);
    assert!(said.contains("cluster.web.revision=r1"), "{said}");
}

#[tokio::test]
async fn other_drafts_of_an_interface_are_served() {
    let directory = TempDir::new().unwrap();
    for draft in ["wasi:config/store@0.2.0-rc.2", "wasi:config/runtime@0.2.0-d1"] {
        let names = [("wasi:config/store@0.2.0-rc.1", draft)];
        let renamed = renamed(&directory, &fixture("echo"), &names);
        let asked = Handler { config: configured("echo", &[("a", "1")], vec![]).config, ..renamed };
        let said = done(run(&host(Limits::default()).load(&asked).await.unwrap()).await);
        assert!(said.contains("config.a=1"), "{draft}: {said}");
    }
    let names = [("wasi:keyvalue/store@0.2.0-draft", "wasi:keyvalue/store@0.2.0-newer")];
    let counting = host(Limits::default()).load(&renamed(&directory, &fixture("state"), &names)).await.unwrap();
    assert_eq!(done(run(&counting).await), "run 1");
    assert_eq!(done(run(&counting).await), "run 2");
    let names = [("wasi:logging/logging@0.1.0-draft", "wasi:logging/logging@0.1.0-newer")];
    let renamed = renamed(&directory, &fixture("flood-log"), &names);
    let little = Handler { config: configured("flood-log", &[("lines", "10")], vec![]).config, ..renamed };
    assert_eq!(done(run(&host(Limits::default()).load(&little).await.unwrap()).await), "logged 10 lines");
}

#[tokio::test]
async fn only_a_call_of_a_newer_function_fails() {
    let loaded = host(Limits::default()).load(&handler(fixture("newer"))).await.unwrap();
    assert_eq!(done(loaded.run(event(), 1, snapshot()).await), "done");
    for (attempt, reason, words) in [
        (2, StopReason::Trap, "called later of picored:handler/cluster@0.1.5, which this picored"),
        // A list whose items take no memory in the host is paid for all the same.
        (3, StopReason::Limit, "fuel"),
    ] {
        match loaded.run(event(), attempt, snapshot()).await {
            RunEnd::Stopped(found, text) => assert!(found == reason && text.contains(words), "{found}: {text}"),
            other => panic!("attempt {attempt}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn a_call_through_an_extensible_type_works() {
    let end = run(&host(Limits::default()).load(&handler(fixture("open-type"))).await.unwrap()).await;
    assert!(matches!(&end, RunEnd::Stopped(StopReason::Trap, text) if text.contains("unreachable")), "{end:?}");
}

#[tokio::test]
async fn a_component_that_cannot_run_is_told_what_to_change() {
    let directory = TempDir::new().unwrap();
    let refusal = async |handler: &Handler| match host(Limits::default()).load(handler).await {
        Ok(_) => panic!("this cannot run here"),
        Err(error) => error,
    };
    for (old, new, words) in [
        ("cluster@0.1.4", "cluster@0.2.0", "picored:handler/cluster@0.2.0, which handlers do not have: build it with"),
        ("wasi:cli/exit@0.2.", "wasi:cli/exit@0.3.", "which handlers do not have: build it for WASI 0.2"),
        ("wasi:cli/exit@0.2.", "wasi:cli/exit@0.3.", "without the crates `wasip3` and `spin-sdk`"),
        ("wasi:config/store@", "wasi:confic/store@", "which handlers do not have: leave it out"),
        ("guest@0.1.4", "guest@0.2.0", "it exports picored:handler/guest@0.2.0; build it with the wit folder"),
    ] {
        let said = refusal(&renamed(&directory, &fixture("echo"), &[(old, new)])).await.to_string();
        assert!(said.contains(words), "{said}");
    }
}
