//! The checked config, from which the rest of the program is built. Every value is in range and has its own type, so no
//! caller checks it again.
//!
//! `files` merges the main file with its drop-ins, and `raw` gives the shape of the result, with the place of each value.
//! `validate` turns it into these types, or into errors that name line, column and remedy. All defaults are in `validate`,
//! except those of a handler's grants, which `grants` reads.

mod address_source;
pub(crate) mod advice;
mod arguments;
mod check;
mod described;
pub mod diff;
mod digest;
mod error;
mod events;
mod files;
mod grants;
mod managed;
mod memory_limit;
mod operator;
mod raw;
pub mod reader;
mod reference;
mod resolver;
mod reviewed;
mod section;
mod seeds;
mod selection;
pub mod shared;
pub mod site_names;
pub mod stock;
mod turns;
mod validate;
pub mod warnings;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use crate::permissions::policy::{DnsGrant, Grant};
use crate::types::event::EventKind;
use crate::types::name::{
    ActionName, AppName, ClusterName, FileName, HandlerName, NodeName, SecretName, TagKey, ValueKey,
};
use crate::types::status::PinStatus;
use crate::types::tag::Tags;

pub use self::validate::{DEFAULT_ADMIN_SOCKET, MAX_FLAP_HOLD, SECTIONS, Spoken, parse_duration};
pub use crate::types::pattern::{Pattern, matches};
pub use address_source::{AddressSource, Reach};
pub use advice::nearest;
pub use arguments::{Arguments, MAX_ARGUMENT_BYTES};
pub use check::{
    AuthFormat, Check, CheckAuth, CheckMethod, CheckProtocol, CheckTls, ClientCert, ExecCheck, HttpCheck, HttpOptions,
    ProxyProtocol, TcpCheck, Trust,
};
pub use described::{Defaults, Deferred, Derived};
pub use error::{ConfigError, ConfigErrors};
pub use events::EventsFrom;
pub use files::ConfigFile;
pub use grants::{Access, Writes};
pub use managed::{Action, Command, Content, MAX_ACTIONS, MAX_FILES, ManagedFile};
pub use memory_limit::MemoryLimit;
pub use operator::{NotDelegated, Operator};
pub use reference::{Reference, ReferenceError, Registry, SignatureScheme, Signers};
pub use resolver::Resolver;
pub use reviewed::Reviewed;
pub(crate) use seeds::one_way_each;
pub use selection::{Mode, Selection};
pub use turns::TurnRules;

/// The maximum length of a config, in bytes.
pub const MAX_TEXT_LEN: usize = 256 * 1024;
/// The maximum number of seeds.
pub const MAX_SEEDS: usize = 64;
/// The maximum of `expect`, the expected number of members.
pub const MAX_EXPECT: usize = 4096;
/// The maximum number of applications on one node: its state must fit into one datagram.
pub const MAX_APPS: usize = 64;
/// The maximum number of addresses that one application publishes on one node.
pub const MAX_PUBLISH_PER_APP: usize = 16;
/// The maximum number of handlers on one node.
pub const MAX_HANDLERS: usize = 32;
/// The maximum number of grants of one handler.
pub const MAX_GRANTS: usize = 32;
/// The maximum number of secrets on one node.
pub const MAX_SECRETS: usize = 64;
/// The maximum number of keys in a `[handler.config]`.
pub const MAX_CONFIG_KEYS: usize = 64;
/// The maximum number of names in a handler's `record`: as many as the report of a run holds.
pub const MAX_RECORD_NAMES: usize = crate::types::dns_report::MAX_RECORDS;
/// The maximum length of a value in `[handler.config]`, in bytes.
pub const MAX_CONFIG_VALUE_LEN: usize = 8 * 1024;
/// The key in `[handler.config]` that gets the text of `template_file`.
pub const TEMPLATE_KEY: &str = "template";

