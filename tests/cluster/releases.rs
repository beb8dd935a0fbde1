//! Three servers are upgraded one after the other while the others run, and go back in the same way.

use std::process::Command;

use picored_core::types::status::Status;
use rustix::process::Signal;

use crate::node::{alive, program};
use crate::site::Site;
use crate::upgrade::stop;

#[tokio::test]
async fn releases_run_side_by_side() {
    const NAMES: [&str; 3] = ["n1", "n2", "n3"];
    let site = Site::new();
    let mut nodes = vec![site.start(&site.setup("n1", "127.0.0.1:0"))];
    let mut setups = vec![site.setup("n1", nodes[0].address().await)];
    for name in &NAMES[1..] {
        let setup = site.setup(name, "127.0.0.1:0").seed(nodes[0].address().await);
        let node = site.start(&setup);
        setups.push(site.setup(name, node.address().await).seed(nodes[0].address().await));
        nodes.push(node);
    }
    nodes[0].sees(&NAMES).await;
    let today = nodes[0].status().await.members[0].protocol.unwrap();
    for is_way_back in [false, true] {
        for (index, setup) in setups.iter().enumerate() {
            nodes[index].signal(Signal::USR1);
            assert_eq!(nodes.remove(index).end().await.status.code(), Some(0));
            let mut command = Command::new(program());
            if !is_way_back {
                command.env("PICORED_OF_TOMORROW", "1");
            }
            nodes.insert(index, site.start_by(command, setup));
            nodes[index].sees(&NAMES).await;
            let other = &nodes[(index + 1) % 3];
            let (name, protocol) = (NAMES[index], today + u8::from(!is_way_back));
            let is_shown = |status: &Status| {
                let member = status.members.iter().find(|member| member.name == name)?;
                alive(status, name).filter(|_| member.protocol == Some(protocol))
            };
            other.shows("the new release", is_shown).await;
        }
    }
    for node in &nodes {
        let gone = ["member-down", "member-left", "refused"];
        let wrong = node.logged(|line| gone.iter().any(|kind| line["message"] == *kind));
        assert!(wrong.is_empty(), "{wrong:?}");
    }
    for node in nodes {
        stop(node).await;
    }
}
