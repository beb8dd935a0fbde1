//! The cluster of one test: its folder, the configs of its nodes, and their last log lines for failures.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::fs;
use std::future::Future;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use tokio::sync::watch;

use crate::node::{Line, Node, program};
use crate::paths;
use crate::ports::free_port;
use crate::wait;
use crate::warm_cache;
use crate::website::Website;

/// The number of last log lines of each node that a failure shows.
const LAST_LINES: usize = 15;
/// The gossip profile, unless a test needs another one. It shortens each wait for a death or an election.
const PROFILE: &str = "local";
/// The key of the clusters, except those without one.
pub const KEY: [u8; 32] = [7; 32];

/// The path of fixture `name`.
pub fn fixture(name: &str) -> PathBuf {
    paths::repository().join("handlers-wasm/dist/fixtures").join(name).with_extension("wasm")
}

/// A free gossip address at `ip`.
pub fn free_address(ip: &str) -> SocketAddr {
    SocketAddr::new(ip.parse().unwrap(), free_port())
}

/// A cluster's folder and the logs of its nodes.
pub struct Site {
    folder: TempDir,
    is_warm: bool,
    profile: &'static str,
    logs: RefCell<Vec<(String, watch::Receiver<Vec<Line>>)>>,
}

impl Site {
    /// A cluster in which a new node with handlers finds the usual components already compiled.
    pub fn new() -> Self {
        // Compile now: blocking later would stall the servers that the test runs for its nodes.
        warm_cache::entries();
        Self { is_warm: true, ..Self::cold() }
    }

    /// A cluster whose nodes create their own state directories and compile all their handlers.
    pub fn cold() -> Self {
        let folder = tempfile::tempdir().unwrap();
        picored::storage::state_dir::create_key_file(&folder.path().join("key"), &KEY).unwrap();
        Self { folder, is_warm: false, profile: PROFILE, logs: RefCell::default() }
    }

    /// Uses the profile `lan`, for a test in which a node that restarts or is busy must not be declared down.
    pub fn on_lan(self) -> Self {
        Self { profile: "lan", ..self }
    }

    /// A file or folder of this cluster.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file that only its owner can read, such as a secret.
    pub fn write_private(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
        path
    }

    /// The config of a node that gossips at `bind`.
    pub fn setup(&self, name: &str, bind: impl ToString) -> Setup {
        let state_dir = self.path(&format!("{name}.state"));
        let socket = self.path(&format!("{name}.sock"));
        let key = Some(self.path("key"));
        let (node, seeds, rest) = (String::new(), Vec::new(), String::new());
        let (name, bind) = (name.into(), bind.to_string());
        Setup { name, bind, advertise: None, state_dir, socket, node, seeds, key, profile: self.profile, rest }
    }

    /// Writes a node's config over the one before. A daemon that reads meanwhile gets one of them complete.
    pub fn write(&self, setup: &Setup) -> PathBuf {
        let config = self.path(&format!("{}.toml", setup.name));
        let beside = config.with_extension("new");
        fs::write(&beside, setup.text()).unwrap();
        fs::rename(&beside, &config).unwrap();
        config
    }

    /// Starts a node.
    pub fn start(&self, setup: &Setup) -> Node<'_> {
        self.start_by(Command::new(program()), setup)
    }

    /// Starts a node with `command`, which gets picored's arguments.
    pub fn start_by(&self, command: Command, setup: &Setup) -> Node<'_> {
        if self.is_warm && setup.rest.contains("[[handler]]") && !setup.state_dir.exists() {
            warm_cache::create_state_dir(&setup.state_dir);
        }
        let config = self.write(setup);
        let node = Node::start(self, setup, &config, command);
        self.logs.borrow_mut().push((setup.name.clone(), node.log()));
        node
    }

    /// Waits for `what`. If it does not happen, the test fails with the last log lines of all nodes.
    pub async fn until<T>(&self, what: &str, happens: impl Future<Output = T>) -> T {
        wait::until(what, || self.last_lines(), happens).await
    }

    /// The last lines of each node, in the order of their starts.
    pub fn last_lines(&self) -> String {
        let mut text = String::new();
        for (name, log) in self.logs.borrow().iter() {
            let lines = log.borrow();
            let _ = write!(text, "\n--- {name}, {} lines", lines.len());
            for line in &lines[lines.len().saturating_sub(LAST_LINES)..] {
                let _ = write!(text, "\n{line}");
            }
        }
        text
    }
}

