//! Everything the demo sets up: a folder, a key, the DNS zone with its two servers, and two or three sites, each a node and a
//! web server on a loopback address of its own.
//!
//! `scenario` starts and kills processes through it, and waits for the record and the logs.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context, bail};
use hickory_proto::rr::LowerName;
use ring::rand::{SecureRandom, SystemRandom};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::logs::{Logs, Run};
use super::ports::Ports;
use super::process::Process;
use super::scratch::Scratch;
use super::zone::{Contents, Zone, absolute};
use super::{api, dns};
use crate::storage::state_dir;

/// The zone.
pub const ZONE: &str = "demo.example.";
/// The site's name.
pub const RECORD: &str = "www.demo.example.";
/// The nodes' names, which also name their state directories, sockets and configs.
const NAMES: [&str; 3] = ["web1", "web2", "web3"];
/// The last part of the first node's address, 127.0.0.x; the others follow.
const FIRST_HOST: u8 = 11;
/// The file with the API key, which the nodes' configs name as a secret.
const API_KEY_FILE: &str = "api.key";

/// A node and its web server.
#[derive(Debug)]
pub struct Site {
    /// The node's name.
    pub name: &'static str,
    /// Its own loopback address.
    pub address: Ipv4Addr,
    /// Where its node gossips.
    gossip: SocketAddr,
    /// Where its node shows the status page.
    pub page: SocketAddr,
    /// The node, if it runs.
    pub node: Option<Process>,
    /// The web server, if it runs.
    pub web: Option<Process>,
}

/// The demo's servers and files. Dropping it stops and removes them.
#[derive(Debug)]
pub struct Testbed {
    /// The sites.
    pub sites: Vec<Site>,
    /// The port that all web servers have.
    pub web_port: u16,
    /// Where the DNS server listens.
    pub dns: SocketAddr,
    record: LowerName,
    zone: Arc<Zone>,
    logs: watch::Sender<Logs>,
    _servers: JoinSet<()>,
    _ports: Ports,
    // The last field, so that it is dropped when no process writes to it any more.
    scratch: Scratch,
}

impl Testbed {
    /// Sets everything up for two or three `servers`; starts no process yet.
    ///
    /// # Errors
    /// If a folder, file or socket cannot be made.
    pub async fn set_up(servers: u8) -> anyhow::Result<Self> {
        let scratch = Scratch::new(&random_hex::<6>()?, "web1.sock")?;
        let logs = watch::Sender::new(Logs::default());
        let hosts: Vec<_> = (0..servers).map(host).collect();
        let ports = Ports::reserve(&hosts)?;
        let site = |(name, address)| {
            let [gossip, page] = [ports.gossip, ports.page].map(|port| SocketAddr::from((address, port)));
            Site { name, address, gossip, page, node: None, web: None }
        };
        let sites: Vec<_> = NAMES.into_iter().zip(hosts).map(site).collect();
        let web_port = ports.web;

        let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let dns_server = dns::Server::bind(local).await.context("the DNS server cannot listen")?;
        let dns = dns_server.address();
        let zone = Arc::new(Zone::new(ZONE, dns.ip())?);
        let api_listener = tokio::net::TcpListener::bind(local).await.context("the DNS server's API cannot listen")?;
        let api = api_listener.local_addr()?;
        let api_key = random_hex::<16>()?;

        let key_file = scratch.path().join("cluster.key");
        state_dir::create_key_file(&key_file, &state_dir::new_key()).context("the cluster's key cannot be written")?;
        write_private(&scratch.path().join(API_KEY_FILE), api_key.as_bytes())?;
        for site in &sites {
            let config = config(site, &sites, web_port, &scratch, api);
            write_private(&scratch.path().join(format!("{}.toml", site.name)), config.as_bytes())?;
        }

        let mut servers = JoinSet::new();
        let (for_dns, for_api) = (Arc::clone(&zone), Arc::clone(&zone));
        spawn_server(&mut servers, "dns", &logs, async move { dns_server.serve(for_dns).await });
        spawn_server(&mut servers, "api", &logs, async move { api::serve(api_listener, for_api, &api_key).await });
        let record = absolute(RECORD)?;
        Ok(Self { sites, web_port, dns, record, zone, logs, _servers: servers, _ports: ports, scratch })
    }

