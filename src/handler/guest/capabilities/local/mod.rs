//! `picored:handler/local`: writes managed files and runs actions, within the `files` and `actions` of the section.
//!
//! The order is fixed: count, grant, shapes, stub, fence, privileged part, redact. Only here is it known which names and
//! addresses belong to members; the privileged part checks the shapes again without that knowledge. `dry_run` and
//! `case` have the stubs.
//!
//! A line that the file already has need not name a member. The run's clock stops while the privileged part works.

mod call;
mod case;
mod dry_run;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use picored_core::config::{self, Action, Handler, ManagedFile};
use picored_core::governor::FALLBACK;
use picored_core::permissions::shape::Members;
use picored_core::permissions::wants::{Named, SharedOutput, WantStatus};
use picored_core::protocol::node_state::ShortDigest;
use picored_core::types::name::{ActionName, FileName, HandlerName};
use picored_core::types::snapshot::{EndpointSet, Snapshot};
use picored_core::types::text::shorten;
use tokio::task::JoinSet;
use wasmtime::component::{HasSelf, Linker};

pub(crate) use self::call::{Call, Reply};
use super::{Capability, Report, Run};
use crate::apply::{self, Client, ErrorKind};
use crate::handler::bindings::picored::handler::local::{self, Error};
use crate::handler::egress::Egress;
use crate::handler::egress::stub::Mode;
use crate::handler::guest::report::{FailedAction, TracedCall};
use crate::handler::guest::store::State;
use crate::handler::text::{SHORT, clean};

/// Calls of `put`, `run` and `output` in one run, refused ones included.
const MAX_CALLS: usize = 100;
/// Writes of one file in one run, because each may reload a service. One that the file's check rejects does not count.
const MAX_WRITES_PER_FILE: usize = 4;
/// The texts and arguments of one run that are kept for a recording.
const MAX_TRACED_BYTES: usize = 1 << 20;
/// How much of a reason the guest gets: little enough that its outcome can quote all of it.
const MAX_REASON_BYTES: usize = SHORT * 3 / 4;

/// The `[file]` and `[action]` sections of a config, and the way to the privileged part.
#[derive(Debug)]
pub struct Managed {
    pub(crate) files: BTreeMap<FileName, ManagedFile>,
    pub(crate) actions: BTreeMap<ActionName, Action>,
    client: Client,
}

impl Managed {
    /// The sections of `config`; `None` if it has none.
    pub fn of(config: &config::Config, client: Client) -> Option<Arc<Self>> {
        let is_used = !config.files.is_empty() || !config.actions.is_empty();
        is_used.then(|| Arc::new(Self { files: config.files.clone(), actions: config.actions.clone(), client }))
    }
}

