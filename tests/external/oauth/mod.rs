//! Both OAuth schemes against Authlib, which verifies the credentials, issues the tokens and checks them at its API.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use picored::handler::Secrets;
use picored_core::config::Config;
use picored_testkit::support::{done, fixture, host_of, run};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

/// It has characters that a form and `Authorization: Basic` must encode.
const CLIENT_SECRET: &str = "s3cret +/&=%41:~";

#[tokio::test]
async fn authlib_issues_tokens_only_for_the_right_credentials() {
    let (root, folder) = (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir().unwrap());
    let file = |name: &str| folder.path().join(name);
    let mut server = Command::new(root.join("target/tools/authlib/bin/python"))
        .arg(root.join("tests/external/oauth/server.py"))
        .arg(file("account"))
        .arg(CLIENT_SECRET)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("Authlib is missing: run .ci/install");
    let port = BufReader::new(server.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
    let origin = format!("http://127.0.0.1:{port}");
    fs::write(file("client"), CLIENT_SECRET).unwrap();
    fs::write(file("wrong"), "another secret").unwrap();
    fs::write(file("stranger"), fs::read_to_string(file("account")).unwrap().replace("robot@", "other@")).unwrap();

    let ask = async |path: &str, secret: &str, auth: &str| {
        let text = format!(
            "node = {{ name = \"a\", bind = \"127.0.0.1:1\" }}\ncluster.name = \"c\"\nsecrets.key.file = {:?}\n\
             [[handler]]\nname = \"tested\"\nsource = \"file:{}\"\ntimeout = \"60s\"\nconfig.url = \"{origin}{path}\"\n\
             [[handler.http]]\nallow = \"{origin}\"\nallow_private = [\"127.0.0.1/32\"]\n\
             auth = {{ {auth}, token_url = \"{origin}/token\", scope = \"read write\", secret = \"key\" }}",
            file(secret),
            fixture("fetch").display()
        );
        let config = Config::parse(&text).unwrap();
        let host = host_of(Secrets::read(&config.secrets, &config.handlers).unwrap());
        done(run(&host.load(&config.handlers[0]).await.unwrap()).await)
    };
    let basic = r#"scheme = "oauth2", client_id = "basic client""#;
    let form = r#"scheme = "oauth2", client_id = "form client", client_auth = "form""#;
    let jwt = r#"scheme = "oauth2-jwt""#;
    for (path, secret, auth, expected) in [
        ("/api", "client", basic, "body basic client with Bearer [secret]"),
        ("/api", "client", form, "body form client with Bearer [secret]"),
        ("/api", "account", jwt, "body robot@example.org with Bearer [secret]"),
        ("/key", "account", jwt, r"KEY-----\n[secret]\n[secret]\n"),
        ("/api", "wrong", basic, "invalid_client; check the secret key"),
        ("/api", "stranger", jwt, "invalid_grant; check the secret key"),
    ] {
        let said = ask(path, secret, auth).await;
        assert!(said.contains(expected), "{auth}: {said}");
    }
}
