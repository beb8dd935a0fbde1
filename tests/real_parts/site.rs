//! The site: five machines with a web server and a picored node each, PowerDNS on a sixth, and the trouble that they
//! can have.

use std::collections::{BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use picored_testkit::cluster::{CEILING, Cluster, name};
use picored_testkit::namespaces::Namespace;
use picored_testkit::network::{Machine, Network, address};
use picored_testkit::process::Process;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::powerdns::{API_KEY, API_PORT, PowerDns, RECORD, ZONE};
use crate::watch::Watch;

pub(crate) const SERVERS: usize = 5;
/// The number of PowerDNS's machine on the network.
const DNS: u8 = 53;
/// The port on which each node serves its metrics.
pub(crate) const METRICS_PORT: u16 = 9946;

/// The number of log lines that are shown when a round fails.
const LAST_LINES: usize = 400;
/// The pause between two requests for a node's explanation.
const LOOK_EVERY: Duration = Duration::from_millis(100);

// The record may be wrong for the sum of these three times. Resolvers could keep an address for the TTL longer, but
// there are none here.

/// Within this time most nodes know that a server is silent: the limit of `benches/failover.rs`. They notice other
/// changes earlier: three failed checks of a second each, a leave, and a return.
const DETECTION: Duration = Duration::from_secs(10);
/// A server that can send but not receive is declared down last. Its probe fails within 2 s. Then it may refute for
/// three of the shortest suspicions (3.5 s each), and is suspected again for as long.
const DETECTION_OF_DEAF: Duration = Duration::from_millis(2000 + 2 * 3 * 3500);
/// A node that was cut off waits this long before it writes, and it may be the runner.
const SETTLE: Duration = Duration::from_secs(5);
/// Three runs may hang one after another, 3 s each: on two nodes without the API, and on one while PowerDNS hangs.
/// After PowerDNS has refused changes for 4 s, the next try also comes within this time.
const RUNS: Duration = Duration::from_secs(9);

/// The trouble that a server can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// All its processes are killed at once.
    Crashes,
    /// Its cable is pulled out.
    CutOff,
    /// All packets from it are lost.
    Mute,
    /// All packets to it are lost.
    Deaf,
    /// Its web server is killed, but not picored.
    SiteStops,
    /// Its web server accepts connections, but does not answer.
    SiteHangs,
    /// picored is killed, but not its web server.
    NodeKilled,
    /// picored is suspended, and continues later.
    NodePaused,
    /// picored gets SIGTERM, and stops. It keeps its vote.
    NodeLeaves,
    /// picored is killed and restarted at once. This does not affect the site, and nor do the following ones.
    NodeRestarts,
    /// Its clock is set back by an hour, or forward again.
    ClockIsSet,
    /// Its packets to the provider's API are lost, or get through again.
    ApiHangs,
}

impl Trouble {
    pub(crate) const ALL: [Self; 12] = [
        Self::Crashes,
        Self::CutOff,
        Self::Mute,
        Self::Deaf,
        Self::SiteStops,
        Self::SiteHangs,
        Self::NodeKilled,
        Self::NodePaused,
        Self::NodeLeaves,
        Self::NodeRestarts,
        Self::ClockIsSet,
        Self::ApiHangs,
    ];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Crashes => "crashes",
            Self::CutOff => "is cut off",
            Self::Mute => "can send nothing",
            Self::Deaf => "hears nothing",
            Self::SiteStops => "loses its web server",
            Self::SiteHangs => "has a web server that hangs",
            Self::NodeKilled => "loses picored",
            Self::NodePaused => "has picored paused",
            Self::NodeLeaves => "leaves",
            Self::NodeRestarts => "has picored killed and started",
            Self::ClockIsSet => "has its clock set",
            Self::ApiHangs => "loses the API or regains it",
        }
    }

    /// Whether its address must leave the record.
    fn moves_the_record(self) -> bool {
        !matches!(self, Self::NodeRestarts | Self::ClockIsSet | Self::ApiHangs)
    }

    /// Whether its picored is silent without having left.
    fn is_silence(self) -> bool {
        use Trouble::{Crashes, CutOff, Deaf, Mute, NodeKilled, NodePaused};
        matches!(self, Crashes | CutOff | Mute | Deaf | NodeKilled | NodePaused)
    }
}

