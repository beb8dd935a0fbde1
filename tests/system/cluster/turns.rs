//! `picored maintenance run` with real daemons: its exit codes, signals, and what the other servers show.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use picored_core::types::status::TurnPhase;
use picored_testkit::node::Node;
use picored_testkit::node::program;
use picored_testkit::site::{Setup, Site, fixture, free_address};
use picored_testkit::tcp::ask;
use picored_testkit::wait::found;
use picored_testkit::website::{Answer, Website};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::AsyncReadExt;
use tokio::process::Child;

/// The end of `[[app]]`, with which one check decides, and a turn ends as soon as it is good.
const QUICK: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1\n[turns]\nhealthy_for = \"0s\"";

fn single(site: &Site, website: &Website) -> Setup {
    site.setup("web1", free_address("127.0.0.1")).app(website, "192.0.2.1", QUICK)
}

fn three(site: &Site, website: &Website) -> [Setup; 3] {
    let addresses = [(); 3].map(|()| free_address("127.0.0.1"));
    [1, 2, 3].map(|number| {
        let setup = addresses.iter().fold(site.setup(&format!("web{number}"), addresses[number - 1]), Setup::seed);
        setup.in_cluster("expect = 3").app(website, &format!("192.0.2.{number}"), QUICK)
    })
}

/// Waits until `node` has a leader, sees `count` servers whose application is up, and knows of no turn.
async fn until_idle(node: &Node<'_>, count: usize) {
    node.shows("healthy servers and no turn", |status| {
        let healthy = status.members.iter().flat_map(|member| &member.apps).filter(|app| app.state == "up").count();
        (status.leader.is_some() && healthy == count && status.turns.is_empty()).then_some(())
    })
    .await;
}

/// Waits until `node` shows `server` in this phase.
async fn until_phase(node: &Node<'_>, server: &str, phase: TurnPhase) {
    let what = format!("the turn of {server} as {phase:?}");
    node.shows(&what, |status| status.turns.iter().any(|it| it.node == server && it.phase == phase).then_some(()))
        .await;
}

