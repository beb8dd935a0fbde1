//! The plain programs of `examples/`, built by Go and AssemblyScript, and the scripts for bare interpreters, on
//! three servers.

use std::fs;
use std::path::Path;
use std::process::Command;

use picored_testkit::components::version;
use picored_testkit::handler_command::runs;
use picored_testkit::http::{Recorder, response};
use picored_testkit::laptop::Laptop;
use picored_testkit::node::Node;
use picored_testkit::paths::repository;
use picored_testkit::site::{Setup, Site, free_address};
use picored_testkit::tls::file;
use picored_testkit::wait::found;
use picored_testkit::warm_cache;

use crate::recipes::programs;
use crate::registry::Registry;

const NAMES: [&str; 3] = ["web1", "web2", "web3"];

fn example(path: &str) -> String {
    fs::read_to_string(repository().join("examples").join(path)).unwrap()
}

/// Builds `alert.wasm` in `folder`, with the compiler that `.ci/install` has installed.
fn assemblyscript(folder: &Path, source: &str) -> Vec<u8> {
    let (project, output) = (repository().join("examples/alert-assemblyscript"), folder.join("alert.wasm"));
    fs::write(folder.join("alert.ts"), source).unwrap();
    let mut asc = Command::new(project.join("node_modules/.bin/asc"));
    programs::output(asc.current_dir(project).arg(folder.join("alert.ts")).arg("-o").arg(&output));
    fs::read(output).unwrap()
}

async fn start(site: &Site, configure: impl Fn(Setup) -> Setup) -> Vec<Node<'_>> {
    let addresses = NAMES.map(|_| free_address("127.0.0.1"));
    let setups = NAMES.iter().zip(addresses).map(|(name, address)| site.setup(name, address));
    let nodes: Vec<_> = setups.map(|it| site.start(&configure(addresses.iter().fold(it, Setup::seed)))).collect();
    for node in &nodes {
        node.sees(&NAMES).await;
        node.shows("a leader", |status| status.quorum.then_some(())).await;
    }
    nodes
}

/// The command waits for a first run, so it must not block the thread that serves the chat.
async fn roll_out(laptop: &Laptop, node: &Node<'_>, words: &str, more: &[&str]) {
    let mut command = laptop.through(node, &format!("handler {words} --cluster=test/prod --yes"));
    command.args(more);
    tokio::task::spawn_blocking(move || programs::output(&mut command)).await.unwrap();
}

