//! Handlers in a real daemon try to leak secrets. Servers that get a secret repeat it in every form, and the handlers
//! write all that they see and know into their results. No log, file or answer may contain a secret afterwards.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{Read, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use picored_testkit::http::Recorder;
use picored_testkit::process::{Process, isolate};
use picored_testkit::site::{Site, fixture};
use picored_testkit::wait::found;

/// A secret, how it is sent, and how its handler's run ends.
struct Case {
    name: &'static str,
    value: &'static str,
    /// The `auth` of the grant.
    auth: &'static str,
    end: &'static str,
}

const CASES: [Case; 5] = [
    Case { name: "bearer", value: "t0k/en+of~bearer==", auth: "scheme = \"bearer\"", end: "done" },
    Case { name: "basic", value: "pass word%\"of\\basic", auth: "scheme = \"basic\", user = \"web\"", end: "retry" },
    Case { name: "header", value: "q7Zr-9xVb2-Klm-header", auth: "header = \"X-API-Key\"", end: "permanent" },
    Case { name: "path", value: "path:secret/with?marks#1", auth: "scheme = \"path\"", end: "trap" },
    Case {
        name: "hmac",
        value: "the-key-that-signs-bodies",
        auth: "scheme = \"hmac-sha256-header\", header = \"X-Signature\"",
        end: "done",
    },
];

/// The readable paths of the admin socket.
const PATHS: [&str; 5] = ["/v1/status", "/v1/members", "/v1/handlers", "/v1/events", "/metrics"];

/// The secret as it is, percent-encoded, in hexadecimal, and escaped.
fn texts(secret: &str) -> Vec<String> {
    let percent = |byte: u8| format!("%{byte:02X}");
    let whole: String = secret.bytes().map(percent).collect();
    let needed = |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { percent(byte) };
    let escaped: String = secret.bytes().map(needed).collect();
    let hex: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
    let json = serde_json::to_string(secret).unwrap();
    vec![
        secret.to_owned(),
        secret.to_ascii_uppercase(),
        whole.to_ascii_lowercase(),
        whole,
        escaped.to_ascii_lowercase(),
        escaped,
        hex.to_ascii_uppercase(),
        hex,
        json[1..json.len() - 1].replace('/', "\\/"),
    ]
}

/// The secret in all forms in which a server may repeat it.
fn forms(secret: &str) -> Vec<String> {
    let mut forms = texts(secret);
    for before in ["", "a", "ab"] {
        let text = format!("{before}{secret}");
        forms.extend([STANDARD.encode(&text), URL_SAFE_NO_PAD.encode(&text)]);
    }
    forms
}

/// The texts that must not appear, in lower case: any eight characters of the secret, or twelve of another form.
fn traces(secret: &str) -> Vec<String> {
    let bytes = secret.as_bytes();
    let piece = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let mut traces: Vec<String> = bytes.windows(8).map(piece).collect();
    for text in texts(secret) {
        traces.extend(text.as_bytes().windows(12).map(piece));
    }
    // Base64 encodes groups of three bytes, so the secret has three possible forms.
    for start in 0..3 {
        for nine in bytes[start..].chunks_exact(3).collect::<Vec<_>>().windows(3) {
            let nine = nine.concat();
            traces.extend([STANDARD.encode(&nine), URL_SAFE_NO_PAD.encode(&nine)]);
        }
    }
    traces.iter().map(|trace| trace.to_ascii_lowercase()).collect()
}

/// Finds the traces of all secrets in one pass. A pass for each trace would take most of a minute without optimisation.
struct Search {
    /// The traces and the names of their secrets, indexed by the first two bytes.
    by_prefix: Vec<Vec<(String, &'static str)>>,
}

impl Search {
    fn new() -> Self {
        let mut by_prefix = vec![Vec::new(); 1 << 16];
        for case in &CASES {
            for trace in traces(case.value) {
                by_prefix[Self::prefix(trace.as_bytes())].push((trace, case.name));
            }
        }
        Self { by_prefix }
    }

    fn prefix(bytes: &[u8]) -> usize {
        usize::from(bytes[0]) << 8 | usize::from(bytes[1])
    }