/// One node's whole config.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// `[node]`
    pub node: Node,
    /// `[cluster]`
    pub cluster: Cluster,
    /// Each `[[app]]` that runs on this node, in the order of the file.
    pub apps: Vec<App>,
    /// Each `[[app]]` that this node only observes. It has no addresses, and its check is that of `observe`.
    pub observed: Vec<App>,
    /// `[[handler]]`, in the order of the file.
    pub handlers: Vec<Handler>,
    /// `[file.NAME]`
    pub files: BTreeMap<FileName, ManagedFile>,
    /// `[action.NAME]`
    pub actions: BTreeMap<ActionName, Action>,
    /// `[governor]`
    pub governor: GovernorRules,
    /// `[turns]`. A node needs [`Config::turn_rules`].
    pub turns: TurnRules,
    /// `[metrics]`: the TCP address that serves them, if there is one.
    pub metrics: Option<SocketAddr>,
    /// `[web]`: the status page, if it is wanted.
    pub web: Option<Web>,
    /// `[secrets]`: the source of each secret. A config never has the values.
    pub secrets: BTreeMap<SecretName, SecretSource>,
    /// `[[registry]]`, in the order of the file. Only the command line connects to registries.
    pub registries: Vec<Registry>,
    /// `[operator]`
    pub operator: Operator,
}

impl Config {
    /// Reads and checks a config's text. Paths stay as written, and no file is read.
    ///
    /// Every mistake in the text, or every syntax error if it is not valid TOML.
    pub fn parse(text: &str) -> Result<Self, ConfigErrors> {
        Self::read(&[ConfigFile { name: String::new(), text: text.to_owned() }], None)
    }

    /// Like [`Self::parse`], for a main file that is followed by its drop-ins. `node.name` defaults to `host_name` up to
    /// its first dot.
    pub fn from_files(files: &[ConfigFile], host_name: &str) -> Result<Self, ConfigErrors> {
        Self::read(files, Some(host_name))
    }

    fn read(files: &[ConfigFile], host_name: Option<&str>) -> Result<Self, ConfigErrors> {
        let mut findings = error::Findings::default();
        let config = validate::config(files, host_name, &mut findings);
        findings.finish_files(files, config)
    }

    /// Whether the config needs the privileged part.
    pub fn has_files_or_actions(&self) -> bool {
        !self.files.is_empty() || !self.actions.is_empty()
    }

    /// The interfaces and `auto` in the config, each with its key: `advertise` or `publish`.
    pub fn address_sources(&self) -> impl Iterator<Item = (&'static str, &AddressSource)> {
        let published = self.apps.iter().flat_map(|app| &app.publish_from).map(|source| ("publish", source));
        self.node.advertise_from.iter().map(|(source, _)| ("advertise", source)).chain(published)
    }

    /// The rules for components from the registry of `reference`: those of the section with the longest prefix. If that
    /// section requires no signature, but a wider one does, a signature is still required.
    pub fn registry(&self, reference: &Reference) -> Registry {
        let mut fitting: Vec<_> = self.registries.iter().filter(|registry| registry.covers(reference)).collect();
        fitting.sort_by_key(|registry| std::cmp::Reverse(registry.prefix.len()));
        let require = fitting.iter().find_map(|registry| registry.require.clone());
        fitting.first().map_or_else(Registry::unlisted, |narrowest| Registry { require, ..(*narrowest).clone() })
    }

    /// Whether a component was installed without a signature that is now required for its origin or the handler's `source`.
    pub fn lacks_signature(&self, source: &str, PinStatus { reference, signer }: &PinStatus) -> bool {
        let is_builtin = reference.as_ref().is_some_and(|it| it.starts_with("builtin:"));
        let mut origins = reference.as_deref().into_iter().chain([source]).filter_map(|it| it.parse().ok());
        signer.is_none() && !is_builtin && origins.any(|origin| self.registry(&origin).require.is_some())
    }
}

/// `[web]`: the status page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Web {
    /// Where it listens.
    pub listen: SocketAddr,
    /// Names under which browsers may ask for it, in small letters, besides `localhost` and IP addresses.
    pub hosts: Vec<String>,
}

