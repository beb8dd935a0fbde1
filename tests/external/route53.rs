//! The built `dns-route53` in the real host at moto, which imitates Route 53 but for signatures: those are held against
//! what Amazon's own library makes of the same requests. What it does with other answers is in its `cases.toml`.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use picored::handler::Loaded;
use picored_core::config::Handler;
use picored_core::permissions::policy::AuthScheme;
use picored_core::types::event::RunEnd;
use picored_testkit::http::read;
use picored_testkit::powerdns::own_addresses;
use picored_testkit::process::Process;
use picored_testkit::support::{cluster, grant, guest, handler, host_with_secret, outcome, run_in};
use picored_testkit::tcp::Listener;
use picored_testkit::tcp::ask;
use picored_testkit::wait::{found, until};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const KEY_ID: &str = "AKIDEXAMPLE";
const KEY: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
const OURS: [&str; 3] = ["192.0.2.1", "192.0.2.2", "2001:db8::1"];

/// Prints the signature of the request that it reads.
const SIGN: &str = r#"
import sys
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
head, _, body = sys.stdin.buffer.read().decode().partition("\r\n\r\n")
line, *headers = head.split("\r\n")
method, path, _ = line.split(" ")
headers = dict(header.split(": ", 1) for header in headers)
signed = headers["authorization"].split("SignedHeaders=")[1].split(",")[0].split(";")
request = AWSRequest(method, "http://" + headers["host"] + path, {name: headers[name] for name in signed}, body)
request.context["timestamp"] = headers["x-amz-date"]
auth = SigV4Auth(Credentials(*sys.argv[1:]), "route53", "us-east-1")
print(auth.signature(auth.string_to_sign(request, auth.canonical_request(request)), request), end="")
"#;

/// moto with a hosted zone, the handler that writes it, and a relay between them that keeps every request.
struct Scene {
    programs: PathBuf,
    loaded: Arc<Loaded>,
    seen: Arc<Mutex<Vec<String>>>,
    /// Has somebody else do the next change first.
    outrun: Arc<AtomicBool>,
    _moto: Process,
}

impl Scene {
    async fn start() -> Self {
        let programs = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/moto/bin");
        let (address, _) = own_addresses();
        let moto = Command::new(programs.join("moto_server"))
            .args(["-H", &address.ip().to_string(), "-p", &address.port().to_string()])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map(Process::new)
            .unwrap_or_else(|error| panic!("no moto in {}, run .ci/install: {error}", programs.display()));
        until("moto takes connections", String::new, found(async || TcpStream::connect(address).await.ok())).await;
        let zone = "<CreateHostedZoneRequest xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\">\
                    <Name>example.org.</Name><CallerReference>1</CallerReference></CreateHostedZoneRequest>";
        // moto takes the service from the signature.
        let request = format!(
            "POST /2013-04-01/hostedzone HTTP/1.1\r\nhost: {address}\r\nauthorization: AWS4-HMAC-SHA256 \
             Credential={KEY_ID}/20260131/us-east-1/route53/aws4_request, SignedHeaders=host, Signature=0\r\n\
             content-type: application/xml\r\ncontent-length: {}\r\n\r\n{zone}",
            zone.len()
        );
        let made = ask(address, &request).await;
        let id = made.split_once("/hostedzone/").and_then(|(_, rest)| rest.split(['\r', '<']).next()).unwrap();

        let (seen, outrun) = (Arc::<Mutex<Vec<String>>>::default(), Arc::<AtomicBool>::default());
        let shared = (seen.clone(), outrun.clone());
        let api =
            Listener::new().serve(move |stream| pass_on(stream, address, shared.0.clone(), shared.1.clone())).origin();

        let config = [("api", api.as_str()), ("zone", "example.org"), ("zone_id", id), ("record", "www.example.org")];
        let config = config.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let http = vec![grant(&api, &["GET", "POST"], &["/2013-04-01/hostedzone"], &["127.0.0.1/32"])];
        let configured = Handler { config, http, ..handler(guest("dns-route53")) };
        let [access_key_id, region, service] = [KEY_ID, "us-east-1", "route53"].map(str::to_owned);
        let scheme = AuthScheme::SigV4 { access_key_id, region, service };
        let (host, configured) = host_with_secret(KEY, scheme, configured);
        let loaded = host.load(&configured).await.unwrap();
        Self { programs, loaded, seen, outrun, _moto: moto }
    }

    /// Runs once. What it says, after whether it changed something.
    async fn publish(&self, wanted: &[&str]) -> (bool, String) {
        outcome(run_in(&self.loaded, cluster(wanted, &OURS)).await)
    }
}

#[tokio::test]
async fn it_keeps_the_record_and_never_writes_over_what_it_has_not_read() {
    let scene = Scene::start().await;
    let words = |text: &str| format!("www.example.org {text}");
    let made = words("A: 192.0.2.1 192.0.2.2 (added 192.0.2.1 192.0.2.2), AAAA: none (unchanged)");
    assert_eq!(scene.publish(&["192.0.2.1", "192.0.2.2"]).await, (true, made));
    let changed = words("A: 192.0.2.1 (removed 192.0.2.2), AAAA: 2001:db8::1 (added 2001:db8::1)");
    assert_eq!(scene.publish(&["192.0.2.1", "2001:db8::1"]).await, (true, changed));
    let same = words("A: 192.0.2.1 (unchanged), AAAA: 2001:db8::1 (unchanged)");
    assert_eq!(scene.publish(&["192.0.2.1", "2001:db8::1"]).await, (false, same));

    scene.outrun.store(true, Ordering::Relaxed);
    let end = run_in(&scene.loaded, cluster(&["192.0.2.2"], &OURS)).await;
    assert!(matches!(&end, RunEnd::Retry(text) if text.contains("status 400")), "{end:?}");
    let there = words("A: 192.0.2.2 (unchanged), AAAA: none (unchanged)");
    assert_eq!(scene.publish(&["192.0.2.2"]).await, (false, there), "it reads again");

    let seen = scene.seen.lock().unwrap().clone();
    assert!(seen.iter().any(|request| request.starts_with("POST ")) && seen.len() >= 8, "{seen:?}");
    for request in seen {
        let signature = request.split_once("Signature=").unwrap().1.lines().next().unwrap();
        assert_eq!(signature, amazons_signature(&scene.programs, &request), "{request}");
        assert!(!request.contains(KEY), "{request}");
    }
}

/// What Amazon's library for Python makes of the request.
fn amazons_signature(programs: &Path, request: &str) -> String {
    let mut python = Command::new(programs.join("python"));
    python.args(["-c", SIGN, KEY_ID, KEY]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = python.spawn().unwrap();
    child.stdin.take().unwrap().write_all(request.as_bytes()).unwrap();
    String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
}

/// Hands a request to `address` and its answer back.
async fn pass_on(mut stream: TcpStream, address: SocketAddr, seen: Arc<Mutex<Vec<String>>>, outrun: Arc<AtomicBool>) {
    let Some(request) = read(&mut stream).await else { return };
    seen.lock().unwrap().push(request.clone());
    if request.starts_with("POST ") && outrun.swap(false, Ordering::Relaxed) {
        ask(address, &request).await;
    }
    let answer = ask(address, &request).await;
    stream.write_all(answer.as_bytes()).await.unwrap();
}
