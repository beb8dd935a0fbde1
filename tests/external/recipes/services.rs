//! The recipes for nftables, the hosts file, Prometheus, nsd and deploys, on one cluster whose third server is killed,
//! returns and leaves. All servers deploy, and web1 has the other services.

use std::fs;
use std::io::ErrorKind;
use std::process::Command;

use picored_testkit::node::{Line, has_ended};
use picored_testkit::site::Site;
use picored_testkit::tcp::Listener;
use picored_testkit::wait::found;
use serde_json::Value;
use tokio::net::TcpSocket;

use super::programs::{Program, get, output};
use super::server::{Server, assert_no_failed_run, block, sections};
use super::turns::deploy;
use super::{becomes, enter_network};

const HOSTS: &str = "127.0.0.1 localhost\n192.0.2.9 printer\n";
const NSD_CONF: &str = r#"server:
    ip-address: 10.0.0.1
    username: ""
    database: ""
    pidfile: ""
    zonelistfile: /run/zone.list
    xfrdfile: /run/xfrd.state
    xfrdir: /run/
    xfrd-reload-timeout: 0
remote-control:
    control-enable: no
"#;
const DATABASE: &str = "10.0.0.1:5432";
const PROMETHEUS: &str = "10.0.0.1:9090";

/// The services on web1.
struct Services<'s> {
    site: &'s Site,
    server: &'s Server<'s>,
    _programs: [Program; 2],
}

impl<'s> Services<'s> {
    async fn start(site: &'s Site, server: &'s Server<'s>) -> Self {
        server.install("/etc/hosts", HOSTS);

        server.create_dir("/etc/nftables.d");
        output(
            Command::new("/usr/sbin/nft")
                .arg("-f")
                .arg(server.install("/etc/nftables.conf", &block("nftables", "nft"))),
        );

        server.create_dir("/etc/prometheus/picored");
        let mut prometheus = Command::new("prometheus");
        prometheus
            .arg("--config.file")
            .arg(server.install("/etc/prometheus/prometheus.yml", &block("prometheus", "yaml")));
        prometheus.arg("--storage.tsdb.path").arg(server.path("/run/prometheus"));
        let prometheus = server.start("prometheus", prometheus.args(["--web.listen-address", PROMETHEUS]));

        server.install("/etc/nsd/example.org.zone", &block("nsd", "zone"));
        let config = server.install("/etc/nsd/nsd.conf", &(NSD_CONF.to_owned() + &block("nsd", "nsd")));
        let nsd = server.start("nsd", Command::new("/usr/sbin/nsd").args(["-d", "-c"]).arg(config));
        becomes(site, "the address of ns2", "203.0.113.2", async || dig(&["ns2.example.org", "A"]).join(" ")).await;
        server.register("nsd", &nsd);

        Listener::at(DATABASE).serve_nothing();
        Self { site, server, _programs: [prometheus, nsd] }
    }

    /// Waits until the firewall, the resolver and Prometheus know exactly these servers.
    async fn know(&self, numbers: &[u8]) {
        let each = |text: fn(u8) -> String| numbers.iter().map(|number| text(*number)).collect::<String>();
        becomes(self.site, "the firewall's allow-list", &each(|n| format!("10.0.0.{n} ")), allowed).await;
        let hosts = HOSTS.to_owned() + &each(|n| format!("10.0.0.{n} web{n}.cluster.internal\n"));
        becomes(self.site, "the resolver's hosts", &hosts, async || self.hosts()).await;
        let targets = each(|n| format!("10.0.0.{n}:9100 web{n} {}\n", if n == 2 { "ams" } else { "unknown" }));
        becomes(self.site, "the targets of Prometheus", &targets, scraped).await;
    }

    /// Waits until nsd answers with exactly these servers.
    async fn publish(&self, numbers: &[u8]) {
        let addresses = |network: &'static str| numbers.iter().map(move |number| format!("{network}{number}"));
        let expected = addresses("2001:db8::").chain(addresses("203.0.113.")).collect::<Vec<_>>().join(" ");
        let answer = async || dig(&["www.example.org", "A", "www.example.org", "AAAA"]).join(" ");
        becomes(self.site, "the addresses of www", &expected, answer).await;
    }

    /// All hosts that the C library finds in the server's file, which is mounted in a private namespace.
    fn hosts(&self) -> String {
        let mut getent = Command::new("unshare");
        getent.args(["--mount", "sh", "-ec", "mount --bind \"$0\" /etc/hosts; getent --service files hosts"]);
        let listing = output(getent.arg(self.server.path("/etc/hosts")));
        listing.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect()
    }
}

