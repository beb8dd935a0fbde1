//! Secrets at the gate, through both doors: they arrive as their grant says and nowhere else, no guest sees one come
//! back, and a file that changes is read again.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use picored::handler::{Host, Secrets};
use picored_core::config::Config;
use picored_core::types::event::RunEnd;
use picored_testkit::proxy::Proxy;
use picored_testkit::server::Server;
use picored_testkit::support::{done, fixture, host_of, run};
use tempfile::TempDir;

const KEY: &str = "k3y/of+the~door";
const DOORS: [&str; 2] = ["fetch", "fetch-wasi"];

/// A host with one secret in a file, and what its handlers are made from.
struct Scene {
    folder: TempDir,
    host: Host,
    grants: String,
}

impl Scene {
    /// `grants` is the text of `[[handler.http]]` sections; the secret is called `key`.
    fn new(grants: String) -> Self {
        Self::with_secret(KEY, grants)
    }

    fn with_secret(secret: &str, grants: String) -> Self {
        let folder = tempfile::tempdir().unwrap();
        write(&folder.path().join("key"), secret);
        let config = config(folder.path(), "fetch", &[], &grants);
        Self { host: host_of(Secrets::read(&config.secrets, &config.handlers).unwrap()), folder, grants }
    }

    /// What both doors say to one request.
    async fn ask(&self, settings: &[(&str, &str)]) -> [String; 2] {
        let mut said = Vec::new();
        for door in DOORS {
            let config = config(self.folder.path(), door, settings, &self.grants);
            let loaded = self.host.load(&config.handlers[0]).await.unwrap();
            said.push(done(run(&loaded).await));
        }
        said.try_into().unwrap()
    }

    fn rewrite(&self, text: &str) {
        write(&self.folder.path().join("key"), text);
    }
}

/// Written beside and moved, as whoever rotates a secret does.
fn write(path: &Path, text: &str) {
    let beside = path.with_extension("new");
    fs::write(&beside, text).unwrap();
    fs::rename(beside, path).unwrap();
}

fn config(folder: &Path, door: &str, settings: &[(&str, &str)], grants: &str) -> Config {
    let settings: String = settings.iter().map(|(key, value)| format!("{key} = {value:?}\n")).collect();
    let text = format!(
        "[node]\nname = \"n\"\nbind = \"127.0.0.1:0\"\n[cluster]\nname = \"c\"\n[secrets]\nkey = {{ file = {:?} }}\n\
         [[handler]]\nname = \"tested\"\nsource = \"file:{}\"\ntimeout = \"60s\"\n[handler.config]\n{settings}\n{grants}",
        folder.join("key"),
        fixture(door).display(),
    );
    Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}\n{text}"))
}

fn grant(origin: &str, more: &str) -> String {
    format!("[[handler.http]]\nallow = \"{origin}\"\nallow_private = [\"127.0.0.0/8\"]\n{more}\n")
}

/// The lines of a request's head.
fn head(request: &str) -> Vec<&str> {
    request.split_once("\r\n\r\n").unwrap().0.lines().collect()
}

#[tokio::test]
async fn a_proxy_gets_its_user_and_password() {
    let (proxy, server) = (Proxy::start(), Server::start("").await);
    let login =
        format!("proxy = \"http://127.0.0.1:{}\"\nproxy_auth = {{ user = \"picored\", secret = \"key\" }}", proxy.port);
    let header = format!("proxy-authorization: basic {}\r\n", STANDARD.encode(format!("picored:{KEY}")).to_lowercase());
    let tunnelled = format!("https://{}", server.address);
    for origin in ["http://api.example.invalid", &tunnelled] {
        Scene::new(grant(origin, &login)).ask(&[("url", origin)]).await;
        let seen = proxy.seen();
        assert!(seen.last().unwrap().contains(&header), "{origin}: {seen:?}");
    }
    assert!(!server.seen().iter().any(|request| request.to_lowercase().contains("proxy-")), "{:?}", server.seen());
}