/// `[node]`: this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node's name, unique in the cluster.
    pub name: NodeName,
    /// The address on which the gossip socket listens.
    pub bind: SocketAddr,
    /// The address to which other nodes connect, if it is not the bound one.
    pub advertise: Option<SocketAddr>,
    /// The source of that address and its port, if `advertise` names an interface or `auto`.
    pub advertise_from: Option<(AddressSource, u16)>,
    /// The directory for the generation, the handler cache and the node key. Private to the daemon (0700).
    pub state_dir: PathBuf,
    /// The admin socket's path.
    pub admin_socket: PathBuf,
    /// How the node drains before it stops.
    pub drain: Drain,
    /// Whether SIGTERM drains the node too, instead of leaving at once.
    pub drain_on_term: bool,
    /// Whether SIGTERM makes the node leave for good. Otherwise it keeps its vote.
    pub leave_on_stop: bool,
    /// The node's tags.
    pub tags: Tags,
}

/// How long a node waits before it stops, so that visitors can move to other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drain {
    /// The longest wait until the node is removed from all published sets.
    pub timeout: Duration,
    /// The wait after that. `None`: the TTL of the DNS records.
    pub wait: Option<Duration>,
}

impl Default for Drain {
    fn default() -> Self {
        Self { timeout: Duration::from_secs(30), wait: None }
    }
}

impl Drain {
    /// The TTL that is assumed if no DNS handler has reported one.
    pub const DEFAULT_TTL: Duration = Duration::from_secs(60);
    /// The maximum of `drain_wait`, and of the wait that a handler can cause by reporting a TTL.
    pub const MAX_WAIT: Duration = Duration::from_secs(3600);

    /// The wait for DNS records with this TTL.
    pub fn wait_for(self, ttl: Option<Duration>) -> Duration {
        self.wait.unwrap_or_else(|| Self::default_wait(ttl))
    }

    /// The wait for DNS records with this TTL, if the operator has not chosen one.
    pub fn default_wait(ttl: Option<Duration>) -> Duration {
        ttl.map_or(Self::DEFAULT_TTL, |ttl| ttl.min(Self::MAX_WAIT))
    }
}

/// `[cluster]`: what all members share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// The cluster's name. Datagrams of other clusters are refused.
    pub name: ClusterName,
    /// Where to look for members. The node tries them until one answers.
    pub seeds: Vec<Seed>,
    /// The file of the shared key. Without a key, only loopback addresses are allowed.
    pub key_file: Option<PathBuf>,
    /// The timings of the gossip.
    pub profile: Profile,
    /// The minimum number of members of the cluster, from which the quorum is counted.
    pub expect: usize,
    /// What the survivor does in a cluster of two when the other member fails.
    pub two_node: TwoNode,
    /// An address to which the survivor of two connects, to find out whether it is itself cut off.
    pub witness: Option<TcpCheck>,
    /// The resolver whose answers are compared with the written DNS records.
    pub resolver: Resolver,
    /// Whether this node requests its sites at their published addresses, and compares them with its checks.
    pub test_visits: bool,
}

/// `[governor]`: how careful removals are. It must be the same on every node. Otherwise the published set changes with
/// the runner.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GovernorRules {
    /// The part of an application's members that may be removed within five minutes if only observers report them down.
    /// One member may always be removed. 1: no limit.
    pub budget_ratio: f64,
    /// If failed checks would leave less than this part of six or more members, the checks are not believed. 0: always
    /// believed.
    pub panic_ratio: f64,
    /// How long a member that fails for the second time lately must stay up before it is published again. The time
    /// doubles with each further failure. Zero: no wait.
    pub flap_hold: Duration,
}

impl Default for GovernorRules {
    fn default() -> Self {
        Self { budget_ratio: 0.3, panic_ratio: 0.5, flap_hold: Duration::from_secs(30) }
    }
}

