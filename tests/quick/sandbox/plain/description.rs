//! What a section and a description add to a program: its arguments, and what it says of itself.

use std::fs;
use std::time::Duration;

use picored::handler::case::Cases;
use picored::handler::{Limits, with_description};
use picored_core::config::Handler;
use picored_testkit::components::{ECHO_ARGUMENT, marked};
use picored_testkit::support::{event, run, snapshot};

use super::Program;

const DESCRIPTION: &str = include_str!("../../../../examples/alert-go/description.json");

fn with_args(section: Handler, args: &str) -> Handler {
    let parsed = Handler::parse_section(&format!("[[handler]]\nname = 'a'\nsource = 'file:/a'\nargs = {args}"));
    Handler { args: parsed.unwrap().args, ..section }
}

impl Program {
    fn rewrite(&self, change: impl FnOnce(Vec<u8>) -> Vec<u8>) {
        let path = self.0.path().join("plain.wasm");
        fs::write(&path, change(fs::read(&path).unwrap())).unwrap();
    }

    async fn refusal(&self, section: Handler) -> String {
        self.host(Limits::default()).load(&section).await.err().unwrap().to_string()
    }
}

#[tokio::test]
async fn arguments_come_from_the_section_or_from_the_case() {
    let program = Program::of(ECHO_ARGUMENT);
    let loaded = program.load(with_args(program.section(), "['-c', 'größe \"a b\"']")).await;
    assert_eq!(run(&loaded).await.text(), "größe \"a b\"");

    let cases = "args = ['-c', { file = 'a.py' }]\n\
                 [[case]]\nname = 'shared'\nexpect = { done = 'unchanged', text = 'from a.py' }\n\
                 [[case]]\nname = 'own'\nargs = ['own']\nexpect = { done = 'unchanged', text = 'own' }";
    for case in Cases::parse_with_files(cases, &mut |name| Ok(format!("from {name}").into())).unwrap().cases {
        let differences = loaded.test(&case).await;
        assert!(differences.is_empty(), "{differences:?}");
    }
}

#[tokio::test]
async fn component_that_cannot_read_its_arguments_is_refused() {
    let program = Program::of("");
    program.rewrite(|_| marked("old."));
    assert!(program.refusal(with_args(program.section(), "['a']")).await.contains("cannot read `args`"));
}

#[tokio::test]
async fn description_is_part_of_the_digest_and_replaces_an_earlier_one() {
    let program = Program::of(ECHO_ARGUMENT);
    let bare = program.load(program.section()).await;
    assert!(bare.description().wants.is_empty() && !bare.description().is_notifier);

    program.rewrite(|bytes| with_description(&bytes, DESCRIPTION).unwrap());
    let described = program.load(program.section()).await;
    let said = described.description();
    let asks: Vec<_> = said.asks().map(|want| format!("{} {}", want.kind, want.value)).collect();
    assert_eq!(asks, ["config url", "http POST {url}", "cluster incidents"]);
    assert_eq!((said.version.as_str(), &said.imports), ("1.0.0", &bare.description().imports));
    assert_ne!(described.digest(), bare.digest());

    program.rewrite(|bytes| with_description(&bytes, r#"{"attributes": [["default-timeout", "30s"]]}"#).unwrap());
    let replaced = program.load(program.section()).await;
    assert!(replaced.description().wants.is_empty());
    assert_eq!(replaced.description().defaults.timeout, Some(Duration::from_secs(30)));
}

#[tokio::test]
async fn malformed_description_is_neither_stored_nor_loaded() {
    let large = format!("{{}}{}", " ".repeat(64 << 10));
    for (json, words) in [
        (r#"{"want": []}"#, "unknown field `want`"),
        (r#"{"wants": [{"kind": "http"}]}"#, "missing field `value`"),
        (r#"{"attributes": {"default-timeout": "1h"}}"#, "from 1s to 2m"),
        ("name = 1", "line 1 column"),
        (&large, "larger than 64 KiB"),
    ] {
        let error = with_description(b"\0asm\x01\0\0\0", json).unwrap_err();
        assert!(error.contains(words), "{error}");
        let program = Program::of(&format!("{ECHO_ARGUMENT} (@custom \"picored:description\" {json:?})"));
        let error = program.refusal(program.section()).await;
        assert!(error.contains(words), "{error}");
    }
    let twice = Program::of(&format!("{ECHO_ARGUMENT} {}", r#"(@custom "picored:description" "{}")"#.repeat(2)));
    assert!(twice.refusal(twice.section()).await.contains("there are several"));
}

#[tokio::test]
async fn failure_is_a_crash_if_the_program_says_so() {
    for (result, is_crash) in [(r#"{"error_kind": "input"}"#, true), ("{}", false)] {
        let program = Program::new(&format!("{{\"result\": {result}}}\n"), "PRINT (call $exit (i32.const 1))");
        let loaded = program.load(program.section()).await;
        let (_, _, failure) = loaded.run_and_record_failure(event(), 1, snapshot(), Default::default(), false).await;
        assert_eq!(failure.unwrap().is_crash(), is_crash);
    }
}