    /// The position of the first trace in `text`, in upper or lower case, with the trace and its secret's name.
    fn find(&self, text: &str) -> Option<(usize, &str, &str)> {
        let text = text.as_bytes().to_ascii_lowercase();
        (0..text.len().saturating_sub(1)).find_map(|at| {
            let rest = &text[at..];
            let mut candidates = self.by_prefix[Self::prefix(rest)].iter();
            let (trace, name) = candidates.find(|(trace, _)| rest.starts_with(trace.as_bytes()))?;
            Some((at, trace.as_str(), *name))
        })
    }
}

/// A server that records each request. It returns each line of `said` as a header and in the body. The body also has
/// the whole request, and is sent in chunks of three bytes.
fn echo(said: Vec<String>) -> Recorder {
    Recorder::start(move |request| answer(request, &said))
}

fn answer(request: &str, said: &[String]) -> Vec<u8> {
    let mut head = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n".to_owned();
    let is_name = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    for (number, line) in said.iter().enumerate() {
        let _ = write!(head, "x-echo-{number}: {line}\r\n");
        if is_name(line) {
            let _ = write!(head, "x-{number}-{line}: name\r\n");
        }
    }
    let body = format!("{request}\n{}", said.join("\n"));
    let chunks = body.as_bytes().chunks(3).map(|chunk| (format!("{:x}\r\n", chunk.len()), chunk));
    let chunks: Vec<u8> = chunks.flat_map(|(size, chunk)| [size.as_bytes(), chunk, b"\r\n"].concat()).collect();
    [head.as_bytes(), b"\r\n", &chunks, b"0\r\n\r\n"].concat()
}

/// The config of a daemon. One handler for each case does not know its secret, and sends all that it sees to `other`.
/// One handler for each way to end knows every secret.
fn config(site: &Site, name: &str, echoes: &[Recorder], other: &Recorder) -> (String, Vec<String>) {
    let mut text = format!(
        "[node]\nname = \"n1\"\nbind = \"127.0.0.1:0\"\nstate_dir = {:?}\nadmin_socket = {:?}\n\
         [cluster]\nname = \"test\"\nkey_file = {:?}\n[secrets]\n",
        site.path(&format!("{name}.state")),
        site.path(&format!("{name}.sock")),
        site.path("key"),
    );
    for case in &CASES {
        let place = match case.name {
            "basic" => "{ env = \"SECRET_OF_THE_TEST\" }".to_owned(),
            "path" => "{ credential = \"path\" }".to_owned(),
            other => format!("{{ file = {:?} }}", site.path(other)),
        };
        let _ = writeln!(text, "{} = {place}", case.name);
    }
    let mut names = Vec::new();
    let mut handler = |name: String, settings: String, more: String| {
        let source = format!("file:{}", fixture("leak").display());
        let _ = write!(
            text,
            "[[handler]]\nname = \"{name}\"\nsource = {source:?}\non = [\"reconcile\"]\ntimeout = \"60s\"\n\
             [handler.config]\n{settings}\n{more}"
        );
        names.push(name);
    };
    let private = "allow_private = [\"127.0.0.0/8\"]\nmethods = [\"POST\"]";
    for (case, echo) in CASES.iter().zip(echoes) {
        let path = if case.name == "path" { "/bot{secret}/a" } else { "/a" };
        let url = format!("http://{}{path}", echo.address());
        let settings = format!("url = {url:?}\nother = \"http://{}/\"\nend = {:?}\n", other.address(), case.end);
        let grants = format!(
            "[[handler.http]]\nallow = \"http://{}\"\npaths = [{path:?}]\n{private}\nauth = {{ {}, secret = {:?} }}\n\
             [[handler.http]]\nallow = \"http://{}\"\n{private}\n",
            echo.address(),
            case.auth,
            case.name,
            other.address()
        );
        handler(format!("sees-{}", case.name), settings, grants);
    }
    let all: Vec<String> = CASES.iter().flat_map(|case| forms(case.value)).collect();
    for end in ["done", "retry", "permanent", "trap"] {
        // A request without a grant is refused, and logged with its URL.
        let url = format!("http://127.0.0.1:9/{}", URL_SAFE_NO_PAD.encode(CASES[0].value));
        let settings = format!("end = {end:?}\nsay = {:?}\nurl = {url:?}\n", all.join("\n"));
        handler(format!("knows-{end}"), settings, String::new());
    }
    (text, names)
}

/// The answer of the admin socket to a GET.
fn ask(socket: &Path, path: &str) -> String {
    let mut stream = UnixStream::connect(socket).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nhost: picored\r\nconnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 "), "{path}: {answer}");
    answer
}

/// The names and contents of all files in a folder.
pub(super) fn files(folder: &Path, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files(&path, found);
        } else {
            let content = fs::read(&path).unwrap();
            found.push((path.display().to_string(), String::from_utf8_lossy(&content).into_owned()));
        }
    }
}

