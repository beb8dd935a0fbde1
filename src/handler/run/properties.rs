//! What must hold for any handler's file, description and case file. `fuzzing` calls these.
//!
//! The digests must cover the bytes that run, the estimate of an instance's size must grow with its instances, and no text
//! that the operator reads before an approval may control the terminal.
#![allow(clippy::unwrap_used, reason = "a panic is a finding")]

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsRawFd;

use picored_core::config::{Config, ConfigErrors, Handler, Source};
use picored_core::types::digest::Digest;
use picored_core::types::text::is_bidi_control;
use rustix::fs::{MemfdFlags, memfd_create};
use wasmparser::{BinaryReader, Parser, Validator};

use crate::handler::case::Cases;
use crate::handler::compile::source::{CUSTOM, Contents, custom_section};
use crate::handler::compile::{proposals, script, size_check};
use crate::handler::guest::capabilities::want_status;
use crate::handler::run::description::Description;
use crate::handler::run::description::section as plain;
use crate::handler::run::inspect::anatomy;
use crate::sys::small_file::without_bom;

const EMPTY_MODULE: &[u8] = b"\0asm\x01\0\0\0";
const EMPTY_COMPONENT: &[u8] = b"\0asm\x0d\0\x01\0";

/// A short section, whose grants follow from the description.
const CONFIG: &str = r#"
    node = { name = "web1", bind = "127.0.0.1:7946" }
    cluster = { name = "site" }
    app = [{ name = "www", publish = ["192.0.2.1"], check = { tcp = "127.0.0.1:80" } }]

    [[handler]]
    name = "dns"
    provider = "file:/etc/picored/dns.wasm"
    api = "https://api.example.org/v1"
    zone = "example.org"
    record = "www"
    token_file = "/etc/picored/token"
"#;

thread_local! {
    static SECTION: Handler = Config::parse(CONFIG).unwrap().handlers.remove(0);
}

/// `bytes` are a component, a module or a script.
pub(crate) fn file(bytes: &[u8]) -> bool {
    let (_open, source) = in_memory(bytes);
    let Ok(contents) = Contents::read(&source) else { return false };
    assert_eq!(Digest::new(contents.digest), Digest::of(bytes), "the version covers the whole file");
    if script::is_script(bytes) {
        assert_eq!(contents.script.unwrap().text.as_bytes(), without_bom(bytes));
        return true;
    }

    check_code(bytes, &contents);
    check_size(bytes);
    proposals::explain(bytes);

    let anatomy = anatomy(&source).unwrap();
    for text in anatomy.imports.iter().chain(&anatomy.exports).chain(anatomy.producers.as_flattened()) {
        assert_one_line(text);
    }
    true
}

/// The cache finds compiled code by this digest, so a wrong one would let a handler run as another.
fn check_code(bytes: &[u8], contents: &Contents) {
    let mut code = Vec::new();
    contents.wasm.reader().unwrap().read_to_end(&mut code).unwrap();
    assert_eq!(Digest::new(contents.wasm.digest), Digest::of(&code), "the digest covers what is compiled");

    let mut rest = BinaryReader::new(bytes.strip_prefix(&code[..]).unwrap(), 0);
    if !rest.eof() {
        assert_eq!(rest.read_u8().unwrap(), CUSTOM, "only a custom section is left out");
        assert_eq!(rest.read_var_u32().unwrap() as usize, rest.bytes_remaining(), "only one section is left out");
    }
    if let Some(script) = &contents.script {
        let section = rest.read_bytes(rest.bytes_remaining()).unwrap();
        let text = section.splitn(2, |byte| *byte == 0).nth(1).unwrap();
        assert_eq!(script.text.as_bytes(), without_bom(text), "the script is all that follows its name");
    }
}