/// A call whose name is granted.
enum Granted<'c> {
    Put(FileName, &'c str),
    Run(ActionName, &'c [String]),
}

pub(crate) struct Local {
    egress: Arc<Egress>,
    handler: HandlerName,
    /// `None` while the component describes itself.
    authority: Option<(Arc<Handler>, Arc<Snapshot>)>,
    managed: Option<Arc<Managed>>,
    calls: usize,
    writes: BTreeMap<FileName, usize>,
    /// The granted files that a live run has tried to write, each with whether any try has succeeded.
    written: BTreeMap<String, bool>,
    /// What commands have printed or failed with, for the event log.
    output: Vec<(String, String)>,
    /// The rolling actions that were made, each with the failure of its last try.
    rolling_calls: BTreeMap<ShortDigest, Option<String>>,
    succeeded_actions: Vec<ShortDigest>,
    last_failed_action: Option<FailedAction>,
    /// Whether it has asked for output in a mode that runs no action.
    lacks_output: bool,
    dry_run: dry_run::Transcript,
    case: case::Transcript,
    traced: Vec<TracedCall>,
    /// The size of all calls, also of those that `traced` had no room for.
    traced_bytes: usize,
}

impl Capability for Local {
    fn link(linker: &mut Linker<State>) -> wasmtime::Result<()> {
        local::add_to_linker::<_, HasSelf<Self>>(linker, |state| &mut state.capabilities.local)
    }

    /// The handler's section can only grant the action. [`SharedOutput`] knows the rest.
    fn permission(kind: &str, value: &str, section: &Handler) -> Option<WantStatus> {
        if kind != SharedOutput::WANT {
            return None;
        }
        Named::Action.permission(Named::Action.as_str(), value, section)
    }

    fn start(run: &Run<'_>) -> Self {
        Self {
            egress: run.egress.clone(),
            handler: run.handler.clone(),
            authority: run.authority.as_ref().map(|authority| (authority.section.clone(), authority.snapshot.clone())),
            managed: run.managed.clone(),
            calls: 0,
            writes: BTreeMap::new(),
            written: BTreeMap::new(),
            output: Vec::new(),
            rolling_calls: BTreeMap::new(),
            succeeded_actions: Vec::new(),
            last_failed_action: None,
            lacks_output: false,
            dry_run: dry_run::Transcript::default(),
            case: case::Transcript::default(),
            traced: Vec::new(),
            traced_bytes: 0,
        }
    }

    async fn finish(self, _: bool, report: &mut Report) {
        report.unwritten_file = self.written.into_iter().find(|(_, is_written)| !is_written).map(|(file, _)| file);
        report.output = self.output;
        report.lacks_output = self.lacks_output;
        report.actions = self.rolling_calls.keys().copied().collect();
        report.failed_action = self.rolling_calls.into_values().flatten().next();
        report.succeeded_actions = self.succeeded_actions;
        report.last_failed_action = self.last_failed_action;
        report.calls = self.dry_run.into_calls();
        if let Mode::Case(case) = self.egress.mode() {
            self.case.report(case, report);
        }
        (report.trace.calls, report.trace.managed) = (self.traced, self.managed);
        report.trace.is_truncated |= self.traced_bytes > MAX_TRACED_BYTES;
    }
}

impl local::Host for Local {
    fn files(&mut self) -> wasmtime::Result<Vec<String>> {
        Ok(self.names(Named::File))
    }

    fn actions(&mut self) -> wasmtime::Result<Vec<String>> {
        Ok(self.names(Named::Action))
    }

    async fn put(&mut self, file: String, text: String) -> wasmtime::Result<Result<bool, Error>> {
        Ok(self.call(Call::Put { file, text }).await.map(|reply| reply == Reply::Changed))
    }

    async fn run(&mut self, action: String, arguments: Vec<String>) -> wasmtime::Result<Result<(), Error>> {
        Ok(self.call(Call::Run { action, arguments, reads_output: false }).await.map(drop))
    }

    async fn output(&mut self, action: String, arguments: Vec<String>) -> wasmtime::Result<Result<String, Error>> {
        let reply = self.call(Call::Run { action, arguments, reads_output: true }).await;
        Ok(reply.map(|reply| reply.output().to_owned()))
    }
}

impl Local {
    /// Whether the run has called `put`, `run` or `output`.
    pub(crate) const fn is_used(&self) -> bool {
        self.calls > 0
    }

    fn names(&self, named: Named) -> Vec<String> {
        self.authority.as_ref().map(|(section, _)| named.granted(section)).unwrap_or_default()
    }

    async fn call(&mut self, call: Call) -> Result<Reply, Error> {
        self.egress.mode().record_attempt();
        if self.calls == MAX_CALLS {
            return Err(limit(format!("more than {MAX_CALLS} calls of `put` and `run` in one run")));
        }
        self.calls += 1;
        let result = self.check_and_make(&call).await;
        match self.egress.mode() {
            Mode::Live { .. } => {
                if let Call::Put { file, .. } = &call
                    && self.names(Named::File).contains(file)
                {
                    *self.written.entry(file.clone()).or_default() |= result.is_ok();
                }
                self.trace(call, &result);
            }
            Mode::DryRun => {
                self.dry_run.record(&call, &result, self.egress.secrets());
                self.trace(call, &result);
            }
            Mode::Case(_) => self.case.record(call, &result),
            Mode::Describe | Mode::TestNotice | Mode::Preflight(_) | Mode::Replay(_) => {}
        }
        result
    }

    fn trace(&mut self, call: Call, result: &Result<Reply, Error>) {
        self.traced_bytes += call.size() + result.as_ref().map_or(0, |reply| reply.output().len());
        if self.traced_bytes <= MAX_TRACED_BYTES {
            let result = result.clone().map_err(|Error { kind, reason }| (kind, reason));
            self.traced.push(TracedCall { call, result });
        }
    }

    async fn check_and_make(&mut self, call: &Call) -> Result<Reply, Error> {
        let Some((section, snapshot)) = self.authority.clone() else {
            return Err(error(ErrorKind::Denied, "`describe` is granted nothing"));
        };
        let granted = grant(call, &section).map_err(|reason| {
            self.egress.record_denial(&reason);
            error(ErrorKind::Denied, &reason)
        })?;
        let egress = self.egress.clone();
        if let (Mode::Preflight(first_call), Granted::Run(action, _)) = (egress.mode(), &granted)
            && call.reads_output()
        {
            _ = first_call.output_of.set(action.clone());
        }
        if let Mode::Case(case) = egress.mode() {
            let reply = self.case.reply(case, call, &members(&snapshot, &granted))?;
            return self.count_write(&granted).map(|()| reply);
        }
        let managed = self.admit(&granted, &snapshot).await?;
        self.count_write(&granted)?;
        if let Granted::Run(action, _) = &granted
            && call.reads_output()
        {
            self.admit_output(action, &managed.actions[action])?;
        }

        match (egress.mode(), granted) {
            (Mode::Live { rolling, .. }, Granted::Run(action, arguments)) if managed.actions[&action].is_rolling => {
                let digest = ShortDigest::of_call(action.as_str(), arguments);
                if rolling.has_turn {
                    let made = self.make(&managed.client, Granted::Run(action, arguments), call).await;
                    let failure = made.as_ref().err().map(|error| self.for_operators(error));
                    self.rolling_calls.insert(digest, failure);
                    made
                } else if rolling.done_calls.contains(&digest) {
                    Ok(Reply::Unchanged)
                } else {
                    let reason = format!("action `{action}` waits for this server's turn");
                    egress.record_busy(&reason);
                    Err(Error { kind: "busy".to_owned(), reason })
                }
            }
            (Mode::Live { rolling, .. }, Granted::Run(action, arguments)) if !call.reads_output() => {
                let digest = ShortDigest::of_call(action.as_str(), arguments);
                if rolling.done_calls.contains(&digest) {
                    return Ok(Reply::Unchanged);
                }

                let reply = self.make(&managed.client, Granted::Run(action, arguments), call).await?;
                self.succeeded_actions.push(digest);
                Ok(reply)
            }
            (Mode::Live { .. }, granted) => {
                let made = self.make(&managed.client, granted, call).await;
                if let (Call::Put { file, .. }, Err(error)) = (call, &made)
                    && error.kind == ErrorKind::Check.as_str()
                    && let Some(writes) = self.writes.get_mut(file.as_str())
                {
                    *writes -= 1;
                }
                made
            }
            (Mode::DryRun, Granted::Put(file, text)) => {
                let compared = egress.excluding_time(self.dry_run.compare(&managed.client, file, text, &egress)).await;
                compared.map(Reply::changed_if).map_err(|error| self.failure(call, &error))
            }
            _ => Ok(Reply::Changed),
        }
    }

    fn admit_output(&mut self, name: &ActionName, action: &Action) -> Result<(), Error> {
        if !action.shares_output {
            let header = Named::Action.header(name.as_str()).unwrap_or_default();
            let reason =
                format!("the output of `{name}` is not shared; to allow it write share_output = true in {header}");
            self.egress.record_denial(&reason);
            return Err(error(ErrorKind::Denied, &reason));
        }

        // An empty text could pass for a lag of 0, and the dry run would show a decision that no real run makes.
        if !matches!(self.egress.mode(), Mode::Live { .. }) {
            self.lacks_output = true;
            return Err(error(ErrorKind::Failed, "a dry run starts no command, so there is no output to read"));
        }
        Ok(())
    }

    /// Checks the call against the shapes of its section.
    async fn admit(&self, granted: &Granted<'_>, snapshot: &Snapshot) -> Result<Arc<Managed>, Error> {
        // A run keeps its handler's grants while a reload may remove the section.
        let undefined = || error(ErrorKind::Denied, "the config in force has no section of this name");
        let (managed, members) = (self.managed.clone().ok_or_else(undefined)?, members(snapshot, granted));
        let admitted = match granted {
            Granted::Put(file, text) => {
                let rules = managed.files.get(file).ok_or_else(undefined)?;
                match rules.admit(text, Some(&members)) {
                    // A line that the file has may stay, although its server is no longer in the snapshot.
                    Err(_) if rules.admit(text, None).is_ok() => {
                        let added = added_lines(text, &self.read(&managed.client, file).await);
                        if added.trim().is_empty() { Ok(()) } else { rules.admit(&added, Some(&members)) }
                    }
                    admitted => admitted,
                }
            }
            Granted::Run(action, arguments) => {
                managed.actions.get(action).ok_or_else(undefined)?.admit(arguments, Some(&members))
            }
        };
        admitted.map_err(|refusal| error(ErrorKind::Shape, &refusal.to_string()))?;
        Ok(managed)
    }

    /// The present text of a file; empty if it cannot be read, or if this run has no access to files.
    async fn read(&self, client: &Client, file: &FileName) -> String {
        if !matches!(self.egress.mode(), Mode::Live { .. } | Mode::DryRun) {
            return String::new();
        }
        let (client, file) = (client.clone(), file.clone());
        self.egress.excluding_time(in_task(async move { client.read(&file).await })).await.unwrap_or_default()
    }

    fn count_write(&mut self, granted: &Granted<'_>) -> Result<(), Error> {
        let Granted::Put(file, _) = granted else { return Ok(()) };
        let writes = self.writes.entry(file.clone()).or_default();
        *writes += 1;
        if *writes > MAX_WRITES_PER_FILE {
            return Err(limit(format!("more than {MAX_WRITES_PER_FILE} writes of one file in one run")));
        }
        Ok(())
    }

    /// Hands an admitted call to the privileged part, and logs its result.
    async fn make(&mut self, client: &Client, granted: Granted<'_>, call: &Call) -> Result<Reply, Error> {
        self.egress.fence().check_runner().map_err(|reason| error(ErrorKind::Denied, &format!("fenced: {reason}")))?;
        let client = client.clone();
        let secrets = self.egress.secrets().clone();
        let is_recovery = matches!(self.egress.mode(), Mode::Live { is_recovery: true, .. });
        let work = async move {
            match granted {
                Granted::Put(file, text) => {
                    let text = text.to_owned();
                    let is_changed = in_task(async move { client.put_in_run(&file, &text, is_recovery).await }).await?;
                    Ok((Reply::changed_if(is_changed), String::new()))
                }
                // This output may be private, and more people read the event log, so it is not logged.
                Granted::Run(action, arguments) if call.reads_output() => {
                    let arguments = arguments.to_vec();
                    let printed = in_task(async move { client.output(&action, &arguments).await }).await?;
                    Ok((Reply::Output(call.redact(&secrets, &printed)), String::new()))
                }
                Granted::Run(action, arguments) => {
                    let arguments = arguments.to_vec();
                    in_task(async move { Ok((Reply::Changed, client.run(&action, &arguments).await?)) }).await
                }
            }
        };
        let made = self.egress.excluding_time(work).await;
        let printed = made.as_ref().map_or_else(|error| &error.reason, |(_, output)| output);
        let (handler, (named, name)) = (self.handler.as_str(), call.subject());
        let (kind, output) = (named.as_str(), clean(&self.egress.secrets().scrub(printed), usize::MAX));
        match &made {
            Ok((Reply::Unchanged, _)) => {}
            Ok(_) => tracing::info!(target: "picored::handler", handler, kind, name, output, "applied"),
            Err(_) => tracing::warn!(target: "picored::handler", handler, kind, name, output, "not applied"),
        }
        if !output.is_empty() {
            self.output.push((format!("{kind} `{name}`"), shorten(&output, MAX_REASON_BYTES)));
        }
        let error = match made {
            Ok((reply, _)) => return Ok(reply),
            Err(error) => error,
        };

        let told = self.failure(call, &error);
        if named == Named::Action {
            let whole = shorten(&output, MAX_REASON_BYTES);
            self.last_failed_action = Some(FailedAction { told: told.reason.clone(), whole });
        }
        Err(told)
    }

    /// The reason of an action's `error`, with the output that the guest has not got.
    fn for_operators(&self, error: &Error) -> String {
        let failed = self.last_failed_action.as_ref().filter(|failed| failed.told == error.reason);
        failed.map_or(&error.reason, |failed| &failed.whole).clone()
    }

    /// An error of the privileged part, for the guest. It may quote a command or a file, and so any secret.
    fn failure(&self, call: &Call, apply::Error { kind, reason, summary }: &apply::Error) -> Error {
        let is_private = match (call, &self.managed) {
            (Call::Run { action, .. }, Some(managed)) => {
                !managed.actions.get(action.as_str()).is_some_and(|action| action.shares_output)
            }
            _ => false,
        };
        // Otherwise a handler could read what a command prints, such as a customer's data, by making it fail.
        let reason = summary.as_ref().filter(|_| is_private).unwrap_or(reason);
        error(*kind, &call.redact(self.egress.secrets(), reason))
    }
}

/// An error for the guest, on one line and short. It is not redacted here: a refusal quotes the guest's own text, and a
/// marker in it would confirm a guess at a secret.
fn error(kind: ErrorKind, reason: &str) -> Error {
    Error { kind: kind.as_str().to_owned(), reason: shorten(&clean(reason, usize::MAX), MAX_REASON_BYTES) }
}

/// `text` with an empty line in place of each line that `present` has, so that errors have the right line numbers.
fn added_lines(text: &str, present: &str) -> String {
    let present: BTreeSet<&str> = present.split('\n').collect();
    text.split('\n').map(|line| if present.contains(line) { "" } else { line }).collect::<Vec<_>>().join("\n")
}

fn limit(reason: String) -> Error {
    Error { kind: ErrorKind::Limit.as_str().to_owned(), reason }
}

/// The call if the section lists its name, or else the reason with the line that would allow it.
fn grant<'c>(call: &'c Call, section: &Handler) -> Result<Granted<'c>, String> {
    let (named, name) = call.subject();
    let invalid = |error| format!("this is not the name of a [{}.NAME]: {error}", named.as_str());
    let granted = match call {
        Call::Put { text, .. } => {
            let file = FileName::new(name).map_err(invalid)?;
            section.files.contains(&file).then_some(Granted::Put(file, text))
        }
        Call::Run { arguments, .. } => {
            let action = ActionName::new(name).map_err(invalid)?;
            section.actions.contains(&action).then_some(Granted::Run(action, arguments))
        }
    };
    granted.ok_or_else(|| {
        let (kind, line) = (named.as_str(), named.line(name, section));
        format!("the {kind} `{name}` is not granted; to allow it write {line} in this [[handler]]")
    })
}