/// What one of two nodes does when the other is missing. One of two is no majority: it cannot tell whether the other
/// has failed or it is itself cut off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TwoNode {
    /// The config does not say. The other node stays published, and `status` warns about that.
    #[default]
    Undecided,
    /// The other node stays published.
    Hold,
    /// It removes the other node. If both are alive but cannot reach each other, each removes the other.
    TrustSurvivor,
}

impl TwoNode {
    /// All values, as the config writes them.
    pub const NAMES: [(&str, Self); 2] = [("hold", Self::Hold), ("trust-survivor", Self::TrustSurvivor)];
}

/// A place to look for members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seed {
    /// An address.
    Address(SocketAddr),
    /// A name, resolved at each attempt, and a port. The node tries every address that the name has.
    Name(String, u16),
}

/// The timings of the gossip: a faster profile notices failures earlier, but tolerates less silence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// One site: a probe every second, failures detected within seconds, up to 3.5 s of silence tolerated.
    #[default]
    Lan,
    /// Between sites: a probe every 5 s, a failure known in about 40 s, up to 30 s of silence tolerated.
    Wan,
    /// One machine or one switch: two probes a second, a failure known in about 3 s, up to 2 s of silence tolerated.
    Local,
    /// One site whose servers are never short of CPU: three probes a second, a failure known in about 2.4 s, only up to
    /// 1.6 s of silence tolerated.
    Fast,
}

impl Profile {
    /// All values, as the config writes them.
    pub const NAMES: [(&str, Self); 4] =
        [("lan", Self::Lan), ("wan", Self::Wan), ("local", Self::Local), ("fast", Self::Fast)];
}

/// `[[app]]`: an application on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct App {
    /// The application's name, the same on every node that runs it.
    pub name: AppName,
    /// The addresses that handlers publish while it is up.
    pub publish: Vec<IpAddr>,
    /// The interfaces and `auto` in `publish`, whose addresses are published too.
    pub publish_from: Vec<AddressSource>,
    /// How it is checked.
    pub check: Check,
    /// The time between the starts of two checks, with a tenth of jitter. Not for [`Check::Ttl`].
    pub interval: Duration,
    /// The longest time that a check may take before it fails. Not for [`Check::Ttl`].
    pub timeout: Duration,
    /// The time between the starts of two checks while the results contradict the state, if it is set. Not for
    /// [`Check::Ttl`].
    pub retry_interval: Option<Duration>,
    /// The number of good checks or beats in a row that make it up.
    pub rise: u32,
    /// The number of bad checks in a row that make it down. Not for [`Check::Ttl`].
    pub fall: u32,
    /// How other nodes check it from outside, and this node checks it on theirs.
    pub observe: Option<Observe>,
    /// The port that its clients connect to, if it is set.
    pub port: Option<u16>,
    /// Its own tags, which override those of the node.
    pub tags: Tags,
    /// Which of its healthy servers are published, and its fallback.
    pub selection: Selection,
}

impl App {
    const INTERVAL: Duration = Duration::from_secs(5);
    const TIMEOUT: Duration = Duration::from_secs(2);
    const RISE: u32 = 2;
    const FALL: u32 = 3;
    /// A guessed port counts once it has been open for this long. `certbot --standalone` opens port 80 for some seconds beside
    /// a service whose clients use another one.
    pub const GUESSED_PORT_DELAY: Duration = Duration::from_secs(60);

    /// An application that publishes nothing, and has the default timing.
    pub fn new(name: AppName, check: Check) -> Self {
        Self {
            name,
            publish: Vec::new(),
            publish_from: Vec::new(),
            check,
            interval: Self::INTERVAL,
            timeout: Self::TIMEOUT,
            retry_interval: None,
            rise: Self::RISE,
            fall: Self::FALL,
            observe: None,
            port: None,
            tags: Tags::new(),
            selection: Selection::default(),
        }
    }

    /// Whether its section has neither `publish` nor `check`, so that it runs only on other nodes.
    pub(crate) fn is_only_observed(&self) -> bool {
        self.publish.is_empty() && self.publish_from.is_empty()
    }

    /// The port of its endpoints: `port`, or else the check's port; 0 if there is neither.
    pub fn endpoint_port(&self) -> u16 {
        self.port.unwrap_or_else(|| self.check.port())
    }

