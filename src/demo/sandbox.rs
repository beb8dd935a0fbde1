//! The steps that show the handler host: replacing a handler while the nodes run, and refusing a request without a grant.
//!
//! Both use a second handler, `alert`, which exists only during these steps. It starts as the built-in `webhook` and is
//! replaced with `notify`. The two format their messages differently, so the [`Receiver`] shows which code ran. All
//! changes go through the admin sockets, as those of `picored reload` and `picored handler upgrade` do.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use picored_core::types::event::EventKind;
use picored_core::types::name::HandlerName;
use picored_core::types::status::HandlerStatus;

use super::receiver::{Receiver, Tripwire};
use super::report::{Denial, Replacement, Step};
use super::testbed::Testbed;
use crate::admin::{Approve, HandlerRun, Provenance, Redeliver, Reload, client};

const HANDLER: &str = "alert";
/// A loopback address that no grant of the demo names.
const FORBIDDEN_HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 14);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The `alert` handler on all three nodes.
pub(super) struct Alert {
    nodes: [Node; 3],
    receiver: Receiver,
}

impl Alert {
    /// Starts the receiver and adds the handler to the running nodes.
    pub(super) async fn install(testbed: &Testbed) -> anyhow::Result<Self> {
        let node = |site: usize| {
            let config_path = testbed.config_path(site);
            anyhow::Ok(Node {
                name: testbed.sites[site].name,
                socket: testbed.socket_path(site),
                handler: HandlerName::new(HANDLER)?,
                original_config: fs::read_to_string(&config_path)?,
                config_path,
            })
        };
        let alert = Self { nodes: [node(0)?, node(1)?, node(2)?], receiver: Receiver::start().await? };
        alert.point_at(alert.receiver.address()).await?;
        Ok(alert)
    }

    /// Replaces the component on every node, and checks that the same processes now send the new component's message.
    pub(super) async fn replace(&mut self) -> anyhow::Result<Step> {
        let pids_before = self.on_all(Node::pid).await?;
        let message_before = self.message_from(0).await?;
        ensure!(message_before.starts_with('{'), "expected JSON from the old component, got: {message_before}");

        let begin = Instant::now();
        self.on_all(Node::upgrade).await?;
        self.on_all(Node::wait_until_agreed).await?;
        let mut message_after = String::new();
        for site in 0..self.nodes.len() {
            message_after = self.message_from(site).await?;
            let node = self.nodes[site].name;
            ensure!(message_after.starts_with("www is up"), "{node} does not run the new component: {message_after}");
        }
        let seconds = begin.elapsed();

        let pids_after = self.on_all(Node::pid).await?;
        ensure!(pids_before == pids_after, "a daemon restarted: process ids {pids_before:?} became {pids_after:?}");
        let replacement = Replacement { pids_before, pids_after, message_before, message_after };
        Ok(Step { seconds, replacement: Some(replacement), ..Step::default() })
    }

    /// Points the handler at a server outside its grant, and checks that the run is denied before it connects.
    pub(super) async fn request_without_grant(&self) -> anyhow::Result<Step> {
        let tripwire = Tripwire::bind(FORBIDDEN_HOST).with_context(|| format!("cannot listen on {FORBIDDEN_HOST}"))?;
        let address = tripwire.address()?;
        let begin = Instant::now();
        self.point_at(address).await?;
        let run = self.nodes[0].run().await?;
        let connections = tripwire.count_connections()?;
        ensure!(connections == 0, "the handler connected to {address} without a grant");
        ensure!(run.text.contains("denied: no grant allows"), "expected a denial, got: {}", run.text);
        let seconds = begin.elapsed();

        // The denied run left a dead letter. Resolve it as an operator would: correct the URL, then redeliver.
        self.point_at(self.receiver.address()).await?;
        self.nodes[0].redeliver(run.delivery.as_deref().context("the denied run has no delivery id")?).await?;
        let denial = Denial { url: format!("http://{address}/"), denial: run.text, connections };
        Ok(Step { node: Some(self.nodes[0].name), seconds, denial: Some(denial), ..Step::default() })
    }

