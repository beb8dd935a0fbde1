//! One server of the examples: its directory, its config and its programs.

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use picored_testkit::executable::write_script;
use picored_testkit::node::{Line, Node, is};
use picored_testkit::site::{Setup, Site};
use picored_testkit::support::guest;
use picored_testkit::{paths, warm_cache};

use super::programs::Program;

/// Records a reload, and sends the signal of Debian's `ExecReload`. A stopped service counts as started. HAProxy
/// loses a signal that arrives during a reload, so its reload ends only when it has reported the result.
const SYSTEMCTL: &str = r#"#!/bin/sh -e
[ "${1#try-}" = reload-or-restart ]
[ -e "/run/$2.main" ] || exit 0
echo reload >> "/run/$2.reloads"
[ "$2" = haproxy ] || { kill -s HUP "$(cat "/run/$2.main")"; exit; }
loadings() { grep -c 'Loading ' "/run/haproxy.log" || true; }
before=$(loadings)
kill -s USR2 "$(cat "/run/haproxy.main")"
while [ "$(loadings)" = "$before" ]; do sleep 0.05; done
"#;

/// The server `webN` at 10.0.0.N.
pub(super) struct Server<'s> {
    site: &'s Site,
    number: u8,
    pub(super) name: String,
    pub(super) address: String,
}

impl<'s> Server<'s> {
    pub(super) fn new(site: &'s Site, number: u8) -> Self {
        // Workers and actions run as other users.
        fs::set_permissions(site.path(""), Permissions::from_mode(0o755)).unwrap();
        let server = Self { site, number, name: format!("web{number}"), address: format!("10.0.0.{number}") };
        server.create_dir("/run");
        server.install("/usr/bin/systemctl", SYSTEMCTL);
        server
    }

    /// Where this server has the file that the examples call `path`.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.site.path(&format!("{}{path}", self.name))
    }

    /// Gives the text of an example, which is written for web1, this server's paths and addresses.
    fn adapt(&self, text: &str) -> String {
        let paths = ["/etc/", "/run/", "/srv/", "/usr/local/bin/", "/usr/bin/systemctl"];
        let text = paths.iter().fold(text.to_owned(), |text, it| text.replace(it, self.path(it).to_str().unwrap()));
        let networks = ["10.0.0.", "203.0.113.", "2001:db8::"];
        networks.iter().fold(text, |text, it| text.replace(&format!("{it}1"), &format!("{it}{}", self.number)))
    }

    pub(super) fn create_dir(&self, path: &str) {
        DirBuilder::new().recursive(true).mode(0o755).create(self.path(path)).unwrap();
    }

    /// Writes the adapted `text` to `path`, and returns the real path.
    pub(super) fn install(&self, path: &str, text: &str) -> PathBuf {
        self.create_dir(path.rsplit_once('/').unwrap().0);
        let path = self.path(path);
        if text.starts_with("#!") {
            write_script(&path, &self.adapt(text));
        } else {
            fs::write(&path, self.adapt(text)).unwrap();
            fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        }
        path
    }

    /// The text of a file; empty if it does not exist.
    pub(super) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap_or_default()
    }

    /// Starts a program that logs to `/run/NAME.log`.
    pub(super) fn start(&self, name: &str, command: &mut Command) -> Program {
        Program::start(command, &self.path(&format!("/run/{name}.log")))
    }

    /// Lets `systemctl` reload a program that has started to handle signals.
    pub(super) fn register(&self, name: &str, program: &Program) {
        fs::write(self.path(&format!("/run/{name}.main")), program.pid().to_string()).unwrap();
    }

    /// Starts the application, which answers with the server's name.
    pub(super) fn start_backend(&self) -> Program {
        let server = format!("server {{ listen 10.0.0.1:8080; return 200 {}; }}", self.name);
        self.start_nginx("backend", "/etc/backend.conf", "master_process off;", &server)
    }

    /// Starts nginx with the config of [`Self::install_nginx`].
    pub(super) fn start_nginx(&self, name: &str, path: &str, main: &str, http: &str) -> Program {
        self.start(name, Command::new("/usr/sbin/nginx").arg("-c").arg(self.install_nginx(name, path, main, http)))
    }

    /// Writes a config for nginx at `path` that has these directives at its top and in `http`.
    pub(super) fn install_nginx(&self, name: &str, path: &str, main: &str, http: &str) -> PathBuf {
        let temporary =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|it| format!("{it}_temp_path /run/{it};"));
        let config = format!(
            "daemon off; pid /run/{name}.pid; error_log stderr notice; {main}\n\
             events {{}}\nhttp {{ access_log off; {}\n{http}\n}}\n",
            temporary.concat()
        );
        self.install(path, &config)
    }

    /// A config with `sections`, each once. The state directory has the compiled stock handlers.
    pub(super) fn setup(&self, sections: &[String]) -> Setup {
        let is_first = |(at, section): &(usize, &String)| !sections[..*at].contains(section);
        let text: String = sections.iter().enumerate().filter(is_first).map(|(_, it)| self.adapt(it)).collect();
        let mut setup = self.site.setup(&self.name, format!("{}:7946", self.address));
        setup.profile = "lan";
        warm_cache::create_empty_state_dir(&setup.state_dir);
        warm_cache::copy(compiled(), &setup.state_dir.join("cache"));
        let seeds = (1..=3).filter(|number| *number != self.number);
        let setup = seeds.fold(setup, |setup, number| setup.seed(format!("10.0.0.{number}:7946")));
        setup.in_cluster(&format!("expect = 3\n{text}"))
    }
}

/// Asserts that no run of a handler has failed.
pub(super) fn assert_no_failed_run(node: &Node<'_>) {
    let ended = node.logged(|line| is(line, "picored::delivery", "ended"));
    let is_fine = |line: &Line| line["outcome"] == "done" || line["outcome"] == "superseded" || waits_for_turn(line);
    let failed: Vec<_> = ended.iter().filter(|line| !is_fine(line)).collect();
    assert!(!ended.is_empty() && failed.is_empty(), "{failed:#?}");
}

fn waits_for_turn(line: &Line) -> bool {
    line["text"].as_str().is_some_and(|text| text.ends_with("waits for this server's turn"))
}

fn repository(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// The sections of these examples that follow `[node]` and `[cluster]`.
pub(super) fn sections(examples: &[&str]) -> Vec<String> {
    let of = |name: &&str| {
        let text = repository(&format!("examples/recipes/{name}.toml"));
        text.split("\n\n[").skip(3).map(|section| format!("[{section}\n")).collect::<Vec<_>>()
    };
    examples.iter().flat_map(of).collect()
}

/// The first code block in `language` on a recipe's page.
pub(super) fn block(recipe: &str, language: &str) -> String {
    let page = repository(&format!("docs/recipes/{recipe}.md"));
    let code = page.split_once(&format!("```{language}\n")).unwrap().1.split_once("```").unwrap().0;
    code.lines().map(|line| format!("{}\n", line.strip_prefix("   ").unwrap_or(line))).collect()
}

/// The cache entries of the stock handlers. They are compiled once for all tests and servers.
fn compiled() -> &'static [PathBuf] {
    static ENTRIES: OnceLock<Vec<PathBuf>> = OnceLock::new();
    let components = ["template", "on-change", "dns-powerdns", "notify"].map(|name| fs::read(guest(name)).unwrap());
    ENTRIES.get_or_init(|| warm_cache::compile(&paths::cache().join("recipes-code"), components.into()))
}