    /// Starts the node of `site`.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start_node(&mut self, site: usize) -> anyhow::Result<()> {
        let config = self.config_path(site);
        let arguments = ["run", "--log-format", "json", "--config"].map(Into::into).into_iter();
        let site = &mut self.sites[site];
        site.node = Some(Process::start(site.name, arguments.chain([config.into_os_string()]), &self.logs)?);
        Ok(())
    }

    /// Starts the web server of `site`.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start_web(&mut self, site: usize) -> anyhow::Result<()> {
        let listen = SocketAddr::from((self.sites[site].address, self.web_port)).to_string();
        let release_file = self.release_path(site).into_os_string();
        let site = &mut self.sites[site];
        let arguments = ["demo", "web", "--listen", &listen, "--name", site.name, "--release-file"].map(Into::into);
        let name = format!("{} web server", site.name);
        site.web = Some(Process::start(&name, arguments.into_iter().chain([release_file]), &self.logs)?);
        Ok(())
    }

    /// Whether there are two servers, with the DNS server's API as their witness.
    pub fn is_pair(&self) -> bool {
        self.sites.len() == 2
    }

    /// The address of the last site's status page.
    pub fn page(&self) -> SocketAddr {
        self.sites[self.sites.len() - 1].page
    }

    /// The config file of the node of `site`.
    pub fn config_path(&self, site: usize) -> PathBuf {
        self.scratch.path().join(format!("{}.toml", self.sites[site].name))
    }

    /// The admin socket of the node of `site`.
    pub fn socket_path(&self, site: usize) -> PathBuf {
        self.scratch.path().join(format!("{}.sock", self.sites[site].name))
    }

    /// The file with the release that the website of `site` serves. It does not exist before the first deploy.
    pub fn release_path(&self, site: usize) -> PathBuf {
        self.scratch.path().join(format!("{}.release", self.sites[site].name))
    }

    /// Subscribes to the zone's contents.
    pub fn contents(&self) -> watch::Receiver<Contents> {
        self.zone.subscribe()
    }

    /// The record's addresses in `contents`.
    pub fn addresses(&self, contents: &Contents) -> BTreeSet<IpAddr> {
        contents.addresses(&self.record)
    }

    /// Subscribes to the processes' output.
    pub fn logs(&self) -> watch::Receiver<Logs> {
        self.logs.subscribe()
    }

    /// Waits until the record holds exactly `wanted` after an action at `begin`. Returns the time of the change and
    /// the handler run that made it.
    ///
    /// # Errors
    /// If a process exits unexpectedly. The caller sets the timeout.
    pub async fn wait_for_record(
        &self,
        begin: SystemTime,
        wanted: &BTreeSet<IpAddr>,
    ) -> anyhow::Result<(SystemTime, Run)> {
        let mut contents = self.contents();
        let right = contents.wait_for(|contents| self.addresses(contents) == *wanted);
        let since = self.fail_on_exit(async { Ok(right.await?.since) }).await?;
        let run = self.fail_on_exit(self.wait_for_log(|logs| logs.run_around(begin, since))).await;
        Ok((since, run?))
    }

    /// Waits until every node has joined since `begin`, and returns the time of the last join.
    ///
    /// # Errors
    /// If a process exits unexpectedly. The caller sets the timeout.
    pub async fn wait_for_joins(&self, begin: SystemTime) -> anyhow::Result<SystemTime> {
        let last = |logs: &Logs| {
            let joined: Option<Vec<_>> = self.sites.iter().map(|site| logs.joined(site.name, begin)).collect();
            joined?.into_iter().max()
        };
        self.fail_on_exit(self.wait_for_log(last)).await
    }

    async fn wait_for_log<T>(&self, look: impl Fn(&Logs) -> Option<T>) -> anyhow::Result<T> {
        let mut logs = self.logs();
        let found = logs.wait_for(|logs| look(logs).is_some()).await?;
        look(&found).context("the log entry disappeared")
    }

    async fn fail_on_exit<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        let exited = self.wait_for_log(|logs| logs.unexpected_exit().map(str::to_owned));
        tokio::select! {
            biased;
            result = work => result,
            process = exited => bail!("{} exited unexpectedly", process?),
        }
    }

    /// Ends every process and waits until all are gone; then removes the folder.
    pub async fn tear_down(mut self) {
        for site in &mut self.sites {
            for process in [site.node.take(), site.web.take()].into_iter().flatten() {
                process.kill().await;
            }
        }
    }
}

