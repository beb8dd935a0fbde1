//! How the command line gets to a registry: with which login, for how long a token is good, through which proxy.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored_testkit::proxy::Proxy;
use picored_testkit::shelf::{MANIFEST, Reply, Server, Shelf, digest, reply};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::json;

use super::registry::{Verify, pem};

/// Lets in the user `me` with the password `secret`.
fn with_password() -> Server {
    let shelf = Shelf::new();
    Server::start(move |request| {
        let known = format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode("me:secret"));
        if request.contains(&known) {
            shelf.find(request)
        } else {
            reply("401 Who", "www-authenticate: Basic\r\n", b"")
        }
    })
}

/// Where a registry's tokens come from.
fn token_server(request: &str) -> Reply {
    let host = request.lines().find_map(|line| line.strip_prefix("host: ")).unwrap();
    reply("401 Who", &format!("www-authenticate: Bearer realm=\"https://{host}/token\",service=\"s\"\r\n"), b"")
}

#[test]
fn the_advice_works_as_typed() {
    let registry = with_password();
    let advice = registry.refuses(":1.0", "");
    let typed = advice.split_whitespace().find(|word| word.starts_with("PICORED_REGISTRY_AUTH=")).unwrap();
    let (name, value) = typed.split_once('=').unwrap();
    let login = |user: &str| {
        let output = registry.verify(":1.0", "", &[(name, &value.replace("USER:PASSWORD", user))]);
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(login("me:secret"), (Some(0), String::new()));
    let (code, refused) = login("me:wrong");
    assert!(code == Some(1) && refused.contains("it refused the login from PICORED_REGISTRY_AUTH"), "{refused}");
}

#[test]
fn errors_under_sudo_say_how_to_pass_the_missing_variable() {
    let error = |registry: &Server, environment: &[(&str, &str)]| {
        String::from_utf8(registry.verify(":1.0", "", environment).stderr).unwrap()
    };
    let sudo = ("SUDO_USER", "me");
    let hangs_up = Server::start(|_| Reply::Once(Vec::new()));
    for (registry, name, value) in [
        (with_password(), "PICORED_REGISTRY_AUTH", "r.example=me:wrong"),
        (hangs_up, "HTTPS_PROXY", "socks5://127.0.0.1"),
    ] {
        let dropped = error(&registry, &[sudo]);
        assert!(dropped.contains(&format!("`sudo --preserve-env={name}")), "{dropped}");
        for other in [error(&registry, &[]), error(&registry, &[sudo, (name, value)])] {
            assert!(!other.is_empty() && !other.contains("sudo"), "{other}");
        }
    }
}

#[test]
fn podmans_logins_are_found() {
    let registry = with_password();
    let folder = tempfile::tempdir().unwrap();
    let write = |path: &str, password: &str| {
        let login = json!({ "auth": BASE64_STANDARD.encode(format!("me:{password}")) });
        let path = folder.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, json!({ "auths": { format!("127.0.0.1:{}/acme", registry.port): login } }).to_string())
            .unwrap();
    };
    write("docker/config.json", "wrong");
    let at = |path: &str| folder.path().join(path).to_str().unwrap().to_owned();
    let (docker, nowhere) = (at("docker"), at("nowhere"));
    for (variable, path, docker) in [
        ("REGISTRY_AUTH_FILE", "auth.json", &docker),
        ("XDG_RUNTIME_DIR", "runtime/containers/auth.json", &nowhere),
        ("XDG_CONFIG_HOME", "config/containers/auth.json", &nowhere),
    ] {
        write(path, "secret");
        let place = at(path.trim_end_matches("/containers/auth.json"));
        let output = registry.verify(":1.0", "", &[("DOCKER_CONFIG", docker), (variable, &place)]);
        assert_eq!(output.status.code(), Some(0), "{variable}: {output:?}");
    }
    assert_eq!(registry.verify(":1.0", "", &[("DOCKER_CONFIG", &docker)]).status.code(), Some(1));
}

