//! Calls a guest's `handle` with one event, or runs a plain program, and converts the result into a [`RunEnd`].
//!
//! The guest's text is limited, redacted and cleaned here. Capabilities commit their writes only after that, and only if
//! the run counts as a success. Called by `loaded`.

use std::time::Duration;

use picored_core::config::{Access, Handler};
use picored_core::types::event::{Event, EventKind, RunEnd, StopReason};
use picored_core::types::text::shorten;
use wasmtime::Store;
use wasmtime::component::Instance;

use crate::handler::bindings::Sandbox;
use crate::handler::bindings::exports::picored::handler::guest;
use crate::handler::compile::engine::Ticker;
use crate::handler::egress::Egress;
use crate::handler::egress::http::writes::{Throttled, Write};
use crate::handler::egress::secrets::without_credentials;
use crate::handler::egress::stub::Mode;
use crate::handler::guest::capabilities::{Capabilities, Run};
use crate::handler::guest::report::FailedAction;
use crate::handler::guest::report::Report;
use crate::handler::guest::script_error::ScriptError;
use crate::handler::guest::store::{State, new_store};
use crate::handler::memory::NoRoom;
use crate::handler::run::call::{Bounds, Guest, Stop, call, call_program};
use crate::handler::run::code::Pre;
use crate::handler::run::script::Script;
use crate::handler::text::{SHORT, clean, clean_attributes, clean_reason};

/// The longest text that a run may return. Only its beginning is shown.
const MAX_OUTCOME_BYTES: usize = 64 << 10;
/// The result of a test message whose handler has called `put` or `run`.
const UNTESTED_ACTION: &str =
    "the handler uses an action or a file, and a test skips those. Only a real incident tries them";

/// The code that gets an event.
pub(super) struct Callee<'a> {
    pub(super) pre: &'a Pre,
    /// Only an engine has one.
    pub(super) script: Option<&'a Script>,
    /// Only a plain program reads them.
    pub(super) args: &'a [&'a str],
}

pub(super) async fn invoke(
    ticker: &Ticker,
    callee: Callee<'_>,
    run: Run<'_>,
    section: &Handler,
    event: &Event,
    attempt: u32,
) -> (RunEnd, Report) {
    let Callee { pre, script, args } = callee;
    let handler = run.handler;
    let bounds = Bounds { wall: section.timeout, cpu: run.limits.cpu };
    let event = guest::Event {
        id: event.id.clone(),
        kind: event.kind.to_string(),
        app: event.app.as_ref().map(ToString::to_string),
        member: event.member.as_ref().map(ToString::to_string),
        time: event.time.rfc3339(),
        attempt,
        payload: Vec::new(),
        attributes: event.attributes.clone(),
    };
    let mut store = new_store(run, matches!(pre, Pre::Plain(_)).then_some((&event, args)));
    let mut script_error = ScriptError::None;
    let handle = async |store: &mut Store<State>, instance: &Sandbox, engine: Option<Instance>| {
        let result = instance.picored_handler_guest().call_handle(&mut *store, &event).await?;
        if let (Err(_), Some(engine)) = (&result, engine) {
            script_error = ScriptError::of(store, &engine).await?;
        }
        Ok(result)
    };
    let result = match pre {
        Pre::Contract(pre) => call(Guest { pre, script }, &mut store, ticker, bounds, handle).await,
        Pre::Plain(command) => Box::pin(call_program(command, &mut store, ticker, bounds, &mut script_error)).await,
    };
    let state = store.into_data();
    let is_starved = state.limiter.share().is_starved();
    // The memory is free now, and a commit may wait for the disk.
    drop(state.limiter);
    if let Some(reason) = state.egress.denied().filter(|_| !state.egress.mode().is_made_up()) {
        tracing::warn!(target: "picored::handler", %handler, reason, "a call was refused");
    }
    let mut end = run_end(result, &state.egress).unwrap_or_else(RunEnd::from);
    // A request that has waited for memory until its deadline is not the handler's failure.
    if is_starved && matches!(end, RunEnd::Retry(_) | RunEnd::Stopped(StopReason::Timeout, _)) {
        end = RunEnd::Stopped(StopReason::Fenced, NoRoom.to_string());
    }
    if let Some(retry) = retry_if_throttled(&end, &state.capabilities) {
        end = retry;
    } else if let Some(retry) = retry_if_abandoned(&end, &state.capabilities, section) {
        end = retry;
    } else if let Some(write) = state.capabilities.http.refused_write() {
        report_refused(&mut end, &write, section);
    } else if let Some(answer) = state.capabilities.http.rejection() {
        report_rejected(&mut end, answer, section);
    }
    let is_passed_test = matches!((state.egress.mode(), &end), (Mode::TestNotice, RunEnd::Done { .. }));
    if is_passed_test && state.capabilities.local.is_used() {
        end = RunEnd::Permanent(UNTESTED_ACTION.into());
    }
    // A trial of a new config has only the secrets of the one in force.
    if !matches!(state.egress.mode(), Mode::Live { .. } | Mode::Case(_)) {
        let text = text_of(&mut end);
        *text = without_credentials(section, text);
    }
    let mut report = state.capabilities.finish(matches!(end, RunEnd::Done { .. })).await;
    report.trace.script_error = script_error;
    if let Some(failed) = &report.last_failed_action {
        complete_quotation(&mut end, failed);
    }
    append_output(&mut end, &report.output);
    if let Some(file) = &report.unwritten_file {
        mark_stale(&mut end, file);
    }
    (end, report)
}

