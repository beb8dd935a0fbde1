//! Access tokens in the host: when one is fetched, reused and replaced. `tests/external` has an independent token
//! endpoint, and `tests/system/cluster` a hostile handler.

use std::fs;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use picored::handler::{Host, Loaded, Secrets};
use picored_core::config::Config;
use picored_testkit::http::{Recorder, response};
use picored_testkit::proxy::Proxy;
use picored_testkit::support::{done, event, fixture, host_of, run, snapshot};
use serde_json::json;
use tempfile::NamedTempFile;

pub(crate) const CLIENT_SECRET: &str = "c1ientS3cret/with+signs=";
/// Each token is this text and a number.
pub(crate) const TOKEN: &str = "acc3ssT0kenNo";

/// A token endpoint and an API on loopback. Both echo credentials wherever they can.
pub(crate) struct Servers {
    pub(crate) issuer: String,
    pub(crate) api: String,
    /// The requests for tokens, each with its answer.
    exchanges: Arc<Mutex<Vec<String>>>,
    /// The tokens that the API got, by their numbers.
    used: Arc<Mutex<Vec<usize>>>,
}

/// Serves `answer`, which maps a path and the whole request to a status, a `Location` and a body.
fn serve(answer: impl Fn(&str, &str) -> (u16, String, String) + Send + Sync + 'static) -> String {
    let server = Recorder::start(move |request| {
        let (status, location, body) = answer(request.split(' ').nth(1).unwrap(), request);
        response(status, &format!("location: {location}\r\n"), &body)
    });
    server.origin()
}

impl Servers {
    pub(crate) async fn start() -> Self {
        let (exchanges, used) = (Arc::<Mutex<Vec<String>>>::default(), Arc::<Mutex<Vec<usize>>>::default());
        let (history, tokens) = (exchanges.clone(), used.clone());
        let issuer = serve(move |path, request| {
            let mut history = history.lock().unwrap();
            let (_, form) = request.split_once("\r\n\r\n").unwrap();
            let token = |seconds| json!({ "access_token": format!("{TOKEN}{}", history.len()), "expires_in": seconds });
            let (status, body) = match path {
                "/history" => {
                    let issued = history.iter().filter(|exchange| exchange.starts_with("POST /token "));
                    return (200, "/".into(), issued.cloned().collect());
                }
                "/token" => (200, token(3600).to_string()),
                "/expired" => (200, token(0).to_string()),
                "/refused" => (400, json!({ "error": form, "error_description": form }).to_string()),
                "/redirected" => (307, form.to_owned()),
                "/malformed" => (200, format!("access_token={TOKEN}&{form}")),
                _ => (503, String::new()),
            };
            history.push(format!("{request}{body}"));
            (status, "/token".into(), body)
        });
        let api = serve(move |path, request| {
            let header = request.lines().find_map(|line| line.strip_prefix("authorization: ")).unwrap();
            let number = header.strip_prefix(&format!("Bearer {TOKEN}")).unwrap().parse().unwrap();
            tokens.lock().unwrap().push(number);
            let status = if path == "/unauthorized" || (path == "/revoked" && number == 0) { 401 } else { 200 };
            (status, format!("/login?state={}", STANDARD.encode(header)), header.to_owned())
        });
        Self { issuer, api, exchanges, used }
    }

    /// A grant for `path` of the API, with tokens from `token_path` for the secret `key`. `more` are keys of `auth`.
    pub(crate) fn grant(&self, path: &str, token_path: &str, more: &str) -> String {
        format!(
            "[[handler.http]]\nallow = \"{}\"\nmethods = [\"GET\", \"POST\"]\npaths = [\"{path}\"]\n\
             allow_private = [\"127.0.0.1/32\"]\n\
             auth = {{ scheme = \"oauth2\", token_url = \"{}{token_path}\", client_id = \"c\", {more} secret = \"key\" }}\n",
            self.api, self.issuer
        )
    }

    /// How many tokens were asked for, and which ones the API got.
    fn counts(&self) -> (usize, Vec<usize>) {
        (self.exchanges.lock().unwrap().len(), self.used.lock().unwrap().clone())
    }
}

/// A handler that sends one request.
struct Scene {
    secret: NamedTempFile,
    config: Config,
    host: Host,
    loaded: Arc<Loaded>,
}

impl Scene {
    async fn new(method: &str, url: &str, grant: &str) -> Self {
        let secret = NamedTempFile::new().unwrap();
        fs::write(&secret, CLIENT_SECRET).unwrap();
        let text = format!(
            "node = {{ name = \"a\", bind = \"127.0.0.1:1\" }}\ncluster.name = \"c\"\nsecrets.key.file = {:?}\n\
             [[handler]]\nname = \"tested\"\nsource = \"file:{}\"\ntimeout = \"60s\"\n\
             config = {{ method = \"{method}\", url = \"{url}\", headers = \"authorization: mine\" }}\n{grant}",
            secret.path(),
            fixture("fetch").display()
        );
        let config = Config::parse(&text).unwrap_or_else(|errors| panic!("{errors}\n{text}"));
        let host = host_of(Secrets::read(&config.secrets, &config.handlers).unwrap());
        let loaded = host.load(&config.handlers[0]).await.unwrap();
        Self { secret, config, host, loaded }
    }

