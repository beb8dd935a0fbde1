//! `picored set`, `get` and `unset`: the cluster-wide values.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use picored_core::config::Spoken;
use picored_core::permissions::signature::{Purpose, Signature};
use picored_core::protocol::values::{MAX_VALUES, ValueSignature};
use picored_core::types::name::ValueKey;
use picored_core::types::status::{TurnStatus, TurnWork, all};
use picored_core::types::tag::{MAX_TEXT_LEN, Text};
use picored_core::types::text::list;
use picored_core::types::text::printable;
use picored_core::types::value_status::{NodeResult, ResultState, ValueResults, ValueStatus};

use super::common::arguments::duration;
use super::common::client::Daemon;
use super::common::operator::{Server, SigningArgs, now_ms, pause};
use super::common::output;
use crate::admin::{PollResults, SetValue, UnsetValue, client};
use crate::diagnostics::explain::order::problems_first;
use crate::terminal::Table;

/// How often `--wait` asks the daemon for the results.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Without `--timeout`, `--wait` gives up after this time, unless a rolling deploy makes progress. It then looks again after
/// each further interval.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// `--wait` shows the progress of a change that takes longer than this.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// Set a value on all servers, for example to start a deploy
///
/// Every server stores the value, and runs the handlers that list its key in `values`. The handlers run even if the
/// text is the same as before. A server that is off catches up when it is back. If two servers set the same key at
/// once, one of the values wins everywhere.
///
/// The command returns as soon as the value is on this server's disk, unless you add --wait. It warns about servers
/// that cannot get the value now.
///
/// A cluster can have up to 64 values. A value has up to 256 characters, which can be letters, digits and `._:/+=@-`.
/// It cannot start with `-`. Values are not secret.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored set release v2
  picored set release v2 --wait --timeout 30m
  picored set release v2 --sign=shop --ssh root@web1")]
pub(super) struct SetArgs {
    /// The key
    key: ValueKey,
    /// The value
    value: Text,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    sign: Sign,
    #[command(flatten)]
    daemon: Daemon,
}

const _: () = assert!(MAX_VALUES == 64 && MAX_TEXT_LEN == 256, "the help says so");

/// Show a cluster-wide value, or all of them
///
/// The command shows this server's copy of the values. If you name a key, it prints only that value, and fails if the
/// key is not set.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored get
  picored get release")]
pub(super) struct GetArgs {
    /// The key [default: all keys]
    key: Option<ValueKey>,
    #[command(flatten)]
    daemon: Daemon,
}

/// Remove a cluster-wide value
///
/// This also stops a rolling deploy of the key, so that no further server begins it. The command succeeds even if the
/// key is not set.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored unset release")]
pub(super) struct UnsetArgs {
    /// The key
    key: ValueKey,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    sign: Sign,
    #[command(flatten)]
    daemon: Daemon,
}

#[derive(Debug, clap::Args)]
struct Wait {
    /// Wait for each server's result. The command fails if a server has failed, is unreachable or does not finish
    #[arg(long)]
    wait: bool,
    /// How long --wait waits at most, such as 30s or 1h [default: 10m, or longer while a rolling deploy makes progress]
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "wait")]
    timeout: Option<Duration>,
    /// With --wait, also fail if no server has a handler for the key
    #[arg(long, requires = "wait")]
    strict: bool,
}

#[derive(Debug, clap::Args)]
struct Sign {
    /// Sign the change with the operator's key, for servers that require a signature. If you have no config here, name
    /// the cluster with --sign=NAME or --sign=NAME/ID
    #[arg(long = "sign", id = "signed", value_name = "CLUSTER", require_equals = true)]
    #[expect(clippy::option_option, reason = "clap's type for a flag with an optional value")]
    cluster: Option<Option<String>>,
    /// The signature's sequence number. Set it to get past a signature that was made with a wrong clock [default: the
    /// time in Unix milliseconds]
    #[arg(long, value_name = "NUMBER", requires = "signed")]
    sequence: Option<u64>,
    #[command(flatten)]
    signing: SigningArgs,
}

