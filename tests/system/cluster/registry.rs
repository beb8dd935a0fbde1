//! A node that fetches from a faulty registry. The tests with a real registry are in `tests/external`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use picored_testkit::components::marked;
use picored_testkit::handler_command::{handler, refused, runs};
use picored_testkit::shelf::{Reply, Server, Shelf, WASM_CONFIG, digest, reply};
use picored_testkit::site::Site;
use serde_json::json;

/// All files in a folder and below it, with their contents.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| if path.is_dir() { contents(&path) } else { [(path.clone(), fs::read(path).unwrap())].into() })
        .collect()
}

#[tokio::test]
async fn a_faulty_registry_changes_nothing_on_a_node() {
    let (old, new) = (marked("old."), marked("new."));
    let good = || {
        let mut shelf = Shelf::default();
        for (tag, component) in [("1.0", &old), ("1.1", &new)] {
            shelf.artifact(tag, WASM_CONFIG, "application/wasm", component, &json!({}));
        }
        shelf
    };
    let shelf = Arc::new(Mutex::new(good()));
    let answers = shelf.clone();
    let registry = Server::start(move |request| answers.lock().unwrap().find(request));
    let site = Site::new();
    let setup =
        site.setup("n1", "127.0.0.1:0").handler_from("told", &registry.reference(":1.0"), &registry.section(""));
    let node = site.start(&setup);
    node.joined().await;
    let config = site.write(&setup);
    assert_eq!(handler(&config, &["add", "told"]).await.status.code(), Some(0));
    runs(&node, &old).await;
    let kept = || {
        let components = contents(&site.path("n1.state/handlers"));
        (components, fs::read(site.path("n1.state/picored.lock")).unwrap())
    };
    let before = kept();

    let blob = format!("blobs/{}", digest(&new));
    let whole = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", new.len());
    let endless =
        [b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n", &*b"4\r\nmore\r\n".repeat(99_999)].concat();
    let elsewhere = "location: https://b.example/x\r\n";
    for (path, answer, reason) in [
        (&*blob, reply("429 Slow", "retry-after: 30\r\n", b""), "(429): try again in 30 s"),
        ("manifests/1.1", reply("503 Gone Fishing", "", b""), "(503): try again later"),
        (&blob, Reply::Once([whole.as_bytes(), &new[..9000]].concat()), "the component breaks off after 9000 bytes"),
        (&blob, Reply::Endless(endless), "the component does not end where it should"),
        (&blob, reply("200 OK", "", &marked("evil")), "the component is not what its digest says"),
        (&blob, reply("307 Temporary Redirect", elsewhere, b""), "which was not followed"),
    ] {
        shelf.lock().unwrap().put(path, answer);
        let said = refused(&handler(&config, &["upgrade", "told", &registry.reference(":1.1")]).await);
        assert!(said.contains(reason), "{reason}\n{said}");
        runs(&node, &old).await;
        assert!(kept() == before, "nothing of it is stored: {reason}");
        *shelf.lock().unwrap() = good();
    }
    assert_eq!(handler(&config, &["upgrade", "told", &registry.reference(":1.1")]).await.status.code(), Some(0));
    runs(&node, &new).await;
    assert!(kept() != before);
}