struct Server {
    machine: Machine,
    web: Option<Process>,
    trouble: Option<Trouble>,
    /// The last round in which it got trouble or was repaired.
    touched: u32,
    /// Whether its packets to the API are lost.
    has_no_api: bool,
    is_an_hour_back: bool,
}

impl Server {
    fn new(machine: Machine) -> Self {
        Self { machine, web: None, trouble: None, touched: 0, has_no_api: false, is_an_hour_back: false }
    }

    /// Sets the packet filter for the current trouble.
    fn filter(&self) -> anyhow::Result<()> {
        let chain =
            |hook: &str, what: &str| format!("chain {hook} {{ type filter hook {hook} priority 0; {what} drop; }}\n");
        let mut chains = String::new();
        match self.trouble {
            Some(Trouble::Mute) => chains += &chain("output", "oifname eth0"),
            Some(Trouble::Deaf) => chains += &chain("input", "iifname eth0"),
            _ if self.has_no_api => chains += &chain("output", &format!("tcp dport {API_PORT}")),
            _ => {}
        }
        self.machine.filter(&chains)
    }
}

/// The whole site. Fields are dropped in order, so the processes end before their network.
pub(crate) struct Site {
    picored: PathBuf,
    cluster: Cluster,
    watch: Watch,
    powerdns: PowerDns,
    servers: Vec<Server>,
    _dns: Machine,
    network: Network,
    folder: tempfile::TempDir,
    lines: VecDeque<String>,
    round: u32,
    begun: Instant,
    /// How long the nodes may take in this round to notice all trouble.
    detection: Duration,
}

impl Site {
    /// Starts everything.
    pub(crate) fn start() -> anyhow::Result<Self> {
        let picored = std::env::var_os("PICORED").map_or_else(|| env!("CARGO_BIN_EXE_picored").into(), PathBuf::from);
        ensure!(faketime().exists(), "libfaketime is not installed: .ci/install does it");
        let network = Network::new()?;
        let folder = tempfile::tempdir()?;
        let dns = network.machine(DNS, &[])?;
        let powerdns = PowerDns::start(&dns, address(DNS), folder.path())?;
        let machines = (0..SERVERS).map(|server| network.machine(number(server), &[]));
        let machines = machines.collect::<anyhow::Result<Vec<_>>>()?;
        let gossip: Vec<SocketAddr> = (0..SERVERS).map(|server| (address(number(server)), 7946).into()).collect();
        let known = gossip.iter().map(SocketAddr::ip).collect();
        let watch = Watch::start(&network, (address(DNS), 53).into(), known)?;
        let cluster = Cluster::new(&picored, &gossip, config)?;
        let servers = machines.into_iter().map(Server::new).collect();
        let mut site = Self {
            picored,
            cluster,
            watch,
            powerdns,
            servers,
            _dns: dns,
            network,
            folder,
            lines: VecDeque::new(),
            round: 0,
            begun: Instant::now(),
            detection: CEILING,
        };
        for server in 0..SERVERS {
            site.set_clock(server, false)?;
            site.start_web(server)?;
            site.start_node(server)?;
        }
        Ok(site)
    }

    /// Starts a round. From now on, only the addresses of servers that get into trouble or out of it may change in the
    /// record.
    pub(crate) fn begin_round(&mut self) {
        (self.round, self.begun, self.detection) = (self.round + 1, Instant::now(), DETECTION);
        self.watch.settle((0..SERVERS).map(|server| (public(server), self.is_well(server))).collect());
    }

