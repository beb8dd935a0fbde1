//! The privileged part's access control, and the daemon's client.

use std::io::Write;
use std::os::unix::fs::chown;
use std::os::unix::net::{UnixListener, UnixStream};

use picored::apply::ErrorKind::{Denied, Failed, Shape, Timeout};
use picored_core::types::name::{ActionName, FileName};
use serde_json::{Value, json};

use super::{Host, NOBODY, PAUSE, SERVICE, Server, action, included, is_root, put, run};

const RANGES: &str = "addresses = [\"192.0.2.0/24\"]\n";

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn hostile_text_reaches_neither_the_disk_nor_a_command() {
    let host =
        Host::new(&format!("[file.a]\npath = \"$D/etc/a\"\n{RANGES}lines = [\"server {{endpoint}};\"]{SERVICE}"));
    let good = "server 192.0.2.1:80;";
    let suffixes =
        [" include /x;", "\ninclude /x;", ";", "}", "\"", " # x", "\0", "\r", "\u{85}x", "\u{2028}x", "\x0bx"];
    let others = ["", "\n\n", "server 198.51.100.1:80;", "server [::1]:80;", "server example.org:80;", "server -1;"];
    let huge = format!("{good}\n").repeat(20_000);
    for text in
        suffixes.map(|suffix| format!("{good}{suffix}")).iter().map(String::as_str).chain(others).chain([&*huge])
    {
        host.fails(&put("a", text), Shape, &[]);
    }
    assert!(host.listing().is_empty() && host.take_log().is_empty());
    assert_eq!(host.ok(&put("a", good)), true);
}

#[test]
fn hostile_arguments_reach_no_command() {
    let host = Host::new(&(action("a", "echo $@ >> log") + RANGES + "arguments = [\"{word}\", \"{ip}\"]\n"));
    for word in ["-rf", "a b", "a;b", "$(id)", "../x", "a\nb", "a\0", ""] {
        host.fails(&run("a", &[word, "192.0.2.1"]), Shape, &[]);
    }
    for arguments in [&["v2"][..], &["v2", "198.51.100.1"], &["v2", "192.0.2.1", "more"]] {
        host.fails(&run("a", arguments), Shape, &[]);
    }
    host.ok(&run("a", &["v2", "192.0.2.1"]));
    assert_eq!(host.take_log(), "v2 192.0.2.1");
}

#[test]
fn malformed_unknown_and_oversized_requests_are_refused() {
    let host = Host::new(&included("a"));
    host.fails(&put("b", "x"), Denied, &["no [file.b]"]);
    host.fails(&run("a", &[]), Denied, &["no [action.a]"]);
    let with_path = json!({ "put": { "file": "a", "text": "x", "path": host.path("etc/b") } });
    for request in [put("../a", "x"), with_path, json!({ "exec": {} }), json!(7)] {
        host.fails(&request, Failed, &["invalid request"]);
    }
    host.fails(&put("a", &"x".repeat(2 << 20)), Shape, &["the request exceeds"]);
    host.configure("[file.a]\n");
    host.fails(&put("a", "x"), Failed, &["$D/picored.toml cannot be used"]);
    assert!(host.listing().is_empty());
}

#[test]
fn request_that_never_ends_times_out() {
    let host = Host::new(&included("a"));
    let mut server = Server::spawn(host.command(), UnixStream::pair().unwrap());
    server.stream.write_all(b"{").unwrap();
    assert_eq!(server.response().unwrap_err().kind, Timeout);
}

#[test]
fn only_root_and_the_daemons_user_are_served() {
    if !is_root() {
        return;
    }
    let host = Host::new(&included("a"));
    let send_as = |uid: u32, request: Value| host.send_as(uid, &request);
    let error = send_as(1234, put("a", "stranger")).unwrap_err();
    assert!(error.kind == Denied && error.reason.contains("not user id 1234"), "{error}");
    assert!(host.listing().is_empty());
    assert_eq!(send_as(NOBODY, put("a", "daemon")), Ok(json!(true)));

    chown(host.path("etc/a.conf"), Some(NOBODY), None).unwrap();
    let error = send_as(NOBODY, put("a", "again")).unwrap_err();
    assert!(error.kind == Denied && error.reason.contains("must not belong to the daemon's user"), "{error}");
}

#[test]
fn client_sends_each_kind_of_request_to_a_child() {
    let host = Host::new(&(included("a") + &action("a", "echo got $1") + "arguments = [\"{word}\"]\n"));
    let (client, file) = (host.client(), FileName::new("a").unwrap());
    runtime().block_on(async {
        assert_eq!(client.read(&file).await, Ok(String::new()));
        assert_eq!((client.put(&file, "one").await, client.put(&file, "one").await), (Ok(true), Ok(false)));
        assert_eq!(client.read(&file).await, Ok("one\n".into()));
        assert_eq!(client.put(&file, "invalid").await.unwrap_err().kind.as_str(), "check");
        assert_eq!(client.put(&file, &"x".repeat(1 << 20)).await.unwrap_err().kind, Shape);
        let name = ActionName::new("a").unwrap();
        assert_eq!(client.run(&name, &["v2".into()]).await, Ok("got v2".into()));
        assert_eq!(client.run(&name, &["x".repeat(4 << 20)]).await.unwrap_err().kind, Shape);
        assert_eq!(client.recover().await, Ok(()));
        host.write("on-check", "kill -9 $PPID");
        assert!(client.put(&file, "two").await.unwrap_err().reason.contains("ended without an answer"));
    });
}

#[test]
fn client_uses_the_socket_and_names_the_unit_if_it_is_missing() {
    let host = Host::new(&included("a"));
    let (client, file) = (host.client().with_socket(host.path("socket")), FileName::new("a").unwrap());
    let error = runtime().block_on(client.put(&file, "one")).unwrap_err();
    assert!(error.reason.contains("systemctl enable --now picored-apply.socket"), "{error}");

    let listener = UnixListener::bind(host.path("socket")).unwrap();
    let mut command = host.command();
    let activator = std::thread::spawn(move || {
        let connection = std::os::fd::OwnedFd::from(listener.accept().unwrap().0);
        command.stdin(connection.try_clone().unwrap()).stdout(connection).status().unwrap()
    });
    assert_eq!(runtime().block_on(client.put(&file, "one")), Ok(true));
    assert!(activator.join().unwrap().success());
}

#[test]
fn action_outlives_the_client_and_its_runtime() {
    let host = Host::new(&action("a", &format!("{PAUSE}; echo output; : > finished")));
    let (client, name) = (host.client(), ActionName::new("a").unwrap());
    runtime().block_on(async {
        tokio::select! {
            result = client.run(&name, &[]) => panic!("the action ended early: {result:?}"),
            () = picored_testkit::wait::found(async || host.path("started").exists().then_some(())) => {}
        }
    });
    host.write("go", "");
    host.wait_for("finished");
}
