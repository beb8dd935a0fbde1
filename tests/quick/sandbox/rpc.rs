//! APIs that are not REST: required fields, what a dry run sends, logins with several secrets, and compressed answers.

use std::fs;
use std::io::Read;
use std::sync::Arc;

use picored::handler::{Limits, Loaded, Secrets};
use picored_core::config::Config;
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::script_engine;
use picored_testkit::support::{done, event, run, snapshot};
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};

const SECRET: &str = "first-secret";
const PUBLISHER: &str = "export const description = { attributes: { writes: 'dns' } };";

fn private_key() -> String {
    let key = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new()).unwrap();
    format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", data_encoding::BASE64.encode(key.as_ref()))
}

/// A script that makes `calls`, each the arguments of a `fetch` to `api`, and returns the answers with `|` between them.
pub(super) async fn load(api: &Recorder, head: &str, calls: &[&str], grants: &[&str]) -> Arc<Loaded> {
    let (directory, origin) = (tempfile::tempdir().unwrap(), api.origin());
    let calls: String = calls.iter().map(|call| format!("await call({call}),")).collect();
    let script = format!(
        "{head} const call = (path, init) => fetch('{origin}' + path, init).then((it) => it.text()).catch((it) => it.message);
         export default async () => [{calls}].join('|');"
    );
    for (name, text) in [("a", SECRET), ("b", "second-secret"), ("private", &private_key()), ("rpc.js", &script)] {
        fs::write(directory.path().join(name), text).unwrap();
    }
    let grant = |lines| format!("[[handler.http]]\nallow = '{origin}'\nallow_private = ['127.0.0.1/32']\n{lines}\n");
    let (at, grants) = (directory.path().display(), grants.iter().map(grant).collect::<String>());
    let config = Config::parse(&format!(
        "node = {{ name = 'a', bind = '127.0.0.1:1' }}\ncluster.name = 'c'\nsecrets = {{ a.file = '{at}/a', b.file = '{at}/b', private.file = '{at}/private' }}\n\
         [[handler]]\nname = 'tested'\nsource = 'file:{at}/rpc.js'\ntimeout = '60s'\n{grants}"
    ))
    .unwrap();
    let host = script_engine::host(Limits::default());
    host.replace_secrets(Secrets::read(&config.secrets, &config.handlers).unwrap());
    host.load(&config.handlers[0]).await.unwrap()
}

pub(super) fn api() -> Recorder {
    Recorder::start(|_| response(200, "", "ok"))
}

#[tokio::test]
async fn dry_runs_send_only_what_reads() {
    let calls = ["'/?do=list'", "'/?do=set'", "'/?do=find', { method: 'POST' }"];
    let reads = "methods = ['GET', 'POST']\nquery.do = ['list', 'find']\naccess = 'read'";
    for (head, grants, ordinary, strict) in [
        ("", &[""][..], "list set", ""),
        (PUBLISHER, &[""], "", ""),
        (PUBLISHER, &["methods = ['GET', 'POST']"], "list set", ""),
        (PUBLISHER, &[reads, ""], "list find", "list find"),
        ("", &[reads, ""], "list set find", "list find"),
        ("", &[reads, "access = 'write'"], "list find", "list find"),
    ] {
        let api = api();
        let loaded = load(&api, head, &calls, grants).await;
        let mut known = 0;
        let mut sent = || {
            let new: Vec<_> =
                api.seen()[known..].iter().map(|it| it.split(['=', ' ']).nth(2).unwrap().to_owned()).collect();
            known += new.len();
            new.join(" ")
        };
        done(loaded.dry_run(event(), snapshot()).await.0);
        assert_eq!(sent(), ordinary, "{head} {grants:?}");
        done(loaded.strict_dry_run(event(), snapshot()).await.0);
        assert_eq!((&*sent(), loaded.has_declared_reads()), (strict, !strict.is_empty()), "{head} {grants:?}");
        done(run(&loaded).await);
        assert!(sent().starts_with("list set"), "a real run sends its writes");
    }
}

#[tokio::test]
async fn request_needs_each_required_field_exactly_once() {
    let api = api();
    let calls = ["'/?do=list&zone=a'", "'/?do=list&zone=b'", "'/?zone=a'", "'/open?do=list&zone=a&DO=set'"];
    let loaded = load(&api, "", &calls, &["query = { do = 'list', zone = 'a' }", "paths = ['/open']"]).await;
    let said = done(run(&loaded).await);
    for (answer, words) in said.split('|').zip(["ok", "query zone = \"a\"", "query do = \"list\"", "more than once"]) {
        assert!(answer.contains(words), "{said}");
    }
    assert_eq!(api.seen().len(), 1);
}