#[test]
fn an_identity_token_is_worth_a_token() {
    let shelf = Shelf::new();
    let registry = Server::start(move |request| {
        if request.starts_with("POST /token ") && request.ends_with("&refresh_token=id%2F1") {
            return reply("200 OK", "", br#"{"access_token": "good"}"#);
        }
        if request.contains("authorization: Bearer good\r\n") { shelf.find(request) } else { token_server(request) }
    });
    let folder = tempfile::tempdir().unwrap();
    let entry = json!({ "auth": BASE64_STANDARD.encode("0:"), "identitytoken": "id/1" });
    let file = folder.path().join("config.json");
    fs::write(&file, json!({ "auths": { format!("127.0.0.1:{}", registry.port): entry } }).to_string()).unwrap();
    let output = registry.verify(":1.0", "", &[("DOCKER_CONFIG", folder.path().to_str().unwrap())]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn a_credential_helper_is_asked_or_named() {
    let registry = with_password();
    let folder = tempfile::tempdir().unwrap();
    let host = format!("127.0.0.1:{}", registry.port);
    let place = folder.path().to_str().unwrap();
    fs::write(folder.path().join("config.json"), json!({ "credHelpers": { &host: "test" } }).to_string()).unwrap();
    let path = format!("{place}:{}", std::env::var("PATH").unwrap());
    let verify = || registry.verify(":1.0", "", &[("DOCKER_CONFIG", place), ("PATH", &path)]);
    let output = verify();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(
        said.contains("config.json names the credential helper docker-credential-test, which is not inst"),
        "{said}"
    );

    let helper = folder.path().join("docker-credential-test");
    let answer = r#"{"Username":"me","Secret":"secret"}"#;
    let script = format!("#!/bin/sh\n[ \"$1 $(cat)\" = 'get {host}' ] && echo '{answer}'\n");
    // In another process, as one that is forked meanwhile would keep the file open for writing.
    let mut install = std::process::Command::new("install");
    fs::write(folder.path().join("script"), script).unwrap();
    assert!(install.args(["-m", "755"]).arg(folder.path().join("script")).arg(&helper).status().unwrap().success());
    assert_eq!(fs::metadata(&helper).unwrap().permissions().mode() & 0o777, 0o755);
    let output = verify();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn a_token_that_ran_out_is_renewed_once() {
    // Each token is good for one answer.
    let (shelf, given, used) = (Shelf::new(), AtomicUsize::new(0), AtomicUsize::new(0));
    let registry = Server::start(move |request| {
        if request.starts_with("GET /token?") {
            let token = given.fetch_add(1, Ordering::Relaxed) + 1;
            return reply("200 OK", "", json!({ "token": format!("t{token}") }).to_string().as_bytes());
        }
        let newest = given.load(Ordering::Relaxed);
        let fresh = request.contains(&format!("authorization: Bearer t{newest}\r\n"));
        if fresh && used.swap(newest, Ordering::Relaxed) != newest {
            shelf.find(request)
        } else {
            token_server(request)
        }
    });
    registry.takes(":1.0", "");
    assert_eq!(registry.shown().iter().filter(|(path, _)| path.starts_with("/token?")).count(), 2);

    let never = Server::start(|request| match request.starts_with("GET /token?") {
        true => reply("200 OK", "", br#"{"token": "bad"}"#),
        false => token_server(request),
    });
    assert!(never.refuses(":1.0", "").contains("does not let us read this (401)"));
    assert_eq!(never.shown().len(), 3, "the question, the token, and the question again");
}

#[test]
fn signatures_are_looked_for_to_the_last_page() {
    let random = SystemRandom::new();
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random).unwrap();
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8.as_ref(), &random).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let public = folder.path().join("cosign.pub");
    fs::write(&public, pem(key.public_key().as_ref())).unwrap();

    let mut shelf = Shelf::new();
    let artifact = shelf.artifact(
        "1.0",
        picored_testkit::shelf::WASM_CONFIG,
        "application/wasm",
        b"\0asm\x0d\0\x01\0",
        &json!({}),
    );
    let kind = "application/vnd.in-toto+json";
    let statement = json!({
        "_type": "https://in-toto.io/Statement/v1", "predicateType": "https://sigstore.dev/cosign/sign/v1",
        "subject": [{ "digest": { "sha256": artifact[7..] } }], "predicate": {},
    })
    .to_string();
    let message = format!("DSSEv1 {} {kind} {} {statement}", kind.len(), statement.len());
    let signature = BASE64_STANDARD.encode(key.sign(&random, message.as_bytes()).unwrap());
    let envelope = json!({
        "payload": BASE64_STANDARD.encode(&statement), "payloadType": kind, "signatures": [{ "sig": signature }],
    });
    let bundle_type = "application/vnd.dev.sigstore.bundle.v0.3+json";
    let bundle = json!({ "mediaType": bundle_type, "dsseEnvelope": envelope }).to_string();
    let bundle = shelf.artifact("b", "application/vnd.oci.empty.v1+json", bundle_type, bundle.as_bytes(), &json!({}));
    let page = |artifacts: &[(&str, &str)], link: &str| {
        let of = |(digest, kind): &(&str, &str)| json!({ "mediaType": MANIFEST, "digest": digest, "size": 1, "artifactType": kind });
        let manifests: Vec<_> = artifacts.iter().map(of).collect();
        reply("200 OK", link, json!({ "schemaVersion": 2, "manifests": manifests }).to_string().as_bytes())
    };
    let sbom = digest(b"sbom");
    let others = [(&*sbom, "application/spdx+json"); 40];
    let path = format!("/v2/acme/dns/referrers/{artifact}");
    let first = page(&others, &format!("link: <{path}?n=1>; rel=\"prev\", <{path}?n=2>; rel=\"next\"\r\n"));
    let pages = [first, page(&[], "link: <?n=3>; rel=next\r\n"), page(&[(&bundle, bundle_type)], "")];
    let registry = Server::start(move |request| match request.split(' ').nth(1).unwrap().strip_prefix(&path) {
        Some("") => pages[0].clone(),
        Some("?n=2") => pages[1].clone(),
        Some(_) => pages[2].clone(),
        None => shelf.find(request),
    });
    let rules = format!("require = \"cosign\"\nkeys = [{public:?}]");
    assert!(registry.takes(":1.0", &rules).contains("signed by  cosign key "));
}

#[test]
fn the_environment_names_the_proxy() {
    let (registry, proxy) = (Server::of(Shelf::new()), Proxy::start());
    let url = format!("http://me:p%40ss@127.0.0.1:{}", proxy.port);
    let login = BASE64_STANDARD.encode("me:p@ss").to_lowercase();
    for name in ["HTTPS_PROXY", "https_proxy"] {
        let before = proxy.seen().len();
        let output = registry.verify(":1.0", "", &[(name, &url), ("NO_PROXY", "example.org")]);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        let seen = proxy.seen().split_off(before);
        assert_eq!(seen.len(), registry.shown().len() - before, "every request goes through it");
        for head in seen {
            assert!(head.starts_with(&format!("connect 127.0.0.1:{} http/1.1\r\n", registry.port)), "{head}");
            assert!(head.contains(&format!("proxy-authorization: basic {login}\r\n")), "{head}");
        }
    }
    let before = proxy.seen().len();
    for name in ["NO_PROXY", "no_proxy"] {
        let output = registry.verify(":1.0", "", &[("HTTPS_PROXY", &url), (name, "example.org,127.0.0.0/8")]);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
    }
    assert_eq!(proxy.seen().len(), before);

    let output = registry.verify(":1.0", "", &[("HTTPS_PROXY", "socks5://me:secret@127.0.0.1:1")]);
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("HTTPS_PROXY cannot be used") && !said.contains("secret"), "{said}");
}