#[tokio::test]
async fn a_secret_goes_with_the_request_as_its_grant_says() {
    let basic = format!("authorization: Basic {}", STANDARD.encode(format!("web:{KEY}")));
    for (auth, expected) in [
        ("scheme = \"bearer\"", format!("authorization: Bearer {KEY}")),
        ("scheme = \"basic\", user = \"web\"", basic),
        ("header = \"X-API-Key\"", format!("x-api-key: {KEY}")),
    ] {
        let server = Server::start("").await;
        let scene = Scene::new(grant(&server.origin(), &format!("auth = {{ {auth}, secret = \"key\" }}")));
        // Whatever a guest puts in the same place goes, and so does what would give the answer another form.
        let headers = "Authorization: mine\nX-API-Key: mine\nx_api_key: mine\naccept-encoding: gzip\naccept-charset: utf-16\naccept_charset: utf-16\nrange: bytes=0-3\nx-other: 1";
        let url = format!("{}/a", server.origin());
        for said in scene.ask(&[("url", &url), ("headers", headers)]).await {
            assert!(said.starts_with("status 200 "), "{said}");
        }
        let (name, _) = expected.split_once(": ").unwrap();
        let seen = server.seen();
        assert_eq!(seen.len(), 2);
        for request in seen {
            let lines = head(&request);
            let same: Vec<_> =
                lines.iter().filter(|line| line.replace('_', "-").starts_with(&format!("{name}: "))).collect();
            assert_eq!(same, [&expected], "{request}");
            assert!(lines.contains(&"x-other: 1"), "{request}");
            assert!(["gzip", "utf-16", "bytes="].iter().all(|it| !request.contains(it)), "{request}");
        }
    }
}

#[tokio::test]
async fn a_key_is_redacted_without_its_prefix() {
    for (secret, scheme, shown) in [
        ("GenieKey 0123456789", "header = 'Authorization'", "[secret]"),
        ("Token token=\"0123456789\"", "header = 'Authorization'", "[secret]"),
        ("GenieKey token=\"0123456789\", email=\"ops@example.org\"", "header = 'Authorization'", "[secret]"),
        ("PVEAPIToken=root@pam!dns=0123456789", "header = 'Authorization'", "[secret]"),
        ("a phrase that ends in 0123456789", "scheme = 'basic', user = 'a'", "0123456789"),
    ] {
        let server = Server::start("").await;
        let scene =
            Scene::with_secret(secret, grant(&server.origin(), &format!("auth = {{ {scheme}, secret = 'key' }}")));
        for said in scene.ask(&[("url", &format!("{}/echo/GenieKey/0123456789", server.origin()))]).await {
            assert!(said.contains(&format!("/echo/GenieKey/{shown}")), "{secret}: {said}");
        }
        assert_eq!(head(&server.seen()[0]).contains(&&*format!("authorization: {secret}")), shown == "[secret]");
    }
}

#[tokio::test]
async fn a_secret_in_the_path_stands_where_the_grant_has_it() {
    let server = Server::start("").await;
    let auth = "paths = [\"/bot{secret}\"]\nauth = { scheme = \"path\", secret = \"key\" }";
    let scene = Scene::new(grant(&server.origin(), auth));
    let url = |path: &str| format!("{}{path}", server.origin());
    for said in scene.ask(&[("url", &url("/bot{secret}/send?a={secret}"))]).await {
        assert!(said.starts_with("status 200 "), "{said}");
    }
    let seen = server.seen();
    assert_eq!(seen.len(), 2);
    for request in seen {
        assert_eq!(head(&request)[0], "GET /botk3y%2Fof%2Bthe~door/send?a={secret} HTTP/1.1");
    }
    for path in ["/bot", "/{secret}", "/bot{secret}x", "/x/bot{secret}", "/bot{secret}/../{secret}"] {
        let said = scene.ask(&[("url", &url(path))]).await;
        assert!(
            said[0].starts_with("error denied: ") && said[1].contains("InternalError(Some(\"denied: "),
            "{path}: {said:?}"
        );
    }
    let said = scene.ask(&[("url", &url("/bot{secret}/{secret}"))]).await;
    assert!(said[0].starts_with("error invalid: ") && said[1].contains("invalid"), "{said:?}");
    assert_eq!(server.seen().len(), 2);
}

#[tokio::test]
async fn a_body_is_signed_with_the_secret_which_is_not_sent() {
    let server = Server::start("").await;
    let auth =
        "methods = [\"POST\"]\nauth = { scheme = \"hmac-sha256-header\", header = \"X-Signature\", secret = \"key\" }";
    let scene = Scene::new(grant(&server.origin(), auth));
    let url = format!("{}/hook", server.origin());
    let settings =
        [("url", url.as_str()), ("method", "POST"), ("body", "{\"a\":1}"), ("headers", "x-signature: sha256=00")];
    for said in scene.ask(&settings).await {
        assert!(said.starts_with("status 200 "), "{said}");
    }
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, KEY.as_bytes());
    let hex: String = ring::hmac::sign(&key, b"{\"a\":1}").as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    for request in server.seen() {
        let lines = head(&request);
        let signed: Vec<_> = lines.iter().filter(|line| line.starts_with("x-signature: ")).collect();
        assert_eq!(signed, [&format!("x-signature: sha256={hex}")]);
        assert!(!request.contains(KEY), "{request}");
    }
    assert_eq!(server.seen().len(), 2);
}

