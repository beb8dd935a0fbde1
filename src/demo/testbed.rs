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
use data_encoding::HEXLOWER;
use hickory_proto::rr::LowerName;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::code_cache::CodeCache;
use super::config::{API_KEY_FILE, TOKEN_FILE, node_config};
use super::logs::{Fact, Logs, Run};
use super::ports::Ports;
use super::process::Process;
use super::receiver::Chat;
use super::scratch::Scratch;
use super::zone::{Contents, Zone, absolute};
use super::{api, dns};
use crate::admin::{Reload, client};
use crate::storage::state_dir;
use crate::sys::random;

/// The zone.
pub const ZONE: &str = "demo.example.";
/// The site's name.
pub const RECORD: &str = "www.demo.example.";
/// The nodes' names, which also name their state directories, sockets and configs.
const NAMES: [&str; 3] = ["web1", "web2", "web3"];
/// The last part of the first node's address, 127.0.0.x; the others follow.
const FIRST_HOST: u8 = 11;

/// A node and its web server.
#[derive(Debug)]
pub struct Site {
    /// The node's name.
    pub name: &'static str,
    /// Its own loopback address.
    pub address: Ipv4Addr,
    /// Where its node gossips.
    pub gossip: SocketAddr,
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
    pub(super) chat: Chat,
    pub(super) code: CodeCache,
    /// The config with which each node starts.
    configs: Vec<String>,
    is_api_paused: watch::Sender<bool>,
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
        let scratch = Scratch::new(&HEXLOWER.encode(&random::bytes::<4>()), "web1.sock")?;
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
        let api_key = HEXLOWER.encode(&random::bytes::<16>());

        let key_file = scratch.path().join("cluster.key");
        state_dir::create_key_file(&key_file, &state_dir::new_key()).context("the cluster's key cannot be written")?;
        write_private(&scratch.path().join(API_KEY_FILE), api_key.as_bytes())?;
        write_private(&scratch.path().join(TOKEN_FILE), HEXLOWER.encode(&random::bytes::<16>()).as_bytes())?;
        let chat = Chat::start().await.context("the chat cannot listen")?;

        let code = CodeCache::create(scratch.path().join("cache")).context("cannot make the cache's folder")?;
        let mut configs = Vec::new();
        for site in &sites {
            let state_dir = scratch.path().join(format!("{}.state", site.name));
            code.create_state_dir(&state_dir).with_context(|| format!("cannot make {}", state_dir.display()))?;
            let config = node_config(site, &sites, web_port, &scratch, api, dns);
            write_private(&scratch.path().join(format!("{}.toml", site.name)), config.as_bytes())?;
            configs.push(config);
        }

        let mut servers = JoinSet::new();
        let (for_dns, for_api) = (Arc::clone(&zone), Arc::clone(&zone));
        spawn_server(&mut servers, "dns", &logs, async move { dns_server.serve(for_dns).await });
        let (is_api_paused, is_paused) = watch::channel(false);
        let api_server = async move { api::serve(api_listener, for_api, &api_key).await };
        spawn_server(&mut servers, "api", &logs, pausable(api_server, is_paused));
        let record = absolute(RECORD)?;
        Ok(Self {
            sites,
            web_port,
            dns,
            chat,
            code,
            configs,
            is_api_paused,
            record,
            zone,
            logs,
            _servers: servers,
            _ports: ports,
            scratch,
        })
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

    /// Kills the web server of `site`.
    pub(super) async fn stop_web(&mut self, site: usize) {
        if let Some(web) = self.sites[site].web.take() {
            web.kill().await;
        }
    }

    /// Reloads each node with its first config, followed by the `sections` for its site.
    pub(super) async fn reload_with(&self, sections: impl Fn(usize) -> String) -> anyhow::Result<()> {
        for (site, config) in self.configs.iter().enumerate() {
            fs::write(self.config_path(site), config.clone() + &sections(site))?;
            client::send(&self.socket_path(site), &Reload::Apply).await?;
        }
        Ok(())
    }

    /// While the DNS server's API is paused, new connections to it wait.
    pub(super) fn pause_api(&self, is_paused: bool) {
        self.is_api_paused.send_replace(is_paused);
    }

    /// A file in the demo's folder.
    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.scratch.path().join(file)
    }

    pub(super) fn all_addresses(&self) -> BTreeSet<IpAddr> {
        self.sites.iter().map(|site| site.address.into()).collect()
    }

    pub(super) fn addresses_without(&self, site: usize) -> BTreeSet<IpAddr> {
        let mut addresses = self.all_addresses();
        addresses.remove(&IpAddr::from(self.sites[site].address));
        addresses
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

    /// Waits until `pick` accepts a fact from `since` on. Fails if a process exits unexpectedly.
    pub(super) async fn wait_for_fact<T>(&self, since: SystemTime, pick: fn(&Fact) -> Option<T>) -> anyhow::Result<T> {
        self.fail_on_exit(self.wait_for_log(|logs| logs.find_since(since, pick))).await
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

/// Runs `work`, except while `is_paused`.
async fn pausable<T>(work: impl Future<Output = T>, mut is_paused: watch::Receiver<bool>) -> T {
    tokio::pin!(work);
    loop {
        let may_run = !*is_paused.borrow_and_update();
        tokio::select! {
            biased;
            Ok(()) = is_paused.changed() => {}
            result = &mut work, if may_run => return result,
            else => return work.await,
        }
    }
}

/// The address of the site at `index`.
fn host(index: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, FIRST_HOST + index)
}

fn write_private(path: &std::path::Path, bytes: &[u8]) -> anyhow::Result<()> {
    let file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| std::io::Write::write_all(&mut file, bytes));
    written.with_context(|| format!("cannot write {}", path.display()))
}
