//! The recipe for a database's primary, with Redis on three servers and PowerDNS.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use picored_core::types::status::Status;
use picored_testkit::node::Node;
use picored_testkit::powerdns::{self, KEY, Kind};
use picored_testkit::site::Site;

use super::programs::Program;
use super::server::{Server, assert_no_failed_run, block, sections};
use super::{becomes, enter_network};

const PASSWORD: &str = "a-password";

/// What Redis at `address` answers.
fn redis(address: &str, command: &str) -> String {
    let mut cli = Command::new("redis-cli");
    let said = cli.env("REDISCLI_AUTH", PASSWORD).args(["-h", address]).args(command.split(' ')).output().unwrap();
    String::from_utf8_lossy(&said.stdout).trim().to_owned()
}

async fn start_redis(site: &Site, server: &Server<'_>) -> Program {
    let config = format!(
        "bind 10.0.0.1\nbind-source-addr 10.0.0.1\ndir /run/\nrequirepass {PASSWORD}\nmasterauth {PASSWORD}\n\
         repl-diskless-sync-delay 0\n"
    );
    let program = server.start("redis", Command::new("redis-server").arg(server.install("/etc/redis.conf", &config)));
    becomes(site, "the answer of Redis", "PONG", async || redis(&server.address, "ping")).await;
    program
}

/// Makes `replica` follow `primary`, and waits until it has the primary's data.
async fn replicate(site: &Site, replica: &Server<'_>, primary: &Server<'_>) {
    assert!(redis(&replica.address, &format!("replicaof {} 6379", primary.address)).starts_with("OK"));
    let link = async || redis(&replica.address, "role").lines().nth(3).unwrap_or_default().to_owned();
    becomes(site, "the replica's link", "connected", link).await;
}

/// The addresses of `db.example.org`.
fn resolve(dns: &powerdns::Server) -> String {
    let (address, mut dig) = (dns.dns_address(), Command::new("dig"));
    dig.args([&format!("@{}", address.ip()), "-p", &address.port().to_string(), "+short", "db.example.org"]);
    String::from_utf8_lossy(&dig.output().unwrap().stdout).trim().to_owned()
}

/// Waits until `picored status --check` ends with `code` on `node`, and prints `text`.
async fn checks_as(site: &Site, node: &Node<'_>, code: i32, text: &str) {
    let check = async || match node.told(&["status", "--check"]).await {
        (found, said, _) if found == Some(code) && said.contains(text) => text.to_owned(),
        other => format!("{other:?}"),
    };
    becomes(site, "the result of `status --check`", text, check).await;
}

/// Waits until the record has `primary` and all `nodes` know it, and writes to the address in the record.
async fn follows(site: &Site, dns: &powerdns::Server, nodes: &[&Node<'_>], primary: &Server<'_>) {
    becomes(site, "the record", &primary.address, async || resolve(dns)).await;
    assert_eq!(redis(&resolve(dns), "set key value"), "OK");
    let is_known =
        |status: &Status| status.receipts.iter().any(|it| it.app == "db" && it.published == [&*primary.name]);
    for node in nodes {
        node.shows("the primary in DNS", |status| is_known(status).then_some(())).await;
    }
}

#[tokio::test]
async fn record_follows_a_switchover_and_a_failover_of_redis() {
    enter_network();
    let site = Site::cold();
    let dns = powerdns::Server::start(Kind::Debian).await;
    let servers = [1, 2, 3].map(|number| Server::new(&site, number));
    let [web1, web2, web3] = &servers;
    for server in &servers {
        server.install("/usr/local/bin/redis-is-primary", &block("database", "sh"));
        server.install("/etc/picored/redis-password", PASSWORD);
        fs::set_permissions(server.install("/etc/picored/pdns.key", KEY), Permissions::from_mode(0o600)).unwrap();
    }
    let _redis1 = start_redis(&site, web1).await;
    let redis2 = start_redis(&site, web2).await;
    let _redis3 = start_redis(&site, web3).await;
    replicate(&site, web2, web1).await;
    replicate(&site, web3, web1).await;
    let mut config = sections(&["database"]);
    config[2] = config[2].replace("https://ns1.example.org:8443", &dns.origin().to_string());
    let setups = servers.each_ref().map(|server| server.setup(&config));
    let [node1, node2, node3] = setups.each_ref().map(|setup| site.start(setup));
    let all_are_ok = async |nodes: &[&Node<'_>]| {
        for node in nodes {
            checks_as(&site, node, 0, "OK").await;
        }
    };
    follows(&site, &dns, &[&node1, &node2, &node3], web1).await;
    all_are_ok(&[&node1, &node2, &node3]).await;
    let (_, shown, _) = node3.told(&["status"]).await;
    assert!(shown.contains("web2  standby  10.0.0.2  it is not the primary (exited with 1: role: slave)"), "{shown}");

    assert_eq!(redis(&web1.address, "failover to 10.0.0.2 6379"), "OK");
    follows(&site, &dns, &[&node1, &node2, &node3], web2).await;
    replicate(&site, web3, web2).await;
    all_are_ok(&[&node1, &node2, &node3]).await;

    // No replica replaces a dead primary until it is promoted.
    drop((node2, redis2));
    checks_as(&site, &node1, 2, "db has no primary").await;
    assert_eq!(resolve(&dns), web2.address);
    assert_eq!(redis(&web3.address, "replicaof no one"), "OK");
    replicate(&site, web1, web3).await;
    follows(&site, &dns, &[&node1, &node3], web3).await;

    // The old primary returns with its old role.
    let _redis2 = start_redis(&site, web2).await;
    let node2 = site.start(&setups[1]);
    checks_as(&site, &node1, 2, "db has more than one primary: its check passes on web2 and web3").await;
    assert_eq!(resolve(&dns), web3.address);
    replicate(&site, web2, web3).await;
    all_are_ok(&[&node1, &node2, &node3]).await;
    follows(&site, &dns, &[&node1, &node2, &node3], web3).await;
    assert_no_failed_run(&node1);
}
