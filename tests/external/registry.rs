//! Debian's `docker-registry` over TLS, and a node that runs components from it: fetched, signed, replaced, refused.
//!
//! If `PICORED_WKG` names `wkg`, components are pushed with `wkg oci push` (`.ci/long`), and otherwise with the same
//! requests.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::LOCATION;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use picored::sys::children::die_with_parent;
use picored_testkit::components::{marked, version};
use picored_testkit::handler_command::{handler, refused, runs};
use picored_testkit::process::Process;
use picored_testkit::site::{Site, fixture};
use picored_testkit::tls::file;
use rustix::process::Signal;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::trio::Trio;

const PROGRAM: &str = "/usr/bin/docker-registry";
const MINISIGN: &str = "/usr/bin/minisign";
const NEEDED: &str = "install Debian's docker-registry and minisign (.ci/install does)";
/// The repository for all components.
const REPOSITORY: &str = "acme/told";

/// An empty registry, which is removed when it is dropped.
pub(crate) struct Registry {
    _process: Process,
    port: u16,
    folder: TempDir,
}

impl Registry {
    pub(crate) fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = json!({
            "version": 0.1,
            "log": { "formatter": "json", "accesslog": { "disabled": true } },
            "storage": { "filesystem": { "rootdirectory": folder.path().join("data") } },
            "http": { "addr": "127.0.0.1:0", "tls": { "certificate": file("address.pem"), "key": file("key.pem") } },
        });
        // JSON is YAML.
        let path = folder.path().join("config.yml");
        fs::write(&path, config.to_string()).unwrap();
        let mut command = Command::new(PROGRAM);
        command.arg("serve").arg(&path).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        die_with_parent(&mut command);
        let mut process = Process::new(command.spawn().expect(NEEDED));
        let mut log = BufReader::new(process.stderr.take().unwrap()).lines().map_while(Result::ok);
        let port = log.by_ref().find_map(|line| {
            let (_, rest) = line.split_once("listening on 127.0.0.1:")?;
            rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
        });
        // The log must be read, or the registry would block.
        std::thread::spawn(move || log.for_each(drop));
        Self { _process: process, port: port.expect("it says where it listens"), folder }
    }

    pub(crate) fn reference(&self, tag: &str) -> String {
        format!("oci://127.0.0.1:{}/{REPOSITORY}:{tag}", self.port)
    }

    /// The `[[registry]]` for it; `rules` are more lines.
    pub(crate) fn section(&self, rules: &str) -> String {
        format!("[[registry]]\nprefix = \"127.0.0.1:{}\"\nca_file = {:?}\n{rules}\n", self.port, file("ca2.pem"))
    }

    /// Pushes a component, like `wkg oci push`.
    async fn push(&self, tag: &str, component: &[u8]) {
        let Some(wkg) = std::env::var_os("PICORED_WKG") else {
            return self.put(tag, "application/vnd.wasm.config.v0+json", "application/wasm", component).await;
        };
        let path = self.folder.path().join("pushed.wasm");
        fs::write(&path, component).unwrap();
        let mut command = tokio::process::Command::new(wkg);
        command.args(["oci", "push", &self.reference(tag)["oci://".len()..]]).arg(path);
        let output = command.env("SSL_CERT_FILE", file("ca2.pem")).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Pushes an artifact with one layer.
    async fn put(&self, tag: &str, config_kind: &str, kind: &str, layer: &[u8]) {
        let part = |kind: &str, bytes: &[u8]| {
            let digest = format!("sha256:{}", version(bytes));
            json!({ "mediaType": kind, "digest": digest, "size": bytes.len() })
        };
        let config = b"{}".as_slice();
        for blob in [config, layer] {
            let begun = self.send(Method::POST, "blobs/uploads/", "", Bytes::new()).await;
            assert_eq!(begun.status(), StatusCode::ACCEPTED, "{begun:?}");
            let place = begun.headers()[LOCATION].to_str().unwrap();
            let (_, place) = place.split_once(&format!("/{REPOSITORY}/")).unwrap();
            let place = format!("{place}&digest=sha256:{}", version(blob));
            let done = self.send(Method::PUT, &place, "application/octet-stream", Bytes::copy_from_slice(blob)).await;
            assert_eq!(done.status(), StatusCode::CREATED, "{done:?}");
        }
        let kind_of_all = "application/vnd.oci.image.manifest.v1+json";
        let manifest = json!({
            "schemaVersion": 2, "mediaType": kind_of_all, "config": part(config_kind, config), "layers": [part(kind, layer)],
        });
        let done = self.send(Method::PUT, &format!("manifests/{tag}"), kind_of_all, manifest.to_string().into()).await;
        assert_eq!(done.status(), StatusCode::CREATED, "{done:?}");
    }

    async fn send(&self, method: Method, path: &str, kind: &str, body: Bytes) -> Response<Bytes> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(file("ca2.pem")).unwrap()).unwrap();
        let provider = picored::net::tls::crypto_provider();
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        let stream = TcpStream::connect(("127.0.0.1", self.port)).await.unwrap();
        let stream = TlsConnector::from(config).connect("127.0.0.1".try_into().unwrap(), stream).await.unwrap();
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        let connection = tokio::spawn(connection);
        let request = Request::builder().method(method).uri(format!("/v2/{REPOSITORY}/{path}"));
        let request = request.header("host", format!("127.0.0.1:{}", self.port)).header("content-type", kind);
        let (head, body) =
            sender.send_request(request.body(Full::<Bytes>::from(body)).unwrap()).await.unwrap().into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        connection.abort();
        Response::from_parts(head, body)
    }
}