    /// Brings a healthy server into trouble.
    pub(crate) fn trouble(&mut self, server: usize, trouble: Trouble) -> anyhow::Result<()> {
        self.servers[server].touched = self.round;
        if trouble.moves_the_record() {
            self.watch.release(public(server));
        }
        if trouble == Trouble::Deaf {
            self.detection = DETECTION_OF_DEAF;
        }
        match trouble {
            Trouble::Crashes => {
                self.servers[server].web = None;
                self.kill_node(server)?;
            }
            Trouble::CutOff => self.network.plug(number(server), false)?,
            Trouble::SiteStops => self.servers[server].web = None,
            Trouble::SiteHangs => self.signal_web(server, Signal::STOP)?,
            Trouble::NodeKilled => self.kill_node(server)?,
            Trouble::NodePaused => signal(self.cluster.process(server)?.id(), Signal::STOP)?,
            Trouble::NodeLeaves => {
                let process = self.cluster.process(server)?;
                signal(process.id(), Signal::TERM)?;
                let ended = process.wait()?;
                ensure!(ended.success(), "{} was told to stop and ended with {ended}", name(server));
            }
            Trouble::Mute | Trouble::Deaf => {}
            Trouble::NodeRestarts => {
                self.kill_node(server)?;
                return self.start_node(server);
            }
            Trouble::ClockIsSet => return self.set_clock(server, !self.servers[server].is_an_hour_back),
            Trouble::ApiHangs => {
                // If three nodes cannot reach the API, none of them may be the runner.
                let without = self.servers.iter().filter(|server| server.has_no_api).count();
                let affected = &mut self.servers[server];
                affected.has_no_api = !affected.has_no_api && without < 2;
                return affected.filter();
            }
        }
        self.servers[server].trouble = Some(trouble);
        self.servers[server].filter()
    }

    /// Sets the clock of a server's picored: back by an hour, or right.
    fn set_clock(&mut self, server: usize, is_an_hour_back: bool) -> anyhow::Result<()> {
        self.servers[server].is_an_hour_back = is_an_hour_back;
        let shift = if is_an_hour_back { "-1h" } else { "+0" };
        // A process that reads the file meanwhile gets the old or the new time.
        let (clock, new) = (self.clock(server), self.folder.path().join("clock.new"));
        std::fs::write(&new, shift)?;
        Ok(std::fs::rename(new, clock)?)
    }

    fn clock(&self, server: usize) -> PathBuf {
        self.folder.path().join(format!("{}.clock", name(server)))
    }

    /// Ends a server's trouble.
    pub(crate) fn repair(&mut self, server: usize) -> anyhow::Result<()> {
        let trouble = self.servers[server].trouble.take();
        if trouble.is_some() {
            self.servers[server].touched = self.round;
            self.watch.release(public(server));
        }
        self.servers[server].filter()?;
        match trouble {
            Some(Trouble::Crashes) => {
                self.start_web(server)?;
                self.start_node(server)
            }
            Some(Trouble::CutOff) => self.network.plug(number(server), true),
            Some(Trouble::SiteStops) => self.start_web(server),
            Some(Trouble::SiteHangs) => self.signal_web(server, Signal::CONT),
            Some(Trouble::NodePaused) => signal(self.cluster.process(server)?.id(), Signal::CONT),
            Some(Trouble::NodeKilled | Trouble::NodeLeaves) => self.start_node(server),
            Some(Trouble::Mute | Trouble::Deaf | Trouble::NodeRestarts | Trouble::ClockIsSet | Trouble::ApiHangs)
            | None => Ok(()),
        }
    }

    /// Ends the trouble of all servers.
    pub(crate) fn repair_all(&mut self) -> anyhow::Result<()> {
        self.begin_round();
        self.servers.iter_mut().for_each(|server| server.has_no_api = false);
        (0..SERVERS).try_for_each(|server| self.repair(server))
    }

    pub(crate) fn is_well(&self, server: usize) -> bool {
        self.servers[server].trouble.is_none()
    }

    /// Whether the site can bear this trouble of a healthy server. Most nodes must still see each
    /// other, and one of them must reach the API. Otherwise no node writes the record.
    pub(crate) fn is_bearable(&self, server: usize, more: Trouble) -> bool {
        let trouble = |it: usize| if it == server { Some(more) } else { self.servers[it].trouble };
        let is_silent = |it: &usize| trouble(*it).is_some_and(Trouble::is_silence);
        let has_left = |it: &usize| trouble(*it) == Some(Trouble::NodeLeaves);
        let has_api = |it: &usize| !self.servers[*it].has_no_api && trouble(*it) != Some(Trouble::ApiHangs);
        let (silent, left) = ((0..SERVERS).filter(is_silent).count(), (0..SERVERS).filter(has_left).count());
        (silent + left) * 2 < SERVERS && (0..SERVERS).any(|it| !is_silent(&it) && !has_left(&it) && has_api(&it))
    }