async fn all_run(nodes: &[Node<'_>], program: &[u8]) {
    for node in nodes {
        runs(node, program).await;
    }
}

async fn alerted(site: &Site, chat: &Recorder, words: &str) {
    let has_arrived = found(async || chat.seen().into_iter().find(|request| request.contains(words)));
    let request = site.until(&format!("the chat gets {words:?}"), has_arrived).await;
    let body: serde_json::Value = serde_json::from_str(request.split_once("\r\n\r\n").unwrap().1).unwrap();
    assert!(body["text"].as_str().unwrap().contains(words), "{body}");
}

#[test]
fn examples_are_short_and_the_page_shows_the_tested_one() {
    let sources = ["alert-go/main.go", "alert-assemblyscript/alert.ts"].map(example);
    assert!(sources.iter().all(|source| source.lines().count() <= 30));
    let page = example("../docs/languages/other.md");
    assert!(page.contains(&sources[0]) && page.contains(&example("alert-go/description.json")));
}

#[tokio::test]
async fn go_program_alerts_on_three_servers() {
    let (site, chat) = (Site::new().on_lan(), Recorder::start(|_| response(200, "", "")));
    let (program, url) = (site.path("alert.wasm"), chat.origin());
    let mut go = Command::new("go");
    go.args(["build", "-trimpath", "-o"]).arg(&program).arg(repository().join("examples/alert-go/main.go"));
    programs::output(
        go.envs([("GOOS", "wasip1"), ("GOARCH", "wasm")]).env("GOCACHE", repository().join("target/cache/go-build")),
    );
    let section = format!(
        "on = ['member-down']\nconfig.url = '{url}'\n\
         http = [{{ allow = '{url}', methods = ['POST'], allow_private = ['127.0.0.1/32'] }}]"
    );
    let mut nodes = start(&site, |setup| setup.handler("told", &program, &section)).await;
    all_run(&nodes, &fs::read(&program).unwrap()).await;
    drop(nodes.pop());
    alerted(&site, &chat, "web3").await;
}

#[tokio::test]
async fn assemblyscript_program_is_published_rolled_out_broken_and_rolled_back() {
    let (registry, site, chat) = (Registry::start(), Site::new().on_lan(), Recorder::start(|_| response(200, "", "")));
    let (laptop, url) = (Laptop::new(&site, "laptop"), chat.origin());
    laptop.keygen("acme.key");
    fs::write(laptop.path("cases.toml"), example("alert-go/cases.toml")).unwrap();
    let trust = format!("--ca-file={}", file("ca2.pem").display());
    let publish = |tag: &str, source: &str| {
        let (program, reference) = (assemblyscript(&laptop.path(""), source), registry.reference(tag));
        programs::output(&mut laptop.command(&[
            "handler",
            "publish",
            &reference,
            "alert.wasm",
            "--key=acme.key",
            &trust,
        ]));
        (program, format!("{reference} {trust}"))
    };
    // Neither the cases nor the rollout's trial reach this bug.
    let source = example("alert-assemblyscript/alert.ts");
    let bug = r#"assert(!process.env.get("PICORED_MESSAGE").includes("web3"));"#;
    let ((good, first), (broken, second)) = (publish("1.0", &source), publish("1.1", &format!("{bug}\n{source}")));

    let rules = format!(
        "[[registry]]\nrequire = 'minisign'\nkeys = [{:?}]\n{}http = [{{ allow = '{url}', allow_private = ['127.0.0.1/32'] }}]\n",
        laptop.path("acme.key.pub"),
        laptop.section()
    );
    let mut nodes = start(&site, |setup| setup.in_cluster(&rules)).await;
    let add = format!("add told {first} --on member-down --on reconcile --set url={url}");
    roll_out(&laptop, &nodes[0], &add, &["--allow", &format!("POST {url}/")]).await;
    all_run(&nodes, &good).await;
    alerted(&site, &chat, "reconcile").await;

    roll_out(&laptop, &nodes[1], &format!("upgrade told {second}"), &[]).await;
    all_run(&nodes, &broken).await;
    drop(nodes.pop());
    all_run(&nodes, &good).await;
    alerted(&site, &chat, "web3").await;
}

#[tokio::test]
async fn described_program_is_installed_by_the_printed_command_and_gets_incidents() {
    let (registry, site, chat) = (Registry::start(), Site::new().on_lan(), Recorder::start(|_| response(200, "", "")));
    let (laptop, origin) = (Laptop::new(&site, "laptop"), chat.origin());
    laptop.keygen("acme.key");
    for name in ["cases.toml", "description.json"] {
        fs::write(laptop.path(name), example(&format!("alert-go/{name}"))).unwrap();
    }
    assemblyscript(&laptop.path(""), &example("alert-assemblyscript/alert.ts"));
    programs::output(&mut laptop.command(&["handler", "describe", "alert.wasm", "description.json"]));
    let (reference, ca_file) = (registry.reference("1.0"), file("ca2.pem").display().to_string());
    let words = ["handler", "publish", &reference, "alert.wasm", "--key=acme.key", "--json", "--ca-file", &ca_file];
    let published: serde_json::Value =
        serde_json::from_slice(&laptop.command(&words).output().unwrap().stdout).unwrap();

    let rules = format!(
        "[[registry]]\nrequire = 'minisign'\nkeys = [{:?}]\n{}http = [{{ allow = '{origin}', allow_private = ['127.0.0.1/32'] }}]\n",
        laptop.path("acme.key.pub"),
        laptop.section()
    );
    let mut nodes = start(&site, |setup| setup.in_cluster(&rules)).await;
    let printed = published["cluster_command"].as_str().unwrap().strip_prefix("picored handler ").unwrap();
    let add = printed.replace(" --cluster", "").replace("FILE", &ca_file).replace("VALUE", &format!("{origin}/hook"));
    roll_out(&laptop, &nodes[0], &add, &[]).await;
    let name = add.split(' ').nth(1).unwrap();
    for node in &nodes {
        node.shows_handler(name, "a notifier", |shown| shown.state == "ready" && shown.notifier).await;
    }
    let (code, text, error) = nodes[1].told(&["notify", "test"]).await;
    assert_eq!((code, chat.seen().len()), (Some(0), 1), "{text}{error}");
    drop(nodes.pop());
    alerted(&site, &chat, "web3").await;
    assert!(chat.seen().iter().all(|request| request.starts_with("POST /hook ")), "{:?}", chat.seen());
}

/// Tests both templates and the prelude, on a `laptop` that has compiled the `interpreter`.
///
/// A project from 0.10.0 has CPython 3.12, and its next build packs today's prelude. So that must not need a newer Python.
fn python_projects_pass_their_cases(laptop: &Laptop, interpreter: &Path) {
    for (name, flags) in [("hook", &[][..]), ("dns", &["--dns"])] {
        programs::output(laptop.command(&["handler", "new", "--lang", "python-script", name]).args(flags));
        std::os::unix::fs::symlink(interpreter.parent().unwrap(), laptop.path(name).join("target")).unwrap();
        programs::output(&mut laptop.command(&["handler", "test", name]));
    }

    fs::write(laptop.path("dns/common.toml"), include_str!("../fixtures/dns_template.toml")).unwrap();
    programs::output(&mut laptop.command(&["handler", "test", "dns/dns.wasm", "dns/common.toml"]));

    fs::write(laptop.path("hook/prelude.toml"), include_str!("prelude.toml")).unwrap();
    programs::output(&mut laptop.command(&["handler", "test", "hook/target/python.wasm", "hook/prelude.toml"]));
}

/// Runs the example's script for an interpreter that `.ci/install` has fetched, and rolls out a changed one.
async fn script_alerts_and_is_replaced(interpreter: &str, options: &str, language: &str) {
    let page = example("alert-interpreters/README.md");
    let script = page.split_once(&format!("```{language}\n")).unwrap().1.split_once("```").unwrap().0;
    let path = repository().join("target/tools/interpreters").join(interpreter);
    let program = fs::read(&path).expect("`.ci/install` fetches the interpreters");
    assert!(script.lines().count() <= 10 && page.contains(&version(&program)[..16]));

    let (site, chat) = (Site::new().on_lan(), Recorder::start(|_| response(200, "", "")));
    let (laptop, url) = (Laptop::new(&site, "laptop"), chat.origin());
    // The three servers and the laptop share one compilation.
    let states = NAMES.map(|name| site.setup(name, "127.0.0.1:0").state_dir);
    states.iter().for_each(|state| warm_cache::create_empty_state_dir(state));
    warm_cache::precompile(&states[0], &program).await;
    let own = laptop.path(".cache/picored");
    warm_cache::create_empty_state_dir(&own);
    fs::rename(own.join("node.key"), own.join("key")).unwrap();
    fs::rename(own.join("cache"), own.join("code")).unwrap();
    for entry in fs::read_dir(states[0].join("cache")).unwrap().map(Result::unwrap) {
        for cache in [states[1].join("cache"), states[2].join("cache"), own.join("code")] {
            fs::copy(entry.path(), cache.join(entry.file_name())).unwrap();
        }
    }

    if language == "python" {
        python_projects_pass_their_cases(&laptop, &path);
    }

    let grant = format!("http = [{{ allow = '{url}', methods = ['POST'], allow_private = ['127.0.0.1/32'] }}]\n");
    let mut nodes = start(&site, |setup| setup.in_cluster(&(laptop.section() + &grant))).await;
    let section = format!(
        "[[handler]]\nname = 'told'\nsource = 'file:{}'\nargs = [{options}, {{ file = 'alert' }}]\n\
         on = ['member-down', 'reconcile']\nconfig.url = '{url}'\n{grant}",
        path.display()
    );
    fs::write(laptop.path("told.toml"), section).unwrap();
    fs::write(laptop.path("alert"), script).unwrap();
    roll_out(&laptop, &nodes[0], "add told --section told.toml", &[]).await;
    all_run(&nodes, &program).await;
    alerted(&site, &chat, "reconcile").await;

    fs::write(laptop.path("alert"), script.replace("application/json", "application/json; charset=utf-8")).unwrap();
    roll_out(&laptop, &nodes[1], "upgrade told --section told.toml", &[]).await;
    drop(nodes.pop());
    alerted(&site, &chat, "web3").await;
    for (words, is_changed) in [("reconcile", false), ("web3", true)] {
        let request = chat.seen().into_iter().find(|request| request.contains(words)).unwrap();
        assert_eq!(request.contains("charset=utf-8"), is_changed, "{request}");
    }
}

#[tokio::test]
async fn python_script_alerts_on_three_servers_and_is_replaced() {
    script_alerts_and_is_replaced("python.wasm", "'-c'", "python").await;
}

#[tokio::test]
async fn quickjs_script_alerts_on_three_servers_and_is_replaced() {
    script_alerts_and_is_replaced("quickjs.wasm", "'--std', '-e'", "js").await;
}