#[tokio::test]
async fn a_secret_goes_with_the_first_grant_that_allows_and_with_no_other() {
    let (own, other) = (Server::start("").await, Server::start("").await);
    let auth = "auth = { scheme = \"bearer\", secret = \"key\" }";
    let grants = [
        grant(&own.origin(), "paths = [\"/open\"]"),
        grant(&own.origin(), auth),
        grant(&other.origin(), "methods = [\"GET\", \"POST\"]"),
    ];
    let scene = Scene::new(grants.concat());
    for (origin, path) in [(own.origin(), "/open/a"), (own.origin(), "/closed"), (other.origin(), "/closed")] {
        scene.ask(&[("url", &format!("{origin}{path}"))]).await;
    }
    let said = scene.ask(&[("url", &format!("{}/closed", own.origin())), ("method", "POST")]).await;
    assert!(said[0].starts_with("error denied: "), "{said:?}");
    let with = |server: &Server| server.seen().iter().map(|request| request.contains(KEY)).collect::<Vec<_>>();
    assert_eq!((with(&own), with(&other)), (vec![false, false, true, true], vec![false, false]));
}

#[tokio::test]
async fn no_server_learns_which_of_its_words_are_secrets_of_others() {
    let (own, other) = (Server::start("").await, Server::start("").await);
    let auth = "auth = { scheme = \"bearer\", secret = \"key\" }";
    let scene = Scene::new(grant(&own.origin(), auth) + &grant(&other.origin(), ""));
    // What the guest says is rid of all secrets again: how much it saw tells what that was.
    for (server, seen) in [(own, "/echo/[secret]".len()), (other, "/echo/".len() + KEY.len())] {
        for said in scene.ask(&[("url", &format!("{}/echo/{KEY}", server.origin()))]).await {
            assert!(said.contains(&format!("len {seen} ")) && said.ends_with("/echo/[secret]"), "{said}");
        }
    }
}

#[tokio::test]
async fn a_changed_file_is_read_again_and_a_bad_one_is_not() {
    let server = Server::start("").await;
    let scene = Scene::new(grant(&server.origin(), "auth = { header = \"x-key\", secret = \"key\" }"));
    let url = format!("{}/", server.origin());
    let last = async || {
        scene.ask(&[("url", &url)]).await;
        let seen = server.seen();
        let request = seen.last().unwrap();
        head(request).iter().find_map(|line| line.strip_prefix("x-key: ")).unwrap().to_owned()
    };
    assert_eq!(last().await, KEY);
    scene.rewrite("another-key\n");
    assert_eq!(last().await, "another-key");
    for bad in ["", "short", "two\nlines-of-it", "a\u{1b}[2Jb-and-more", &"x".repeat(5000)] {
        scene.rewrite(bad);
        assert_eq!(last().await, "another-key", "{bad:?}");
    }
    fs::remove_file(scene.folder.path().join("key")).unwrap();
    assert_eq!(last().await, "another-key");
    // The same length in the same moment: only that the file is another one shows it.
    scene.rewrite("one-more-key");
    assert_eq!(last().await, "one-more-key");
    fs::write(scene.folder.path().join("key"), "two-more-key").unwrap();
    assert_eq!(last().await, "two-more-key");
}

