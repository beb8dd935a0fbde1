//! Builds a daemon: from a checked config to a running driver. Decides nothing.

pub mod driver;

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use picored_core::config::shared::Comparison;
use picored_core::config::{Config, DEFAULT_ADMIN_SOCKET, Handler};
use picored_core::node::{Node, Settings, Stored};
use picored_core::types::text::printable;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::admin::{self, Commands};
use crate::apply::Client;
use crate::checks::Prober;
use crate::daemon::driver::{Audit, Clock, Driver, Parts, UptimeHistory, wall};
use crate::diagnostics::current_problems;
use crate::handler::{Host, HostConfig, Limits, MAX_COMPONENT_BYTES, Managed, Secrets};
use crate::net::gossip::{BindError, Socket, Streams, bind_both};
use crate::net::tls::Tls;
use crate::net::{http, interfaces};
use crate::storage::state_dir::{self, SignedFiles, StateDir, files};
use crate::sys::children;
use crate::sys::random;
use crate::sys::signals::Signals;
use crate::sys::systemd::Service;
use crate::sys::uptime::boot_id;
use crate::telemetry::check_history::CheckHistory;
use crate::telemetry::events::{Events, History};
use crate::telemetry::metrics::{self, Metrics};
use crate::telemetry::status::StatusReader;
use crate::web;

/// How long a shutdown waits for the latest events to be persisted.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// The program that this process runs, even if an upgrade has replaced its file: code compiled by another one is
/// refused.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// Runs a node until it is stopped. `config_path` is where the config was read from, for the log.
///
/// # Errors
/// If something that the config names cannot be used, or the cluster refuses the node.
pub async fn run(config: Config, comparison: Comparison, config_path: PathBuf) -> anyhow::Result<()> {
    // The start is a separate call, so that its stack memory is freed afterwards.
    let starting: Pin<Box<dyn Future<Output = _>>> = Box::pin(start(config, comparison, config_path));
    let Started { mut driver, serving, keeping, end_history } = starting.await?;
    let ended = driver.run().await;
    driver.finish().await;
    serving.abort();
    // Waiting makes sure that the socket's file is removed.
    let _ = serving.await;
    // Persist the latest events. The wait is limited, as the disk may hang.
    drop(end_history);
    let _ = tokio::time::timeout(LAST_WORDS, keeping).await;
    tracing::info!(target: "picored::node", "stopped");
    ended
}

/// A daemon that is ready to run.
struct Started {
    driver: Box<Driver>,
    /// The admin socket's task.
    serving: JoinHandle<()>,
    /// The history's task. It ends when the sender is dropped.
    keeping: JoinHandle<()>,
    end_history: oneshot::Sender<()>,
}

