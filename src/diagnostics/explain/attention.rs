//! The problems that need an operator's attention, each with advice: the second part of `picored status`.

use std::collections::BTreeMap;

use picored_core::types::event::StopReason;
use picored_core::types::status::{
    AbsentHandler, CertificateStatus, DeliveryStatus, DnsStatus, FailingStatus, HandlerStatus, MismatchStatus,
    OperatorHoldStatus, ProblemKind, ProblemStatus, Status, UpdateWarning, all, state,
};
use picored_core::types::text::list;
use picored_core::types::time::Wall;

use super::rollouts;
use super::when::{day_to_come, moment};
use crate::admin::Deliveries;

/// Returns all findings, starting with the node's own problems.
pub(super) fn of(status: &Status, deliveries: &Deliveries, now: Wall) -> Vec<ProblemStatus> {
    let mut found = Vec::new();
    found.extend(
        status.name_claim.as_ref().map(|claim| ProblemKind::NameConflict.about(&status.node, claim.to_string(), "")),
    );
    found.extend(status.problems.iter().map(|it| match it.since.as_str() {
        "" => it.clone(),
        since => ProblemStatus { text: format!("since {}: {}", moment(since, now), it.text), ..it.clone() },
    }));
    found.extend(status.notes.iter().cloned());
    found.extend(super::turns::findings(status));
    found.extend(super::key_rotation::progress(status));
    found.extend(dns_warnings(status));
    found.extend(status.update_warnings.iter().map(update_warning));
    found.extend(super::selection::findings(status));
    found.extend(not_returned(status));
    let witness = status.witness.iter().filter(|_| !super::is_witness_unused(status));
    found.extend(witness.filter(|witness| witness.state == state::Health::Down).map(|witness| {
        let text = format!(
            "the witness {} does not answer: if one of the two servers fails now, nothing changes",
            witness.address
        );
        ProblemKind::Witness.about(&witness.address, text, "Check `witness` in [cluster] and the way to it.")
    }));
    found.extend(certificates(status, now));
    found.extend(status.handlers.iter().flat_map(|handler| of_handler(handler, status)));
    found.extend(rollouts::findings(status));
    let unexplained =
        status.absent_handlers.iter().filter(|it| !rollouts::explains_absence(status, it.name.as_deref()));
    // A third node may do nothing but vote and send alerts.
    let has_apps = status.members.iter().any(|it| it.name == status.node && !it.apps.is_empty());
    let unexplained = unexplained.filter(|_| has_apps || status.handlers.iter().any(|it| !it.notifier));
    found.extend(unexplained.map(|handler| absent(handler, &status.node)));
    let failed = failures(status, deliveries, false, now);
    found.extend(faults(status, !failed.is_empty()));
    found.extend(failed.into_iter().filter(|it| !super::turns::reports_failure_of(status, &it.subject)));
    let has_left =
        |name: &str| status.members.iter().any(|member| member.name == name && member.state == state::Member::Left);
    found.extend(status.operator_holds.iter().filter(|hold| !has_left(&hold.name)).map(
        |OperatorHoldStatus { name, node, until }| {
            let until = until.as_ref().map_or_else(String::new, |until| format!(" until {}", moment(until, now)));
            let text = format!("an operator on {node} holds {name}{until}: it stays {} if it fails", place(status));
            ProblemKind::Hold.about(name, text, format!("To end this, run `picored release {name}` on {node}."))
        },
    ));
    found
}

/// Files and actions that do not work. Servers with the same text share a finding. This server's failed runs are left out
/// if `has_details` lists them anyway.
fn faults(status: &Status, has_details: bool) -> Vec<ProblemStatus> {
    let own = status.faults.iter().find(|it| it.node == status.node).map(|it| &it.text);
    let mut servers: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for fault in status.faults.iter().filter(|it| it.is_warning || it.node != status.node || !has_details) {
        // Gossip cuts the middle out of a long text. This server may have the same one in full.
        let parts = fault.text.split_once('…');
        let whole = own.filter(|own| parts.is_some_and(|(head, tail)| own.starts_with(head) && own.ends_with(tail)));
        servers.entry((fault.is_warning, whole.unwrap_or(&fault.text))).or_default().push(&fault.node);
    }
    let finding = |((is_warning, text), servers): ((bool, &String), Vec<&str>)| {
        let (first, is_cut) = (servers[0], text.contains('…') && Some(text) != own);
        let (state, remedy) = match is_warning {
            true if is_cut => ("needs attention", format!("`picored status` on {first} has the whole text.")),
            true => ("needs attention", String::new()),
            false => ("fails", format!("`picored deliveries` on {first} says more.")),
        };
        ProblemKind::Local.about(first, format!("a file or action {state} on {}: {text}", list(&servers, 5)), remedy)
    };
    servers.into_iter().map(finding).collect()
}