#[tokio::test]
async fn a_component_is_added_from_a_registry_and_upgraded() {
    let registry = Registry::start();
    let (old, new) = (marked("old."), marked("new."));
    registry.push("1.0", &old).await;
    let site = Site::new();
    let from = |reference: &str| site.setup("n1", "127.0.0.1:0").handler_from("told", reference, &registry.section(""));
    let setup = from(&registry.reference("1.0"));
    let node = site.start(&setup);
    node.shows_handler("told", "that it waits", |shown| shown.state.starts_with("not here yet")).await;

    let config = site.write(&setup);
    let verified = handler(&config, &["verify", &registry.reference("1.0"), "--json"]).await;
    let verified: serde_json::Value = serde_json::from_slice(&verified.stdout).unwrap();
    assert_eq!(verified["sha256"], version(&old));
    let pinned = verified["source"].as_str().unwrap();
    assert!(pinned.starts_with(&format!("{}@sha256:", registry.reference("1.0"))), "{pinned}");
    let added = handler(&config, &["add", "told"]).await;
    assert_eq!(added.status.code(), Some(0), "{added:?}");
    runs(&node, &old).await;

    registry.push("1.1", &new).await;
    let upgraded = handler(&config, &["upgrade", "told", &registry.reference("1.1")]).await;
    assert_eq!(upgraded.status.code(), Some(0), "{upgraded:?}");
    runs(&node, &new).await;

    // The tag is moved.
    registry.push("1.0", &marked("evil")).await;
    assert!(refused(&handler(&config, &["upgrade", "told", pinned]).await).contains("the tag 1.0 was moved"));
    registry.push("1.1", &marked("evil")).await;
    let moved = handler(&config, &["upgrade", "told", &registry.reference("1.1")]).await;
    let said = String::from_utf8_lossy(&moved.stdout);
    assert!(moved.status.code() == Some(1) && said.contains("its tag named another component before"), "{moved:?}");
    runs(&node, &new).await;
    let by_digest = pinned.replace(":1.0@", "@");
    assert_eq!(handler(&config, &["verify", &by_digest]).await.status.code(), Some(0), "the old one is still there");
    assert!(
        refused(&handler(&config, &["upgrade", "told", &registry.reference("2.0")]).await).contains("there is no 2.0")
    );
    runs(&node, &new).await;
}

/// `bytes` with another text of the same length.
fn patched(mut bytes: Vec<u8>, from: &str, to: &str) -> Vec<u8> {
    let at = bytes.windows(from.len()).position(|window| window == from.as_bytes()).unwrap();
    bytes[at..at + from.len()].copy_from_slice(to.as_bytes());
    bytes
}