/// What placeholders may stand for: the members, and the endpoints that the handler sees. An application's port also
/// counts with the address that its member gossips from, which is often the one in the private network. An action may
/// also name addresses that were published earlier, to clean up after a server that has been removed.
fn members(snapshot: &Snapshot, call: &Granted<'_>) -> Members {
    let gossip: BTreeMap<_, _> = snapshot.members.iter().map(|member| (&member.name, member.address)).collect();
    let mut members = Members {
        names: gossip.keys().map(ToString::to_string).collect(),
        addresses: gossip.values().copied().collect(),
        ..Members::default()
    };
    for endpoint in snapshot.apps.values().flat_map(EndpointSet::all) {
        // The name of a fallback is no member's.
        members.names.insert(endpoint.member.to_string());
        members.addresses.insert(endpoint.address);
        let addresses = [endpoint.address].into_iter().chain(gossip.get(&endpoint.member).copied());
        members.endpoints.extend(addresses.map(|address| SocketAddr::new(address, endpoint.port)));
    }
    for set in snapshot.apps.values().filter(|_| matches!(call, Granted::Run(..))) {
        members.names.insert(FALLBACK.to_owned());
        members.addresses.extend(&set.claimed);
        for port in set.endpoints.iter().map(|endpoint| endpoint.port).collect::<BTreeSet<_>>() {
            members.endpoints.extend(set.claimed.iter().map(|address| SocketAddr::new(*address, port)));
        }
    }
    members
}