/// Where a server is while handlers get it as an endpoint.
fn place(status: &Status) -> &'static str {
    if super::has_dns(status) { "in DNS" } else { "published" }
}

/// Problems that DNS handlers found in runs that succeeded, such as a zone whose serial does not move.
fn dns_warnings(status: &Status) -> Vec<ProblemStatus> {
    let warning = |DnsStatus { handler, records, warning, .. }: &DnsStatus| {
        let handler = handler.as_deref().unwrap_or("a handler");
        Some(ProblemKind::HandlerWarning.about(
            handler,
            format!("{handler} warns about {}: {}", all(records), warning.as_ref()?),
            "",
        ))
    };
    status.dns.iter().filter_map(warning).collect()
}

/// A problem that another handler found, such as a standby that cannot take a floating address.
pub(crate) fn update_warning(UpdateWarning { app, handler, warning, unusable }: &UpdateWarning) -> ProblemStatus {
    let (handler, warning) = (handler.as_deref().unwrap_or("a handler"), warning.clone().unwrap_or_default());
    if unusable.is_empty() {
        return ProblemKind::HandlerWarning.about(handler, format!("{handler} warns about {app}: {warning}"), "");
    }
    // The advice is the handler's, so it must not read like picored's own.
    let advice = if warning.is_empty() { warning } else { format!("{handler} says: {warning}") };
    ProblemKind::HandlerWarning.about(handler, format!("{handler} cannot use {} for {app}", list(unusable, 5)), advice)
}

fn absent(AbsentHandler { name, nodes }: &AbsentHandler, own: &str) -> ProblemStatus {
    let handler = name.as_ref().map_or_else(|| "a handler".to_owned(), |name| format!("the handler {name}"));
    let (servers, verb) = (list(nodes, 3), if nodes.len() == 1 { "has" } else { "have" });
    let text = format!("{own} lacks {handler}, which {servers} {verb}, so {own} cannot take over its work");
    ProblemKind::AbsentHandler.about(
        name.as_deref().unwrap_or(own),
        text,
        format!("Copy its [[handler]] section to the config of {own}, and run `picored reload`."),
    )
}

/// Reports members that have not returned from a power cut. No server list shows them, because only their names are
/// known.
fn not_returned(status @ Status { node, state, unseen, .. }: &Status) -> Option<ProblemStatus> {
    let effect =
        if status.quorum { "still count for the majority".into() } else { format!("may still be {}", place(status)) };
    let text = format!("{node} has not seen {} since it started: such servers {effect}", all(unseen));
    let remedy =
        format!("Start them. If you know that they are switched off, run `picored forget {}`.", unseen.join(" "));
    let has_looked = *state == state::Node::Joined && !super::is_starting(status);
    has_looked.then_some(ProblemKind::Unseen.about(unseen.first()?, text, remedy))
}

/// Reports a node whose handler differs from the majority's.
fn mismatch(handler: &str, MismatchStatus { node, differs, keys, has_failed }: &MismatchStatus) -> ProblemStatus {
    if *has_failed {
        let text = format!("{node} does not run {handler}: its component has failed on another server");
        let remedy = format!(
            "Install a version that works on {node}. If it kept one, `picored handler rollback {handler}` does that."
        );
        return ProblemKind::HandlerMismatch.about(handler, text, remedy);
    }
    let keys: Vec<_> = keys.iter().map(|key| format!("`{key}`")).collect();
    let keys = if keys.is_empty() { String::new() } else { format!(", in {}", list(&keys, 5)) };
    let text = format!("{node} does not run {handler}: its {differs} differs from that of most servers{keys}");
    ProblemKind::HandlerMismatch.about(
        handler,
        text,
        format!("Give {node} the same [[handler]] section and component as the others."),
    )
}

