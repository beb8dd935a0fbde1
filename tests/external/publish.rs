//! `picored handler publish` to Debian's `docker-registry`, and what `oras`, `minisign` and a node make of the result.
//!
//! If `PICORED_WKG` names `wkg` (`.ci/long`), it reads the result too.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use picored_testkit::components::{marked, version};
use picored_testkit::handler_command::{handler, refused, runs};
use picored_testkit::site::Site;
use picored_testkit::tls::file;
use serde_json::Value;

use crate::registry::Registry;

const CASES: &str = "[[case]]\nname = \"it works\"\nexpect = { done = \"unchanged\", text = \"old.\" }\n";

/// A folder in which an author works.
struct Author<'s>(&'s Site);

impl Author<'_> {
    fn run(&self, program: impl AsRef<Path>, arguments: &[&str]) -> Output {
        let mut command = Command::new(program.as_ref());
        command.args(arguments).current_dir(self.0.path("")).env("HOME", self.0.path(""));
        command.env("PICORED_KEY_PASSWORD", "correct horse").env("SSL_CERT_FILE", file("ca2.pem"));
        command.output().unwrap_or_else(|error| panic!("{}: {error}; run .ci/install", program.as_ref().display()))
    }

    fn succeed(&self, program: impl AsRef<Path>, arguments: &[&str]) -> String {
        let output = self.run(program, arguments);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn publish(&self, reference: &str, arguments: &[&str]) -> Output {
        let ca_file = file("ca2.pem");
        let common = ["handler", "publish", reference, "--json", "--ca-file", ca_file.to_str().unwrap()];
        self.run(PICORED, &[&common, arguments].concat())
    }

    fn published(&self, reference: &str, arguments: &[&str]) -> Value {
        let output = self.publish(reference, arguments);
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    }

    /// Pulls a handler and its signature with oras, verifies them with minisign, and returns the handler.
    fn pull_and_verify(&self, registry: &Registry, tag: &str, name: &str, public_key: &str) -> Vec<u8> {
        let pull =
            |tag: &str| self.succeed(oras(), &["pull", &registry.reference(tag)["oci://".len()..], "-o", "pulled"]);
        pull(tag);
        let bytes = fs::read(self.0.path("pulled").join(name)).unwrap();
        pull(&format!("sha256-{}.minisig", version(&bytes)));
        self.succeed("minisign", &["-Vm", &format!("pulled/{name}"), "-p", public_key]);
        bytes
    }
}

const PICORED: &str = env!("CARGO_BIN_EXE_picored");

/// The copy of `.ci/install`, or else the one on the path.
fn oras() -> PathBuf {
    let installed = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/tools/oras/bin/oras");
    if installed.exists() { installed } else { "oras".into() }
}

#[tokio::test]
async fn a_published_component_is_tested_signed_and_installable() {
    let (registry, site) = (Registry::start(), Site::new());
    let (author, reference, component) = (Author(&site), registry.reference("1.0"), marked("old."));
    let arguments = ["told.wasm", "--key", "acme.key"];
    author.succeed(PICORED, &["keygen", "--signing", "--out", "acme.key"]);
    fs::write(site.path("told.wasm"), marked("new.")).unwrap();
    assert!(refused(&author.publish(&reference, &arguments)).contains("or use --untested"));
    fs::write(site.path("cases.toml"), CASES).unwrap();
    assert!(refused(&author.publish(&reference, &arguments)).contains("nothing was pushed"));

    fs::write(site.path("told.wasm"), &component).unwrap();
    let published = author.published(&reference, &arguments);
    assert_eq!(author.pull_and_verify(&registry, "1.0", "told.wasm", "acme.key.pub"), component);
    if let Some(wkg) = std::env::var_os("PICORED_WKG") {
        author.succeed(wkg, &["oci", "pull", &reference["oci://".len()..], "-o", "wkg.wasm"]);
        assert_eq!(fs::read(site.path("wkg.wasm")).unwrap(), component);
    }
    assert_eq!(author.published(&reference, &arguments)["reference"], published["reference"], "the pin stays valid");

    // The printed sections, with the key where they expect it and the registry's CA.
    fs::write(site.path("told.pub"), published["public_key"].as_str().unwrap()).unwrap();
    let sections = published["section"].as_str().unwrap().replace("/etc/picored/", site.path("").to_str().unwrap());
    let sections = sections.replace("require =", &format!("ca_file = {:?}\nrequire =", file("ca2.pem")));
    let setup = site.setup("n1", "127.0.0.1:0").in_cluster(&sections);
    let node = site.start(&setup);
    node.joined().await;
    let synced = handler(&site.write(&setup), &["sync"]).await;
    assert!(synced.status.success(), "{synced:?}");
    runs(&node, &component).await;
    assert!(node.status().await.handlers[0].pinned.as_ref().unwrap().signer.is_some());

    fs::write(site.path("told.wasm"), marked("new.")).unwrap();
    let other = ["told.wasm", "--unsigned", "--untested"];
    assert!(refused(&author.publish(&reference, &other)).contains("use a new tag"));
    assert_ne!(author.published(&reference, &[&other[..], &["--force"]].concat())["reference"], published["reference"]);
}

#[test]
fn a_script_is_published_with_a_key_that_minisign_made() {
    let (registry, site) = (Registry::start(), Site::new());
    let (author, script) = (Author(&site), "export default () => console.log('hello');\n");
    author.succeed("minisign", &["-G", "-W", "-p", "own.pub", "-s", "own.key"]);
    fs::write(site.path("hook.js"), script).unwrap();
    author.published(&registry.reference("1"), &["hook.js", "--key", "own.key", "--untested"]);
    assert_eq!(author.pull_and_verify(&registry, "1", "hook.js", "own.pub"), script.as_bytes());

    let rules = registry.section(&format!("require = \"minisign\"\nkeys = [{:?}]", site.path("own.pub")));
    let config = site.write(&site.setup("n1", "127.0.0.1:0").in_cluster(&rules));
    author.succeed(PICORED, &["handler", "verify", &registry.reference("1"), "--config", config.to_str().unwrap()]);
}
