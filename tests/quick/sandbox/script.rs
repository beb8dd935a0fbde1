//! Scripts in the host: how they are read, which bytes run, how they share the engine, and what their errors say.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use picored::handler::case::Cases;
use picored::handler::{Host, Limits, Loaded, pack_script};
use picored_core::config::Source;
use picored_core::types::event::RunEnd;
use picored_testkit::script_engine::{self, NODE_KEY};
use picored_testkit::support::{done, event, fixture, guest, handler, host_with, run, snapshot};
use tempfile::TempDir;

/// Loads a file with this name and content, which is deleted before the handler runs.
pub(crate) async fn load(host: &Host, name: &str, bytes: impl AsRef<[u8]>) -> Result<Arc<Loaded>, String> {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join(name);
    fs::write(&path, bytes).unwrap();
    host.load(&handler(path)).await.map_err(|error| error.to_string())
}

fn host() -> Host {
    script_engine::host(Limits::default())
}

fn saying(text: &str) -> String {
    format!("export default () => {text:?};\n")
}

#[tokio::test]
async fn script_without_description_is_named_after_its_file() {
    let loaded = load(&host(), "hook.js", "export default (event) => `${event.app} on ${event.member}`").await.unwrap();
    assert_eq!((loaded.description().name.as_str(), loaded.description().wants.len()), ("hook", 0));
    assert_eq!(done(run(&loaded).await), "web on b");
}

#[tokio::test]
async fn bom_shebang_and_crlf_keep_the_line_numbers() {
    let script = "\u{feff}#!/usr/bin/env node\r\nexport default function () {\r\n  throw new Error('no');\r\n}\r\n";
    let end = run(&load(&host(), "hook.js", script).await.unwrap()).await;
    assert!(matches!(&end, RunEnd::Retry(text) if text.starts_with("hook.js:3")), "{end:?}");
}

#[tokio::test]
async fn load_errors_name_the_file_and_line() {
    let host = host();
    for (script, words) in [
        ("\n\nexport default function ( {", "hook.js does not load: hook.js:3"),
        ("\nnull.field;\nexport default () => {}", "hook.js does not load: hook.js:2"),
        ("export const unrelated = 1;", "export default"),
    ] {
        let error = load(&host, "hook.js", script).await.err().unwrap();
        assert!(error.contains(words) && !error.contains("unreachable"), "{error}");
    }
}

#[tokio::test]
async fn other_files_are_refused_without_compiling() {
    let directory = TempDir::new().unwrap();
    let host = host_with(directory.path(), Path::new("/no/compiler"), NODE_KEY, Limits::default());
    let utf16: Vec<u8> = "\u{feff}export default f".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, bytes, why) in [
        ("hook.ts", &b"export default (event: Event) => {}"[..], "`picored handler new --lang ts`"),
        ("hook.js", &utf16, "line 1 is not UTF-8: save the file as UTF-8"),
        ("hook.js", b"\x7fELF\x02\x01", "not text"),
        ("hook.js", b"\n", "it is empty"),
    ] {
        let error = load(&host, name, bytes).await.err().unwrap();
        assert!(error.contains(&format!("{name} is neither a component nor a script: ")), "{error}");
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test]
async fn engine_and_script_need_each_other() {
    let (host, engine) = (host(), fs::read(guest("script-engine")).unwrap());
    let error = load(&host, "engine.wasm", &engine).await.err().unwrap();
    assert!(error.contains("it is a script engine, but its last section is not a script"), "{error}");
    let section = pack_script("a.js", saying("a").as_bytes()).unwrap().split_off(engine.len());
    let error = load(&host, "a.wasm", [fs::read(fixture("ok")).unwrap(), section].concat()).await.err().unwrap();
    assert!(error.contains("it does not export picored:script/engine@0.1.0"), "{error}");
}

#[tokio::test]
async fn hashed_bytes_run_whatever_happens_to_the_file() {
    let directory = TempDir::new().unwrap();
    let (cache, path) = (directory.path().join("cache"), directory.path().join("hook.js"));
    script_engine::copy_to(&cache);
    let host = host_with(&cache, Path::new("/no/compiler"), NODE_KEY, Limits::default());
    let mut versions = Vec::new();
    for text in ["one", "two"] {
        fs::write(&path, saying(text)).unwrap();
        let loaded = host.load(&handler(path.clone())).await.unwrap();
        assert_eq!(loaded.digest(), picored::handler::digest(&Source::File(path.clone())).unwrap());
        versions.push((loaded, text));
        // The second version finds no directory for its copy.
        _ = fs::remove_dir_all(&cache);
    }
    fs::write(&path, saying("bad")).unwrap();
    for (loaded, text) in versions {
        assert_eq!(done(run(&loaded).await), text);
    }
}

