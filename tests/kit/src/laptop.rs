//! An operator's computer: it has a private key, but no config and no daemon. Its `ssh` runs the command on this machine.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use crate::executable::write_script;
use crate::node::Node;
use crate::paths;
use crate::site::Site;

const SSH: &str = "#!/bin/sh\necho 'Welcome to this server'\nfor last; do :; done\nexec sh -c \"$last\"\n";

/// The operator's home directory within a site.
pub struct Laptop {
    home: PathBuf,
}

impl Laptop {
    /// Makes a key at the usual path.
    pub fn new(site: &Site, name: &str) -> Self {
        let laptop = Self { home: site.path(name) };
        fs::create_dir_all(laptop.path("bin")).unwrap();
        write_script(&laptop.path("bin/ssh"), SSH);
        laptop.keygen(".config/picored/operator.key");
        laptop
    }

    /// A path in the home directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.home.join(name)
    }

    /// Creates a signing key without a password.
    pub fn keygen(&self, file: &str) {
        let made = self.command(&["keygen", "--signing", "--no-password", "--out", file]).output().unwrap();
        assert!(made.status.success(), "{made:?}");
    }

    /// The start of a server's `[operator]` with this laptop's key.
    pub fn section(&self) -> String {
        let public = fs::read_to_string(self.path(".config/picored/operator.key.pub")).unwrap();
        format!("[operator]\nkeys = [\"{}\"]\ncluster_id = \"prod\"\n", public.lines().last().unwrap())
    }

    /// `picored` with these arguments, as the operator runs it.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let program = paths::picored();
        let path = format!("{}:{}:/usr/bin:/bin", self.path("bin").display(), program.parent().unwrap().display());
        let mut command = Command::new(program);
        command.args(arguments).current_dir(&self.home).env("HOME", &self.home).env("PATH", path).stdin(Stdio::null());
        command
    }

    /// The command with these words, which reaches `node` through `ssh`.
    pub fn through(&self, node: &Node<'_>, words: &str) -> Command {
        let mut command = self.command(&words.split(' ').collect::<Vec<_>>());
        command.args(["--ssh", "root@server", "--socket"]).arg(node.socket());
        command
    }

    /// Runs `picored handler WORDS` for the whole cluster, as a script would.
    pub fn handler(&self, node: &Node<'_>, words: &str) -> Output {
        self.through(node, &format!("handler {words} --cluster=test/prod --yes --json")).output().unwrap()
    }

    /// Like [`Self::handler`], and returns the JSON of a success.
    pub fn changes(&self, site: &Site, node: &Node<'_>, words: &str) -> serde_json::Value {
        let output = self.handler(node, words);
        assert!(output.status.success(), "{words}: {output:?}{}", site.last_lines());
        serde_json::from_slice(&output.stdout).unwrap()
    }
}
