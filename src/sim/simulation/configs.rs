//! The operator's files on a machine, and the shell's part in the warning `drift`: it reports their digests to the node.
//!
//! A machine has no such files until a test writes them, so the node states of all other simulations have no digests.

use std::collections::BTreeMap;
use std::path::Path;

use picored_core::config::shared::{Comparison, is_own_path};
use picored_core::config::{Config, ConfigFile};
use picored_core::protocol::config_digests::fingerprint;

use super::Simulation;
use crate::machine::Files;

const CONFIG: &str = r#"
[node]
bind = "127.0.0.1:7946"
[cluster]
name = "site"
expect = 3
[secrets]
token = { file = "/etc/picored/token" }
[[app]]
name = "www"
publish = ["192.0.2.1"]
check = { tcp = "127.0.0.1:80" }
fall = 3
"#;

impl Default for Files {
    fn default() -> Self {
        Self { shared: CONFIG.into(), local: String::new(), token: "the first token of the site".into() }
    }
}

impl Files {
    fn comparison(&self) -> Comparison {
        let file = |text: &String| ConfigFile { name: String::new(), text: text.clone() };
        let config = Config::from_files(&[file(&self.shared), file(&self.local)], "host").expect("a valid config");
        let is_own = |path: &Path| is_own_path(Path::new("/etc/picored.toml"), path);
        Comparison::new(&config, &[file(&self.shared)], &[file(&self.local)], &is_own)
    }
}

impl Simulation {
    /// Edits the files of a machine. A new token is used at once, but the config only after a reload or a start.
    pub fn edit_files(&mut self, machine: usize, edit: impl FnOnce(&mut Files)) {
        edit(self.machines[machine].files.get_or_insert_default());
        self.report_config(machine);
    }

    /// Reloads the config that [`Self::edit_files`] has written. Only its digests reach the node.
    pub fn reload_files(&mut self, machine: usize) {
        let state = &mut self.machines[machine];
        state.loaded_files.clone_from(&state.files);
        self.report_config(machine);
    }

    fn report_config(&mut self, machine: usize) {
        let state = &self.machines[machine];
        let (Some(on_disk), Some(loaded), Some(_)) = (&state.files, &state.loaded_files, self.node(machine)) else {
            return;
        };

        let running = loaded.comparison();
        let needs_reload = on_disk.comparison().whole != running.whole;
        let name = "token".parse().expect("a valid name");
        let fingerprints = BTreeMap::from_iter(fingerprint(on_disk.token.as_bytes()).map(|digest| (name, digest)));
        self.with_node(machine, |node, now| node.report_config(now, &running, &fingerprints, needs_reload));
    }
}