#[tokio::test]
async fn scripts_share_one_engine_that_outlives_its_cache_entry() {
    let directory = TempDir::new().unwrap();
    script_engine::copy_to(directory.path());
    let host = host_with(directory.path(), Path::new("/no/compiler"), NODE_KEY, Limits::default());
    let first = load(&host, "a.js", saying("a")).await.unwrap();
    for entry in fs::read_dir(directory.path()).unwrap() {
        fs::remove_file(entry.unwrap().path()).unwrap();
    }
    let packed = load(&host, "b.wasm", pack_script("b.js", saying("b").as_bytes()).unwrap()).await.unwrap();
    assert_eq!((packed.description().name.as_str(), first.is_mapped()), ("b", false));
    assert_eq!(done(run(&packed).await), "b");
    assert!(first.is_mapped(), "the other script's run has mapped the engine for both");
    assert_eq!(done(run(&first).await), "a");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0, "copies of scripts have no names");
}

#[tokio::test]
async fn script_gets_nothing_that_the_config_does_not_grant() {
    let script = "export default () => fetch('https://chat.example.org/', { method: 'POST' })";
    let end = run(&load(&host(), "hook.js", script).await.unwrap()).await;
    assert!(matches!(&end, RunEnd::Permanent(text) if text.contains("no grant allows POST")), "{end:?}");
}

#[tokio::test]
async fn case_grants_what_it_expects_unless_the_script_has_wants() {
    let cases = r#"
        [[case]]
        name = "it posts, writes and runs"
        http = [{ request = "POST http://127.0.0.1:8090/hook?to=a" }]
        file = [{ name = "hosts" }]
        action = [{ name = "deploy" }]
        expect = { done = "changed" }
    "#;
    let case = &Cases::parse(cases).unwrap().cases[0];
    let script = "import { put, run } from 'picored';
        export default async function () {
          await fetch('http://127.0.0.1:8090/hook?to=a', { method: 'POST' });
          put('hosts', 'text');
          run('deploy', []);
        }\n";
    let host = host();
    let differences = load(&host, "hook.js", script).await.unwrap().test(case).await;
    assert!(differences.is_empty(), "{differences:?}");

    let declared = format!("{script}export const description = {{ wants: [{{ kind: 'config', value: 'url' }}] }};");
    let differences = load(&host, "hook.js", declared).await.unwrap().test(case).await;
    assert!(differences[0].found.contains("does not ask for"), "{differences:?}");
}

#[test]
fn new_script_passes_its_cases_and_can_be_inspected() {
    let directory = TempDir::new().unwrap();
    let cache = directory.path().join("picored");
    script_engine::copy_to(&cache.join("code"));
    fs::set_permissions(&cache, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
    picored::storage::state_dir::create_key_file(&cache.join("key"), &NODE_KEY).unwrap();
    let handler = |arguments: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_picored"));
        command.arg("handler").args(arguments).current_dir(&directory).env("XDG_CACHE_HOME", directory.path());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(handler(&["new", "alert"]).ends_with("  cd alert\n  picored handler test alert.js cases.toml\n"));
    assert!(handler(&["build", "alert"]).ends_with("alert.js is a script, so there is nothing to build\n"));
    assert!(handler(&["test", "alert/alert.js", "alert/cases.toml"]).ends_with("3 passed, 0 failed\n"));
    let report: serde_json::Value = serde_json::from_str(&handler(&["inspect", "alert/alert.js", "--json"])).unwrap();
    assert_eq!((&report["script"]["engine"], &report["description"]["name"]), (&"builtin".into(), &"alert".into()));
    assert_eq!(report["size"], fs::metadata(directory.path().join("alert/alert.js")).unwrap().len());
}

async fn is_crash(loaded: &Arc<Loaded>) -> bool {
    loaded.run_and_record_failure(event(), 1, snapshot(), Default::default(), false).await.2.unwrap().is_crash()
}

#[tokio::test]
async fn crash_does_not_depend_on_the_text_of_a_failure() {
    let host = host();
    assert!(is_crash(&load(&host, "a: b.js", "export default () => null.x").await.unwrap()).await);
    let quoting = "export default () => { throw { tag: 'retry', val: 'api: TypeError: in its answer' }; }";
    assert!(!is_crash(&load(&host, "a.js", quoting).await.unwrap()).await);
}