/// Awaits a request in a separate task, because host calls are polled on the guest's small stack and charged to its
/// CPU time.
async fn in_task<T: Send + 'static>(
    request: impl Future<Output = Result<T, apply::Error>> + Send + 'static,
) -> Result<T, apply::Error> {
    let mut task = JoinSet::new();
    task.spawn(request);
    match task.join_next().await {
        Some(Ok(result)) => result,
        _ => Err(apply::Error::failed("a fault in the host")),
    }
}

#[cfg(test)]
mod tests {
    use crate::handler::case::Cases;

    use super::*;

    #[test]
    fn placeholders_match_gossip_addresses_and_for_actions_earlier_ones() {
        let text = "[[case]]\nname = \"x\"\nwanted = [\"192.0.2.1\"]\nclaimed = [\"192.0.2.2\"]\nexpect.retry = \"\"";
        let mut snapshot = Cases::parse(text).unwrap().cases[0].snapshot();
        for (member, address) in snapshot.members.iter_mut().zip(["10.0.0.1", "10.0.0.2"]) {
            member.address = address.parse().unwrap();
        }
        let Members { addresses, .. } = members(&snapshot, &Granted::Put("hosts".parse().unwrap(), ""));
        assert_eq!(format!("{addresses:?}"), "{10.0.0.1, 10.0.0.2, 192.0.2.1}");
        let Members { addresses, endpoints, .. } = members(&snapshot, &Granted::Run("drain".parse().unwrap(), &[]));
        assert_eq!(format!("{addresses:?}"), "{10.0.0.1, 10.0.0.2, 192.0.2.1, 192.0.2.2}");
        assert_eq!(format!("{endpoints:?}"), "{10.0.0.1:80, 192.0.2.1:80, 192.0.2.2:80}");
    }

    #[test]
    fn files_may_name_a_published_fallback_and_actions_an_earlier_one() {
        let text = "[[case]]\nname = \"x\"\nwanted = [\"192.0.2.1\"]\nexpect.retry = \"\"";
        let mut snapshot = Cases::parse(text).unwrap().cases[0].snapshot();
        let file = Granted::Put("hosts".parse().unwrap(), "");
        assert!(!members(&snapshot, &file).names.contains(FALLBACK));
        assert!(members(&snapshot, &Granted::Run("drain".parse().unwrap(), &[])).names.contains(FALLBACK));
        snapshot.apps.values_mut().for_each(|set| set.endpoints[0].member = FALLBACK.parse().unwrap());
        assert!(members(&snapshot, &file).names.contains(FALLBACK));
    }
}