#[tokio::test]
async fn copy_of_a_dns_handler_works_with_a_short_section_once_it_is_approved() {
    let (registry, trio) = (Registry::start(), Trio::new(91).await);
    let copy =
        patched(fs::read(picored_testkit::support::guest("dns-powerdns")).unwrap(), "dns-powerdns", "dns-acmecorp");
    registry.push("1.0", &copy).await;
    let (provider, api, key) = (registry.reference("1.0"), trio.dns.origin(), trio.site.path("token"));
    let section = format!(
        "provider = {provider:?}\napi = {api:?}\nzone = \"example.org\"\nrecord = \"www\"\ntoken_file = {key:?}"
    );
    let setup = trio.with_app(trio.site.setup("web1", trio.addresses[0]), 0, "");
    let setup = setup.short_handler(&format!("{section}\n{}", registry.section("")));
    let (node, config) = (trio.site.start(&setup), trio.site.write(&setup));
    node.shows_handler("told", "that it waits", |shown| shown.state.starts_with("not here yet")).await;

    let added = handler(&config, &["add", "told"]).await;
    let said = String::from_utf8_lossy(&added.stdout);
    assert!(added.status.code() == Some(1) && said.contains("new: grant http GET, PATCH http"), "{added:?}");
    assert!(said.contains("dns-acmecorp") && said.contains("/servers/localhost/zones/example.org\"]"), "{said}");
    assert!(trio.record().await.is_empty());
    assert_eq!(handler(&config, &["approve", "told", &version(&copy)]).await.status.code(), Some(0));
    trio.until_record(&["192.0.2.1"]).await;

    // The approval outlasts a restart.
    node.signal(Signal::KILL);
    node.end().await;
    let node = trio.site.start(&setup);
    runs(&node, &copy).await;
}

#[tokio::test]
async fn a_fetched_component_with_more_rights_needs_approval() {
    let registry = Registry::start();
    let site = Site::new();
    let node = site.start(&site.setup("n1", "127.0.0.1:0"));
    node.joined().await;
    let setup = |tag: &str| {
        // Without its settings the last component would fail, so it gets no `reconcile`.
        let section = format!("on = [\"app-down\"]\n{}", registry.section(""));
        site.setup("n1", "127.0.0.1:0").handler_from("told", &registry.reference(tag), &section)
    };
    let (first, second) = (setup("1.0"), setup("1.1"));
    let (old, new, greedy) = (marked("old."), marked("new."), fs::read(fixture("fetch")).unwrap());
    for (tag, component) in [("1.0", &old), ("1.1", &new), ("2.0", &greedy)] {
        registry.push(tag, component).await;
    }
    // A handler may be configured before its component is there.
    let config = site.write(&first);
    assert!(refused(&handler(&config, &["add", "told"]).await).contains("run `picored reload`"));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    assert_eq!(handler(&config, &["add", "told"]).await.status.code(), Some(0));
    runs(&node, &old).await;

    // The config names another component. The old one runs until that is fetched.
    let config = site.write(&second);
    let (code, _, said) = node.reload(&[]).await;
    assert!(code == Some(0) && said.contains("told keeps its component until"), "{said}");
    runs(&node, &old).await;
    assert_eq!(handler(&config, &["add", "told"]).await.status.code(), Some(0));
    let (code, _, said) = node.reload(&[]).await;
    assert_eq!(code, Some(0), "{said}");
    runs(&node, &new).await;

    let held = handler(&config, &["upgrade", "told", &registry.reference("2.0")]).await;
    assert!(
        held.status.code() == Some(1) && String::from_utf8_lossy(&held.stdout).contains("waits for approval"),
        "{held:?}"
    );
    runs(&node, &new).await;
    // An installed component stays, even without the registry.
    drop(registry);
    node.signal(Signal::KILL);
    node.end().await;
    let node = site.start(&second);
    runs(&node, &new).await;
    assert_eq!(handler(&config, &["approve", "told", &version(&greedy)]).await.status.code(), Some(0));
    runs(&node, &greedy).await;
}