    /// Restores the original configs, so that `--keep` leaves a healthy cluster.
    pub(super) async fn remove(self) -> anyhow::Result<()> {
        self.on_all(async |node| node.reload_with("").await).await?;
        Ok(())
    }

    /// Configures the handler to post to `target`. Its grant always names only the receiver.
    async fn point_at(&self, target: SocketAddr) -> anyhow::Result<()> {
        let section = config_section(target, self.receiver.address());
        self.on_all(async |node| node.reload_with(&section).await).await?;
        self.on_all(Node::wait_until_agreed).await?;
        Ok(())
    }

    /// Runs the handler on one node, and returns the message that arrived at the receiver.
    async fn message_from(&mut self, site: usize) -> anyhow::Result<String> {
        let node = &self.nodes[site];
        let run = node.run().await?;
        match run.ended_as.as_deref() {
            Some("done") => {}
            // On a busy machine the leader's answer can be late. The node then repeats the run by itself.
            Some("fenced") => node.wait_until(|handler| handler.pending == 0).await?,
            _ => bail!("the run on {} failed: {run:?}", node.name),
        }
        self.receiver.last_message().with_context(|| format!("no message arrived from {}", node.name))
    }

    /// Runs `action` on the nodes concurrently, because each may have to compile a component.
    async fn on_all<T>(&self, action: impl AsyncFn(&Node) -> anyhow::Result<T>) -> anyhow::Result<[T; 3]> {
        let [first, second, third] = &self.nodes;
        Ok(tokio::try_join!(action(first), action(second), action(third))?.into())
    }
}

/// The operator's view of one node.
struct Node {
    name: &'static str,
    socket: PathBuf,
    handler: HandlerName,
    config_path: PathBuf,
    original_config: String,
}

impl Node {
    async fn pid(&self) -> anyhow::Result<u32> {
        Ok(client::status(&self.socket).await?.pid)
    }

    async fn reload_with(&self, section: &str) -> anyhow::Result<()> {
        fs::write(&self.config_path, format!("{}{section}", self.original_config))?;
        client::send(&self.socket, &Reload { dry_run: false }).await?;
        Ok(())
    }

    async fn upgrade(&self) -> anyhow::Result<()> {
        let component = crate::handler::builtin("notify")?.to_vec();
        let change = client::upgrade(&self.socket, &self.handler, component, &Provenance::default()).await?;
        // `notify` asks for permissions that `webhook` did not, so the node waits for approval.
        if let Some(held) = change.held {
            client::send(&self.socket, &Approve { handler: self.handler.clone(), version: held.version.clone() })
                .await?;
        }
        Ok(())
    }

    /// Waits until gossip has confirmed that the other nodes have the same config and component.
    async fn wait_until_agreed(&self) -> anyhow::Result<()> {
        self.wait_until(|handler| handler.state == "ready" && handler.mismatches.is_empty()).await
    }

    async fn redeliver(&self, delivery: &str) -> anyhow::Result<()> {
        client::send(&self.socket, &Redeliver { delivery: delivery.parse()? }).await?;
        self.wait_until(|handler| handler.pending == 0 && handler.dead == 0).await
    }

    async fn wait_until(&self, condition: impl Fn(&HandlerStatus) -> bool) -> anyhow::Result<()> {
        while !client::handlers(&self.socket).await?.iter().any(|it| it.name == HANDLER && condition(it)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn run(&self) -> anyhow::Result<HandlerRun> {
        Ok(client::run(&self.socket, &self.handler, EventKind::AppUp, None, false).await?)
    }
}

/// With `run_on = "every"` each node can be asked for a run. Only `notify` reads `service`.
fn config_section(target: SocketAddr, granted: SocketAddr) -> String {
    format!(
        r#"
[[handler]]
name = "{HANDLER}"
source = "builtin:webhook"
on = ["app-up"]
apps = ["www"]
run_on = "every"
config = {{ url = "http://{target}/", service = "ntfy" }}

[[handler.http]]
allow = "http://{granted}"
methods = ["POST"]
allow_private = ["{granted_host}/32"]
"#,
        granted_host = granted.ip(),
    )
}