    /// The healthy servers.
    pub(crate) fn well(&self) -> Vec<usize> {
        (0..SERVERS).filter(|server| self.is_well(*server)).collect()
    }

    /// Waits until the record is right and stays so for `hold`. Returns how long after the start of the round it became
    /// right. If that is too long, a dead server's address stayed too long, or a healthy one's was missing.
    pub(crate) fn wait_until_right(&mut self, hold: Duration) -> anyhow::Result<Duration> {
        let expected: BTreeSet<IpAddr> = self.well().into_iter().map(public).collect();
        let within = self.detection + SETTLE + RUNS;
        let (cluster, lines) = (&self.cluster, &mut self.lines);
        self.watch.wait_for(&expected, self.begun, within, hold, || {
            while let Some(line) = cluster.next_line() {
                lines.push_back(line.shown());
            }
            lines.drain(..lines.len().saturating_sub(LAST_LINES));
        })
    }

    /// Waits until every healthy node can explain the record.
    pub(crate) fn wait_until_explained(&self) -> anyhow::Result<()> {
        let deadline = Instant::now() + CEILING;
        for server in self.well() {
            loop {
                let mut command = Command::new(&self.picored);
                let why = command.args(["why", "www", "--json", "--socket"]).arg(self.cluster.admin_socket(server));
                let said = why.output()?;
                if serde_json::from_slice(&said.stdout).is_ok_and(|why| self.is_explained(server, &why)) {
                    break;
                }
                let said = String::from_utf8_lossy(&said.stdout);
                ensure!(Instant::now() < deadline, "{} cannot tell why, after {CEILING:?}: {said}", name(server));
                std::thread::sleep(LOOK_EVERY);
            }
        }
        Ok(())
    }

    /// Whether node `asked` explains each server's state, shows no closed gate, and names the last writer and the
    /// members in the record.
    fn is_explained(&self, asked: usize, why: &Value) -> bool {
        let members: Vec<_> = why["members"].as_array().into_iter().flatten().collect();
        let is_right = |server: usize| {
            let Some(told) = members.iter().find(|it| it["member"] == name(server)) else { return false };
            let is_said = match self.servers[server].trouble {
                None => told["state"] == "alive" && told["app_state"] == "up",
                Some(Trouble::NodeLeaves) => told["state"] == "left",
                Some(trouble) if trouble.is_silence() => {
                    // Nodes that were there know whose probes failed. Nodes that came later only heard that it is down, and
                    // gossip may bring another node's verdict without the accusations.
                    let was_there = self.servers[asked].touched < self.servers[server].touched;
                    let accusers = if was_there { " to web" } else { "" };
                    let is_evidence = |it: &str| it.contains(accusers) || it.contains("another server reported");
                    told["state"] == "down" && told["evidence"].as_str().is_some_and(is_evidence)
                }
                Some(_) => told["state"] == "alive" && told["app_state"] == "down",
            };
            is_said && told["reason"].is_null() && told["published"] == self.is_well(server)
        };
        let receipt = &why["receipts"][0];
        // There is no revision before the first successful run.
        let is_written = receipt["revision"].as_str().is_some_and(|revision| !revision.is_empty());
        let wrote = receipt["node"].is_string() && receipt["handler"] == "dns" && is_written;
        why["quorum"] == true && wrote && (0..SERVERS).all(is_right)
    }

