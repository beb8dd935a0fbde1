//! `picored handler verify`, `test` and `add` against a registry of the test's own, which does all that one may do
//! wrong. Whatever it is, it is refused for its reason, and nothing is left behind.
//!
//! What a real registry and a real node make of each other is tested with clusters.

use std::fs;
use std::process::Output;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ed25519_dalek::{Digest as _, Sha512, Signature, Signer as _, SigningKey};
use picored_testkit::shelf::{COMPONENT, MANIFEST, Reply, Server, Shelf, WASM_CONFIG, digest, file, reply};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::json;

use super::check::Site;
use super::{command, complaint, names, said};

/// Runs `picored handler verify` against a registry. `rules` are further lines of its `[[registry]]`.
pub(super) trait Verify {
    fn verify(&self, reference: &str, rules: &str, environment: &[(&str, &str)]) -> Output;
    fn takes(&self, reference: &str, rules: &str) -> String;
    fn refuses(&self, reference: &str, rules: &str) -> String;
}

impl Verify for Server {
    fn verify(&self, reference: &str, rules: &str, environment: &[(&str, &str)]) -> Output {
        let (site, temp) = (Site::new(), tempfile::tempdir().unwrap());
        let config = site.config(&(site.good() + &self.section(rules)));
        let mut command = command(&["handler", "verify", &self.reference(reference), "--config", &config]);
        command.env("TMPDIR", temp.path()).env("HOME", temp.path()).env("XDG_RUNTIME_DIR", temp.path());
        let output = command.envs(environment.iter().copied()).output().unwrap();
        assert_eq!(names(temp.path()), Vec::<std::ffi::OsString>::new(), "nothing is left");
        output
    }

