//! The shell's part in the warning `drift`: real files, a reload and the journal. The scenarios in `tests/logic` have the rule.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use picored_core::types::status::ProblemKind;
use picored_testkit::node::Node;
use picored_testkit::site::{Setup, Site};
use picored_testkit::website::Website;
use rustix::process::Signal;

const NAMES: [&str; 2] = ["n1", "n2"];

/// A node with a shared secret, and with three that are its own or too short to compare.
fn setup(site: &Site, website: &Website, name: &str, more: &str) -> Setup {
    let mut setup = site.setup(name, "127.0.0.1:0").app(website, "192.0.2.1", more);
    for (handler, file) in [("shared", "token"), ("short", "pin"), ("local", "local/token"), ("linked", "link")] {
        let path = site.path(&format!("{name}/{file}"));
        setup = setup.short_handler(&format!(
            "name = \"{handler}\"\nprovider = \"webhook\"\nurl = \"https://hook.example.org\"\non = [\"member-left\"]\n\
             token_file = {path:?}"
        ));
    }
    setup
}

fn write_secrets(site: &Site, name: &str, version: &str) {
    for file in ["token", "local/token", "target"] {
        site.write_private(&format!("{name}/{file}"), &format!("the-{version}-token-of-this-site"));
    }
    site.write_private(&format!("{name}/pin"), &format!("{version}-password"));
}

/// Waits for exactly these warnings. The first take two minutes, so it asks only once a second.
async fn warns(site: &Site, node: &Node<'_>, expected: &[&str]) {
    let shown = async {
        loop {
            let problems = node.status().await.problems.into_iter().filter(|it| it.kind == ProblemKind::Drift);
            if problems.map(|it| it.text).collect::<Vec<_>>() == expected {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    site.until(&format!("the warnings {expected:?}"), shown).await;
}

#[tokio::test]
async fn changes_while_a_server_is_off_are_named_until_it_has_them() {
    let (site, (website, _)) = (Site::new().on_lan(), Website::switched().await);
    for name in NAMES {
        fs::create_dir_all(site.path(&format!("{name}/local"))).unwrap();
        symlink("target", site.path(&format!("{name}/link"))).unwrap();
        write_secrets(&site, name, "first");
    }
    let n1 = site.start(&setup(&site, &website, "n1", "fall = 4"));
    let seed = n1.address().await;
    let second = |more: &str| setup(&site, &website, "n2", more).seed(seed);
    let n2 = site.start(&second("fall = 4"));
    n2.shows("a healthy site", |status| {
        let is_up = status.members.iter().flat_map(|member| &member.apps).filter(|app| app.state == "up").count() == 2;
        (is_up && status.leader.as_ref()?.voters.len() == 2).then_some(())
    })
    .await;
    n2.signal(Signal::USR1);
    n2.end().await;

    write_secrets(&site, "n1", "second");
    site.write(&setup(&site, &website, "n1", "fall = 5"));
    assert_eq!(n1.reload(&[]).await.0, Some(0));
    let n2 = site.start(&second("fall = 4"));
    let old_token = "n2 still has the secret shared-token that n1 has replaced";
    for node in [&n1, &n2] {
        warns(&site, node, &[old_token, "n2 lacks a change of the shared config that n1 has, in [[app]] www"]).await;
    }

    site.write(&second("fall = 5"));
    warns(&site, &n1, &["the config of n2 was edited, but not reloaded", old_token]).await;

    write_secrets(&site, "n2", "second");
    assert_eq!(n2.reload(&[]).await.0, Some(0));
    warns(&site, &n1, &[]).await;
}