    /// The servers in the record, in short form.
    pub(crate) fn shown(&self) -> String {
        self.well().into_iter().map(name).collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn watch(&self) -> &Watch {
        &self.watch
    }

    pub(crate) fn powerdns(&self) -> &PowerDns {
        &self.powerdns
    }

    /// The last lines of the nodes' logs.
    pub(crate) fn print_log(&self) {
        self.lines.iter().for_each(|line| eprintln!("{line}"));
    }

    /// The places of a node's metrics: the TCP address, with the network's bridge from which it is reached, and the
    /// admin socket.
    pub(crate) fn metrics_of(&self, server: usize) -> anyhow::Result<(Namespace, SocketAddr, PathBuf)> {
        let address = (address(number(server)), METRICS_PORT).into();
        Ok((self.network.bridge(), address, self.cluster.admin_socket(server)))
    }

    fn start_node(&mut self, server: usize) -> anyhow::Result<()> {
        let mut command = self.servers[server].machine.command(&self.picored);
        command.env("API_KEY", API_KEY);
        command.env("LD_PRELOAD", faketime()).env("FAKETIME_TIMESTAMP_FILE", self.clock(server));
        // Only the time of day is changed, and it is read again each time.
        command.env("DONT_FAKE_MONOTONIC", "1").env("FAKETIME_NO_CACHE", "1");
        self.cluster.start_by(server, command)
    }

    fn kill_node(&mut self, server: usize) -> anyhow::Result<()> {
        let process = self.cluster.process(server)?;
        process.kill()?;
        process.wait()?;
        Ok(())
    }

    fn start_web(&mut self, server: usize) -> anyhow::Result<()> {
        let mut command = self.servers[server].machine.command(std::env::current_exe()?);
        let process = command.args(["web", &name(server)]).stdout(Stdio::null()).spawn().context("nsenter")?;
        self.servers[server].web = Some(Process::new(process));
        Ok(())
    }

    fn signal_web(&self, server: usize, what: Signal) -> anyhow::Result<()> {
        let web = self.servers[server].web.as_ref().context("it has a web server")?;
        signal(web.id(), what)
    }
}

/// Sends a signal to a process.
pub(crate) fn signal(pid: u32, what: Signal) -> anyhow::Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).context("a process id")?;
    Ok(kill_process(pid, what)?)
}

/// The library that changes the clock of one process.
fn faketime() -> PathBuf {
    format!("/usr/lib/{}-linux-gnu/faketime/libfaketime.so.1", std::env::consts::ARCH).into()
}

/// A server's number on the network.
fn number(server: usize) -> u8 {
    u8::try_from(server + 1).expect("there are few")
}

/// The address that a server publishes.
fn public(server: usize) -> IpAddr {
    address(number(server)).into()
}

/// The application and the handler of a node. The governor's budget and flap delay are off, because rounds follow each
/// other too fast for them.
fn config(server: usize) -> String {
    let api = format!("http://{}:{API_PORT}", address(DNS));
    format!(
        "[governor]\nbudget_ratio = 1\nflap_hold = \"0s\"\n\n[secrets]\napi = {{ env = \"API_KEY\" }}\n\n[[app]]\nname = \"www\"\npublish = [\"{}\"]\n\
         check = {{ http = \"http://127.0.0.1/health\", expect_body = \"OK\" }}\ninterval = \"1s\"\ntimeout = \"1s\"\n\n\
         [[handler]]\nname = \"dns\"\nsource = \"builtin:dns-powerdns\"\ntimeout = \"3s\"\n\n\
         [handler.config]\napi = \"{api}\"\nzone = \"{ZONE}\"\nrecord = \"{RECORD}\"\nttl = 30\n\n\
         [[handler.http]]\nallow = \"{api}\"\nmethods = [\"GET\", \"PATCH\"]\n\
         paths = [\"/api/v1/servers/localhost/zones/{ZONE}\"]\nallow_private = [\"{}/32\"]\n\
         auth = {{ header = \"X-API-Key\", secret = \"api\", allow_plaintext = true }}\n\n\
         [metrics]\nlisten = \"0.0.0.0:{METRICS_PORT}\"\n",
        public(server),
        address(DNS)
    )
}

/// The web server of `name`, until it is killed.
pub(crate) fn web(name: &str) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80)).await?;
        Ok(picored::demo::web::serve(listener, name, None).await?)
    })
}