async fn start(config: Config, comparison: Comparison, config_path: PathBuf) -> anyhow::Result<Started> {
    // From here on, signals are queued until the driver reads them.
    let signals = Signals::new()?;
    tokio::spawn(async {
        if let Err(error) = children::reap_orphans().await {
            tracing::warn!(target: "picored::daemon", %error, "processes that are left to the daemon stay zombies");
        }
    });
    let mut secrets = read_secrets(&config, &config.handlers)?;
    let Config { node, cluster, apps, governor, metrics: metrics_address, web, .. } = &config;
    let keys = state_dir::cluster_keys(cluster.key_file.as_deref())?;
    let state = StateDir::open(&node.state_dir)?;
    let boot = state.next_generation(wall().0);
    let orders = state.orders();
    let Audit { sections, trust, warnings } = Audit::new(&SignedFiles::new(state.path()), &config, &orders);
    warnings.iter().for_each(|warning| tracing::warn!(target: "picored::rollout", "{warning}"));
    let handlers = &sections.beside(&config.handlers);
    if handlers.len() > config.handlers.len() {
        secrets = read_secrets(&config, handlers)?;
    }
    secrets.warnings().iter().for_each(|warning| tracing::warn!(target: "picored::daemon", "{warning}"));
    let metrics = Metrics::new(current_problems);
    let host = Host::new(HostConfig {
        cache_dir: state.cache_dir().to_owned(),
        compiler: OWN_PROGRAM.into(),
        node_key: state.node_key(),
        limits: Limits::default(),
        metrics: metrics.clone(),
        secrets: secrets.clone(),
    })?;
    host.replace_tls(Arc::new(Tls::for_handlers(handlers).map_err(|errors| anyhow::anyhow!("{}", errors.join("\n")))?));
    let mut prober = Prober::new(apps, host.tls()).map(|prober| prober.redacting(secrets)).map_err(|errors| {
        let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
        anyhow::anyhow!("{}", errors.join("\n"))
    })?;
    // The node works without the journal: what it derives from its view needs no disk.
    let (journal, stored_deliveries, stored_roles, stored_ports, agreements) = match state.journal() {
        Ok((journal, values)) => {
            host.persist_state(journal.clone(), &values, handlers);
            prober.persist_in(journal.clone(), &values, apps);
            let stored_deliveries = driver::stored_deliveries(&journal, &values);
            let agreements = driver::stored_agreements(&values);
            (Some(journal), stored_deliveries, driver::stored_roles(&values), driver::stored_ports(&values), agreements)
        }
        Err(error) => {
            let text = "retries, dead letters and what handlers keep are lost when this process ends";
            tracing::error!(target: "picored::store", %error, text, "the journal cannot be used");
            Default::default()
        }
    };
    let (udp, tcp) = bind_both(node.bind).await.map_err(|BindError { transport, error }| {
        let remedy = match error.kind() {
            ErrorKind::AddrInUse => {
                ": stop what listens there, or choose another port; gossip needs UDP and TCP of one"
            }
            ErrorKind::AddrNotAvailable => ": choose an address that this machine has",
            _ => "",
        };
        anyhow::anyhow!("cannot listen on node.bind {} ({transport}): {error}{remedy}", node.bind)
    })?;
    let (socket, streams) = (Socket::new(udp).await?, Streams::new(tcp)?);
    let local = socket.local_address()?;
    let remembered = state.remembered();
    let advertise = match &node.advertise_from {
        Some(source) => {
            let last = remembered.iter().find(|(name, _)| *name == node.name);
            interfaces::first_advertised(source, last.map(|(_, address)| address.ip()))?
        }
        None => node.advertise.unwrap_or(local),
    };
    let metrics_listener = match metrics_address {
        Some(address) => Some(http::listen("metrics.listen", *address).await?),
        None => None,
    };
    let web_listener = match web {
        Some(web) => Some((http::listen("web.listen", web.listen).await?, web.hosts.as_slice().into())),
        None => None,
    };
    if node.admin_socket == Path::new(DEFAULT_ADMIN_SOCKET) {
        make_own_folder(&node.admin_socket);
    }
    let server = admin::Server::bind(&node.admin_socket)?;
    let clock = Clock::new();
    let (maintenance, holds) = (state.maintenance(), state.holds());
    let stored = Stored {
        is_newcomer: state.is_newcomer(&remembered),
        remembered,
        gone: state.read_json(&files::FORGOTTEN),
        claimed: state.claimed(),
        receipts: state.read_json(&files::RECEIPTS),
        notified: state.read_json(&files::INCIDENTS),
        feeds: state.read_json(&files::FEEDS),
        proven: state.read_json(&files::FILE_INPUTS),
        turns: state.read_json(&files::TURNS),
        maintained: state.with_notes(maintenance.ends),
        maintained_by_clock: maintenance.by_clock,
        held: holds.ends,
        held_by_clock: holds.by_clock,
        values: state.read_json(&files::VALUES),
        deliveries: stored_deliveries,
        roles: stored_roles,
        ports: stored_ports,
        agreements,
        restart_note: state.take_note(),
    };
    let settings = Settings {
        name: node.name.clone(),
        cluster: cluster.name.clone(),
        keys,
        boot,
        advertise,
        advertise_from: node.advertise_from.clone().map(|(source, _)| source),
        seeds: cluster.seeds.clone(),
        profile: cluster.profile,
        expect: cluster.expect,
        two_node: cluster.two_node,
        witness: cluster.witness.clone(),
        test_visits: cluster.test_visits,
        leave_on_stop: node.leave_on_stop,
        governor: *governor,
        turns: config.turn_rules(),
        machine_boot: boot_id(),
        tags: node.tags.clone(),
        apps: apps.clone(),
        observed: config.observed.clone(),
        handlers: sections.apply_to(&config.handlers),
        random: random::bytes(),
    };
    let mut core = Node::new(clock.now(), settings, stored)?;
    core.restore_orders(clock.now(), orders, trust);
    core.set_value_signers(clock.now(), &config);
    // For the tests of two releases side by side.
    #[cfg(debug_assertions)]
    if std::env::var_os("PICORED_OF_TOMORROW").is_some() {
        core.fake_future_release(clock.now().at);
    }
    tracing::info!(
        target: "picored::node",
        node = %node.name,
        address = %advertise,
        generation = boot,
        config = %config_path.display(),
        "listening"
    );
    let (mut reader, status) = StatusReader::channel();
    let uptime = UptimeHistory::start(node.name.clone(), node.state_dir.clone(), reader.connect_uptime());
    let (sender, commands) = Commands::channel(state.uploads_dir().to_owned(), MAX_COMPONENT_BYTES);
    let history = History::new(&node.state_dir);
    let events = Events::new(Some(history.clone()));
    let (end_history, history_ended) = oneshot::channel();
    let keeping = tokio::spawn(history.keep(events.reader(), history_ended));
    let service = Service::from_environment();
    service.ready();
    if let Some(listener) = metrics_listener {
        tokio::spawn(metrics::serve(listener, metrics.clone(), reader.clone()));
    }
    let check_history = web_listener.is_some().then(|| CheckHistory::new(&node.state_dir));
    if let (Some((listener, hosts)), Some(checks)) = (web_listener, check_history.clone()) {
        let sources = web::Sources { hosts, status: reader.clone(), events: events.clone(), checks };
        tokio::spawn(web::serve(listener, sources));
    }
    let serving = tokio::spawn(server.serve(reader, metrics.clone(), events.clone(), sender));
    let client = Client::new(config_path.clone(), state.path().to_owned());
    if !config.files.is_empty() {
        tokio::spawn(recover_files(client.clone()));
    }
    host.replace_managed(Managed::of(&config, client));
    let parts = Parts {
        socket,
        streams,
        host,
        state,
        journal,
        config,
        sections,
        comparison,
        config_path,
        prober,
        signals,
        status,
        metrics,
        check_history,
        uptime,
        commands,
        events,
        service,
    };
    Ok(Started { driver: Box::new(Driver::new(core, clock, parts)), serving, keeping, end_history })
}

/// Completes the writes and reloads that a crash has interrupted.
async fn recover_files(client: Client) {
    if let Err(error) = client.recover().await {
        let (kind, reason) = (error.kind.as_str(), printable(&error.reason));
        tracing::error!(target: "picored::daemon", kind, %reason, "cannot recover the managed files");
    }
}

/// The secrets that `handlers` use.
fn read_secrets(config: &Config, handlers: &[Handler]) -> anyhow::Result<Arc<Secrets>> {
    Secrets::read_for_daemon(config, handlers).map_err(|errors| {
        let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
        anyhow::anyhow!("{}", errors.join("\n"))
    })
}

/// Makes the folder of the default socket, which disappears at each boot. The operator makes any other folder. If this
/// fails, binding the socket reports it.
fn make_own_folder(socket: &Path) {
    if let Some(folder) = socket.parent() {
        let _ = DirBuilder::new().mode(0o755).create(folder);
    }
}
