//! The steps that show a rolling deploy: a bad release stops at one server, and the old release repairs it.
//!
//! The handler `deploy` exists only during these steps. Its action writes the release to the file that the server's
//! website reads.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use picored_core::types::name::ValueKey;
use picored_core::types::quoting::toml_string;
use picored_core::types::value_status::{NodeResult, ResultState};

use super::report::Step;
use super::testbed::Testbed;
use super::web::BAD_RELEASE;
use crate::admin::{PollResults, SetValue, client};

const GOOD_RELEASE: &str = "v1";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The `deploy` handler on all three nodes.
pub(super) struct Deploy<'t> {
    testbed: &'t Testbed,
}

impl<'t> Deploy<'t> {
    /// Adds the handler and its action to the running nodes.
    pub(super) async fn install(testbed: &'t Testbed) -> anyhow::Result<Self> {
        testbed.reload_with(|site| config_sections(testbed, site, "2s")).await?;
        Ok(Self { testbed })
    }

    /// Deploys the release that breaks the website, and checks that only one server gets it.
    pub(super) async fn deploy_bad_release(&self) -> anyhow::Result<Step> {
        let begin = Instant::now();
        let results = self.set_release(BAD_RELEASE, |_| true).await?;
        let failed = results.iter().find(|it| it.result.state == ResultState::Failed).context("no server failed")?;
        let broken = self.servers_with(BAD_RELEASE);
        ensure!(broken == [failed.node.as_str()], "the bad release is on {broken:?}");
        Ok(self.step(broken[0], begin, &results))
    }

    /// Deploys the good release until the broken server is back in DNS, and restores the original configs. The other
    /// servers still have the good release, so the demo does not wait for their turns.
    pub(super) async fn roll_back(self) -> anyhow::Result<Step> {
        let broken = *self.servers_with(BAD_RELEASE).first().context("no server has the bad release")?;
        // On a busy machine a good release needs more time than the demo gave the bad one.
        self.testbed.reload_with(|site| config_sections(self.testbed, site, "1m")).await?;
        let begin = Instant::now();
        let results = self.set_release(GOOD_RELEASE, |it| it.node.as_str() == broken).await?;
        ensure!(results.iter().all(|it| it.result.state == ResultState::Done), "the rollback failed: {results:?}");
        self.testbed.reload_with(|_| String::new()).await?;
        while !client::status(&self.testbed.socket_path(0)).await?.status.turns.is_empty()
            || self.addresses().len() < self.testbed.sites.len()
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(self.step(broken, begin, &results))
    }

    /// Does what `picored set release RELEASE --wait` does, but waits only for the results that `is_awaited` accepts.
    async fn set_release(
        &self,
        release: &str,
        is_awaited: impl Fn(&NodeResult) -> bool,
    ) -> anyhow::Result<Vec<NodeResult>> {
        let (socket, key) = (self.testbed.socket_path(0), "release".parse::<ValueKey>()?);
        client::send(&socket, &SetValue { key: key.clone(), value: release.parse()?, signature: None }).await?;
        loop {
            let mut results = client::send(&socket, &PollResults { key: key.clone() }).await?.results;
            results.retain(&is_awaited);
            if results.iter().all(|it| it.result.state != ResultState::Pending) {
                return Ok(results);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn step(&self, node: &'static str, begin: Instant, results: &[NodeResult]) -> Step {
        let results = results.iter().map(|it| format!("{}: {}", it.node, it.result.text)).collect();
        let addresses = Some(self.addresses());
        Step { node: Some(node), seconds: begin.elapsed(), addresses, results, ..Step::default() }
    }

    fn addresses(&self) -> BTreeSet<IpAddr> {
        self.testbed.addresses(&self.testbed.contents().borrow())
    }

    fn servers_with(&self, release: &str) -> Vec<&'static str> {
        let has_it = |site| fs::read_to_string(self.testbed.release_path(site)).is_ok_and(|it| it.trim() == release);
        self.testbed.sites.iter().enumerate().filter(|(index, _)| has_it(*index)).map(|(_, site)| site.name).collect()
    }
}

fn config_sections(testbed: &Testbed, site: usize, recover_within: &str) -> String {
    format!(
        r#"
[action.deploy]
command = ["/bin/sh", "-c", 'echo "$1" > "$0"', {release_file}]
arguments = ["{{value}}"]
rolling = true

[turns]
healthy_for = "0s"
recover_within = "{recover_within}"

[[handler]]
name = "deploy"
source = "builtin:on-change"
values = ["release"]
actions = ["deploy"]
"#,
        release_file = toml_string(&testbed.release_path(site).to_string_lossy()),
    )
}
