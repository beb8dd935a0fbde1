//! The demo's own handlers, whose sources are in `handlers/`: their files, their config and the script's versions.
//!
//! The script's section has `watch = true`, so the demo replaces it as its author would: by saving the file.

use std::path::Path;
use std::time::Duration;

use picored_core::config::Source;
use picored_core::types::digest::Digest;
use picored_core::types::quoting::toml_string;

use super::config::TOKEN_FILE;
use super::testbed::Testbed;
use crate::admin::client;
use crate::sys::replace;

/// The name of the script's handler.
pub(super) const ALERT: &str = "alert";
pub(super) const ALERT_FILE: &str = "alert.js";
/// The script's first version.
pub(super) const ORIGINAL: &str = include_str!("handlers/alert.js");

/// The name of the handler in C.
pub(super) const PAGER: &str = "pager";
const PAGER_FILE: &str = "pager.wasm";
const PAGER_COMPONENT: &[u8] = include_bytes!("handlers/pager.wasm");

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Saves `text` as the script, and returns its source.
pub(super) fn save(testbed: &Testbed, text: &str) -> anyhow::Result<Source> {
    replace_file(&testbed.path(ALERT_FILE), text.as_bytes())
}

/// Saves the handler in C, and returns its source.
pub(super) fn save_pager(testbed: &Testbed) -> anyhow::Result<Source> {
    replace_file(&testbed.path(PAGER_FILE), PAGER_COMPONENT)
}

/// Replaces the file atomically, so that no node reads half of it.
fn replace_file(path: &Path, bytes: &[u8]) -> anyhow::Result<Source> {
    replace::write(path, bytes)?;
    Ok(Source::File(path.to_owned()))
}

/// Whether every node runs `text` as the script, and knows that the others do.
async fn is_running(testbed: &Testbed, text: &str) -> anyhow::Result<bool> {
    let version = Some(Digest::of(text.as_bytes()).to_string());
    for site in 0..testbed.sites.len() {
        let handlers = client::handlers(&testbed.socket_path(site)).await?;
        if !handlers.iter().any(|it| it.name == ALERT && it.version == version && it.mismatches.is_empty()) {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) async fn wait_until_running(testbed: &Testbed, text: &str) -> anyhow::Result<()> {
    while !is_running(testbed, text).await? {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The config of the script and of the chat's token. `settings` are further lines for `[handler.config]`.
pub(super) fn alert_sections(testbed: &Testbed, settings: &str) -> String {
    let token_file = toml_string(&testbed.path(TOKEN_FILE).to_string_lossy());
    // With the long timeout, a loop meets the CPU limit first, also on a busy machine.
    let handler = handler_sections(testbed, ALERT, ALERT_FILE, "watch = true\ntimeout = \"5m\"", settings);
    format!("\n[secrets.chat]\nfile = {token_file}\n{handler}")
}

pub(super) fn pager_sections(testbed: &Testbed) -> String {
    handler_sections(testbed, PAGER, PAGER_FILE, r#"on = ["app-down"]"#, "")
}

/// A handler that may post to the chat, and nothing else. Its channel there has its name.
fn handler_sections(testbed: &Testbed, name: &str, file: &str, keys: &str, settings: &str) -> String {
    let source = toml_string(&format!("file:{}", testbed.path(file).display()));
    let chat = testbed.chat.address();
    format!(
        r#"
[[handler]]
name = "{name}"
source = {source}
apps = ["www"]
{keys}

[handler.config]
url = "http://{chat}/{name}"
{settings}
[[handler.http]]
allow = "http://{chat}"
methods = ["POST"]
allow_private = ["{chat_host}/32"]
auth = {{ header = "X-Token", secret = "chat" }}
"#,
        chat_host = chat.ip(),
    )
}