/// The retry that replaces a success if every write got 429 or 503, or never connected. The run has changed nothing, so
/// it repeats nothing.
fn retry_if_throttled(end: &RunEnd, Capabilities { http, dns, local, .. }: &Capabilities) -> Option<RunEnd> {
    if !matches!(end, RunEnd::Done { .. }) || local.is_used() || dns.has_updates() {
        return None;
    }
    let Throttled { last, wait } = http.throttled()?;
    let reason = format!("the handler has reported success, but no write was accepted: {last}");
    Some(match wait {
        Some(wait) => RunEnd::RetryAfter(wait, reason),
        None => RunEnd::Retry(reason),
    })
}

/// The retry that replaces a success if the run has done nothing after a failed read.
///
/// A script that looks for an open ticket, and only logs the error, would never open one. A handler with `reconcile` gets an
/// early one instead, and a handler that warns or stores something has dealt with the error.
fn retry_if_abandoned(end: &RunEnd, capabilities: &Capabilities, section: &Handler) -> Option<RunEnd> {
    let Capabilities { http, dns, local, keyvalue, .. } = capabilities;
    if !matches!(end, RunEnd::Done { .. }) || section.on.contains(&EventKind::Reconcile) {
        return None;
    }
    if local.is_used() || dns.has_updates() || keyvalue.has_writes() || end.attribute("warning").is_some() {
        return None;
    }

    let server = http.abandoned_api()?;
    Some(RunEnd::Retry(format!(
        "the handler has reported success, but wrote nothing after a failed read from {server}"
    )))
}

/// Corrects the end of a run whose HTTP writes were all refused. A publisher must not confirm its record then, and is
/// safe to repeat. Any other handler may have meant to ignore the answer.
fn report_refused(end: &mut RunEnd, write: &Write, section: &Handler) {
    let has_other_writes = !section.dns.is_empty() || section.has_access(Access::Machine);
    let has_reported_it = ["dns-warning", "unusable-member"].iter().any(|key| end.attribute(key).is_some());
    let has_warning = end.attribute("warning").is_some();
    let reason = format!("the handler has reported success, but {write}");
    match end {
        RunEnd::Done { .. } if has_other_writes || has_reported_it => {}
        RunEnd::Done { .. } if section.is_publisher() => *end = RunEnd::Retry(reason),
        RunEnd::Done { attributes, .. } if !has_warning => attributes.push(("warning".into(), reason)),
        // Otherwise the advice would be to grant the request that follows the redirect, or to wait longer.
        RunEnd::Retry(text) | RunEnd::Permanent(text) if write.is_redirect() && !text.contains(&write.to_string()) => {
            *text = format!("{write}; {text}");
        }
        RunEnd::Stopped(StopReason::Timeout, text) => *text = format!("{write}, and the run {text}"),
        _ => {}
    }
}

/// Warns about a success although no server has let the run in. A handler with files or actions may only be probing a site,
/// and its warning would open an incident.
fn report_rejected(end: &mut RunEnd, answer: &str, section: &Handler) {
    let has_reported_it = ["warning", "dns-warning"].iter().any(|key| end.attribute(key).is_some());
    if has_reported_it || section.has_access(Access::Machine) {
        return;
    }

    if let RunEnd::Done { attributes, .. } = end {
        attributes.push(("warning".into(), format!("the handler has reported success, but {answer}: check its token")));
    }
}

/// A handler that has ignored a failed write must not confirm a drain. One that warns has dealt with it.
fn mark_stale(end: &mut RunEnd, file: &str) {
    if end.attribute("warning").is_none()
        && let RunEnd::Done { attributes, .. } = end
    {
        let warning = format!("the file `{file}` was not written, but the handler has reported success");
        attributes.extend([("warning".to_owned(), warning), ("stale".to_owned(), "true".to_owned())]);
    }
}

