//! Reports the handlers whose pushed section does not come into force.
//!
//! A handler runs with the section that most servers have. Backends keep their main file, and if that has the chat, two of them
//! outvote their proxy: every reload succeeds, and the alerts still go to the old chat.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::bail;
use picored_core::config::{ConfigFile, shared};
use picored_core::types::digest::Digest;
use picored_core::types::status::{HandlerStatus, Status};

use super::bundle::Bundle;
use super::layout::Layout;
use crate::admin::client;
use crate::cli::common::client::Daemon;

/// How long the source may take to learn that the other servers have reloaded.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(200);

/// The shared handlers that differ from the source's although this server has its new `files`, each with its file.
pub(super) fn left_behind(bundle: &Bundle, layout: &Layout, files: &[ConfigFile]) -> Vec<(String, String)> {
    let mut theirs = BTreeMap::new();
    for (_, content) in bundle.files.iter().filter(|(path, _)| layout.is_config(path)) {
        let text = content.text().unwrap_or_default().to_owned();
        theirs.extend(shared::handler_sections(&ConfigFile { name: String::new(), text }));
    }

    let mut sections = shared_sections(layout, files);
    sections.retain(|name, (digest, _)| theirs.get(name).is_some_and(|other| other != digest));
    sections.into_iter().map(|(name, (_, file))| (name, file.name.clone())).collect()
}

/// Fails if most servers have another section for a handler that the source shares. The source is the last server of a push, so
/// its daemon sees the result.
pub(super) fn verify_in_force(layout: &Layout, files: &[ConfigFile], daemon: &Daemon) -> anyhow::Result<()> {
    let sections = shared_sections(layout, files);
    let deadline = Instant::now() + GOSSIP_TIMEOUT;
    loop {
        let status = daemon.ask(async |socket| client::status(&socket).await)?.status;
        let mut pushed = status.handlers.iter().filter(|it| it.signed.is_none() && sections.contains_key(&it.name));
        let Some(HandlerStatus { name, .. }) = pushed.find(|handler| is_outvoted(handler, &status)) else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            bail!(
                "the handler {name} does not run as {} has it, because most servers still have another section for it. Push \
                 to all servers. If some of them keep the file with that section, move it to a drop-in of its own on \
                 each server",
                status.node
            );
        }
        sleep(POLL);
    }
}

fn is_outvoted(handler: &HandlerStatus, status: &Status) -> bool {
    handler.mismatches.iter().any(|mismatch| mismatch.node == status.node && mismatch.differs != "component")
}

/// The handlers that come from the shared ones among `files`, each with the digest of its section and with its file.
fn shared_sections<'f>(layout: &Layout, files: &'f [ConfigFile]) -> BTreeMap<String, (Digest, &'f ConfigFile)> {
    let mut sections = BTreeMap::new();
    for file in files.iter().filter(|file| !layout.is_own(file)) {
        sections.extend(shared::handler_sections(file).into_iter().map(|(name, digest)| (name, (digest, file))));
    }
    for name in
        files.iter().filter(|file| layout.is_own(file)).flat_map(|file| shared::handler_sections(file).into_keys())
    {
        sections.remove(&name);
    }
    sections
}