#[tokio::test]
async fn secrets_are_redacted_from_attributes() {
    // The host loads only secrets that a grant uses. No request is sent.
    let scene = Scene::new(grant("http://127.0.0.1", r#"auth = { scheme = "bearer", secret = "key" }"#));
    let config = config(scene.folder.path(), "leak", &[("say", &format!("key {KEY}")), ("end", "done")], "");
    let end = run(&scene.host.load(&config.handlers[0]).await.unwrap()).await;
    let RunEnd::Done { text, attributes, .. } = end else { panic!("{end:?}") };
    assert!(text.starts_with("key ") && !text.contains(KEY), "{text}");
    assert_eq!(attributes, [(text.clone(), text)]);
}

#[tokio::test]
async fn a_query_parameter_is_added_and_redacted() {
    let server = Server::start("").await;
    let auth = "auth = { scheme = \"query\", parameter = \"api_key\", secret = \"key\" }";
    let scene = Scene::new(grant(&server.origin(), auth));
    for said in scene.ask(&[("url", &format!("{}/echo/a?page=2", server.origin()))]).await {
        assert!(said.contains("/echo/a?api_key=[secret]&page=2"), "{said}");
    }
    assert_eq!(head(&server.seen()[0])[0], "GET /echo/a?api_key=k3y%2Fof%2Bthe~door&page=2 HTTP/1.1");

    for said in scene.ask(&[("url", &format!("{}/echo/a?API-key=mine", server.origin()))]).await {
        assert!(!said.starts_with("status"), "{said}");
    }
    assert_eq!(server.seen().len(), DOORS.len());
}

#[tokio::test]
async fn a_json_field_is_added_to_a_body_that_stays_json() {
    let server = Server::start("").await;
    let auth = "methods = [\"POST\"]\nauth = { scheme = \"json\", field = \"apikey\", secret = \"key\" }";
    let (scene, url) = (Scene::new(grant(&server.origin(), auth)), server.origin() + "/a");
    let headers = "Content-Type: application/x-www-form-urlencoded\nContent_Type: text/plain\nContent-Encoding: br";
    let post = async |body| scene.ask(&[("url", &url), ("method", "POST"), ("headers", headers), ("body", body)]).await;
    for said in post(r#"{"a":"&content="}"#).await {
        assert!(said.starts_with("status 200"), "{said}");
    }
    for body in [r#"{"apikey":""}"#, "content="] {
        assert!(post(body).await.iter().all(|said| !said.starts_with("status")), "{body}");
    }
    assert_eq!(server.seen().len(), DOORS.len());
    for request in server.seen() {
        let body = format!(r#"{{"apikey":"{KEY}","a":"&content="}}"#);
        assert!(request.ends_with(&format!("\r\n\r\n{body}")), "{request}");
        let mut content: Vec<_> = head(&request).into_iter().filter(|line| line.starts_with("content")).collect();
        content.sort_unstable();
        assert_eq!(content, [&format!("content-length: {}", body.len()), "content-type: application/json"]);
    }
}

#[tokio::test]
async fn ovh_requests_are_signed_and_each_key_is_redacted() {
    let server = Server::start("").await;
    let grants = grant(&server.origin(), "methods = [\"PUT\"]\nauth = { scheme = \"ovh\", secret = \"key\" }");
    let scene = Scene::with_secret("application1:appsecret2:consumer3", grants.clone());
    let url = format!("{}/echo/appsecret2?a=consumer3", server.origin());
    let headers = "X-Ovh-Timestamp: 1\nX_Ovh_Consumer: mine";
    for said in scene.ask(&[("url", &url), ("method", "PUT"), ("headers", headers), ("body", "{}")]).await {
        assert!(said.contains("/echo/[secret]?a=[secret]"), "{said}");
    }
    let request = &server.seen()[0];
    let sent: Vec<_> = head(request).into_iter().filter(|line| line.contains("ovh")).collect();
    let time = sent.iter().find_map(|line| line.strip_prefix("x-ovh-timestamp: ")).unwrap();
    assert_eq!(time.len(), 10, "seconds since 1970");
    let signed = format!("appsecret2+consumer3+PUT+{url}+{{}}+{time}");
    let digest = ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, signed.as_bytes());
    let digest: String = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    let signature = format!("x-ovh-signature: $1${digest}");
    for line in ["x-ovh-application: application1", "x-ovh-consumer: consumer3", &signature] {
        assert!(sent.contains(&line), "{line}: {sent:?}");
    }
    assert_eq!(sent.len(), 4, "{sent:?}");

    scene.rewrite("only-the-application-secret");
    let config = config(scene.folder.path(), "fetch", &[], &grants);
    let error = Secrets::read(&config.secrets, &config.handlers).unwrap_err()[0].to_string();
    assert!(error.ends_with("as APPLICATION_KEY:APPLICATION_SECRET:CONSUMER_KEY"), "{error}");
}

#[tokio::test]
async fn a_telegram_token_keeps_its_colon() {
    let server = Server::start("").await;
    let auth = "paths = [\"/echo/bot{secret}/sendMessage\"]\nauth = { scheme = \"path\", secret = \"key\" }";
    let scene = Scene::with_secret("123456:AB-c_d", grant(&server.origin(), auth));
    for said in scene.ask(&[("url", &format!("{}/echo/bot{{secret}}/sendMessage", server.origin()))]).await {
        assert!(said.contains("/echo/bot[secret]/sendMessage"), "{said}");
    }
    assert_eq!(head(&server.seen()[0])[0], "GET /echo/bot123456:AB-c_d/sendMessage HTTP/1.1");
}
