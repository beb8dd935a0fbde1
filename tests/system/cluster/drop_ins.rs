//! A running node and the drop-ins of its config.

use std::fs;

use picored_core::types::status::Status;
use picored_testkit::site::Site;

#[tokio::test]
async fn start_and_reload_read_the_drop_ins() {
    let site = Site::cold();
    let drop_in = site.path("n1.d/first.toml");
    fs::create_dir(site.path("n1.d")).unwrap();
    fs::write(&drop_in, "[node]\nname = \"own\"\ntags = { zone = \"fra\" }").unwrap();
    let node = site.start(&site.setup("n1", "127.0.0.1:0"));
    let tags = |status: Status| status.members[0].tags.values().map(ToString::to_string).collect::<Vec<_>>();
    node.sees(&["own"]).await;
    assert_eq!(tags(node.status().await), ["fra"]);

    let second = site.path("n1.d/more.toml");
    fs::write(&second, "\n[node]\ntags.zone = \"ams\"").unwrap();
    let (code, _, complaint) = node.reload(&[]).await;
    let twice =
        format!("{}, line 3, column 6: `node.tags.zone` is already set in {}", second.display(), drop_in.display());
    assert!(code == Some(1) && complaint.contains(&twice), "{complaint}");

    fs::write(&drop_in, "node.name = \"own\"").unwrap();
    assert_eq!(node.reload(&[]).await.1, "node: changed tags\napplied\n");
    assert_eq!(tags(node.status().await), ["ams"]);
}