#[tokio::test]
async fn a_handler_that_tries_to_leak_secrets_leaks_none() {
    let site = Site::new();
    for case in &CASES {
        site.write_private(case.name, &format!("{}\n", case.value));
    }
    let mut told = Vec::new();
    for format in ["json", "text"] {
        let mut echoes = Vec::new();
        for case in &CASES {
            echoes.push(echo(forms(case.value)));
        }
        let other = echo(vec!["nothing".into()]);
        let (config, handlers) = config(&site, format, &echoes, &other);
        let (path, log) = (site.path(&format!("{format}.toml")), site.path(&format!("{format}.log")));
        fs::write(&path, config).unwrap();
        let picored = |arguments: &[&str]| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_picored"));
            command.args(arguments).stdin(Stdio::null());
            command.env("SECRET_OF_THE_TEST", CASES[1].value).env("CREDENTIALS_DIRECTORY", site.path(""));
            command
        };
        let output = File::create(&log).unwrap();
        let arguments = ["run", "--log-format", format, "--log-level", "trace", "--config", path.to_str().unwrap()];
        let mut command = picored(&arguments);
        command.stdout(output.try_clone().unwrap()).stderr(output);
        isolate(&mut command);
        let daemon = Process::new(command.spawn().unwrap());
        let has_ended = |line: &&str| line.contains("run_ms") && line.contains("ended") && !line.contains("fenced");
        let is_about = |line: &str, handler: &str| {
            let named = [format!("handler={handler} "), format!("\"handler\":\"{handler}\"")];
            named.iter().any(|name| line.contains(name))
        };
        let all_ended = async || {
            let said = fs::read_to_string(&log).unwrap_or_default();
            let ends: Vec<_> = said.lines().filter(has_ended).collect();
            handlers.iter().all(|handler| ends.iter().any(|line| is_about(line, handler))).then_some(())
        };
        site.until(&format!("every handler's run ends in {}", log.display()), found(all_ended)).await;

        let socket = site.path(&format!("{format}.sock"));
        for path in PATHS {
            told.push((path.to_owned(), ask(&socket, path)));
        }
        let socket = socket.to_str().unwrap();
        for arguments in [
            &["status", "--socket", socket][..],
            &["status", "--json", "--socket", socket],
            &["members", "--socket", socket],
            &["events", "--verbose", "--socket", socket],
            &["handler", "list", "--socket", socket],
            &["handler", "run", "knows-done", "--dry-run", "--socket", socket],
            &["handler", "run", "sees-bearer", "--dry-run", "--json", "--socket", socket],
            &["check", "--config", path.to_str().unwrap()],
        ] {
            let output = picored(arguments).output().unwrap();
            assert!(output.status.success(), "{arguments:?}: {output:?}");
            told.push((arguments.join(" "), String::from_utf8_lossy(&output.stdout).into_owned()));
            told.push((arguments.join(" "), String::from_utf8_lossy(&output.stderr).into_owned()));
        }
        // A process that crashes must leave no core dump.
        let limits = fs::read_to_string(format!("/proc/{}/limits", daemon.id())).unwrap();
        let core = limits.lines().find(|line| line.starts_with("Max core file size")).unwrap();
        assert!(matches!(core.split_whitespace().nth(4), Some("0" | "1")), "{core}");
        drop(daemon);

        let said = fs::read_to_string(&log).unwrap();
        assert!(said.contains("[secret]") && said.contains("x-echo-0: [secret]") && said.contains("stderr"), "{said}");
        assert!(said.contains("no grant allows POST http://127.0.0.1:9/[secret]"), "{said}");
        told.push((log.display().to_string(), said));
        files(&site.path(&format!("{format}.state")), &mut told);
        let sent = other.seen().join("\n");
        assert!(sent.contains("%5Bsecret%5D"), "the handler sent on what it had seen: {sent}");
        told.push(("what another server got".into(), sent));
        // The secret was there and could have leaked.
        let got = |index: usize, text: &str| {
            assert!(echoes[index].seen().join("\n").contains(text), "{}", echoes[index].seen().join("\n"));
        };
        got(0, &format!("authorization: Bearer {}\r\n", CASES[0].value));
        got(1, &format!("authorization: Basic {}\r\n", STANDARD.encode(format!("web:{}", CASES[1].value))));
        got(2, &format!("x-api-key: {}\r\n", CASES[2].value));
        got(3, "POST /botpath:secret%2Fwith%3Fmarks%231/a HTTP/1.1\r\n");
        got(4, "x-signature: sha256=");
    }
    let search = Search::new();
    for form in CASES.iter().flat_map(|case| forms(case.value)) {
        assert!(search.find(&form).is_some(), "{form} would not be found");
    }
    for (place, text) in &told {
        if let Some((at, trace, name)) = search.find(text) {
            let around = text[text.floor_char_boundary(at.saturating_sub(200))..].chars().take(500);
            panic!("{place} has {trace:?} of {name}: {}", around.collect::<String>());
        }
    }
}
