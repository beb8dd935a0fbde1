//! The seeds that `picored join-script` gives to a new server, while other servers run, are away or are gone, and the
//! start of a server that has left.

use std::path::Path;

use picored_testkit::node::{is, program};
use picored_testkit::site::{Site, free_address};
use picored_testkit::wait::found;
use tokio::process::Command;

/// The line with the seeds for a new server called `name`, and the warnings.
async fn seeds_for(config: &Path, name: &str) -> (String, String) {
    let arguments = ["join-script", "127.0.0.9", "--name", name, "--config"];
    let output = Command::new(program()).args(arguments).arg(config).output().await.unwrap();
    assert!(output.status.success(), "{output:?}");

    let script = String::from_utf8(output.stdout).unwrap();
    let seeds = script.lines().find(|line| line.starts_with("seeds = ")).unwrap_or_default();
    (seeds.to_owned(), String::from_utf8(output.stderr).unwrap())
}

#[tokio::test]
async fn new_server_gets_no_seed_of_a_server_that_is_gone_or_replaced() {
    let site = Site::new();
    let first = site.start(&site.setup("n1", "127.0.97.1:0"));
    let dead = first.address().await.to_string();
    let second = site.start(&site.setup("n2", "127.0.97.2:0").seed(&dead));
    let left = second.address().await.to_string();
    let setup = site.setup("n3", free_address("127.0.97.3")).seed(&dead).seed(&left);
    let config = site.write(&setup);
    let third = site.start(&setup);
    for node in [&second, &third] {
        node.sees(&["n1", "n2", "n3"]).await;
    }

    let (seeds, warnings) = seeds_for(&config, "n4").await;
    assert!(seeds.contains(&dead) && seeds.contains(&left) && !warnings.contains("seed"), "{seeds}\n{warnings}");

    assert_eq!(second.told(&["leave", "--now"]).await.0, Some(0));
    third.notices("member-left", "n2").await;
    drop(first);
    third.shows("the death of n1", |status| (status.members[0].state == "down").then_some(())).await;

    let (seeds, warnings) = seeds_for(&config, "n4").await;
    assert!(seeds.contains(&dead) && !seeds.contains(&left), "n1 may return: {seeds}");
    assert!(warnings.contains(&format!("{dead}, where no server is known to run")), "{warnings}");
    assert!(!seeds_for(&config, "n1").await.0.contains(&dead));

    // After a restart, only the disk has the address of n1.
    let is_stored = async || std::fs::read_to_string(setup.state_dir.join("members")).ok()?.find(&dead);
    site.until("n3 has stored its members", found(is_stored)).await;
    drop(third);
    let third = site.start(&setup);
    third.shows("that n1 is unseen", |status| status.unseen.iter().position(|name| name == "n1")).await;
    assert!(!seeds_for(&config, "n1").await.0.contains(&dead));

    let drop_ins = config.with_extension("d");
    std::fs::create_dir(&drop_ins).unwrap();
    std::fs::write(drop_ins.join("seeds.toml"), format!("cluster.seeds = [\"{dead}\"]")).unwrap();
    let (_, warnings) = seeds_for(&config, "n1").await;
    assert!(warnings.contains(&format!("seeds.toml has the seed {dead}, whose server is gone")), "{warnings}");
}

#[tokio::test]
async fn server_that_was_told_to_leave_starts_in_maintenance() {
    let site = Site::new();
    let setup = site.setup("n1", "127.0.97.4:0").app_checked("{ ttl = \"1h\" }", "");
    let node = site.start(&setup);
    node.joined().await;
    assert_eq!(node.told(&["leave", "--now"]).await.0, Some(0));
    node.end().await;

    let node = site.start(&setup);
    let lines = node.logs("the maintenance", 1, |line| is(line, "picored::node", "starting in maintenance")).await;
    assert!(lines[0]["text"].as_str().unwrap().contains("`picored maintenance off`"), "{lines:?}");
    node.shows("the maintenance", |status| (status.members[0].apps[0].state == "maintenance").then_some(())).await;
    let (_, shown, _) = node.told(&["status"]).await;
    assert!(Vec::from_iter(shown.split_whitespace()).join(" ").contains("`picored maintenance off`"), "{shown}");
}