impl Sign {
    /// Signs the write if `--sign` is given. Nothing in the signature comes from a server.
    fn signature(
        &self,
        daemon: &Daemon,
        key: &ValueKey,
        text: Option<&Text>,
    ) -> anyhow::Result<Option<ValueSignature>> {
        let cluster = match &self.cluster {
            None => return Ok(None),
            Some(Some(cluster)) => cluster.clone(),
            Some(None) => self.signing.config(daemon)?.map(|config| config.cluster_label()).context(
                "without a config, name the cluster: --sign=NAME, or --sign=NAME/ID if [operator] has a `cluster_id`",
            )?,
        };
        let (private, counter) = (self.signing.key()?, self.sequence.unwrap_or_else(now_ms));
        let message = Purpose::Value.message(&ValueSignature::payload(&cluster, key, text, counter));
        let signature = Signature::from_minisig(&private.sign(&message, Purpose::Value.label())?)?;
        Ok(Some(ValueSignature { counter, signature }))
    }
}

pub(super) fn set(args: &SetArgs) -> anyhow::Result<ExitCode> {
    let signature = args.sign.signature(&args.daemon, &args.key, Some(&args.value))?;
    let server = args.sign.signing.connect(&args.daemon)?;
    let write = server.send(&SetValue { key: args.key.clone(), value: args.value.clone(), signature })?;
    report(&server, &args.daemon, &write, &args.wait)
}

pub(super) fn unset(args: &UnsetArgs) -> anyhow::Result<ExitCode> {
    let signature = args.sign.signature(&args.daemon, &args.key, None)?;
    let server = args.sign.signing.connect(&args.daemon)?;
    let write = server.send(&UnsetValue { key: args.key.clone(), signature })?;
    report(&server, &args.daemon, &write, &args.wait)
}