/// The sorted lines of nsd's answers; none while it does not answer.
fn dig(questions: &[&str]) -> Vec<String> {
    let said = Command::new("dig").args(["@10.0.0.1", "+short", "+tries=1"]).args(questions).output().unwrap();
    let mut lines: Vec<String> = String::from_utf8_lossy(&said.stdout).lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// The zone's serial. During a reload, nsd's old processes may still answer.
fn serial() -> u32 {
    dig(&["example.org", "SOA"])[0].split(' ').nth(2).unwrap().parse().unwrap()
}

/// The addresses that can connect to the database, of the three servers and a stranger.
async fn allowed() -> String {
    let mut allowed = String::new();
    for address in [1, 2, 3, 99].map(|host| format!("10.0.0.{host}")) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(format!("{address}:0").parse().unwrap()).unwrap();
        match socket.connect(DATABASE.parse().unwrap()).await {
            Ok(_) => allowed += &format!("{address} "),
            Err(error) => assert_eq!(error.kind(), ErrorKind::ConnectionRefused),
        }
    }
    allowed
}

/// The targets of Prometheus with their labels, one on each line.
async fn scraped() -> String {
    let answer = get(PROMETHEUS, "/api/v1/targets").await.unwrap_or_default();
    let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
    let line =
        |target: &Value| ["instance", "server", "zone"].map(|it| target["labels"][it].as_str().unwrap()).join(" ");
    let targets = answer["data"]["activeTargets"].as_array().into_iter().flatten();
    let mut lines: Vec<String> = targets.map(|target| line(target) + "\n").collect();
    lines.sort();
    lines.concat()
}

fn install_deploy(server: &Server<'_>) {
    server.install("/usr/local/bin/deploy", &block("../deploys", "sh"));
    for release in ["v1", "v2"] {
        server.install(&format!("/srv/www/releases/{release}/version"), release);
    }
    output(Command::new("chown").arg("www-data").arg(server.path("/srv/www")));
}

fn with_short_turns(mut sections: Vec<String>) -> Vec<String> {
    sections.iter_mut().filter(|it| it.starts_with("[[app]]")).for_each(|app| app.push_str("interval = \"500ms\"\n"));
    sections.push("[turns]\nhealthy_for = \"0s\"\n".to_owned());
    sections
}

fn release(server: &Server<'_>) -> String {
    server.read("/srv/www/current/version")
}

#[tokio::test]
async fn services_follow_a_server_that_dies_misses_a_deploy_and_leaves() {
    enter_network();
    let site = Site::cold();
    let servers = [1, 2, 3].map(|number| Server::new(&site, number));
    let [web1, web2, web3] = &servers;
    let others = with_short_turns(sections(&["deploy"]));
    let all = with_short_turns(sections(&["nsd", "deploy", "nftables", "hosts", "prometheus"]));
    let mut setups = [web1.setup(&all), web2.setup(&others), web3.setup(&others)];
    setups[1].node = "tags = { zone = \"ams\" }\n".to_owned();
    setups.iter_mut().for_each(|setup| setup.node += "drain_wait = \"0s\"\n");
    servers.iter().for_each(install_deploy);
    let services = Services::start(&site, web1).await;
    let _backends = servers.each_ref().map(Server::start_backend);
    let [node1, node2, node3] = setups.each_ref().map(|setup| site.start(setup));
    services.know(&[1, 2, 3]).await;
    services.publish(&[1, 2, 3]).await;

    let (code, said) = deploy(&node2, "v1").await;
    assert_eq!((code, servers.each_ref().map(release)), (Some(0), ["v1"; 3].map(String::from)), "{said}");

    let owner = output(Command::new("stat").arg("--format=%U").arg(web1.path("/srv/www/current")));
    assert_eq!(owner, "www-data\n");

    // A dead server leaves DNS, but stays in the firewall, the hosts file and Prometheus.
    let first_serial = serial();
    drop(node3);
    services.publish(&[1, 2]).await;
    site.until("the serial grows", found(async || (serial() > first_serial).then_some(()))).await;
    services.know(&[1, 2, 3]).await;
    let (code, said) = deploy(&node1, "v2").await;
    assert_eq!((code, servers.each_ref().map(release)), (Some(1), ["v2", "v2", "v1"].map(String::from)), "{said}");

    let node3 = site.start(&setups[2]);
    becomes(&site, "the release of web3", "v2", async || release(web3)).await;

    // A restart does not repeat a deploy, but setting the same release again does.
    drop(node2);
    fs::remove_file(web2.path("/srv/www/current")).unwrap();
    let node2 = site.start(&setups[1]);
    let is_deploy = |line: &Line| has_ended(line, "deploy") && line["outcome"] == "done";
    let first_run = node2.logs("a run of deploy", 1, is_deploy).await.remove(0);
    assert_eq!((first_run["text"].as_str(), release(web2).as_str()), (Some("already ran `deploy v2`"), ""));
    services.publish(&[1, 2, 3]).await;
    let (code, said) = deploy(&node1, "v2").await;
    assert_eq!((code, release(web2).as_str()), (Some(0), "v2"), "{said}");

    let (code, _, said) = node3.told(&["leave"]).await;
    assert_eq!(code, Some(0), "{said}");
    services.publish(&[1, 2]).await;
    services.know(&[1, 2]).await;
    assert_no_failed_run(&node1);

    let (code, said) = deploy(&node1, "v3").await;
    assert!(code == Some(1) && said.contains("no such release: v3"), "{said}");
}
