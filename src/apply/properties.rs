//! What must hold for any text that a handler writes to a file or passes to a command. `fuzzing` calls these.
//!
//! A handler fills placeholders and nothing else, and its block leaves the rest of a file alone. The requests are parsed
//! and admitted as in `server`, but nothing is written or run.
#![allow(clippy::unwrap_used, reason = "a panic is a finding")]

use std::net::{IpAddr, SocketAddr};

use picored_core::config::{Action, Config};
use picored_core::permissions::shape::Shape;

use super::block::Markers;
use super::protocol::Request;

const CONFIG: &str = r#"
    node = { name = "web1", bind = "127.0.0.1:7946" }
    cluster = { name = "site" }
    file.upstream = { path = "/etc/upstream", block = true, lines = ["server {endpoint};"], addresses = ["10.0.0.0/24"] }
    file.notes = { path = "/etc/notes", block = true, any_text = true }
    action.deploy = { command = ["/bin/deploy"], arguments = ["{value}"] }
"#;
const NEIGHBOUR: &[u8] = b"mine\n# BEGIN picored other\ntheirs\n# END picored other\n";

thread_local! {
    static SECTIONS: Config = Config::parse(CONFIG).unwrap();
}

/// `bytes` are a line with the operator's shape, and then the handler's text.
pub(crate) fn shape(bytes: &[u8]) -> bool {
    let Some((source, text)) = str::from_utf8(bytes).unwrap_or_default().split_once('\n') else { return false };
    let Ok(shape) = Shape::parse(source) else { return false };

    let deploy = SECTIONS.with(|config| config.actions.values().next().unwrap().clone());
    if let Err(error) = (Action { arguments: vec![vec![shape]], ..deploy }).admit(&[text.to_owned()], None) {
        assert!(!error.to_string().contains(char::is_control), "{error:?}");
        return false;
    }

    let mut literal = source.to_owned();
    for placeholder in Shape::placeholders() {
        literal = literal.replace(placeholder, "0");
    }
    let literal = literal.replace("{lbrace}", "{0").replace("{rbrace}", "0}");

    assert_eq!(syntax(text), syntax(&literal), "the handler has added syntax");
    assert_eq!(text.starts_with('-'), source.starts_with('-'), "the handler has made an option");
    true
}

/// The characters of `text` that could end a word, a statement or a string.
fn syntax(text: &str) -> String {
    text.replace(|character: char| character.is_ascii_alphanumeric() || "._-:/+=@[]".contains(character), "")
}

/// `json` is a request to `picored apply`.
pub(crate) fn request(json: &[u8]) -> bool {
    let Ok(request) = serde_json::from_slice::<Request>(json) else { return false };
    SECTIONS.with(|config| check(config, &request)).is_some()
}

/// `None` if the request is refused, or has no text.
fn check(config: &Config, request: &Request) -> Option<()> {
    match request {
        Request::Put { file, text, .. } => {
            config.files.get(file)?.admit(text, None).ok()?;
            check_block(file.as_str(), &format!("{text}\n"));
            if file.as_str() == "upstream" {
                check_upstream(text);
            }
        }
        Request::Run { action, arguments } | Request::Output { action, arguments } => {
            config.actions.get(action)?.admit(arguments, None).ok()?;
            let [value] = &arguments[..] else { panic!("the action takes one argument") };
            assert!(syntax(value).is_empty() && !value.starts_with(['-', '/']), "{value:?}");
            assert!(value.split('/').all(|segment| segment != ".."), "{value:?} leaves its directory");
        }
        Request::Read { .. } | Request::Recover {} | Request::Inspect {} => return None,
    }
    Some(())
}

fn check_block(name: &str, text: &str) {
    let markers = Markers::new("#", name);
    let written = markers.set(NEIGHBOUR, Some(text.as_bytes())).unwrap();

    assert_eq!(markers.get(&written), Ok(Some(text.as_bytes())));
    assert_eq!(Markers::new("#", "other").get(&written), Ok(Some(&b"theirs\n"[..])));
    assert_eq!(markers.set(&written, None).unwrap(), NEIGHBOUR);
}

/// Reads `text` as nginx would.
fn check_upstream(text: &str) {
    for statement in text.trim_ascii_end().strip_suffix(';').unwrap().split(';') {
        let words = Vec::from_iter(statement.split_ascii_whitespace());
        let ["server", endpoint] = words[..] else { panic!("{statement:?} is no server") };

        let address = endpoint.parse::<SocketAddr>().unwrap().ip();
        assert!(matches!(address, IpAddr::V4(address) if address.octets().starts_with(&[10, 0, 0])), "{address}");
    }
}