/// The config of a node.
#[derive(Clone)]
pub struct Setup {
    /// `node.name`
    pub name: String,
    /// `node.bind`
    pub bind: String,
    /// `node.advertise`
    pub advertise: Option<SocketAddr>,
    /// `node.state_dir`
    pub state_dir: PathBuf,
    /// `node.admin_socket`
    pub socket: PathBuf,
    /// `cluster.key_file`
    pub key: Option<PathBuf>,
    /// `cluster.profile`
    pub profile: &'static str,
    /// More lines of `[node]`.
    pub node: String,
    seeds: Vec<String>,
    rest: String,
}

impl Setup {
    /// Adds a seed.
    pub fn seed(mut self, seed: impl ToString) -> Self {
        self.seeds.push(seed.to_string());
        self
    }

    /// Adds a line to `[cluster]`.
    pub fn in_cluster(mut self, line: &str) -> Self {
        self.rest.insert_str(0, &format!("{line}\n"));
        self
    }

    /// Adds the application `www` on `website`, published as `address`; `more` are further keys.
    pub fn app(self, website: &Website, address: &str, more: &str) -> Self {
        self.app_called("www", website, address, more)
    }

    /// Adds an application with this name.
    pub fn app_called(mut self, name: &str, website: &Website, address: &str, more: &str) -> Self {
        let at = website.address();
        let _ = writeln!(self.rest, "[[app]]\nname = \"{name}\"\npublish = [\"{address}\"]");
        let _ = writeln!(self.rest, "check = {{ http = \"http://{at}/health\" }}\n{more}");
        self
    }

    /// Adds an application with a TCP check at `at`; `more` are further keys.
    pub fn tcp_app(mut self, name: &str, at: SocketAddr, more: &str) -> Self {
        let _ = writeln!(self.rest, "[[app]]\nname = \"{name}\"\npublish = [\"192.0.2.1\"]");
        let _ = writeln!(self.rest, "check = {{ tcp = \"{at}\" }}\n{more}");
        self
    }

    /// Adds the application `www` with this check; `more` are further keys.
    pub fn app_checked(mut self, check: &str, more: &str) -> Self {
        let _ = writeln!(self.rest, "[[app]]\nname = \"www\"\npublish = [\"192.0.2.1\"]\ncheck = {check}\n{more}");
        self
    }

    /// Adds a handler from a file; `more` are further keys and tables.
    pub fn handler(self, name: &str, source: &Path, more: &str) -> Self {
        self.handler_from(name, &format!("file:{}", source.display()), more)
    }

    /// Adds a handler from any source.
    pub fn handler_from(mut self, name: &str, source: &str, more: &str) -> Self {
        // A drain soon after a start waits for twice the timeout of a DNS handler.
        let timeout = if source.contains("dns-") && !more.contains("timeout") { "timeout = \"10s\"\n" } else { "" };
        let _ = writeln!(self.rest, "[[handler]]\nname = \"{name}\"\nsource = \"{source}\"\n{timeout}{more}");
        self
    }

    /// Adds a handler whose section has these lines, with `provider`.
    pub fn short_handler(mut self, lines: &str) -> Self {
        let _ = writeln!(self.rest, "[[handler]]\n{lines}");
        self
    }

    fn text(&self) -> String {
        let Self { name, bind, advertise, state_dir, socket, key, profile, node, seeds, rest } = self;
        let advertise = advertise.map_or_else(String::new, |address| format!("advertise = \"{address}\""));
        let key = key.as_ref().map_or_else(String::new, |path| format!("key_file = {path:?}"));
        format!(
            "[node]\nname = \"{name}\"\nbind = \"{bind}\"\n{advertise}\nstate_dir = {state_dir:?}\n\
             admin_socket = {socket:?}\n{node}\n[cluster]\nname = \"test\"\nprofile = \"{profile}\"\n\
             seeds = {seeds:?}\n{key}\n{rest}"
        )
    }
}
