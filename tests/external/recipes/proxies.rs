//! nginx and HAProxy on each of three servers, under steady requests, while backends are killed and return.
//!
//! `PICORED_ROUNDS` sets the number of kills.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use picored_testkit::site::Site;
use picored_testkit::wait::found;

use super::programs::{Program, get};
use super::server::{Server, assert_no_failed_run, block, sections};
use super::{becomes, enter_network};

const NAMES: [&str; 3] = ["web1", "web2", "web3"];
const PORTS: [u16; 2] = [80, 8000];
/// The pause between two requests to one proxy.
const PAUSE: Duration = Duration::from_millis(20);

/// Starts both proxies, and waits until they answer, although they have no backend yet.
async fn start_proxies(site: &Site, server: &Server<'_>) -> [Program; 2] {
    server.create_dir("/etc/nginx/picored");
    let haproxy = server.install("/etc/haproxy/haproxy.cfg", &block("haproxy", "haproxy"));
    let nginx = server.start_nginx("nginx", "/etc/nginx/nginx.conf", "", &block("nginx", "nginx"));
    let haproxy = server.start("haproxy", Command::new("/usr/sbin/haproxy").args(["-W", "-db", "-f"]).arg(haproxy));
    for port in PORTS {
        let address = format!("{}:{port}", server.address);
        let answers = async || get(&address, "/").await.err().filter(|error| error.to_string().contains("HTTP/1"));
        site.until(&format!("{address} answers"), found(answers)).await;
    }
    server.register("nginx", &nginx);
    server.register("haproxy", &haproxy);
    [nginx, haproxy]
}

/// Waits until the files on all servers list exactly `backends`, and each proxy uses all of them.
async fn all_follow(site: &Site, servers: &[Server<'_>], backends: &[&Server<'_>]) {
    let lines = |line: fn(&Server<'_>) -> String| backends.iter().map(|it| line(it)).collect::<String>();
    let upstream = lines(|it| format!("server {}:8080 weight=2;\n", it.address));
    let backend = lines(|it| format!("    server {} {}:8080 weight 2\n", it.name, it.address));
    let backend = format!("{backend}# END picored backend\n\n");
    for server in servers {
        let what = format!("the upstream of {}", server.name);
        becomes(site, &what, &upstream, async || server.read("/etc/nginx/picored/api.conf")).await;
        let block = async || server.read("/etc/haproxy/haproxy.cfg").split("BEGIN picored backend\n").skip(1).collect();
        becomes(site, &format!("the backend of {}", server.name), &backend, block).await;
        for port in PORTS {
            let (address, mut seen) = (format!("{}:{port}", server.address), BTreeSet::new());
            let answering = async || {
                let body = get(&address, "/").await.unwrap_or_default();
                seen.extend(NAMES.into_iter().find(|name| body.contains(name)));
                seen.iter().copied().collect()
            };
            becomes(site, &format!("the backends of {address}"), &lines(|it| it.name.clone()), answering).await;
        }
    }
}

/// Sends requests to all proxies in turn. One that fails is a failure of the test.
async fn send_requests(servers: &[Server<'_>], count: &Cell<usize>) {
    loop {
        for address in servers.iter().flat_map(|server| PORTS.map(|port| format!("{}:{port}", server.address))) {
            get(&address, "/").await.unwrap_or_else(|error| panic!("request {} to {address}: {error}", count.get()));
            count.set(count.get() + 1);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The number of reloads that nginx and HAProxy were sent.
fn reloads(server: &Server<'_>) -> [usize; 2] {
    ["nginx", "haproxy"].map(|name| server.read(&format!("/run/{name}.reloads")).lines().count())
}

#[tokio::test]
async fn nginx_and_haproxy_follow_killed_backends_without_a_failed_request() {
    let rounds: usize = std::env::var("PICORED_ROUNDS").map_or(2, |rounds| rounds.parse().unwrap());
    enter_network();
    let site = Site::cold();
    let servers = [1, 2, 3].map(|number| Server::new(&site, number));
    let mut config = sections(&["nginx", "haproxy"]);
    config.push("[governor]\nflap_hold = \"0s\"\n".to_owned());
    let setups = servers.each_ref().map(|server| server.setup(&config));
    let mut proxies = Vec::new();
    for server in &servers {
        proxies.push(start_proxies(&site, server).await);
    }
    let mut backends = servers.each_ref().map(|server| Some(server.start_backend()));
    let nodes = setups.each_ref().map(|setup| site.start(setup));
    all_follow(&site, &servers, &servers.each_ref()).await;

    let before = servers.each_ref().map(reloads);
    let kills = async {
        for victim in (0..servers.len()).cycle().take(rounds) {
            backends[victim] = None;
            let others: Vec<_> = servers.iter().filter(|server| server.name != NAMES[victim]).collect();
            all_follow(&site, &servers, &others).await;
            backends[victim] = Some(servers[victim].start_backend());
            all_follow(&site, &servers, &servers.each_ref()).await;
        }
    };
    let requests = Cell::new(0);
    tokio::select! {
        () = kills => println!("{rounds} kills, {} requests", requests.get()),
        () = send_requests(&servers, &requests) => {}
    }

    for ((server, node), before) in servers.iter().zip(&nodes).zip(before) {
        assert_no_failed_run(node);
        let expected = format!("{:?}", before.map(|count| count + 2 * rounds));
        becomes(&site, "the reloads, one for each change,", &expected, async || format!("{:?}", reloads(server))).await;
        let logs = server.read("/run/nginx.log") + &server.read("/run/haproxy.log");
        assert!(!logs.contains("[emerg]") && !logs.contains("Loading failure"), "{logs}");
    }
}
