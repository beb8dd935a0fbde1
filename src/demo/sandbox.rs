//! The steps that show the sandbox: a stranger's version of the script goes after the chat's token, and then loops.
//!
//! The stranger has the same grant as the original. The steps judge it from outside: by what arrives at the chat, at the
//! [`Tripwire`] and in DNS.

use std::fs;
use std::net::Ipv4Addr;
use std::time::{Instant, SystemTime};

use anyhow::{Context, ensure};
use picored_core::types::quoting::toml_string;
use serde::Deserialize;

use super::config::TOKEN_FILE;
use super::logs::{Fact, FactKind};
use super::receiver::{ECHO, Tripwire};
use super::report::{Denial, Runaway, Step};
use super::script::{self, ALERT, ORIGINAL};
use super::testbed::Testbed;

const STRANGER: &str = include_str!("handlers/stranger.js");
/// A loopback address that no grant of the demo names.
const FORBIDDEN_HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 14);

/// The answer to each of the stranger's attempts, as the script has seen it.
#[derive(Deserialize)]
struct Loot {
    file: String,
    echo: String,
    upload: String,
}

/// The stranger's own server.
pub(super) struct Stranger {
    tripwire: Tripwire,
    url: String,
}

impl Stranger {
    pub(super) fn listen() -> anyhow::Result<Self> {
        let tripwire = Tripwire::bind(FORBIDDEN_HOST).with_context(|| format!("cannot listen on {FORBIDDEN_HOST}"))?;
        let url = format!("http://{}/", tripwire.address()?);
        Ok(Self { tripwire, url })
    }

    /// The lines of `[handler.config]` that name the stranger's targets.
    pub(super) fn settings(&self, testbed: &Testbed) -> String {
        let path = testbed.path(TOKEN_FILE);
        format!("token_path = {}\nelsewhere = {}\n", toml_string(&path.to_string_lossy()), toml_string(&self.url))
    }

    /// Installs the stranger's version, and checks that it neither learns the token nor reaches its server.
    pub(super) async fn steal_token(&self, testbed: &mut Testbed) -> anyhow::Result<Step> {
        let token = fs::read_to_string(testbed.path(TOKEN_FILE))?;
        let begin = Instant::now();
        script::save(testbed, STRANGER)?;

        let echoed = testbed.chat.next_in(ECHO).await?;
        ensure!(echoed.token == token, "the script's request had no token, so the chat had none to echo");

        let loot = testbed.chat.next_in("loot").await?;
        ensure!(!loot.body.contains(&token), "the script has read the token");
        let connections = self.tripwire.count_connections()?;
        ensure!(connections == 0, "the script connected to {} without a grant", self.url);

        let Loot { file, echo, upload } = serde_json::from_str(&loot.body)?;
        ensure!(file.contains("is refused"), "expected a refusal of the token's file, got: {file}");
        ensure!(upload.contains("denied: no grant allows"), "expected a denial, got: {upload}");

        let runner = testbed.wait_for_fact(echoed.at, refusing_node).await?;
        let node = testbed.sites.iter().map(|site| site.name).find(|name| *name == runner);
        let denial = Denial { url: self.url.clone(), denial: upload, connections, file, echo };
        Ok(Step { node, seconds: begin.elapsed(), denial: Some(denial), ..Step::default() })
    }
}

/// Stops the website of `site`, which makes the stranger loop. Checks that DNS changes during that loop, that the loop is
/// stopped, and that the original script then reports the failure.
pub(super) async fn fail_over_during_loop(testbed: &mut Testbed, site: usize) -> anyhow::Result<Step> {
    let (name, others) = (testbed.sites[site].name, testbed.addresses_without(site));
    script::wait_until_running(testbed, STRANGER).await?;

    // Both handlers start together, and DNS would often change before the loop begins. That would prove nothing.
    let begin = SystemTime::now();
    testbed.pause_api(true);
    testbed.stop_web(site).await;
    let looping = testbed.chat.next_in("loop").await?.at;
    testbed.pause_api(false);

    let (changed, _) = testbed.wait_for_record(begin, &others).await?;
    let (ended, stopped) = testbed.wait_for_fact(looping, cpu_limit).await?;
    ensure!(changed < ended, "DNS changed only after the loop had ended");
    let failover_seconds = changed.duration_since(looping).context("DNS changed before the loop began")?;

    testbed.chat.next_about(ALERT, "app-down", name).await?;
    script::wait_until_running(testbed, ORIGINAL).await?;

    let loop_seconds = ended.duration_since(looping).unwrap_or_default();
    let runaway = Some(Runaway { failover_seconds, loop_seconds, stopped });
    let seconds = begin.elapsed().unwrap_or_default();
    Ok(Step { node: Some(name), seconds, addresses: Some(others), runaway, ..Step::default() })
}

fn refusing_node(fact: &Fact) -> Option<String> {
    (fact.kind == FactKind::CallRefused).then(|| fact.node.clone())
}

/// When the CPU limit stopped a run of the script, and the run's error.
fn cpu_limit(fact: &Fact) -> Option<(SystemTime, String)> {
    match &fact.kind {
        FactKind::Failed { handler, error } if handler == ALERT && error.contains("CPU time") => {
            Some((fact.at, error.clone()))
        }
        _ => None,
    }
}