pub(super) fn get(args: &GetArgs) -> anyhow::Result<ExitCode> {
    let values: Vec<ValueStatus> = args.daemon.ask(async |socket| client::get(&socket).await)?;
    let text = |status: &ValueStatus| status.value.as_ref().map(ToString::to_string).unwrap_or_default();
    let ignored = values.iter().filter(|it| it.is_ignored && args.key.as_ref().is_none_or(|key| *key == it.key));
    let ignored = ignored.map(|it| format!("this server's handlers ignore {}: it lacks a valid signature", it.key));
    output::warn(&ignored.collect::<Vec<_>>());
    match (&args.key, args.daemon.json) {
        (None, true) => output::print_json(&values)?,
        (None, false) => {
            let rows = values.iter().map(|status| [status.key.to_string(), text(status), status.node.to_string()]);
            output::show(&Table::with_header(["KEY", "VALUE", "SET ON"]).rows(rows).into())?;
        }
        (Some(key), is_json) => match values.iter().find(|status| status.key == *key) {
            Some(status) if is_json => output::print_json(status)?,
            Some(status) => output::print(&(text(status) + "\n"))?,
            None => anyhow::bail!("{key} is not set: `picored get` lists the values"),
        },
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints a write that the daemon has accepted, and its results on the other servers.
fn report(server: &Server, daemon: &Daemon, write: &ValueStatus, wait: &Wait) -> anyhow::Result<ExitCode> {
    if !daemon.json {
        output::print(&(describe(write) + "\n"))?;
    }
    let (started, mut shown) = (Instant::now(), Vec::new());
    let mut timeout = wait.timeout.unwrap_or(DEFAULT_TIMEOUT);
    let goes_on = |error: anyhow::Error| match &write.value {
        Some(_) if wait.wait => {
            anyhow::anyhow!("{error:#}\nThe change goes on. To stop a deploy, run `picored unset {}`", write.key)
        }
        _ => error,
    };
    let results = loop {
        let results = server.send(&PollResults { key: write.key.clone() }).map_err(goes_on)?;
        let is_over = results.write != *write || servers(&results, ResultState::Pending).is_none();
        let is_late = started.elapsed() >= timeout;
        if is_late
            && wait.timeout.is_none()
            && makes_progress(&server.ask(client::status).map_err(goes_on)?.status.turns)
        {
            timeout += PROGRESS_INTERVAL;
        } else if !wait.wait || is_over || is_late {
            break results;
        }
        if started.elapsed() >= QUIET_TIME {
            output::note(&progress(&results.results, &shown));
            shown = results.results;
        }
        pause(POLL_INTERVAL).map_err(goes_on)?;
    };
    if !wait.wait {
        output::warn(&warnings(write, &results));
        if daemon.json {
            output::print_json(write)?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(replaced) = replaced(write, &results) {
        anyhow::bail!(replaced);
    }
    if daemon.json {
        output::print_json(&results)?;
    } else {
        let row = |it: &NodeResult| [it.node.to_string(), it.result.state.as_str().to_owned(), it.result.text.clone()];
        let is_open = |it: &NodeResult| !matches!(it.result.state, ResultState::Done | ResultState::NoHandler);
        let rows = problems_first(&results.results, is_open).into_iter().map(row);
        output::show(&Table::with_header(["SERVER", "RESULT", "DETAILS"]).rows(rows).into())?;
    }
    let unread = unread(&results);
    if !wait.strict {
        output::warn(unread.as_slice());
    }
    failure(&results, timeout)
        .or(unread.filter(|_| wait.strict))
        .map_or(Ok(ExitCode::SUCCESS), |failure| Err(anyhow::anyhow!(failure)))
}

/// Whether a rolling deploy is under way, and no turn needs an operator. Each turn can take longer than the default limit.
fn makes_progress(turns: &[TurnStatus]) -> bool {
    turns.iter().any(|turn| turn.work == TurnWork::Action) && turns.iter().all(|turn| turn.remedy.is_none())
}

/// One line for each state that servers have entered since the results that were `shown`.
fn progress(results: &[NodeResult], shown: &[NodeResult]) -> String {
    let is_news = |it: &&NodeResult| it.result.state != ResultState::NoHandler && !shown.contains(it);
    let mut servers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for NodeResult { node, result } in results.iter().filter(is_news) {
        servers.entry(&result.text).or_default().push(node.as_str());
    }
    servers.into_iter().map(|(text, names)| format!("{}: {}\n", list(&names, 3), printable(&activity(text)))).collect()
}

/// Turns a result such as `deploy: waits for ...` into `waiting for ...`, which suits any number of servers.
fn activity(text: &str) -> String {
    match text.split_once(": ").and_then(|(_handler, activity)| activity.split_once(' ')) {
        Some(("waits", "for its turn")) => "waiting for a turn".into(),
        Some(("waits", rest)) => format!("waiting {rest}"),
        Some(("runs", "a deploy")) => "deploying".into(),
        _ => text.into(),
    }
}

fn describe(ValueStatus { key, value, .. }: &ValueStatus) -> String {
    value.as_ref().map_or_else(|| format!("{key} is unset"), |value| format!("{key} is {value}"))
}

/// The names of the servers with this result, if there are any.
fn servers(results: &ValueResults, state: ResultState) -> Option<String> {
    let names: Vec<_> = results.results.iter().filter(|it| it.result.state == state).map(|it| &it.node).collect();
    (!names.is_empty()).then(|| all(&names))
}

fn replaced(write: &ValueStatus, ValueResults { write: latest, .. }: &ValueResults) -> Option<String> {
    (latest != write).then(|| format!("a newer change on {} has replaced this one: {}", latest.node, describe(latest)))
}

fn warnings(write: &ValueStatus, results: &ValueResults) -> Vec<String> {
    let unreachable = servers(results, ResultState::Unreachable).map(|names| {
        format!("cannot reach {names}: the change arrives there later, unless a newer one has replaced it by then")
    });
    [replaced(write, results), unreachable].into_iter().flatten().collect()
}

/// Says that no handler has read the key, if that is so.
fn unread(ValueResults { write, results, similar }: &ValueResults) -> Option<String> {
    let has_handler = |it: &NodeResult| {
        matches!(it.result.state, ResultState::Done | ResultState::Failed | ResultState::Pending | ResultState::Blocked)
    };
    let hint = similar.as_ref().map(|key| format!(": did you mean {key}?")).unwrap_or_default();
    (!results.iter().any(has_handler)).then(|| format!("no running server has a handler for {}{hint}", write.key))
}

/// Why `--wait` fails, if it does. A server whose release is too old has no handler for values, so it does not count.
fn failure(results: &ValueResults, timeout: Duration) -> Option<String> {
    let late = format!("not finished within {} on", Spoken(timeout));
    let reasons = [
        (ResultState::Failed, "failed on"),
        (ResultState::Blocked, "a failed turn blocks"),
        (ResultState::Unreachable, "cannot reach"),
        (ResultState::Pending, late.as_str()),
    ];
    let reasons =
        reasons.into_iter().filter_map(|(state, reason)| Some(format!("{reason} {}", servers(results, state)?)));
    let reasons = reasons.collect::<Vec<_>>().join("; ");
    (!reasons.is_empty()).then(|| format!("{reasons}. The change stays in effect: {}", describe(&results.write)))
}

#[cfg(test)]
mod tests {
    use picored_core::types::value_status::ValueResult;

    use super::*;

    fn results(states: &[ResultState]) -> ValueResults {
        let (key, node) = ("release".parse().unwrap(), "web1".parse().unwrap());
        let write = ValueStatus { key, value: "v2".parse().ok(), revision: "1-web1".into(), node, is_ignored: false };
        let result = |(state, number): (&ResultState, u8)| NodeResult {
            node: format!("web{number}").parse().unwrap(),
            result: ValueResult::new(*state, ""),
        };
        ValueResults { write, results: states.iter().zip(1..).map(result).collect(), similar: "releases".parse().ok() }
    }

    #[test]
    fn wait_fails_unless_every_server_that_can_has_finished() {
        use ResultState::{Done, Failed, NoHandler, Pending, Unreachable};
        let failure = |states| failure(&results(states), Duration::from_secs(30));
        assert_eq!(failure(&[Done, NoHandler]), None);
        assert_eq!(
            failure(&[Failed, Failed, Unreachable, Pending, Done]).unwrap(),
            "failed on web1 and web2; cannot reach web3; not finished within 30s on web4. The change stays in effect: \
             release is v2"
        );
    }

    #[test]
    fn key_without_any_handler_is_reported_with_the_nearest_one() {
        use ResultState::{Done, NoHandler, Stopped};
        let text = "no running server has a handler for release: did you mean releases?";
        assert_eq!(unread(&results(&[NoHandler, Stopped])).unwrap(), text);
        assert_eq!(unread(&results(&[NoHandler, Done])), None);
    }

    #[test]
    fn progress_names_only_the_servers_whose_state_has_changed() {
        let with_texts = |texts: [&str; 3]| {
            let mut results = results(&[ResultState::Pending; 3]).results;
            results.iter_mut().zip(texts).for_each(|(it, text)| it.result.text = text.into());
            results
        };
        let before = with_texts(["done", "waits", "waits"]);
        assert_eq!(progress(&before, &[]), "web1: done\nweb2 and web3: waits\n");
        assert_eq!(progress(&with_texts(["done", "done", "waits"]), &before), "web2: done\n");

        let rolling = with_texts(["deploy: runs a deploy", "deploy: waits for its turn", "deploy: waits for its turn"]);
        assert_eq!(progress(&rolling, &[]), "web1: deploying\nweb2 and web3: waiting for a turn\n");
    }

    #[test]
    fn lost_write_is_reported() {
        let results = results(&[ResultState::Done]);
        assert_eq!(warnings(&results.write, &results), [""; 0]);
        let own = ValueStatus { revision: "1-web0".into(), ..results.write.clone() };
        assert_eq!(warnings(&own, &results), ["a newer change on web1 has replaced this one: release is v2"]);
    }
}