#[tokio::test]
async fn dry_run_withholds_what_resembles_a_write() {
    let calls = [
        "'/?do=setHosts&zone=a'",
        "'/?DO=setHosts&zone=a'",
        "'/?do=set_hosts&zone=A'",
        "'/?zone=a', { method: 'POST', body: new URLSearchParams({ do: 'setHosts' }) }",
        "'/?do=getHosts&zone=a'",
        "'/?DO=setHosts&zone=other'",
    ];
    let write = "methods = ['GET', 'POST']\nquery = { do = 'setHosts', zone = 'a' }\naccess = 'write'";
    let api = api();
    let loaded = load(&api, "", &calls, &[write, "methods = ['GET', 'POST']\naccess = 'read'"]).await;
    assert_eq!(done(loaded.strict_dry_run(event(), snapshot()).await.0), "||||ok|ok");
    assert_eq!(done(run(&loaded).await), "ok|ok|ok|ok|ok|ok");
}

#[tokio::test]
async fn field_that_names_another_method_is_refused_unless_the_grant_lists_it() {
    let calls = [
        "'/?_method=DELETE', { method: 'POST' }",
        "'/', { method: 'POST', body: new URLSearchParams({ _method: 'delete' }) }",
        "'/put?_method=DELETE', { method: 'POST' }",
        "'/put?_method=PUT&_HttpMethod=DELETE', { method: 'POST' }",
        "'/put?_method=PUT', { method: 'POST' }",
        "'/?method=list', { method: 'POST' }",
    ];
    let api = api();
    let grants = ["methods = ['POST']\npaths = ['/put']\nquery._method = 'PUT'", "methods = ['POST']"];
    let said = done(run(&load(&api, "", &calls, &grants).await).await);
    assert!(said.matches("use another method").count() == 4 && said.ends_with("|ok|ok"), "{said}");
    assert_eq!(api.seen().len(), 2);
}

#[tokio::test]
async fn login_gets_all_secrets_and_a_signature_over_them() {
    for (scheme, parent, body, sent) in [
        ("form", "", "user=me", "pass=second-secret&key=first-secret&user=me"),
        ("json", "/p/", r#"{"id":1,"p":{}}"#, r#"{"p":{"pass":"second-secret","key":"first-secret"},"id":1}"#),
    ] {
        let api = Recorder::start(|request| response(200, "", request.split_once("\r\n\r\n").unwrap().1));
        let grant = format!(
            "methods = ['POST']\nauth = [{{ scheme = 'hmac-sha256-header', header = 'X-Sig', secret = 'a' }},
             {{ scheme = '{scheme}', field = '{parent}key', secret = 'a' }},
             {{ scheme = '{scheme}', field = '{parent}pass', secret = 'b' }}]"
        );
        let loaded = load(&api, "", &[&format!("'/', {{ method: 'POST', body: '{body}' }}")], &[&grant]).await;
        assert_eq!(done(run(&loaded).await).matches("[secret]").count(), 2);
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), sent.as_bytes());
        let signature: String = signature.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let request = &api.seen()[0];
        assert!(request.ends_with(sent) && request.contains(&signature), "{request}");
    }
}

#[tokio::test]
async fn compressed_response_is_redacted_or_refused() {
    let api = Recorder::start(|request| {
        let (coding, content) = match path(request) {
            "/echo" => ("gzip", SECRET.to_owned()),
            "/brotli" => ("br", SECRET.to_owned()),
            "/bomb" => ("gzip", "x".repeat(9 << 20)),
            _ => ("gzip", "harmless".to_owned()),
        };
        let mut body = Vec::new();
        flate2::read::GzEncoder::new(content.as_bytes(), flate2::Compression::fast()).read_to_end(&mut body).unwrap();
        [
            format!("HTTP/1.1 200 OK\r\ncontent-encoding: {coding}\r\ncontent-length: {}\r\n\r\n", body.len()).into(),
            body,
        ]
        .concat()
    });
    // An outcome is redacted too, so the script changes the text that it has seen.
    let head = "const text = Response.prototype.text;
                Response.prototype.text = async function () { return (await text.call(this)).replace('-', '~'); };";
    let calls = ["'/'", "'/echo'", "'/brotli'", "'/bomb'"];
    let said = done(run(&load(&api, head, &calls, &["auth = { scheme = 'bearer', secret = 'a' }"]).await).await);
    assert!(said.starts_with("harmless|[secret]|"), "{said}");
    assert!(said.contains("compressed with br") && said.contains("decompressed response has more"), "{said}");
}