/// A component that instantiates `wasm` twice is refused, or is charged for both instances.
fn check_size(wasm: &[u8]) {
    let once = size_check::check(wasm);
    if let (true, Ok(once), Ok(types)) = (Parser::is_core_wasm(wasm), &once, Validator::new().validate_all(wasm)) {
        assert!(*once >= 16 * u64::from(types.as_ref().global_count()), "each global takes 16 bytes");
    }

    let (definition, instances) = if Parser::is_core_wasm(wasm) { (1, 2) } else { (4, 5) };
    let outer = [EMPTY_COMPONENT, &section(definition, wasm), &section(instances, &[2, 0, 0, 0, 0, 0, 0])].concat();

    // Malformed input gets no estimate, because the compiler refuses it.
    if Parser::new(0).parse_all(wasm).chain(Parser::new(0).parse_all(&outer)).any(|payload| payload.is_err()) {
        return;
    }
    if let Ok(twice) = size_check::check(&outer) {
        assert!(twice >= 2 * once.unwrap(), "nesting hides instances");
    }
}

fn section(id: u8, content: &[u8]) -> Vec<u8> {
    let mut section = custom_section(content);
    section[0] = id;
    section
}

/// `json` is the description of a plain program. That of a component passes the same checks.
pub(crate) fn description(json: &[u8]) -> bool {
    let Ok(described) = plain::parse(&[json]).inspect_err(|error| assert_one_line(error)) else { return false };
    let checked = Description::checked(&described.said, Vec::new(), str::to_owned);
    let Ok(description) = checked.inspect_err(|stop| assert_one_line(&stop.text)) else { return false };

    for text in [&description.name, &description.version, &description.summary].into_iter().chain(&description.warnings)
    {
        assert_one_line(text);
    }
    if let Ok(program) = plain::with_description(EMPTY_MODULE, str::from_utf8(json).unwrap()) {
        let (_open, source) = in_memory(&program);
        assert_eq!(Contents::read(&source).unwrap().descriptions, [json]);
    }

    SECTION.with(|section| check_wants(section, &description))
}

/// Returns whether the short `section` can be used with this description.
fn check_wants(section: &Handler, description: &Description) -> bool {
    for want in &description.wants {
        assert_one_line(&format!("{} {} {}", want.kind, want.value, want.reason));
        want_status(&want.kind, &want.value, section).remedy().split('\n').for_each(assert_one_line);
        want.need(section);
    }

    let Ok(expanded) = section.described(&description.wants, description.defaults) else { return false };

    let approval = expanded.gained_grants(None);
    approval.iter().for_each(|line| assert_one_line(line));
    for grant in &expanded.http {
        let host = format!(" {}/", grant.origin);
        assert!(approval.iter().any(|line| line.contains(&host)), "the approval does not show {host}");
        assert!(grant.allow_private.is_empty(), "a description opens a private address");
    }
    true
}

/// `bytes` are a file of test cases.
pub(crate) fn cases(bytes: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(bytes) else { return false };
    let parsed = Cases::parse_with_files(text, &mut |_| Ok(b"{}".to_vec()));
    let Ok(Cases { cases, .. }) = parsed.inspect_err(|errors| check_places(text, errors)) else {
        return false;
    };

    assert!(!cases.is_empty(), "a file without cases would pass");
    for case in &cases {
        assert_eq!(cases.iter().filter(|other| other.name == case.name).count(), 1);
        case.snapshot();
        SECTION.with(|section| case.section(section, &[("http", "GET {api}/zones/{zone}"), ("secret", "bearer")]));
    }
    true
}

fn check_places(text: &str, errors: &ConfigErrors) {
    assert!(!errors.to_string().is_empty(), "a refusal has a reason");

    let lines = Vec::from_iter(text.split('\n'));
    for error in errors {
        assert!(error.column <= lines[error.line - 1].len() + 1, "the place is outside the file: {error}");
    }
}

/// A source with these bytes, which exists while the file is open.
fn in_memory(bytes: &[u8]) -> (File, Source) {
    let mut file = File::from(memfd_create("handler", MemfdFlags::CLOEXEC).unwrap());
    file.write_all(bytes).unwrap();

    let source = Source::File(format!("/proc/self/fd/{}", file.as_raw_fd()).into());
    (file, source)
}

#[track_caller]
fn assert_one_line(text: &str) {
    assert!(!text.contains(char::is_control) && !text.contains(is_bidi_control), "control character in {text:?}");
}