    fn takes(&self, reference: &str, rules: &str) -> String {
        let output = self.verify(reference, rules, &[]);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn refuses(&self, reference: &str, rules: &str) -> String {
        let output = self.verify(reference, rules, &[]);
        assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }
}

#[test]
fn faults_of_a_registry_are_named() {
    let other = format!("@sha256:{}", "0".repeat(64));
    let with = |path: &str, reply: Reply| {
        let mut shelf = Shelf::new();
        shelf.put(path, reply);
        shelf
    };
    let typed = |kind: &str| reply("200 OK", &format!("content-type: {kind}\r\n"), b"{}");
    let of_kind = |config: &str, kind: &str| {
        let mut shelf = Shelf::default();
        shelf.artifact("1.0", config, kind, COMPONENT, &json!({}));
        shelf
    };
    let whole = b"HTTP/1.1 200 OK\r\ncontent-length: 8\r\n\r\n".as_slice();
    let chunked = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
    let endless = Reply::Endless([chunked.as_slice(), &b"4\r\nmore\r\n".repeat(9999)].concat());
    let sent_to = |url: &str| reply("307 Temporary Redirect", &format!("location: {url}\r\n"), b"");
    for (shelf, reference, reason) in [
        (Shelf::new(), &*format!(":1.0@{}", digest(COMPONENT)), "pins that of the manifest: write @sha256:"),
        (Shelf::new(), &format!("@{}", digest(COMPONENT)), "is the digest of the component"),
        (Shelf::new(), ":2.0", "there is no 2.0 at 127.0.0.1:"),
        (Shelf::new(), &format!(":1.0{other}"), "the tag 1.0 was moved: it names sha256:"),
        (
            with(&format!("manifests/{}", &other[1..]), typed(MANIFEST)),
            &other,
            "the manifest is not what its digest says",
        ),
        (
            with("manifests/1.0", typed("application/vnd.oci.image.index.v1+json")),
            ":1.0",
            "it is application/vnd.oci.image.i",
        ),
        (with("manifests/1.0", typed(MANIFEST)), ":1.0", "its manifest cannot be read: missing field"),
        (of_kind("application/vnd.oci.image.config.v1+json", "application/wasm"), ":1.0", "its config is application/"),
        (of_kind(WASM_CONFIG, "text/plain"), ":1.0", "its layer is text/plain"),
        (of_kind("x\n\nSay: curl", "application/wasm"), ":1.0", "its config is x\\n\\nSay: curl, that of"),
        (
            Shelf::new().blob(reply("200 OK", "", b"\0asm\x0d\0\x01\x01")),
            ":1.0",
            "the component is not what its digest says",
        ),
        (Shelf::new().blob(reply("200 OK", "", b"\0asm")), ":1.0", "the component breaks off after 4 of 8 bytes"),
        (Shelf::new().blob(Reply::Once([whole, b"\0as"].concat())), ":1.0", "the component breaks off after 3 bytes"),
        (Shelf::new().blob(endless), ":1.0", "the component does not end where it should, after 8 bytes"),
        (Shelf::new().blob(sent_to("https://b.example/x?y=z")), ":1.0", "redirects = [\"https://b.example\"]"),
        (
            Shelf::new().blob(sent_to("http://b.example/x")),
            ":1.0",
            "http://b.example, which was not followed; it is not enc",
        ),
        (Shelf::new().blob(sent_to("file:///etc/passwd")), ":1.0", "or to no web address"),
        (Shelf::new().blob(sent_to("?again")), ":1.0", "answers with status 307"),
        (Shelf::new().blob(reply("429 Slow", "retry-after: 30\r\n", b"")), ":1.0", "(429): try again in 30 s"),
        (with("manifests/1.0", reply("503 Gone Fishing", "", b"")), ":1.0", "(503): try again later"),
        (with("manifests/1.0", reply("500 Oh", "", b"")), ":1.0", "answers with status 500"),
        (with("manifests/1.0", Reply::Once(b"220 mail.example ESMTP\r\n".to_vec())), ":1.0", "cannot be asked: "),
        (
            with("manifests/1.0", reply("403 No", "", b"")),
            ":1.0",
            "(403): log in as this user with `podman login 127.0.0.1:",
        ),
    ] {
        let said = Server::of(shelf).refuses(reference, "");
        assert!(said.contains(reason), "{reason}\n{said}");
    }
    let said =
        Server::of(Shelf::new()).refuses(":1.0", &format!("require = \"minisign\"\nkeys = [{:?}]", file("tls/ca.pem")));
    assert!(said.contains("cannot use the key") && said.contains("not a public key of minisign"), "{said}");
}

#[test]
fn a_verified_component_is_shown_with_its_digest() {
    let mut shelf = Shelf::new();
    let pinned = shelf.artifact("1.1", "application/vnd.oci.empty.v1+json", "application/wasm", COMPONENT, &json!({}));
    let server = Server::of(shelf);
    let said = server.takes(":1.1", "");
    assert!(said.contains(&format!("/acme/dns:1.1@{pinned}\n")), "{said}");
    assert!(
        said.contains(&format!("sha256     {}\n", &digest(COMPONENT)[7..])) && said.contains("not checked"),
        "{said}"
    );
    assert!(server.takes(&format!(":1.1@{pinned}"), "").contains(&pinned));
    assert!(server.takes(&format!("@{pinned}"), "").contains(&pinned));
}

#[test]
fn credentials_go_to_the_registry_and_its_token_server_alone() {
    let bytes = Server::start(|_| reply("200 OK", "", COMPONENT));
    let elsewhere = format!("https://localhost:{}/bucket/a%2Fb?signature=c%2Fd", bytes.port);
    let shelf = Shelf::new().blob(reply("302 Found", &format!("location: {elsewhere}\r\n"), b""));
    let registry = Server::start(move |request| {
        let host = request.lines().find_map(|line| line.strip_prefix("host: ")).unwrap();
        if request.starts_with("GET /token?") {
            return reply("200 OK", "", br#"{"token": "good"}"#);
        }
        if request.contains("authorization: Bearer good\r\n") {
            return shelf.find(request);
        }
        reply("401 Who", &format!("www-authenticate: Bearer realm=\"https://{host}/token\",service=\"s\"\r\n"), b"")
    });
    let rules = format!("redirects = [\"https://localhost:{}\"]", bytes.port);
    let auth = format!("127.0.0.1:{}=me:secret", registry.port);
    let output = registry.verify(":1.0", &rules, &[("PICORED_REGISTRY_AUTH", &auth)]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let own = format!("Basic {}", BASE64_STANDARD.encode("me:secret"));
    let bearer = Some("Bearer good".to_owned());
    assert_eq!(
        registry.shown(),
        [
            ("/v2/acme/dns/manifests/1.0".into(), None),
            ("/token?service=s&scope=repository%3Aacme%2Fdns%3Apull".into(), Some(own)),
            ("/v2/acme/dns/manifests/1.0".into(), bearer.clone()),
            (format!("/v2/acme/dns/blobs/{}", digest(COMPONENT)), bearer),
        ]
    );
    assert_eq!(bytes.shown(), [("/bucket/a%2Fb?signature=c%2Fd".to_owned(), None)]);
    assert!(registry.refuses(":1.0", "").contains("which was not followed"));
}

#[test]
fn docker_login_is_enough_and_a_wrong_password_is_reported() {
    let shelf = Shelf::new();
    let registry = Server::start(move |request| {
        let known = format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode("me:secret"));
        if request.contains(&known) {
            shelf.find(request)
        } else {
            reply("401 Who", "www-authenticate: Basic\r\n", b"")
        }
    });
    let docker = tempfile::tempdir().unwrap();
    let place = docker.path().to_str().unwrap();
    for (password, code) in [("secret", 0), ("wrong", 1)] {
        let auth = BASE64_STANDARD.encode(format!("me:{password}"));
        let config = json!({ "auths": { format!("127.0.0.1:{}", registry.port): { "auth": auth } } });
        fs::write(docker.path().join("config.json"), config.to_string()).unwrap();
        let output = registry.verify(":1.0", "", &[("DOCKER_CONFIG", place)]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
    assert!(registry.refuses(":1.0", "").contains("PICORED_REGISTRY_AUTH"));
    // What is for another registry is not told here.
    let output = registry.verify(":1.0", "", &[("PICORED_REGISTRY_AUTH", "ghcr.io=me:secret")]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

#[test]
fn minisign_has_to_have_signed_the_bytes() {
    let rules = |key: &str| format!("require = \"minisign\"\nkeys = [{:?}]", file(&format!("signatures/{key}.pub")));
    let signature = fs::read(file("signatures/empty.wasm.minisig")).unwrap();
    let tag = format!("sha256-{}.minisig", &digest(COMPONENT)[7..]);
    let signed = |signature: &[u8]| {
        let mut shelf = Shelf::new();
        shelf.artifact(&tag, "application/vnd.oci.empty.v1+json", "text/plain", signature, &json!({}));
        Server::of(shelf)
    };
    let server = signed(&signature);
    assert!(server.takes(":1.0", &rules("acme")).contains("signed by  minisign key "));
    assert!(server.refuses(":1.0", &rules("other")).contains("it is signed by none of the keys that are demanded"));
    let unsigned = Server::of(Shelf::new()).refuses(":1.0", &rules("acme"));
    assert!(unsigned.contains(&format!("it is not signed: there is nothing under the tag {tag}")), "{unsigned}");
    let text = String::from_utf8(signature).unwrap();
    let forged = text.replace("a component without", "a component with");
    assert!(signed(forged.as_bytes()).refuses(":1.0", &rules("acme")).contains("its signature is wrong"));
    assert!(signed(b"nonsense").refuses(":1.0", &rules("acme")).contains("its signature cannot be read"));
}

/// Signs a message.
type Sign<'a> = &'a dyn Fn(&[u8]) -> Vec<u8>;

#[test]
fn cosign_has_to_have_signed_this_very_artifact() {
    let random = SystemRandom::new();
    let key = || {
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random).unwrap();
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8.as_ref(), &random).unwrap()
    };
    let sign = |key: &EcdsaKeyPair, message: &[u8]| key.sign(&random, message).unwrap().as_ref().to_vec();
    let (acme, other) = (key(), key());
    check_cosign(&pem(acme.public_key().as_ref()), &|message| sign(&acme, message), &|message| sign(&other, message));
}

#[test]
fn cosign_ed25519_signatures_are_plain_or_prehashed() {
    let (acme, other) = (SigningKey::from_bytes(&[1; 32]), SigningKey::from_bytes(&[2; 32]));
    let info =
        [b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00".as_slice(), acme.verifying_key().as_bytes()].concat();
    let public = format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n", BASE64_STANDARD.encode(info));
    let forms: [fn(&SigningKey, &[u8]) -> Signature; 2] = [
        |key, message| key.sign(message),
        |key, message| key.sign_prehashed(Sha512::new_with_prefix(message), None).unwrap(),
    ];
    for sign in forms {
        let sign = |key: &SigningKey, message: &[u8]| sign(key, message).to_bytes().to_vec();
        check_cosign(&public, &|message| sign(&acme, message), &|message| sign(&other, message));
    }
}

/// In both of cosign's formats, only a signature of this artifact by `acme`, the owner of `public_key`, is accepted.
fn check_cosign(public_key: &str, acme: Sign<'_>, other: Sign<'_>) {
    let folder = tempfile::tempdir().unwrap();
    let public = folder.path().join("cosign.pub");
    fs::write(&public, public_key).unwrap();
    let rules = format!("require = \"cosign\"\nkeys = [{public:?}]");
    // Which signer signed which artifact, and beside which one; by cosign's version 2 or 3.
    let signed = |version: u32, key: Sign<'_>, of: Option<&str>| {
        let sign = |message: &[u8]| BASE64_STANDARD.encode(key(message));
        let mut shelf = Shelf::new();
        let artifact = shelf.artifact("1.0", WASM_CONFIG, "application/wasm", COMPONENT, &json!({}));
        let (of, tag) = (of.unwrap_or(&artifact), artifact.replace(':', "-"));
        if version == 2 {
            let (image, identity) = (json!({ "docker-manifest-digest": of }), json!({ "docker-reference": "" }));
            let critical = json!({ "identity": identity, "image": image, "type": "cosign container image signature" });
            let payload = json!({ "critical": critical, "optional": null }).to_string();
            let annotations = json!({ "dev.cosignproject.cosign/signature": sign(payload.as_bytes()) });
            let kind = "application/vnd.dev.cosign.simplesigning.v1+json";
            let config = "application/vnd.oci.image.config.v1+json";
            shelf.artifact(&format!("{tag}.sig"), config, kind, payload.as_bytes(), &annotations);
        } else {
            let statement = json!({
                "_type": "https://in-toto.io/Statement/v1", "predicateType": "https://sigstore.dev/cosign/sign/v1",
                "subject": [{ "digest": { "sha256": of[7..] } }], "predicate": {},
            });
            let (kind, statement) = ("application/vnd.in-toto+json", statement.to_string());
            let message = format!("DSSEv1 28 {kind} {} {statement}", statement.len());
            let envelope = json!({
                "payload": BASE64_STANDARD.encode(&statement), "payloadType": kind,
                "signatures": [{ "sig": sign(message.as_bytes()), "keyid": "" }],
            });
            let kind = "application/vnd.dev.sigstore.bundle.v0.3+json";
            let bundle = json!({ "mediaType": kind, "verificationMaterial": {}, "dsseEnvelope": envelope }).to_string();
            let config = "application/vnd.oci.empty.v1+json";
            let bundle = shelf.artifact("bundle", config, kind, bundle.as_bytes(), &json!({}));
            // Before it one that is too large, and one of which it is known that it states something else.
            let large = shelf.artifact("large", config, kind, &[b' '; (1 << 20) + 1], &json!({}));
            let of = |digest: &str, predicate: &str| {
                json!({ "mediaType": MANIFEST, "digest": digest, "size": 1, "artifactType": kind,
                    "annotations": { "dev.sigstore.bundle.predicateType": predicate } })
            };
            let sign = "https://sigstore.dev/cosign/sign/v1";
            let sboms = std::iter::repeat_n(of(&large, "https://spdx.dev/Document"), 40);
            let manifests: Vec<_> = sboms.chain([of(&large, sign), of(&bundle, sign)]).collect();
            let kind = "application/vnd.oci.image.index.v1+json";
            let index = json!({ "schemaVersion": 2, "mediaType": kind, "manifests": manifests }).to_string();
            let answer = reply("200 OK", &format!("content-type: {kind}\r\n"), index.as_bytes());
            shelf.put(&format!("manifests/{tag}"), answer);
            // Some send those who ask for the registry's own list to a page for people.
            let page = "location: https://example.org/docs\r\n";
            shelf.put(&format!("referrers/{artifact}"), reply("303 See Other", page, b""));
        }
        Server::of(shelf)
    };
    for version in [2, 3] {
        assert!(signed(version, acme, None).takes(":1.0", &rules).contains("signed by  cosign key "));
        assert!(signed(version, other, None).refuses(":1.0", &rules).contains("signed by none of the keys"));
        let another = signed(version, acme, Some(&digest(b"another"))).refuses(":1.0", &rules);
        assert!(another.contains("a good one, but of something else: sha256:"), "{another}");
    }
    assert!(Server::of(Shelf::new()).refuses(":1.0", &rules).contains("it is not signed"));
}

/// A public key on P-256 as `cosign generate-key-pair` writes it.
pub(crate) fn pem(point: &[u8]) -> String {
    let front =
        b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
    let text = BASE64_STANDARD.encode([front.as_slice(), point].concat());
    let (first, second) = text.split_at(64);
    format!("-----BEGIN PUBLIC KEY-----\n{first}\n{second}\n-----END PUBLIC KEY-----\n")
}

#[test]
fn a_file_is_signed_beside_it() {
    let site = Site::new();
    let component = site.at("dns.wasm");
    let verify = |key: &str| {
        let section =
            format!("[[registry]]\nrequire = \"minisign\"\nkeys = [{:?}]", file(&format!("signatures/{key}.pub")));
        let config = site.config(&(site.good() + &section));
        command(&["handler", "verify", component.to_str().unwrap(), "--config", &config]).output().unwrap()
    };
    let complaint = |output: Output| {
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(complaint(verify("acme")).contains("dns.wasm.minisig"));
    fs::copy(file("signatures/empty.wasm.minisig"), site.at("dns.wasm.minisig")).unwrap();
    assert_eq!(verify("acme").status.code(), Some(0));
    assert!(complaint(verify("other")).contains("signed by none of the keys"));
    fs::write(&component, b"\0asm\x0d\0\x01\0\0\x02\x01n").unwrap();
    assert!(complaint(verify("acme")).contains("the bytes are not those that minisign key"));
}

#[test]
fn handler_test_fetches_by_the_rules_of_the_config() {
    let (site, mut shelf) = (Site::new(), Shelf::default());
    let component = fs::read(picored_testkit::site::fixture("ok")).unwrap();
    shelf.artifact("1.0", WASM_CONFIG, "application/wasm", &component, &json!({}));
    let (server, cases) = (Server::of(shelf), site.at("cases.toml"));
    fs::write(&cases, "[[case]]\nname = \"a\"\nexpect = { done = \"unchanged\", text = \"done\" }\n").unwrap();
    let config = site.config(&(site.good() + &server.section("")));
    let reference = server.reference(":1.0");
    let test = ["handler", "test", &reference, cases.to_str().unwrap(), "--config", &config];
    assert_eq!(said(&test), "1 passed, 0 failed\n");
    let demand = format!("require = \"minisign\"\nkeys = [{:?}]", file("signatures/acme.pub"));
    site.config(&(site.good() + &server.section(&demand)));
    assert!(complaint(1, &test).contains("it is not signed"));
}

#[test]
fn check_looks_at_the_files_that_a_registry_names() {
    let site = Site::new();
    let section = |key: &str, more: &str| format!("[[registry]]\nrequire = \"cosign\"\nkeys = [{key:?}]\n{more}\n");
    for (section, reason) in [
        (section("/no/such.pub", ""), "[[registry]] for \"\": cannot use the key /no/such.pub"),
        (section(&file("tls/ca.pem"), ""), "it is not a public key on P-256"),
        (format!("[[registry]]\nca_file = {:?}", file("tls/key.pem")), "key.pem has no certificate"),
    ] {
        let said = complaint(1, &["check", "--config", &site.config(&(site.good() + &section))]);
        assert!(said.contains(reason), "{reason}\n{said}");
    }
}

#[test]
fn a_handler_that_is_not_in_the_config_gets_its_section_printed() {
    let site = Site::new();
    let config = site.config(&site.good());
    let component = format!("{}/handlers-wasm/dist/dns-powerdns.wasm", env!("CARGO_MANIFEST_DIR"));
    let output = command(&["handler", "add", "web", &component, "--config", &config]).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("add the section above"), "{output:?}");
    let said = String::from_utf8(output.stdout).unwrap();
    let section = &said[said.find("[[handler]]").unwrap()..];
    assert!(section.contains("name = \"web\"") && section.contains("methods = [\"PATCH\"]"), "{section}");
    let config = site.config(&(site.good() + section));
    assert_eq!(command(&["check", "--config", &config]).output().unwrap().status.code(), Some(0), "{section}");
}

#[test]
fn a_reference_without_its_scheme_gets_the_remedy() {
    let said = complaint(1, &["handler", "inspect", "ghcr.io/acme/dns:1.0"]);
    assert!(said.contains("write oci://ghcr.io/acme/dns:1.0"), "{said}");
}