    async fn of(servers: &Servers, path: &str, token_path: &str) -> Self {
        Self::new("POST", &format!("{}{path}", servers.api), &servers.grant("/", token_path, "")).await
    }

    async fn ask(&self) -> String {
        done(run(&self.loaded).await)
    }
}

#[tokio::test]
async fn token_is_shared_by_runs_and_reloads_until_the_secret_changes() {
    let servers = Servers::start().await;
    let scene = Scene::of(&servers, "/", "/token").await;
    tokio::join!(scene.ask(), scene.ask());
    scene.host.replace_secrets(Secrets::read(&scene.config.secrets, &scene.config.handlers).unwrap());
    assert!(scene.ask().await.ends_with("body Bearer [secret]"));
    fs::write(&scene.secret, "another-client-secret").unwrap();
    scene.ask().await;
    assert_eq!(servers.counts(), (2, vec![0, 0, 0, 1]));
}

#[tokio::test]
async fn expired_token_is_replaced() {
    let servers = Servers::start().await;
    let scene = Scene::of(&servers, "/", "/expired").await;
    scene.ask().await;
    scene.ask().await;
    assert_eq!(servers.counts(), (2, vec![0, 1]));
}

#[tokio::test]
async fn rejected_token_is_replaced_once() {
    for (path, status) in [("/revoked", "status 200"), ("/unauthorized", "status 401")] {
        let servers = Servers::start().await;
        let scene = Scene::of(&servers, path, "/token").await;
        for said in [scene.ask().await, scene.ask().await] {
            assert!(said.starts_with(status), "{said}");
        }
        assert_eq!(servers.counts(), (2, vec![0, 1, 1]));
    }
}

#[tokio::test]
async fn request_is_not_sent_without_a_token() {
    for (token_path, kind) in
        [("/refused", "denied"), ("/redirected", "denied"), ("/malformed", "protocol"), ("/down", "protocol")]
    {
        let servers = Servers::start().await;
        let said = Scene::new("GET", &servers.api, &servers.grant("/", token_path, "")).await.ask().await;
        assert!(said.starts_with(&format!("error {kind}: no token from {}{token_path}: ", servers.issuer)), "{said}");
        assert_eq!(servers.counts(), (1, vec![]));
    }
}

#[tokio::test]
async fn stubbed_request_fetches_no_token() {
    let servers = Servers::start().await;
    let (end, _) = Scene::of(&servers, "/", "/token").await.loaded.dry_run(event(), snapshot()).await;
    assert!(done(end).starts_with("status 204"));
    assert_eq!(servers.counts(), (0, vec![]));
}

#[tokio::test]
async fn token_request_takes_the_route_of_the_grant() {
    let servers = Servers::start().await;
    let grant = servers.grant("/", "/token", "");
    let closed = grant.replace("127.0.0.1/32", "192.168.0.0/24").replace("http://127.0.0.1", "http://localhost");
    let said = Scene::new("GET", &servers.api.replace("127.0.0.1", "localhost"), &closed).await.ask().await;
    assert!(said.starts_with("error resolve: no token from"), "{said}");
    assert_eq!(servers.counts(), (0, vec![]));

    let proxy = Proxy::start();
    Scene::new("GET", &servers.api, &format!("{grant}proxy = \"http://127.0.0.1:{}\"", proxy.port)).await.ask().await;
    assert!(
        proxy.seen()[0].to_lowercase().starts_with(&format!("post {}/token ", servers.issuer)),
        "{:?}",
        proxy.seen()
    );
}

#[tokio::test]
async fn endpoint_that_refuses_is_not_asked_again_until_the_secret_changes() {
    let issuer = Recorder::start(|_| response(429, "retry-after: 300\r\n", ""));
    let scene = Scene::of(&Servers { issuer: issuer.origin(), ..Servers::start().await }, "/", "/token").await;
    // The fixture swallows the error, so the host asks for the retry of its write.
    for end in [run(&scene.loaded).await, run(&scene.loaded).await] {
        assert!(
            end.word() == "retry" && end.text().contains("no token") && end.text().contains("status 429"),
            "{end:?}"
        );
    }
    assert_eq!(issuer.seen().len(), 1);
    fs::write(&scene.secret, "another-client-secret").unwrap();
    run(&scene.loaded).await;
    assert_eq!(issuer.seen().len(), 2);
}

#[tokio::test]
async fn further_parameters_are_sent_and_a_large_token_is_used() {
    let token = json!({ "access_token": format!("{TOKEN}{:06000}", 7) }).to_string();
    let issuer = Recorder::start(move |_| response(200, "", &token));
    let servers = Servers { issuer: issuer.origin(), ..Servers::start().await };
    let grant = servers.grant("/", "/token", "parameters = { audience = 'a&b' },");
    let said = Scene::new("GET", &servers.api, &grant).await.ask().await;
    assert!(said.ends_with("body Bearer [secret]"), "{said}");
    assert!(issuer.seen()[0].ends_with("grant_type=client_credentials&audience=a%26b"), "{:?}", issuer.seen());
}