/// Starts `picored maintenance run` with a shell script, and with pipes for its input and output.
fn start_run(node: &Node<'_>, script: &str) -> Child {
    let mut command = node.command(&["maintenance", "run", "--", "sh", "-c", script]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Starts a run, and returns when its command has begun. The command ends when its input is closed.
async fn start_long_run(site: &Site, node: &Node<'_>) -> Child {
    let mut run = start_run(node, "echo; exec cat");
    site.until("the command starts", run.stdout.as_mut().unwrap().read_u8()).await.unwrap();
    run
}

fn send(run: &Child, signal: Signal) {
    kill_process(Pid::from_raw(run.id().unwrap().try_into().unwrap()).unwrap(), signal).unwrap();
}

/// The exit code as a shell reports it, and the last line of standard error.
async fn finish(site: &Site, run: Child) -> (i32, String) {
    let output = site.until("`maintenance run` ends", run.wait_with_output()).await.unwrap();
    let code = output.status.code().unwrap_or_else(|| 128 + output.status.signal().unwrap());
    (code, String::from_utf8(output.stderr).unwrap().lines().last().unwrap_or_default().to_owned())
}

/// The findings on the status page, each with its remedy.
async fn attention(page: SocketAddr) -> Value {
    let response = ask(page, &format!("GET /v1/site HTTP/1.0\r\nhost: {page}\r\n\r\n")).await;
    serde_json::from_str::<Value>(response.split_once("\r\n\r\n").unwrap().1).unwrap()["attention"].take()
}

#[tokio::test]
async fn a_missing_program_is_refused_without_a_turn() {
    let (site, website) = (Site::cold(), Website::start(|_| Answer::Good).await);
    let node = site.start(&single(&site, &website));
    until_idle(&node, 1).await;
    let (text, directory) = (site.path("web1.toml"), site.path(""));
    for (arguments, expected) in [
        (&["run", "--", "no-such-program"][..], "cannot run no-such-program: there is no such program"),
        (&["run", "--", text.to_str().unwrap()], "you may not execute it"),
        (&["run", "--", directory.to_str().unwrap()], "there is no such program"),
    ] {
        let (code, _, error) = node.told(&[&["maintenance"], arguments].concat()).await;
        let is_only_line = error.lines().count() == 1;
        assert!(code == Some(1) && error.contains(expected) && is_only_line, "{arguments:?}: {code:?}, {error}");
    }
    let status = node.status().await;
    assert_eq!((status.turns.len(), status.members[0].apps[0].state.as_str()), (0, "up"));
}

#[tokio::test]
async fn a_run_fails_with_its_command_or_a_signal_and_the_next_one_repairs_the_turn() {
    let (site, website) = (Site::cold(), Website::start(|_| Answer::Good).await);
    let node = site.start(&single(&site, &website));
    until_idle(&node, 1).await;

    let (code, error) = finish(&site, start_run(&node, "exit 7")).await;
    assert!(code == 1 && error.contains("the turn of web1 has failed: sh exited with status 7."), "{error}");
    assert_eq!(node.status().await.turns[0].phase, TurnPhase::Failed);

    let mut run = start_long_run(&site, &node).await;
    let _input = run.stdin.take();
    send(&run, Signal::TERM);
    let (code, error) = finish(&site, run).await;
    assert!(code == 1 && error.contains("sh was killed by signal 15."), "{error}");

    // A script that the system cannot start leaves the failed turn as it is.
    picored_testkit::executable::write_script(&site.path("script"), "#!/no/such/shell\n");
    let (code, _, error) = node.told(&["maintenance", "run", "--", site.path("script").to_str().unwrap()]).await;
    assert!(code == Some(1) && error.contains("error: cannot run /"), "{error}");
    until_phase(&node, "web1", TurnPhase::Failed).await;

    let (code, output, error) = node.told(&["maintenance", "run", "--", "echo", "--socket", "two words"]).await;
    assert_eq!((code, output.as_str()), (Some(0), "--socket two words\n"), "{error}");
    assert!(error.ends_with("web1 is healthy again, and its turn is over\n"), "{error}");
    until_idle(&node, 1).await;
}

#[tokio::test]
async fn a_run_outlasts_a_restart_of_the_daemon() {
    let (site, website) = (Site::cold(), Website::start(|_| Answer::Good).await);
    let setup = single(&site, &website);
    let mut node = site.start(&setup);
    for (signal, ends_without_daemon) in [(Signal::KILL, false), (Signal::USR1, false), (Signal::TERM, true)] {
        until_idle(&node, 1).await;
        let mut run = start_long_run(&site, &node).await;
        node.signal(signal);
        node.end().await;
        if ends_without_daemon {
            run.stdin = None;
        }
        node = site.start(&setup);
        if !ends_without_daemon {
            until_phase(&node, "web1", TurnPhase::Working).await;
        }
        let (code, last) = finish(&site, run).await;
        assert_eq!((code, last.as_str()), (0, "web1 is healthy again, and its turn is over"), "{signal:?}");
    }
}

#[tokio::test]
async fn a_signal_before_the_command_returns_the_server_to_service() {
    let (site, website) = (Site::new().on_lan(), Website::start(|_| Answer::Good).await);
    let (backends, marker) = (site.path("backends"), site.path("ran"));
    let [first, mut second, third] = three(&site, &website);
    second.node = "drain_wait = \"1h\"".into();
    let file = format!("files = [\"list\"]\n[file.list]\npath = {backends:?}\nlines = [\"server {{endpoint}};\"]");
    let [web1, web2, _web3] =
        [first.handler("proxy", &fixture("local"), &file), second, third].map(|it| site.start(&it));
    let until_listed = async |expected: bool| {
        let is_listed = || fs::read_to_string(&backends).is_ok_and(|text| text.contains("192.0.2.2"));
        let what = format!("web2 is in the proxy's file: {expected}");
        site.until(&what, found(async || (is_listed() == expected).then_some(()))).await;
    };
    until_listed(true).await;
    until_idle(&web2, 3).await;

    for (signal, expected) in [(Signal::INT, 1), (Signal::TERM, 1), (Signal::KILL, 137)] {
        let run = start_run(&web2, &format!("touch {}", marker.display()));
        until_listed(false).await;
        send(&run, signal);
        let (code, error) = finish(&site, run).await;
        let is_explained = signal == Signal::KILL || error == "error: interrupted before sh was started";
        assert!(code == expected && is_explained, "{signal:?}: {code}, {error}");
        until_listed(true).await;
        until_idle(&web1, 3).await;
        until_idle(&web2, 3).await;
    }
    assert!(!marker.exists());
}

#[tokio::test]
async fn a_failed_turn_is_explained_on_another_server_until_maintenance_off_frees_it() {
    let (site, website) = (Site::cold().on_lan(), Website::start(|_| Answer::Good).await);
    let (mut setups, page, marker) = (three(&site, &website), free_address("127.0.0.1"), site.path("ran"));
    setups[2].node = format!("[web]\nlisten = \"{page}\"");
    let [web1, web2, web3] = setups.each_ref().map(|setup| site.start(setup));
    until_idle(&web1, 3).await;
    assert_eq!(finish(&site, start_run(&web1, "exit 7")).await.0, 1);

    let waiting = start_run(&web2, &format!("touch {}", marker.display()));
    let finding = "the turn of web1 for a command has failed: sh exited with status 7. web2 waits for it";
    let remedy = "run `picored maintenance off --server web1`";
    let on_page = async || {
        let findings = attention(page).await;
        Some(findings.as_array()?.iter().find(|it| it[0] == finding)?[1].as_str()?.to_owned())
    };
    until_phase(&web3, "web2", TurnPhase::Waiting).await;
    let shown = site.until("the page names the failed turn", found(on_page)).await;
    assert!(shown.contains(remedy), "{shown}");
    let (_, text, _) = web3.told(&["status"]).await;
    for part in [finding, remedy, "web2: waits because the turn of web1 has failed"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert_eq!(web3.told(&["status", "--check"]).await.0, Some(1));
    assert!(!marker.exists());

    let (code, _, error) = web3.told(&["maintenance", "off", "--server", "web1"]).await;
    assert_eq!(code, Some(0), "{error}");
    let (code, error) = finish(&site, waiting).await;
    assert!(code == 0 && marker.exists(), "{error}");
    until_idle(&web3, 3).await;
}

#[tokio::test]
async fn a_nested_run_uses_its_turn_and_another_one_waits_until_its_timeout() {
    let (site, website) = (Site::cold(), Website::start(|_| Answer::Good).await);
    let node = site.start(&single(&site, &website));
    until_idle(&node, 1).await;
    let nested = format!("env -i {:?} maintenance run --config {:?}", program(), site.path("web1.toml"));

    let mut run = start_run(&node, &format!("{nested} -- /bin/echo && exec cat"));
    site.until("the nested command runs", run.stdout.as_mut().unwrap().read_u8()).await.unwrap();
    let (code, output, error) = node.told(&["maintenance", "run", "--timeout", "1s", "--", "echo", "ran"]).await;
    assert!(code == Some(1) && output.is_empty() && error.contains("web1 got no turn within 1s"), "{error}");
    assert!(node.told(&["maintenance", "off"]).await.1.contains("web1 keeps its turn, and runs a command"));
    assert_eq!(finish(&site, run).await.0, 0);

    let (code, last) = finish(&site, start_run(&node, &format!("! {nested} --reboot -- /bin/false"))).await;
    assert_eq!((code, last.as_str()), (0, "web1 is healthy again, and its turn is over"));
    let (code, last) = finish(&site, start_run(&node, &format!("{nested} --reboot -- /bin/true"))).await;
    assert_eq!((code, last.as_str()), (0, "web1 keeps its turn until it has rebooted and is healthy again"));
    assert!(node.told(&["maintenance", "off"]).await.1.contains("the turn of web1 has ended"));
    until_idle(&node, 1).await;
}

/// By default this only restarts this build. `.ci/long upgrade` names the program of the last release in `PICORED_OLD`.
#[tokio::test]
async fn a_cluster_is_upgraded_inside_its_own_turns() {
    let old = std::env::var_os("PICORED_OLD").unwrap_or_else(program);
    let (site, website) = (Site::cold().on_lan(), Website::start(|_| Answer::Good).await);
    let setups = three(&site, &website);
    let mut nodes = Vec::from_iter(setups.iter().map(|setup| site.start_by(Command::new(&old), setup)));
    for (index, setup) in setups.iter().enumerate() {
        until_idle(&nodes[index], 3).await;
        let run = start_long_run(&site, &nodes[index]).await;
        nodes[index].signal(Signal::USR1);
        nodes.remove(index).end().await;
        nodes.insert(index, site.start(setup));
        for node in &nodes {
            until_phase(node, &format!("web{}", index + 1), TurnPhase::Working).await;
        }
        let (code, last) = finish(&site, run).await;
        assert_eq!(code, 0, "{last}");
    }
    until_idle(&nodes[0], 3).await;
}