/// Certificates that expire soon. Servers share a finding if theirs expire on the same day.
fn certificates(status: &Status, now: Wall) -> Vec<ProblemStatus> {
    let mut servers: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for CertificateStatus { node, app, handler, host, until } in &status.certificates {
        let has_ended = Wall::from_rfc3339(until).is_some_and(|until| until <= now);
        let day = if has_ended { moment(until, now) } else { day_to_come(until, now) };
        servers.entry((handler, app, host, has_ended, day)).or_default().push(node);
    }
    let findings = servers.into_iter().map(|((handler, app, host, has_ended, day), servers)| {
        let servers = list(&servers, 5);
        let loss = match app {
            Some(app) => format!("clients that verify it refuse {app} on {servers}"),
            None => format!("{} cannot reach it from {servers}", handler.as_deref().unwrap_or_default()),
        };
        let text = match has_ended {
            true => format!("the certificate of {host} expired at {day}, so {loss}"),
            false => format!("the certificate of {host} ends on {day}. After that, {loss}"),
        };
        let kind = if app.is_some() { ProblemKind::Certificate } else { ProblemKind::HandlerCertificate };
        kind.about(host, text, format!("Renew it where {host} is served, and reload the server there."))
    });
    findings.collect()
}

/// Reports failed runs, both pending retries and dead letters. Unless `all` is set, a failure is omitted once a
/// later run has succeeded, or its handler or application is gone.
pub(crate) fn failures(status: &Status, deliveries: &Deliveries, all: bool, now: Wall) -> Vec<ProblemStatus> {
    let is_current = |DeliveryStatus { handler, scope, .. }: &DeliveryStatus| {
        let has_scope = scope == handler || super::apps(status).contains(scope.as_str());
        has_scope && status.handlers.iter().any(|it| it.name == *handler)
    };
    let is_taken_over = |it: &DeliveryStatus| has_stand_in(status, &it.handler, Some(&it.scope));
    let pending = deliveries.pending.iter().filter(|it| all || is_current(it) && !is_taken_over(it));
    let retried = pending.filter_map(|delivery| {
        let DeliveryStatus { handler, scope, attempt, time, state, last, .. } = delivery;
        // Waiting for a turn is no failure.
        let last = last.as_ref().filter(|last| last.ended_as != StopReason::Busy.as_str())?;
        let next = if *state == state::Delivery::Running {
            "runs again now".into()
        } else {
            format!("runs again at {}", moment(time, now))
        };
        let text = format!("{handler} failed{}: {}: {}", about(handler, "for", scope), last.ended_as, last.text);
        // Right after an approval, the last try is still the one that failed for lack of that approval.
        let is_ready = status.handlers.iter().any(|it| it.name == *handler && it.state == state::Handler::Ready);
        let was_unloaded = last.ended_as == StopReason::Load.as_str();
        let since = if is_ready && was_unloaded { "is ready now, and " } else { "" };
        Some(ProblemKind::FailedRun.about(handler, text, format!("It {since}{next} (try {attempt}).")))
    });
    // Each run writes the whole published set, so only the newest one for a handler and an application counts.
    let is_same = |a: &DeliveryStatus, b: &DeliveryStatus| (&a.handler, &a.scope) == (&b.handler, &b.scope);
    // But nothing makes up for a queued event.
    let is_owed = |letter: &DeliveryStatus| {
        let is_queued = status.handlers.iter().any(|it| it.name == letter.handler && it.role.queues_events);
        is_queued && letter.event != "reconcile"
    };
    let is_open = |index: usize, letter: &DeliveryStatus| {
        if is_owed(letter) {
            return is_current(letter) && !deliveries.dead[..index].iter().any(|it| is_same(it, letter) && is_owed(it));
        }
        let later = deliveries.dead[index + 1..].iter().chain(&deliveries.pending);
        is_current(letter) && !status.is_made_up_for(letter) && !later.clone().any(|it| is_same(it, letter))
    };
    let given_up = deliveries.dead.iter().enumerate().filter(|(index, letter)| all || is_open(*index, letter));
    let given_up = given_up.map(|(_, letter)| {
        let DeliveryStatus { delivery, handler, scope, attempt, time, last, .. } = letter;
        let last = last.as_ref().map_or_else(String::new, |last| match last.ended_as.as_str() {
            // The handler has asked for a retry, but none follows.
            "retry" => format!(": {}", last.text),
            outcome => format!(": {outcome}: {}", last.text),
        });
        let tries = if *attempt == 1 { "1 try".into() } else { format!("{attempt} tries") };
        let text =
            format!("{handler} gave up{} at {} after {tries}{last}", about(handler, "on", scope), moment(time, now));
        ProblemKind::FailedRun.about(
            handler,
            text,
            format!("When the cause is repaired, run `picored redeliver {delivery}`."),
        )
    });
    retried.chain(given_up).collect()
}