fn spawn_server(
    servers: &mut JoinSet<()>,
    name: &'static str,
    logs: &watch::Sender<Logs>,
    work: impl Future<Output = std::io::Result<()>> + Send + 'static,
) {
    logs.send_modify(|logs| logs.begin(name));
    let logs = logs.clone();
    servers.spawn(async move {
        let result = work.await;
        logs.send_modify(|logs| {
            logs.line(name, &format!("{result:?}"));
            logs.end(name);
        });
    });
}

/// The address of the site at `index`.
fn host(index: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, FIRST_HOST + index)
}

fn random_hex<const BYTES: usize>() -> anyhow::Result<String> {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).map_err(|_| anyhow::anyhow!("cannot get random bytes from the system"))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

fn write_private(path: &std::path::Path, bytes: &[u8]) -> anyhow::Result<()> {
    let file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| std::io::Write::write_all(&mut file, bytes));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// The config of a node: what a person would write, with short times for the check.
fn config(site: &Site, sites: &[Site], web_port: u16, scratch: &Scratch, api: SocketAddr) -> String {
    let Site { name, address, gossip, page, .. } = site;
    let file = |file: String| quoted(&scratch.path().join(file).to_string_lossy());
    let others = sites.iter().filter(|other| other.name != *name);
    let seeds: Vec<_> = others.map(|other| quoted(&other.gossip.to_string())).collect();
    let witness = if sites.len() == 2 { format!("witness = \"{api}\"\n") } else { String::new() };
    format!(
        r#"[node]
name = "{name}"
bind = "{gossip}"
state_dir = {state_dir}
admin_socket = {socket}
drain_wait = "0s"    # no resolver caches the demo's record

[cluster]
name = "demo"
seeds = [{seeds}]
key_file = {key_file}
{witness}
[web]
listen = "{page}"

[secrets]
api = {{ file = {api_key_file} }}

[[app]]
name = "www"
publish = ["{address}"]
check = {{ http = "http://{address}:{web_port}/health" }}
interval = "1s"
timeout = "500ms"
rise = 2
fall = 2

[[handler]]
name = "dns"
source = "builtin:dns-powerdns"
on = ["member-*", "app-*", "reconcile"]
apps = ["www"]
reconcile_every = "30s"
timeout = "10s"

[handler.config]
api = "http://{api}"
zone = "{ZONE}"
record = "{RECORD}"
ttl = 5

[[handler.http]]
allow = "http://{api}"
methods = ["GET", "PATCH"]
paths = ["/api/v1/servers/localhost/zones/{ZONE}"]
allow_private = ["{api_host}/32"]
auth = {{ header = "X-API-Key", secret = "api" }}
"#,
        state_dir = file(format!("{name}.state")),
        socket = file(format!("{name}.sock")),
        key_file = file("cluster.key".into()),
        api_key_file = file(API_KEY_FILE.into()),
        seeds = seeds.join(", "),
        api_host = api.ip(),
    )
}

/// `text` as a TOML string. TOML's basic strings support all of JSON's escapes.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
