//! The configs in `examples/recipes`, against the real programs, which are set up as the pages in `docs/recipes` say.
//!
//! Each test has three servers in its own network namespace, so it needs root. A server's files are below its own
//! directory, and a script there stands in for `systemctl`.

mod database;
pub(crate) mod programs;
mod proxies;
mod server;
mod services;
mod states;
mod turns;

use std::io;
use std::process::Command;

use picored_testkit::node::program;
use picored_testkit::site::Site;
use picored_testkit::wait::found;
use rustix::thread::{UnshareFlags, unshare_unsafe};

use self::programs::output;
use self::server::{Server, sections};

/// Moves this thread, and the processes that it starts, into a network in which all of 10.0.0.0/24 is local.
#[allow(unsafe_code)]
fn enter_network() {
    // SAFETY: only the network namespace is unshared, so all threads keep the same file descriptors.
    let entered = unsafe { unshare_unsafe(UnshareFlags::NEWNET) };
    entered.map_err(io::Error::from).expect("creating a network namespace needs root");
    output(Command::new("ip").args(["link", "set", "lo", "up"]));
    for host in 1..=3 {
        output(Command::new("ip").args(["address", "add", &format!("10.0.0.{host}/24"), "dev", "lo"]));
    }
}

/// Waits until `look` returns `expected`. A failure shows what it returned last.
async fn becomes(site: &Site, what: &str, expected: &str, mut look: impl AsyncFnMut() -> String) {
    let mut last = None;
    let matches = async || {
        let now = look().await;
        if last.as_ref() != Some(&now) {
            println!("{what}: {now:?}");
        }
        (*last.insert(now) == expected).then_some(())
    };
    site.until(&format!("{what} is {expected:?}"), found(matches)).await;
}

/// Two more handlers whose application, tag and value exist only on other servers.
const FOREIGN: &str = r##"
[file.valid]
path = "/etc/valid.conf"
lines = ["# {word}", "server {endpoint} weight={number};"]

[[handler]]
name = "valid"
source = "builtin:template"
files = ["valid"]
tags = ["rack"]
values = ["weight"]
config.template = """
# {{ node.tags.rack }}
{% for e in endpoints("db") %}
server {{ e }} weight={{ value("weight") | int + e.port }};
{% endfor %}"""

[file.wrong]
path = "/etc/wrong.conf"
lines = ["{word}"]

[[handler]]
name = "wrong"
source = "builtin:template"
files = ["wrong"]
config.template = """
{% for e in endpoints("db") %}
server {{ e.address + e.port }};
{% endfor %}"""
"##;

#[test]
fn check_accepts_all_examples_and_names_the_line_of_a_mistake() {
    enter_network();
    let site = Site::cold();
    let mut config = sections(&["nginx", "haproxy", "nftables", "hosts", "prometheus", "deploy", "nsd", "wireguard"]);
    config.push(FOREIGN.to_owned());
    let config = site.write(&Server::new(&site, 1).setup(&config));
    let said = Command::new(program()).args(["check", "--config"]).arg(config).output().unwrap();
    let warnings = String::from_utf8(said.stderr).unwrap();
    let about_handlers: Vec<&str> = warnings.lines().filter(|line| line.contains("handler")).collect();
    let expected = "warning: handler wrong would fail each time: template, line 2: tried to use + operator";
    assert!(said.status.success() && matches!(about_handlers[..], [line] if line.starts_with(expected)), "{warnings}");
}