/// Names the application of a failure. A scope without one has the handler's name.
fn about(handler: &str, preposition: &str, scope: &str) -> String {
    if scope == handler { String::new() } else { format!(" {preposition} {scope}") }
}

/// Whether the handler fails on some nodes in `scope`, or in all its scopes, and another node has done their work.
fn has_stand_in(status: &Status, handler: &str, scope: Option<&str>) -> bool {
    let concerns =
        |name: &Option<String>, app: &str| name.as_deref() == Some(handler) && scope.is_none_or(|it| it == app);
    let failing = status.handlers.iter().filter(|it| it.name == handler).flat_map(|it| &it.failing);
    let failing: Vec<_> =
        failing.filter(|it| it.scope.is_none() || it.scope.as_deref() == scope).map(|it| &it.node).collect();
    let mut receipts = status.receipts.iter().filter(|it| concerns(&it.handler, &it.app)).peekable();
    let still_fails = status.dns.iter().any(|dns| concerns(&dns.handler, &dns.app) && dns.failure.is_some())
        || status.failed_updates.iter().any(|it| concerns(&it.handler, &it.app));
    !failing.is_empty() && !still_fails && receipts.peek().is_some() && receipts.all(|it| !failing.contains(&&it.node))
}

fn of_handler(handler: &HandlerStatus, status: &Status) -> Vec<ProblemStatus> {
    let node = &status.node;
    let HandlerStatus { name, state, held, missing, mismatches, failing, pending, .. } = handler;
    let mut found = Vec::new();
    if let Some(held) = held {
        let text = format!("a new component of {name} waits for approval: {}", held.reason);
        found.push(ProblemKind::Component.about(
            name,
            text,
            format!("See `picored handler list`, then run `{}`.", held.approval(name)),
        ));
    } else if matches!(state, state::Handler::Other(_)) {
        let remedy = "`picored check` tries it, and says more.".to_owned();
        found.push(ProblemKind::HandlerNotReady.about(name, format!("{name} cannot run on {node}: {state}"), remedy));
    } else if *state == state::Handler::Starting && *pending > 0 {
        let remedy = "This takes seconds, on an overloaded machine minutes.".to_owned();
        found.push(ProblemKind::HandlerNotReady.about(
            name,
            format!("{name} cannot run yet on {node}: its component {}", load_progress(name, status)),
            remedy,
        ));
    }
    if handler.lock.differs_from_config && held.is_none() {
        found.push(differs_from_config(handler, node));
    }
    if let Some(refusal) = handler
        .upgrade
        .as_ref()
        .filter(|it| handler.watched && it.outcome == "refused" && *state == state::Handler::Ready)
    {
        let text = format!(
            "the file of {name} has changed and does not load, so the earlier version runs: {}",
            refusal.reason
        );
        found.push(ProblemKind::Component.about(name, text, "Correct the file before the daemon restarts."));
    }
    let is_fault = |warning: &String| {
        status
            .faults
            .iter()
            .any(|it| it.node == *node && (it.text.starts_with(name.as_str()) || it.text.contains(warning)))
    };
    if let Some((last, warning)) = handler.last.as_ref().and_then(|last| Some((last, last.warning.as_ref()?)))
        && !is_fault(warning)
    {
        found.push(ProblemKind::HandlerWarning.about(
            name,
            format!("the last run of {name} ({}) has a warning: {warning}", last.event),
            "",
        ));
    }
    if !missing.is_empty() {
        let text = format!("{name} asks for {} that it is not granted", super::plural(missing.len(), "right"));
        found.push(ProblemKind::Grants.about(name, text, "`picored handler list` shows the lines that grant them."));
    }
    let is_explained =
        |it: &MismatchStatus| rollouts::outsiders(status).any(|(handler, node, _)| (handler, node) == (name, &it.node));
    found.extend(mismatches.iter().filter(|it| !is_explained(it)).map(|it| mismatch(name, it)));
    found.extend(stand_ins(name, failing.iter().filter(|it| !has_stand_in(status, name, it.scope.as_deref()))));
    found
}

