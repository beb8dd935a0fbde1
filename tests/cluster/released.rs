//! The state directory that picored 0.1.0 left opens whole: `tests/released` has that of one node of three, which was
//! killed with deliveries that wait, a hold, and an application in maintenance.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

use picored::admin::client;
use picored_core::types::status::Status;

use crate::node::{Line, has_ended, program};
use crate::site::Site;
use crate::wait::found;
use crate::website::{Answer, Website};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released");
/// An event that does not come: a handler does what it owes, and nothing else.
const QUIET: &str = "on = [\"member-left\"]";
const APP: &str = "interval = \"100ms\"\nrise = 1";

/// Copies a folder with the permissions that a daemon gives its files: git does not keep them.
fn copy(from: &Path, to: &Path) {
    DirBuilder::new().mode(0o700).create(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if source.is_dir() {
            copy(&source, &target);
        } else {
            fs::copy(&source, &target).unwrap();
            fs::set_permissions(&target, PermissionsExt::from_mode(0o600)).unwrap();
        }
    }
}

#[tokio::test]
async fn a_released_state_directory_opens_whole() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let at = website.address();
    let hook = format!(
        "{QUIET}\n[handler.config]\nurl = \"http://{at}/\"\n[[handler.http]]\nallow = \"http://{at}\"\n\
         methods = [\"POST\"]\nallow_private = [\"127.0.0.1/32\"]"
    );
    // The component's file is gone: what runs is the copy in the state directory.
    let setup = site
        .setup("web1", "127.0.0.1:0")
        .app_called("www", &website, "192.0.2.1", APP)
        .app_called("shop", &website, "192.0.2.1", APP)
        .handler_from("counter", "file:counter.wasm", "on = [\"reconcile\"]")
        .handler_from("hook", "builtin:webhook", &hook)
        .handler_from("broken", "builtin:webhook", QUIET);
    copy(Path::new(RELEASED), &setup.state_dir);
    let mut command = Command::new(program());
    command.current_dir(site.path(""));
    let node = site.start_by(command, &setup);

    let owed = site.until("its deliveries", found(async || client::deliveries(&setup.socket).await.ok())).await;
    assert_eq!(owed.pending.iter().map(|it| it.delivery.as_str()).collect::<Vec<_>>(), ["hook/22"]);
    assert_eq!(owed.dead.iter().map(|it| it.handler.as_str()).collect::<Vec<_>>(), ["broken"; 5]);
    node.shows("who was there", |status| (status.known_size == 3).then_some(())).await;
    node.shows("what was published", |status| (!status.receipts.is_empty()).then_some(())).await;

    // With another one there is a majority of the three again.
    let _other = site.start(&site.setup("web2", "127.0.0.1:0").seed(node.address().await));
    let is_delivered =
        |line: &Line| has_ended(line, "hook") && line["delivery"] == "hook/22" && line["ended_as"] == "done";
    node.logs("what it owed", 1, is_delivered).await;
    let held = node.shows("the hold", |status| status.operator_holds.first().map(|hold| hold.name.clone())).await;
    assert_eq!(held, "web2");
    let in_maintenance = |status: &Status| {
        let own = status.members.iter().find(|member| member.name == "web1")?;
        own.apps.iter().find(|app| app.name == "shop" && app.state == "maintenance").map(drop)
    };
    node.shows("the maintenance", in_maintenance).await;
    // This handler keeps the number of its last run, which was the ninth.
    let is_next = |line: &Line| has_ended(line, "counter") && line["text"] == "run 10";
    node.logs("the tenth run", 1, is_next).await;
    let (_, history, _) = node.told(&["events", "--since", "36500d"]).await;
    assert!(history.contains("on web3"), "{history}");

    let complaints = node.logged(|line| line["target"] == "picored::store" && line["level"] != "INFO");
    assert_eq!(complaints, Vec::<Line>::new());
    let files = fs::read_dir(&setup.state_dir).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    assert_eq!(files.filter(|name| name.ends_with(".damaged")).collect::<Vec<_>>(), [""; 0]);
}