#[tokio::test]
async fn a_component_without_the_required_signature_is_refused() {
    let registry = Registry::start();
    let site = Site::new();
    let minisign = |arguments: &[&str]| {
        let output = Command::new(MINISIGN).args(arguments).current_dir(site.path("")).output().expect(NEEDED);
        assert!(output.status.success(), "{output:?}");
    };
    minisign(&["-G", "-W", "-p", "acme.pub", "-s", "acme.key"]);
    let rules = registry.section(&format!("require = \"minisign\"\nkeys = [{:?}]", site.path("acme.pub")));
    let setup = site.setup("n1", "127.0.0.1:0").handler_from("told", &registry.reference("1.0"), &rules);
    let node = site.start(&setup);
    let config = site.write(&setup);
    node.shows_handler("told", "that it waits", |shown| shown.state.starts_with("not here yet")).await;

    let component = fs::read(fixture("ok")).unwrap();
    registry.push("1.0", &component).await;
    assert!(refused(&handler(&config, &["add", "told"]).await).contains("it is not signed"));
    fs::write(site.path("ok.wasm"), &component).unwrap();
    let path = site.path("ok.wasm").to_str().unwrap().to_owned();
    assert!(refused(&handler(&config, &["upgrade", "told", &path]).await).contains("the config requires a signature"));
    node.shows_handler("told", "that it waits still", |shown| shown.state.starts_with("not here yet")).await;

    minisign(&["-S", "-s", "acme.key", "-m", "ok.wasm"]);
    let signature = fs::read(site.path("ok.wasm.minisig")).unwrap();
    let beside = format!("sha256-{}.minisig", version(&component));
    registry.put(&beside, "application/vnd.oci.empty.v1+json", "text/plain", &signature).await;
    let added = handler(&config, &["add", "told"]).await;
    assert_eq!(added.status.code(), Some(0), "{added:?}");
    runs(&node, &component).await;
    assert_eq!(
        handler(&config, &["upgrade", "told", &path]).await.status.code(),
        Some(0),
        "its signature is beside it"
    );
}

#[tokio::test]
async fn add_warns_if_no_section_of_the_registry_covers_the_component() {
    let registry = Registry::start();
    registry.push("1.0", &fs::read(fixture("ok")).unwrap()).await;
    let host = format!("127.0.0.1:{}", registry.port);

    for (path, warns) in [("acme/tol", true), ("acme/told", false), ("acme", false)] {
        let site = Site::new();
        let rules = registry.section("").replace(&host, &format!("{host}/{path}"));
        let setup = site.setup("n1", "127.0.0.1:0").handler_from("told", &registry.reference("1.0"), &rules);
        let node = site.start(&setup);
        node.shows_handler("told", "that it waits", |shown| shown.state.starts_with("not here yet")).await;

        let added = handler(&site.write(&setup), &["add", "told"]).await;
        let stderr = String::from_utf8_lossy(&added.stderr);
        assert_eq!(stderr.contains("no [[registry]] covers"), warns, "{path}: {stderr}");
    }
}

/// Needs `PICORED_COSIGN`, the paths of one or more versions of cosign (`.ci/long`), because their signatures differ.
#[tokio::test]
async fn a_signature_of_cosign_is_accepted() {
    let named = std::env::var_os("PICORED_COSIGN").expect("no PICORED_COSIGN: `.ci/long registry` installs cosign");
    let registry = Registry::start();
    for (cosign, tag) in std::env::split_paths(&named).zip(["1.0", "1.1"]) {
        let site = Site::new();
        let run = |arguments: &[&str]| {
            let mut command = Command::new(&cosign);
            command.args(arguments).env("COSIGN_PASSWORD", "").env("SSL_CERT_FILE", file("ca2.pem"));
            let output = command.current_dir(site.path("")).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        };
        run(&["generate-key-pair"]);
        let rules = registry.section(&format!("require = \"cosign\"\nkeys = [{:?}]", site.path("cosign.pub")));
        let reference = registry.reference(tag);
        let config = site.write(&site.setup("n1", "127.0.0.1:0").handler_from("told", &reference, &rules));
        registry.push(tag, &marked(&format!("v{tag}"))).await;
        let said = refused(&handler(&config, &["verify", &reference]).await);
        let (_, digest) = said.split_once("@sha256:").unwrap();
        let artifact =
            format!("{}@sha256:{}", &registry.reference("")["oci://".len()..].trim_end_matches(':'), &digest[..64]);
        run(&["sign", "--key=cosign.key", "--use-signing-config=false", "--tlog-upload=false", "--yes", &artifact]);
        let verified = handler(&config, &["verify", &reference]).await;
        assert!(String::from_utf8_lossy(&verified.stdout).contains("signed by  cosign key "), "{verified:?}");
    }
}
