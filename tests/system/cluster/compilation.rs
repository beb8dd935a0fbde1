//! What a daemon compiles first and at which priority, and how `status` and `reload` report a compilation.

use std::fs;
use std::process::Stdio;

use picored_testkit::node::is;
use picored_testkit::site::{Site, fixture};
use rustix::process::{Pid, Signal, getpriority_process, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};

#[tokio::test]
async fn dns_and_floating_handlers_are_compiled_first() {
    let site = Site::cold();
    let setup = site
        .setup("solo", "127.0.0.1:0")
        .handler("a", &fixture("ok"), "")
        .handler("b", &fixture("trap"), "")
        .handler("y", &fixture("recurse"), "config = { floating_ip_id = \"4711\" }")
        .handler("z", &fixture("spin"), "config = { record = \"www.example.org\" }");
    let node = site.start(&setup);
    let ready =
        node.logs("four compilations", 4, |line| is(line, "picored::handler::loaded", "handler compiled")).await;
    assert_eq!(ready.iter().map(|line| line["handler"].as_str().unwrap()).collect::<Vec<_>>(), ["y", "z", "a", "b"]);
}

#[tokio::test]
async fn reload_names_its_compilation_which_is_in_the_background_unless_a_new_handler_waits() {
    let site = Site::new();
    let empty = site.setup("solo", "127.0.0.1:0");
    let node = site.start(&empty.clone().handler("hook", &fixture("ok"), ""));
    node.shows_handler("hook", "that it is ready", |shown| shown.state == "ready").await;
    // The script engine is not in the cache, and is the component that compiles longest.
    fs::write(site.path("hook.js"), "export default function () {}").unwrap();
    let replaced = empty.handler("hook", &site.path("hook.js"), "");
    let with_new = replaced.clone().handler("new", &fixture("ok"), "");

    for (setup, nice) in [(replaced, 19), (with_new, getpriority_process(None).unwrap())] {
        site.write(&setup);
        let mut reload = tokio::process::Command::new(env!("CARGO_BIN_EXE_picored"));
        reload.args(["reload", "--socket"]).arg(node.socket()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut reload = reload.spawn().unwrap();
        assert_eq!(node.shows("a compilation", |status| status.compiling.clone()).await, "hook");
        let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", node.pid())).unwrap();
        let compiler = Pid::from_raw(children.split_whitespace().last().unwrap().parse().unwrap()).unwrap();
        kill_process(compiler, Signal::STOP).unwrap();
        assert_eq!(getpriority_process(Some(compiler)).unwrap(), nice);

        let mut lines = BufReader::new(reload.stderr.take().unwrap()).lines();
        let line = site.until("reload prints a line", lines.next_line()).await.unwrap();
        assert_eq!(line.as_deref(), Some("waiting: the daemon is compiling handler hook"));
        let (_, text, _) = node.told(&["status"]).await;
        assert!(text.contains("\n  compiling  handler hook\n"), "{text}");

        kill_process(compiler, Signal::KILL).unwrap();
        assert_eq!(site.until("reload ends", reload.wait()).await.unwrap().code(), Some(1));
        assert_eq!(node.status().await.compiling, None);
    }
}