/// The state of the component of a handler that is not loaded yet, as the rest of a sentence.
pub(crate) fn load_progress(handler: &str, status: &Status) -> String {
    match &status.compiling {
        Some(other) if other != handler => format!("waits for the compilation of {other}"),
        _ => "is being compiled".into(),
    }
}

fn differs_from_config(HandlerStatus { name, source, pinned, lock, .. }: &HandlerStatus, node: &str) -> ProblemStatus {
    let origin = pinned.as_ref().and_then(|pinned| pinned.reference.as_deref()).filter(|origin| origin != source);
    let origin = origin.unwrap_or("an earlier component");
    let text = format!("{name} runs {origin} on {node}, but the config names {source}");
    let remedy = match lock.rolled_back {
        Some(_) => "A newer component was rolled back. Name a version that works in the config.",
        None => "`picored handler sync` installs what the config names. To keep what runs, name that in the config.",
    };
    ProblemKind::Component.about(name, text, remedy)
}

/// Reports, by application, the nodes where a handler fails, so that other nodes run it instead.
pub(crate) fn stand_ins<'a>(handler: &str, failing: impl Iterator<Item = &'a FailingStatus>) -> Vec<ProblemStatus> {
    let mut nodes: BTreeMap<Option<&str>, Vec<&str>> = BTreeMap::new();
    for FailingStatus { node, scope } in failing {
        nodes.entry(scope.as_deref()).or_default().push(node);
    }
    let finding = |(scope, nodes): (Option<&str>, Vec<&str>)| {
        let (scope, nodes) = (scope.map_or_else(String::new, |scope| about(handler, "for", scope)), nodes.join(", "));
        let text = format!("the handler {handler} fails or is too slow{scope} on {nodes}");
        ProblemKind::FailedRun.about(handler, text, format!("The log of {nodes} says why."))
    };
    nodes.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use picored_core::types::status::FaultStatus;
    use picored_core::types::stored_delivery::LastEnd;

    use super::super::tests::{noon, site as with_dead_server};
    use super::*;

    /// The text and remedy of each problem.
    fn of(status: &Status, deliveries: &Deliveries, now: Wall) -> Vec<(String, String)> {
        super::of(status, deliveries, now).into_iter().map(|it| (it.text, it.remedy)).collect()
    }

    /// A site with no dead members.
    fn site() -> Status {
        let handlers = vec![HandlerStatus { name: "dns".into(), state: "ready".into(), ..HandlerStatus::default() }];
        Status { known_size: 3, handlers, ..with_dead_server() }
    }

    #[test]
    fn failure_of_a_removed_handler_or_application_is_omitted() {
        let dead = Deliveries { pending: Vec::new(), dead: vec![delivery("dead", "2026-01-31T11:51:00.000Z")] };
        assert_eq!(of(&site(), &dead, noon()).len(), 1);
        assert_eq!(of(&Status { handlers: Vec::new(), ..site() }, &dead, noon()), []);
        let mut status = site();
        status.members.iter_mut().for_each(|member| member.apps.clear());
        assert_eq!(of(&status, &dead, noon()), []);
    }

    #[test]
    fn later_run_does_not_make_up_for_a_queued_event() {
        let letter = DeliveryStatus { event: "app-down".into(), ..delivery("permanent", "2026-01-31T11:51:00.000Z") };
        let (dead, mut status) = (Deliveries { pending: Vec::new(), dead: vec![letter; 2] }, site());
        status.handlers[0].succeeded.insert("www".into(), "2026-01-31T11:59:00.000Z".into());
        assert_eq!(of(&status, &dead, noon()), []);
        status.handlers[0].role.queues_events = true;
        assert_eq!(of(&status, &dead, noon()).len(), 1);
    }

    #[test]
    fn failed_manual_run_of_a_notifier_is_no_lasting_problem() {
        let letter = delivery("permanent", "2026-01-31T11:51:00.000Z");
        let manual = DeliveryStatus { event_id: "manual/web1/1".into(), ..letter.clone() };
        let dead = |letter: &DeliveryStatus| Deliveries { pending: Vec::new(), dead: vec![letter.clone()] };
        let mut status = site();
        assert_eq!(of(&status, &dead(&manual), noon()).len(), 1);

        status.handlers[0].notifier = true;
        assert_eq!(of(&status, &dead(&manual), noon()), []);
        assert_eq!(of(&status, &dead(&letter), noon()).len(), 1);
    }

    #[test]
    fn failure_is_omitted_while_another_server_does_the_work() {
        let retried = Deliveries { pending: vec![delivery("waiting", "2026-01-31T12:00:30.000Z")], dead: Vec::new() };
        let mut status = site();
        status.handlers[0].failing = vec![FailingStatus { node: "web1".into(), scope: Some("www".into()) }];
        assert_eq!(of(&status, &retried, noon()), [], "web4 has written the record");
        status.dns[0].failure = Some(Default::default());
        assert_eq!(of(&status, &retried, noon()).len(), 2);
    }

    #[test]
    fn shortened_warning_is_completed_or_points_to_its_server() {
        let texts = [("web1", "a long remedy"), ("web2", "a l…edy"), ("web4", "an…one")];
        let faults = texts.map(|(node, text)| FaultStatus { node: node.into(), is_warning: true, text: text.into() });
        let found = of(&Status { faults: faults.into(), ..site() }, &Deliveries::default(), noon());
        assert_eq!(
            found[0],
            ("a file or action needs attention on web1 and web2: a long remedy".into(), String::new())
        );
        assert_eq!(found[1].1, "`picored status` on web4 has the whole text.");
    }

    #[test]
    fn zone_warning_and_absent_handler_are_listed() {
        let mut status = site();
        status.dns[0].warning = Some("the serial does not move".into());
        status.absent_handlers = vec![AbsentHandler { name: Some("chat".into()), nodes: vec!["web2".into()] }];
        let found: Vec<_> = of(&status, &Deliveries::default(), noon()).into_iter().map(|(text, _)| text).collect();
        let absent = "web1 lacks the handler chat, which web2 has, so web1 cannot take over its work";
        assert_eq!(found, ["dns warns about www.example.org: the serial does not move", absent]);
    }

    #[test]
    fn warning_of_a_handler_without_records_is_listed() {
        let (app, handler, warning) = ("www".into(), Some("floating".into()), Some("set `servers`".into()));
        let warning = UpdateWarning { app, handler, warning, unusable: vec!["web2".into()] };
        let update_warnings = vec![warning.clone(), UpdateWarning { unusable: Vec::new(), ..warning }];
        let expected = [
            ("floating cannot use web2 for www", "floating says: set `servers`"),
            ("floating warns about www: set `servers`", ""),
        ];
        let found = of(&Status { update_warnings, ..site() }, &Deliveries::default(), noon());
        assert_eq!(found, expected.map(|(text, remedy)| (text.to_owned(), remedy.to_owned())));
    }

    fn delivery(state: &str, time: &str) -> DeliveryStatus {
        DeliveryStatus {
            delivery: "dns/3".into(),
            handler: "dns".into(),
            scope: "www".into(),
            event: "app-down".into(),
            event_id: "e".into(),
            member: None,
            state: state.into(),
            attempt: 4,
            time: time.into(),
            last: Some(LastEnd { ended_as: "retry".into(), text: "connection refused".into() }),
        }
    }

    #[test]
    fn a_failed_run_says_when_it_is_tried_again() {
        let pending = vec![delivery("waiting", "2026-01-31T12:00:30.000Z")];
        let found = of(&site(), &Deliveries { pending, dead: Vec::new() }, noon());
        let text = "dns failed for www: retry: connection refused";
        assert_eq!(found, [(text.into(), "It runs again at 12:00:30 UTC (try 4).".into())]);
    }

    #[test]
    fn a_failure_to_load_says_if_the_handler_is_ready_by_now() {
        let last = Some(LastEnd { ended_as: "load".into(), text: "it waits for approval".into() });
        let pending = vec![DeliveryStatus { last, ..delivery("waiting", "2026-01-31T12:00:30.000Z") }];
        let deliveries = Deliveries { pending, dead: Vec::new() };
        let mut status = site();

        status.handlers[0].state = state::Handler::Starting;
        assert_eq!(failures(&status, &deliveries, false, noon())[0].remedy, "It runs again at 12:00:30 UTC (try 4).");

        status.handlers[0].state = state::Handler::Ready;
        let found = failures(&status, &deliveries, false, noon());
        assert_eq!(found[0].remedy, "It is ready now, and runs again at 12:00:30 UTC (try 4).");
    }

    #[test]
    fn dead_letter_is_omitted_once_a_later_run_wrote_the_record() {
        let dead = |time: &str| Deliveries { pending: Vec::new(), dead: vec![delivery("dead", time)] };
        let (before, after) = (dead("2026-01-31T11:49:00.000Z"), dead("2026-01-31T11:51:00.000Z"));
        assert_eq!(of(&site(), &before, noon()), []);
        assert_eq!(failures(&site(), &before, true, noon()).len(), 1, "all were wanted");
        let text = "dns gave up on www at 11:51:00 UTC (9 min ago) after 4 tries: connection refused";
        let remedy = "When the cause is repaired, run `picored redeliver dns/3`.";
        assert_eq!(of(&site(), &after, noon()), [(text.into(), remedy.into())]);
        let mut unchanged = site();
        unchanged.handlers[0].succeeded.insert("www".into(), "2026-01-31T11:52:00.000Z".into());
        assert_eq!(of(&unchanged, &after, noon()), [], "a success without a new receipt counts too");
        let retried = Deliveries { pending: vec![delivery("waiting", "2026-01-31T12:00:30.000Z")], ..after };
        assert!(of(&site(), &retried, noon())[0].0.starts_with("dns failed for www"), "the next run is under way");
        assert_eq!(of(&site(), &retried, noon()).len(), 1);
    }

    #[test]
    fn expiring_certificate_is_reported_with_date_and_impact() {
        let (host, until) = ("www.example.org".to_owned(), "2026-02-09T00:00:00.000Z".to_owned());
        let of_app = CertificateStatus { node: "web1".into(), app: Some("www".into()), handler: None, host, until };
        let of_other = CertificateStatus { node: "web2".into(), ..of_app.clone() };
        let of_handler = CertificateStatus { app: None, handler: Some("dns".into()), ..of_app.clone() };
        let status = Status { certificates: vec![of_app, of_other, of_handler], ..site() };
        let found = of(&status, &Deliveries::default(), noon());
        let texts: Vec<_> = found.iter().map(|(text, _)| text.as_str()).collect();
        assert_eq!(
            texts,
            [
                "the certificate of www.example.org ends on 2026-02-09 (in 8 days). After that, clients that verify it refuse www on web1 and web2",
                "the certificate of www.example.org ends on 2026-02-09 (in 8 days). After that, dns cannot reach it from web1",
            ]
        );
        assert_eq!(found[0].1, "Renew it where www.example.org is served, and reload the server there.");
    }

    #[test]
    fn a_handler_that_cannot_run_or_lacks_rights_has_a_remedy() {
        let missing = picored_core::types::status::MissingAsk { ask: "http GET {api}".into(), remedy: String::new() };
        let handler = HandlerStatus {
            name: "dns".into(),
            state: "there is no such file".into(),
            missing: vec![missing],
            mismatches: vec![MismatchStatus {
                node: "web2".into(),
                differs: "config".into(),
                keys: vec!["ttl".into()],
                has_failed: false,
            }],
            failing: ["web3", "web4"].map(|node| FailingStatus { node: node.into(), scope: Some("www".into()) }).into(),
            ..HandlerStatus::default()
        };
        let found = of_handler(&handler, &site());
        let texts: Vec<_> = found.iter().map(|it| it.text.as_str()).collect();
        assert_eq!(
            texts,
            [
                "dns cannot run on web1: there is no such file",
                "dns asks for 1 right that it is not granted",
                "web2 does not run dns: its config differs from that of most servers, in `ttl`",
                "the handler dns fails or is too slow for www on web3, web4",
            ]
        );
        assert!(found.iter().all(|it| !it.remedy.is_empty()));
    }
}
