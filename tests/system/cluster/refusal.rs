//! Daemons that cannot run: each ends at once, says why and what to do, and disturbs no other node.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use picored_core::types::status::MemberStatus;
use picored_testkit::node::{Ended, alive, is, is_event};
use picored_testkit::site::Site;
use rustix::process::Signal;

/// The last message of a daemon, which is the same on standard error and in the log.
fn complaint(ended: &Ended) -> &str {
    assert_eq!(ended.status.code(), Some(1), "{}", ended.stderr);
    let text = ended.stderr.strip_prefix("error: ").unwrap().trim_end();
    let last = ended.lines.last().unwrap();
    assert_eq!((last["level"].as_str(), last["error"].as_str()), (Some("ERROR"), Some(text)));
    text
}

#[tokio::test]
async fn a_name_belongs_to_the_node_that_has_it() {
    let site = Site::new().on_lan();
    let first = site.start(&site.setup("n1", "127.0.0.1:0"));
    let first_address = first.address().await;
    let second = site.start(&site.setup("n2", "127.0.0.1:0").seed(first_address));
    first.sees(&["n1", "n2"]).await;
    let lives = |members: Vec<MemberStatus>| members.into_iter().map(|it| (it.name, it.generation)).collect::<Vec<_>>();
    let members = lives(second.sees(&["n1", "n2"]).await);

    // It may ask the holder of the name or another node.
    let seeds: [SocketAddr; 2] = [first_address, second.address().await];
    for (at, seed) in seeds.into_iter().enumerate() {
        let mut twin = site.setup("n1", "127.0.0.1:0").seed(seed);
        twin.state_dir = site.path(&format!("twin{at}.state"));
        twin.socket = site.path(&format!("twin{at}.sock"));
        let twin = site.start(&twin);
        let twin_address = twin.address().await;
        let ended = twin.end().await;
        let error = complaint(&ended);
        for part in ["\"n1\"", &first_address.to_string(), &twin_address.to_string(), "node.name"] {
            assert!(error.contains(part), "{part} in {error}");
        }
        assert!(!site.path(&format!("twin{at}.sock")).exists());
    }

    for node in [&first, &second] {
        assert_eq!(lives(node.sees(&["n1", "n2"]).await), members);
    }
    second.signal(Signal::TERM);
    first.notices("member-left", "n2").await;
    let second = second.end().await;
    assert!(!second.lines.iter().any(|line| is_event(line, "member-down", "n1")), "{}", site.last_lines());
}

/// Copies a folder while a daemon uses it.
fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    fs::set_permissions(to, fs::metadata(from).unwrap().permissions()).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else if let Err(error) = fs::copy(entry.path(), to) {
            // The daemon has just renamed a file that it was writing.
            assert_eq!(error.kind(), std::io::ErrorKind::NotFound, "{error}");
        }
    }
}

#[tokio::test]
async fn a_copied_server_is_refused_and_the_original_stays() {
    let site = Site::new().on_lan();
    let first = site.start(&site.setup("n1", "127.0.0.1:0"));
    let seed = first.address().await;
    let setup = site.setup("n2", "127.0.0.1:0").seed(seed);
    let original = site.start(&setup);
    let address = original.address().await;
    let members = first.sees(&["n1", "n2"]).await;
    for round in 0..3 {
        let mut copied = setup.clone();
        (copied.bind, copied.advertise) = ("127.0.0.9:0".into(), Some(address));
        copied.state_dir = site.path(&format!("copy{round}.state"));
        copied.socket = site.path(&format!("copy{round}.sock"));
        copy(&setup.state_dir, &copied.state_dir);
        let ended = site.start(&copied).end().await;
        let error = complaint(&ended);
        for part in [&address.to_string(), "127.0.0.9:", "another node.name", "remove its state_dir"] {
            assert!(error.contains(part), "{part} in {error}");
        }
    }
    let claims = original.logs("who claims its name", 1, |line| is(line, "picored::node", "name-claimed")).await;
    assert_eq!(claims[0]["holder"], address.to_string());
    assert!(claims[0]["claimant"].as_str().unwrap().starts_with("127.0.0.9:"), "{claims:?}");
    let (_, status, _) = original.told(&["status"]).await;
    assert!(status.contains("remove its state_dir"), "{status}");
    // Round trips are measured again and again; all else is as it was.
    let lives = |members: Vec<MemberStatus>| -> Vec<_> {
        members.into_iter().map(|it| (it.name, it.address, it.state, it.generation)).collect()
    };
    assert_eq!(lives(first.sees(&["n1", "n2"]).await), lives(members));
    assert!(first.logged(|line| is_event(line, "member-down", "n2")).is_empty(), "{}", site.last_lines());
}

#[tokio::test]
async fn a_server_that_lost_its_state_comes_back() {
    let site = Site::new();
    let first = site.start(&site.setup("n1", "127.0.0.1:0"));
    let setup = site.setup("n2", "127.0.0.1:0").seed(first.address().await);
    fs::create_dir(&setup.state_dir).unwrap();
    fs::set_permissions(&setup.state_dir, fs::Permissions::from_mode(0o700)).unwrap();
    fs::write(setup.state_dir.join("generation"), "4000000000000\n").unwrap();
    let ahead = site.start(&setup);
    first.sees(&["n1", "n2"]).await;
    let generation = ahead.generation().await;
    ahead.signal(Signal::USR1);
    ahead.end().await;
    fs::remove_dir_all(&setup.state_dir).unwrap();
    let again = site.start(&setup);
    assert!(again.generation().await < generation);
    again.logs("that it was refused", 1, |line| is(line, "picored::node", "renewed")).await;
    first.shows("n2 again", |status| alive(status, "n2").filter(|now| *now > generation)).await;
    again.sees(&["n1", "n2"]).await;
    let kept = fs::read_to_string(setup.state_dir.join("generation")).unwrap();
    assert!(kept.trim().parse::<u64>().unwrap() > generation, "{kept}");
}

#[tokio::test]
async fn two_daemons_cannot_share_a_state_dir() {
    let site = Site::new();
    let setup = site.setup("n1", "127.0.0.1:0");
    let first = site.start(&setup);
    let address = first.address().await;
    let pid = picored::admin::client::status(&setup.socket).await.unwrap().pid;

    let mut same_state = site.setup("n2", "127.0.0.1:0");
    same_state.state_dir = setup.state_dir.clone();
    let ended = site.start(&same_state).end().await;
    let error = complaint(&ended);
    for part in [setup.state_dir.to_str().unwrap(), &format!("process {pid}"), "stop that one", "of its own"] {
        assert!(error.contains(part), "{part} in {error}");
    }

    let ended = site.start(&site.setup("n3", address)).end().await;
    let error = complaint(&ended);
    for part in ["node.bind", &address.to_string(), "in use", "another port"] {
        assert!(error.contains(part), "{part} in {error}");
    }

    let mut same_socket = site.setup("n4", "127.0.0.1:0");
    same_socket.socket = setup.socket.clone();
    let ended = site.start(&same_socket).end().await;
    let error = complaint(&ended);
    for part in [setup.socket.to_str().unwrap(), "admin_socket of its own"] {
        assert!(error.contains(part), "{part} in {error}");
    }

    assert_eq!(first.sees(&["n1"]).await[0].address, address.to_string());
}