    /// Whether nothing in the config says that visitors use the ports of a website.
    pub fn has_guessed_ports(&self) -> bool {
        let has_socket = matches!(&self.check, Check::Http(check) if check.options.socket.is_some());
        self.port.is_none() && self.observe.is_none() && (has_socket || !matches!(self.check.port(), 80 | 443))
    }

    /// The time between the starts of two checks while the results contradict the state, unless the check itself takes
    /// longer.
    pub fn retry_interval(&self) -> Duration {
        self.retry_interval.unwrap_or_else(|| self.interval.min(self.timeout))
    }

    /// How long `fall` bad checks take, from the start of the first. The first value is for an application that refuses
    /// them at once, the second for one that hangs. `None` for [`Check::Ttl`].
    pub fn time_to_down(&self) -> Option<(Duration, Duration)> {
        let more = self.fall.saturating_sub(1);
        let (retry, timeout) = (self.retry_interval(), self.timeout);
        let pace = if self.check.may_overlap() { retry } else { retry.max(timeout) };
        (!matches!(self.check, Check::Ttl(_))).then(|| (retry * more, pace * more + timeout))
    }
}

/// How nodes check each other's instances of an application from outside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observe {
    /// The number of other nodes that observe each member. Fewer than two of them decide nothing.
    pub observers: u8,
    /// The request. It goes to the addresses that the member publishes, whatever host the URL has.
    pub check: HttpCheck,
}

/// `[[handler]]`: a handler, its events, and what it may reach.
#[derive(Clone, Debug, PartialEq)]
pub struct Handler {
    /// The handler's name, unique on this node, and the same on every node that runs it.
    pub name: HandlerName,
    /// The source of its component.
    pub source: Source,
    /// Whether a new component in its file replaces the old one automatically. Only for files.
    pub watch: bool,
    /// The events that it gets.
    pub on: Vec<EventKind>,
    /// The applications that it may see. Empty: all.
    pub apps: Vec<Pattern>,
    /// Which nodes run it.
    pub run_on: RunOn,
    /// How often it gets a `reconcile` event.
    pub reconcile_every: Duration,
    /// The longest time that a run may take before it is stopped.
    pub timeout: Duration,
    /// The memory that a run may use, if the section raises it.
    pub memory_limit: Option<MemoryLimit>,
    /// The arguments of a plain program.
    pub args: Arguments,
    /// The settings that the component reads through `wasi:config`.
    pub config: BTreeMap<String, String>,
    /// What it may reach over HTTP.
    pub http: Vec<Grant>,
    /// The names that it may change by dynamic DNS update.
    pub dns: Vec<DnsGrant>,
    /// The tags that it may see. Empty: none.
    pub tags: Vec<Pattern>,
    /// The cluster-wide values that it may read.
    pub values: Vec<ValueKey>,
    /// The files that it may write. Each is in [`Config::files`].
    pub files: Vec<FileName>,
    /// The actions that it may run. Each is in [`Config::actions`].
    pub actions: Vec<ActionName>,
    /// Whether it publishes the applications that it sees, if the section says so.
    pub publishes: Option<bool>,
    /// Whether its runs send only declared reads, and report what they would write.
    pub dry_run: bool,
    /// How long covered trouble must last before it is an incident for this handler.
    pub notify_after: Duration,
    /// The kinds of warnings that it does not get. `reminder` stands for the weekly reminder.
    pub notify_ignore: Vec<&'static str>,
    /// What the section leaves to the description of its component.
    pub derived: Derived,
}

impl Handler {
    const RECONCILE_EVERY: Duration = Duration::from_secs(300);