/// Adds a command's output where the guest quotes its failure, because an alert shows that text or its warning.
fn complete_quotation(end: &mut RunEnd, FailedAction { told, whole }: &FailedAction) {
    let complete = |text: &mut String| {
        let completed = text.replacen(told, whole, 1);
        if completed.len() <= SHORT {
            *text = completed;
        }
    };

    complete(text_of(end));
    if let RunEnd::Done { attributes, .. } = end {
        attributes.iter_mut().filter(|(key, _)| key == "warning").for_each(|(_, warning)| complete(warning));
    }
}

const fn text_of(end: &mut RunEnd) -> &mut String {
    let (RunEnd::Done { text, .. }
    | RunEnd::Retry(text)
    | RunEnd::RetryAfter(_, text)
    | RunEnd::Permanent(text)
    | RunEnd::Stopped(_, text)) = end;
    text
}

/// Adds the output of commands to the run's line in the event log, unless the guest has quoted it.
fn append_output(end: &mut RunEnd, output: &[(String, String)]) {
    let text = text_of(end);
    let unquoted = output.iter().filter(|(_, output)| !text.contains(output));
    let parts: Vec<String> = unquoted.map(|(subject, output)| format!("{subject}: {output}")).collect();
    if !parts.is_empty() {
        let own = shorten(text, SHORT / 4);
        let output = shorten(&parts.join("; "), SHORT - SHORT / 4 - "; ".len());
        *text = if own.is_empty() { output } else { format!("{own}; {output}") };
    }
}

fn run_end(result: Result<Result<guest::Outcome, guest::Failure>, Stop>, egress: &Egress) -> Result<RunEnd, Stop> {
    if let Some(reason) = egress.busy() {
        return Err(Stop::new(StopReason::Busy, reason));
    }
    let timed_out = matches!(&result, Err(stop) if stop.reason == StopReason::Timeout);
    if let Some(reason) = egress.fence().struck().or(egress.fence().stood_still().filter(|_| timed_out)) {
        return Err(Stop::new(StopReason::Fenced, reason));
    }
    let result = result.map_err(|stop| match stop.reason {
        StopReason::Timeout => {
            let text = "if the provider is slow, raise `timeout` in this [[handler]]";
            Stop::new(StopReason::Timeout, format!("{}: {text}", stop.text))
        }
        _ => stop,
    })?;
    let length = match &result {
        Ok(outcome) => outcome.text.len(),
        Err(guest::Failure::RetryAfter(delay)) => delay.reason.len(),
        Err(guest::Failure::Retry(reason) | guest::Failure::Permanent(reason)) => reason.len(),
    };
    if length > MAX_OUTCOME_BYTES {
        // Redacting it would use the daemon's time, not the run's.
        let reason = format!("ended with a text of {length} bytes; the limit is {MAX_OUTCOME_BYTES}");
        return Err(Stop::new(StopReason::Limit, reason));
    }
    let line = |text: &str| clean(&egress.secrets().scrub(text), SHORT);
    let failure = |text: &str| clean_reason(&egress.secrets().scrub(text));
    // Handlers truncate long reasons, and the grant that a denied call needs is at the end of its reason.
    let reason = |text: &str| match egress.denied() {
        Some(advice) if text.ends_with('…') => format!("{}; {advice}", line(text)),
        _ => failure(text),
    };
    Ok(match result {
        Ok(outcome) => {
            let attributes = clean_attributes(&outcome.attributes, line);
            RunEnd::Done { changed: outcome.changed, text: line(&outcome.text), attributes }
        }
        Err(guest::Failure::Retry(text)) => RunEnd::Retry(reason(&text)),
        Err(guest::Failure::RetryAfter(delay)) => {
            RunEnd::RetryAfter(Duration::from_millis(delay.milliseconds.into()), failure(&delay.reason))
        }
        Err(guest::Failure::Permanent(text)) => RunEnd::Permanent(reason(&text)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn appended(text: &str, output: &str) -> String {
        let mut end = RunEnd::Retry(text.to_owned());
        append_output(&mut end, &[("action `a`".to_owned(), output.to_owned())]);
        end.text().to_owned()
    }

    #[test]
    fn output_is_appended_once_and_a_guest_cannot_crowd_it_out() {
        assert_eq!(appended("ran", "hello"), "ran; action `a`: hello");
        assert_eq!(appended("failed: hello", "hello"), "failed: hello");
        let crowded = appended(&"x".repeat(SHORT), &format!("{}hello", "y".repeat(SHORT)));
        assert!(crowded.len() <= SHORT && crowded.ends_with("yhello"), "{crowded}");
    }
}
