//! The CPU priority and the order of compilations, with a compiler that only records its calls.

use std::fs;
use std::path::Path;

use picored::handler::{Host, Limits};
use picored_core::config::Handler;
use picored_testkit::executable::write_script;
use picored_testkit::support::{fixture, handler, host, host_with};
use picored_testkit::wait;
use rustix::process::getpriority_process;
use tempfile::TempDir;

/// A host whose compiler records the last character of its input and its nice value, and then fails. If the file `hang`
/// exists, the compiler removes it and hangs instead.
fn recording_host(directory: &Path) -> Host {
    let script = format!(
        "#!/bin/sh\ncd '{}'\nmark=$(tail -c 1)\nrm hang 2> /dev/null && then='sleep 600'\n\
         echo \"$mark $(nice)\" >> calls\nexec ${{then:-false}}\n",
        directory.display()
    );
    write_script(&directory.join("compiler"), &script);
    host_with(&directory.join("cache"), &directory.join("compiler"), [1; 32], Limits::default())
}

/// A handler whose component is empty but for a custom section named `mark`.
fn marked(directory: &Path, mark: u8) -> Handler {
    let path = directory.join(format!("{mark}.wasm"));
    fs::write(&path, [b"\0asm\x0d\0\x01\0".as_slice(), &[0, 2, 1, mark]].concat()).unwrap();
    handler(path)
}

fn calls(directory: &Path) -> String {
    fs::read_to_string(directory.join("calls")).unwrap_or_default()
}

#[tokio::test]
async fn only_a_replacement_is_compiled_at_the_lowest_priority() {
    let running = host(Limits::default()).load(&handler(fixture("ok"))).await.unwrap();
    let directory = TempDir::new().unwrap();
    let (path, own) = (directory.path(), getpriority_process(None).unwrap());
    let host = recording_host(path);
    assert!(host.load(&marked(path, b'a')).await.is_err());
    assert!(host.load_after(&marked(path, b'b'), Some(running.clone())).await.is_err());
    assert!(host.in_foreground().load_after(&marked(path, b'c'), Some(running)).await.is_err());
    assert_eq!(calls(path), format!("a {own}\nb 19\nc {own}\n"));
}

#[tokio::test]
async fn a_first_version_preempts_a_replacement() {
    let running = host(Limits::default()).load(&handler(fixture("ok"))).await.unwrap();
    let directory = TempDir::new().unwrap();
    let (path, own) = (directory.path(), getpriority_process(None).unwrap());
    let (host, replacement, first) = (recording_host(path), marked(path, b'r'), marked(path, b'f'));
    fs::write(path.join("hang"), "").unwrap();
    let load_first = async {
        wait::found(async || (!calls(path).is_empty()).then_some(())).await;
        host.load(&first).await
    };
    let both = async { tokio::join!(host.load_after(&replacement, Some(running)), load_first) };
    let (replaced, _) = wait::until("both compilations end", || calls(path), both).await;
    assert_eq!(calls(path), format!("r 19\nf {own}\nr {own}\n"));
    let error = replaced.err().unwrap().to_string();
    assert!(error.ends_with("the compiler refused it: exit status: 1"), "the second attempt counts: {error}");
    assert_eq!(host.compiling(), None);
}