    /// A handler that gets all events, and has no grants.
    pub fn new(name: HandlerName, source: Source) -> Self {
        Self {
            name,
            source,
            watch: false,
            on: EventKind::ALL.to_vec(),
            apps: Vec::new(),
            run_on: RunOn::default(),
            reconcile_every: Self::RECONCILE_EVERY,
            timeout: described::DEFAULT_TIMEOUT,
            memory_limit: None,
            args: Arguments::default(),
            config: BTreeMap::new(),
            http: Vec::new(),
            dns: Vec::new(),
            tags: Vec::new(),
            values: Vec::new(),
            files: Vec::new(),
            actions: Vec::new(),
            publishes: None,
            dry_run: false,
            notify_after: Duration::ZERO,
            notify_ignore: Vec::new(),
            derived: Derived::default(),
        }
    }

    /// Whether `other` is this section with another source.
    pub fn differs_only_in_source(&self, other: &Self) -> bool {
        self.source != other.source && *self == Self { source: self.source.clone(), ..other.clone() }
    }

    /// Whether the section makes it a publisher. `None` if that is left to its component.
    pub fn publishes_by_section(&self) -> Option<bool> {
        let has_target = ["record", "floating_ip_id", "reserved_ip"].iter().any(|key| self.config.contains_key(*key));
        self.publishes.or_else(|| (has_target || !self.dns.is_empty() || self.maintains_files()).then_some(true))
    }

    /// Whether it is a publisher, if its component `claims` that role or not. This is the only definition of the role.
    pub fn is_publisher_if(&self, claims: bool) -> bool {
        self.publishes_by_section().unwrap_or_else(|| claims && self.writes() != Writes::No)
    }

    /// The same for a section that a [description](Self::described) has completed.
    pub fn is_publisher(&self) -> bool {
        self.is_publisher_if(self.derived.is_failover)
    }

    /// The same before the component is loaded, when a short section has no grants yet.
    pub fn will_be_publisher_if(&self, claims: bool) -> bool {
        self.is_publisher_if(claims) || claims && self.publishes.is_none() && self.derived.deferred.is_some()
    }

    /// Whether each node keeps files of its own up to date with it.
    pub(crate) fn maintains_files(&self) -> bool {
        !self.files.is_empty() && self.run_on != RunOn::One && self.on.contains(&EventKind::Reconcile)
    }

    /// Whether this handler may see the tag `key`.
    pub fn sees_tag(&self, key: &TagKey) -> bool {
        self.tags.iter().any(|pattern| pattern.matches(key.as_str()))
    }

    /// Whether this handler may see `app`.
    pub fn sees(&self, app: &AppName) -> bool {
        self.apps.is_empty() || self.apps.iter().any(|pattern| pattern.matches(app.as_str()))
    }
}

/// Which nodes run a handler, among those that have it, are ready, and agree with most others on its config and
/// component.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum RunOn {
    /// One node for each scope: each event is delivered once in the cluster.
    #[default]
    One,
    /// Every node: each event is delivered on every node that sees it.
    Every,
    /// The node that the event is about. A node does not see its own start or end. So it gets `app-up` and `app-down`
    /// of its own applications while it runs, and a `reconcile` for each of them.
    Subject,
}

impl RunOn {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::One, Self::Every, Self::Subject];

    /// The value as the config writes it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::One => "one",
            Self::Every => "every",
            Self::Subject => "subject",
        }
    }
}

/// The source of a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretSource {
    /// A file, which is read again when it has changed.
    File(PathBuf),
    /// A variable of the daemon's environment.
    Env(String),
    /// A file with this name in the directory that systemd creates for the unit's credentials.
    Credential(String),
}

impl std::fmt::Display for SecretSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => write!(f, "the file {}", path.display()),
            Self::Env(name) => write!(f, "the environment variable {name}"),
            Self::Credential(name) => write!(f, "the credential {name}"),
        }
    }
}

/// The source of a component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A handler that is built into the binary.
    Builtin(String),
    /// A file.
    File(PathBuf),
    /// An artifact in a registry. The command line fetches it and sends it to the daemon.
    Oci(Reference),
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Builtin(name) => write!(f, "builtin:{name}"),
            Self::File(path) => write!(f, "file:{}", path.display()),
            Self::Oci(reference) => write!(f, "{reference}"),
        }
    }
}
