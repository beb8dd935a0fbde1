//! Describes the site as one node sees it: for each application, which servers are in DNS, which are not and why, and
//! which node wrote the record. Used for the first part of `picored status`, for `picored why` and for the status page.

pub(crate) mod attention;
pub(crate) mod compact;
pub(crate) mod deploys;
mod drill;
mod key_rotation;
pub(crate) mod names;
pub(crate) mod order;
pub(crate) mod rollouts;
pub(crate) mod selection;
mod shared_address;
pub(crate) mod standing;
pub(crate) mod turns;
pub(crate) mod verdict;
pub(crate) mod when;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use picored_core::types::status::{
    DeployStatus, HandlerStatus, MemberStatus, ProblemKind, ProblemStatus, Protection, ProtectionStatus, ReceiptStatus,
    Status, TurnStatus, TurnWork, state,
};
use picored_core::types::time::Wall;
use serde::Serialize;

use self::standing::{Standing, receipts};
use self::verdict::{Section, Verdict};
use self::when::moment;
use crate::admin::Deliveries;
use crate::terminal::{Style, Table, Text, View};

/// Up to this many servers are listed individually. With more, only those with a problem are listed.
const FEW: usize = 5;

/// All applications that any member has, by name.
pub(crate) fn apps(status: &Status) -> BTreeSet<&str> {
    status.members.iter().flat_map(|member| &member.apps).map(|app| app.name.as_str()).collect()
}

/// The state of `app` on each server that has it.
fn standings(status: &Status, app: &str) -> Vec<Standing> {
    let having = status.members.iter().flat_map(|member| member.apps.iter().map(move |it| (member, it)));
    having.filter(|(_, it)| it.name == app).map(|(member, app)| Standing::of(member, Some(app), status)).collect()
}

/// Whether any node has a DNS handler.
fn has_dns(status: &Status) -> bool {
    !status.dns.is_empty() || status.receipts.iter().any(|receipt| receipt.record.is_some())
}

/// The state of one application, in words.
#[derive(Debug, Serialize)]
pub(crate) struct Application {
    name: String,
    /// How many of its servers are in DNS.
    heading: String,
    servers: Vec<Server>,
    /// Which node has confirmed the DNS record, and what else the record contains.
    notes: Vec<String>,
    /// This node's last drill.
    #[serde(skip_serializing_if = "Option::is_none")]
    drill: Option<String>,
}

/// An application on one server, in words.
#[derive(Debug, Serialize)]
struct Server {
    #[serde(flatten)]
    standing: Standing,
    place: &'static str,
    /// Its health and its place.
    label: String,
    is_healthy: bool,
    is_well: bool,
    /// Whether an operator has taken it out, and no turn has failed there.
    is_planned: bool,
    /// Since when, and why.
    words: Option<String>,
    /// The two parts of these words.
    since_words: Option<String>,
    why: Option<String>,
}

impl Application {
    fn of(status: &Status, app: &str, now: Wall) -> Self {
        let (standings, receipts) = (standings(status, app), receipts(status, app));
        let has_notes = |it: &ReceiptStatus| {
            status.dns.iter().any(|dns| dns.app == app && dns.handler == it.handler && names::differ(dns))
        };
        let written = receipts
            .iter()
            .filter(|it| !has_notes(it))
            .map(|receipt| written(status, receipt, receipts.len() > 1, now));
        let written = written.chain(names::notes(status, app, now));
        let foreign = status.foreign.iter().filter(|foreign| foreign.app == app).map(ToString::to_string);
        let unseen =
            unseen(status, app).iter().map(|name| format!("{name} has not been seen since {} started", status.node));
        Self {
            name: app.to_owned(),
            drill: drill::line(status, app, now),
            heading: heading(status, app, &standings, &receipts),
            notes: unseen.chain(selection::notes(status, app)).chain(written).chain(foreign).collect(),
            servers: standings.into_iter().map(|standing| Server::of(standing, status, now)).collect(),
        }
    }
}

impl Server {
    fn of(standing: Standing, status: &Status, now: Wall) -> Self {
        let turn = status.turns.iter().find(|turn| turn.node == standing.member);
        let is_rebooting = turn.is_some_and(|it| it.work == TurnWork::Reboot && it.phase.is_maintenance());
        Self {
            place: standing.place(),
            label: standing.label(),
            is_healthy: standing.is_healthy(),
            is_well: standing.is_well(),
            is_planned: (standing.is_planned() || is_rebooting) && turn.is_none_or(|it| it.failure.is_none()),
            words: standing.words(now),
            since_words: standing.since.as_ref().map(|since| moment(since, now)),
            why: standing.why(),
            standing,
        }
    }
}

/// Everything that the status page shows about a site.
#[derive(Debug, Serialize)]
pub(crate) struct Site<'a> {
    cluster: &'a str,
    node: &'a str,
    quorum: bool,
    /// Which node leads, with which others, and since when.
    leader: Option<String>,
    /// Why this node changes nothing.
    cut_off: Option<String>,
    /// The level of the worst problem.
    level: Verdict,
    /// The first line of `picored status`, after the level.
    verdict: String,
    /// Why DNS does not follow the servers' health, including `cut_off`.
    alarms: Vec<String>,
    apps: Vec<Application>,
    /// What is wrong, and what to do.
    attention: Vec<(String, String)>,
    notes: Vec<(String, String)>,
    members: Vec<&'a MemberStatus>,
    handlers: &'a [HandlerStatus],
    deploys: &'a [DeployStatus],
    turns: &'a [TurnStatus],
    protection: &'a [ProtectionStatus],
}

impl<'a> Site<'a> {
    /// As the node sees it at the time `now`.
    pub(crate) fn of(status: &'a Status, now: Wall) -> Self {
        let problems = verdict::problems(status, &Deliveries::of(status), now);
        let words = |problem: &ProblemStatus| (problem.text.clone(), problem.remedy.clone());
        Self {
            level: Verdict::of(&problems),
            verdict: verdict::worst(&problems).map_or_else(|| verdict::all_well(status), |it| it.text.clone()),
            alarms: Section::Alarms.select(&problems).map(|problem| problem.text.clone()).collect(),
            cluster: &status.cluster,
            node: &status.node,
            quorum: status.quorum,
            leader: status.leader.as_ref().map(|it| format!("{it}, since {}", moment(&it.since, now))),
            cut_off: cut_off(status),
            apps: apps(status).into_iter().map(|app| Application::of(status, app, now)).collect(),
            attention: Section::Attention.select(&problems).map(words).collect(),
            notes: Section::Notes.select(&problems).map(words).collect(),
            members: order::problems_first(&status.members, order::has_problem),
            handlers: &status.handlers,
            deploys: &status.deploys,
            turns: &status.turns,
            protection: &status.protection,
        }
    }
}

/// Describes one application. With `all`, every server gets a line, however many there are.
pub(crate) fn view(status: &Status, app: &str, all: bool, now: Wall) -> View {
    describe(status, Application::of(status, app, now), all, |servers| table(servers, now).into())
}

fn describe(status: &Status, application: Application, all: bool, rows: impl Fn(&[(&str, &Standing)]) -> View) -> View {
    let Application { name: app, heading, servers, notes, drill } = application;
    let mut view = View::default();
    view.heading(heading);
    let all = all || servers.len() <= FEW || servers.iter().any(|it| it.standing.is_replica());
    let shown = servers.iter().filter(|it| all || !it.is_well);
    let shown: Vec<_> = shown.map(|it| (it.standing.member.as_str(), &it.standing)).collect();
    view.append(rows(&shown));
    match (servers.len() - shown.len(), shown.len()) {
        (0, _) => {}
        (others, 0) => view.statement(format!("all {others} are healthy")),
        (others, _) => view.statement(format!("{others} others are healthy")),
    }
    notes.iter().for_each(|note| view.statement(note));
    status.protection.iter().filter(|it| it.app == app).for_each(|it| view.statement(protection(it)));
    drill.iter().for_each(|line| view.statement(line));
    view
}

/// Whether DNS would follow the next failure, with the answer before the colon in colour.
fn protection(ProtectionStatus { state, text, .. }: &ProtectionStatus) -> Text {
    let (answer, reason) = text.split_at(text.find(':').unwrap_or(text.len()));
    let style = match state {
        Protection::Protected => Style::Green,
        Protection::Unprotected => Style::Red,
        _ => Style::Yellow,
    };
    style.of(answer) + reason
}

/// A server's state, in its colour.
pub(crate) fn member_state(member: &MemberStatus) -> Text {
    let style = match member.state {
        state::Member::Alive => Style::Green,
        state::Member::Down => Style::Red,
        _ if member.is_gone() => Style::Dim,
        _ => Style::Yellow,
    };
    style.of(member.shown_state())
}

/// A handler's state, in its colour.
pub(crate) fn handler_state(handler: &HandlerStatus) -> Text {
    match &handler.state {
        state::Handler::Starting => Style::Yellow.of("starting"),
        state::Handler::Ready => Style::Green.of(handler.state.as_str()),
        other => Style::Red.of(other.as_str()),
    }
}

/// How a run has ended, in its colour.
pub(crate) fn outcome(outcome: &str) -> Text {
    if outcome == "done" { Style::Green } else { Style::Red }.of(outcome)
}

/// The servers that had `app` before the node started, and that it has not seen since.
fn unseen<'a>(status: &'a Status, app: &str) -> &'a [String] {
    status.unseen_by_app.get(app).map_or(&[], Vec::as_slice)
}

fn heading(status: &Status, app: &str, servers: &[Standing], receipts: &[&ReceiptStatus]) -> String {
    let confirmed = receipts.iter().filter_map(|it| Some(it.record.as_ref()?.trim_end_matches('.')));
    let maintained = status.dns.iter().filter(|dns| dns.app == app).flat_map(|dns| &dns.records);
    let mut records: Vec<_> = confirmed.chain(maintained.map(String::as_str)).collect();
    records.sort_by_key(|record| record.to_ascii_lowercase());
    records.dedup_by(|a, b| a.eq_ignore_ascii_case(b));
    let total = plural(servers.iter().filter(|it| it.counts()).count() + unseen(status, app).len(), "server");
    let healthy = servers.iter().filter(|it| it.serves()).count();
    let contents = status.contents(app);
    let published = servers.iter().filter(|it| it.published == Some(true) && !it.is_partly_published).count()
        + unseen(status, app).iter().filter(|name| contents.iter().any(|it| it.published.contains(name))).count();
    let partly = match servers.iter().filter(|it| it.is_partly_published).count() {
        0 => String::new(),
        count => format!(", {count} partly"),
    };
    let (none, names) = (if healthy == 0 { "; NONE is healthy" } else { "" }, records.join(", "));
    let standby = match servers.iter().filter(|it| it.is_on_standby()).count() {
        0 => String::new(),
        count => format!(", {count} on standby"),
    };
    match (&contents[..], &records[..]) {
        (_, []) => format!("{app}: {healthy} of {total} up{standby}"),
        ([], _) => format!("{app} ({names}): {healthy} of {total} up; no handler has confirmed the record"),
        _ if names::is_content_unknown(status, app) => {
            format!("{app} ({names}): {healthy} of {total} up; the record is unknown, because an update has failed")
        }
        _ => format!("{app} ({names}): {published} of {total} in DNS{partly}{standby}{none}"),
    }
}

/// `1 server`, `3 servers`
pub(crate) fn plural(count: usize, what: &str) -> String {
    if count == 1 { format!("1 {what}") } else { format!("{count} {what}s") }
}

/// One row for each entry, starting with its name.
pub(crate) fn table(standings: &[(&str, &Standing)], now: Wall) -> Table {
    Table::indented().rows(standings.iter().map(|(name, it)| {
        [name.into(), it.style().of(it.place()), it.publish.join(" ").into(), it.words(now).unwrap_or_default().into()]
    }))
}

fn written(
    status: &Status,
    ReceiptStatus { handler, app, node, time, revision, .. }: &ReceiptStatus,
    is_one_of_many: bool,
    now: Wall,
) -> String {
    let handler = handler.as_ref().filter(|_| is_one_of_many).map_or_else(String::new, |name| format!("{name}: "));
    match revision.as_str() {
        "" => format!("{handler}{node} started to write the record at {} and has not finished", moment(time, now)),
        _ if standing::is_split(status, app) => format!("{handler}as {node} found or left it at {}", moment(time, now)),
        // A new leader's run has a receipt too if it only reads, which it can do with a token that no longer writes.
        _ => format!("{handler}confirmed by {node} at {}", moment(time, now)),
    }
}

/// The number of members that this node sees.
fn seen(status: &Status) -> usize {
    let is_seen = |member: &&MemberStatus| matches!(member.state, state::Member::Alive | state::Member::Degraded);
    status.members.iter().filter(is_seen).count()
}

/// Whether a node lacks a majority as it does after every restart. A monitor must not page for that, and nobody should forget
/// servers that are about to answer.
fn is_starting(status: &Status) -> bool {
    status.just_started && !status.quorum
}

/// Whether a node lacks only a leader, as it does for a moment when the last one restarts.
fn is_electing(status: &Status) -> bool {
    status.changing_leader && seen(status) * 2 > status.known_size
}

/// Why a node without a majority changes nothing, and what to do; none if it sees a majority.
pub(crate) fn cut_off(status: &Status) -> Option<String> {
    if is_starting(status) {
        return Some(format!("{} has just started, and changes nothing until it has found a majority.", status.node));
    }
    if is_electing(status) {
        return Some(format!("{} changes nothing until the servers have elected their next leader.", status.node));
    }

    let why = |name: &String| match status.members.iter().find(|member| member.name == *name) {
        Some(member) if member.state == state::Member::Left => format!("{name} (stopped)"),
        Some(member) => format!("{name} ({})", member.state),
        None => format!("{name} (not seen since the start)"),
    };
    let missing: Vec<_> = status.missing_votes.iter().map(why).collect();
    let text = no_majority(status)?;
    Some(if missing.is_empty() { text } else { format!("{text} Missing votes: {}.", missing.join(", ")) })
}

/// The members that count for the majority although they are down or stopped.
fn absent(status: &Status) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(|it| {
        it.state == state::Member::Down || it.state == state::Member::Left && status.missing_votes.contains(&it.name)
    })
}

/// Without this assurance, people do not dare to run `picored forget` during a power cut.
const REJOIN: &str = "A forgotten server joins again by itself when it starts.";
const WAITS_BRIEFLY: &str =
    "changes nothing yet. It waits briefly for the other server, and then acts alone if its witness answers.";

fn no_majority(status: &Status) -> Option<String> {
    let Status { node, known_size: size, members, unseen, .. } = status;
    let seen = seen(status);
    let counts = format!("{node} sees {seen} of {}", plural(*size, "server"));
    let may_act_alone = *size == 2 && status.witness.as_ref().is_some_and(|it| it.state != state::Health::Down);

    match status.state {
        _ if status.quorum => None,
        // A first server has no seeds, and listens for a moment before it starts a cluster.
        state::Node::Joining
            if unseen.is_empty() && !status.problems.iter().any(|problem| problem.kind == ProblemKind::Seed) =>
        {
            let advice = gossip_advice(status).unwrap_or_default();
            Some(format!("{counts}; it is starting, and changes nothing while it looks for other servers.{advice}"))
        }
        state::Node::Joining if unseen.is_empty() && *size == 2 => Some(format!(
            "{counts}; changes nothing until one of its seeds answers. To go on alone after the other server was stopped, \
             empty `seeds`, remove `expect` and run `picored reload`."
        )),
        state::Node::Joining if unseen.is_empty() => {
            Some(format!("{counts}; changes nothing until one of its seeds answers."))
        }
        state::Node::Joining if may_act_alone => Some(format!("{counts}; {WAITS_BRIEFLY}")),
        state::Node::Joining => Some(format!(
            "{counts}; changes nothing until it finds another one. If you know that the others are switched off, run {}. \
             {REJOIN}",
            forget(status)
        )),
        _ if members.len() == 1 && unseen.is_empty() => Some(format!(
            "{counts}; changes nothing until most of them have joined. Set up the next server: `picored init` printed the \
             lines to type there."
        )),
        _ if seen * 2 > *size => {
            let wait = format!("{counts}; changes nothing until they have elected a leader.");
            let is_down = absent(status).next().is_some() || !unseen.is_empty();
            let remedy = || format!(" If the dead ones are switched off, run {}. {REJOIN}", forget(status));
            Some(wait + &is_down.then(remedy).unwrap_or_default())
        }
        _ if absent(status).next().is_some() && absent(status).all(|member| member.state == state::Member::Left) => {
            Some(format!(
                "{counts}; changes nothing. Start the stopped servers. If they stay off for now, run {}. {REJOIN}",
                forget(status)
            ))
        }
        _ if may_act_alone => Some(format!("{counts}; {WAITS_BRIEFLY}")),
        _ if *size == 2 && status.witness.is_some() => Some(format!(
            "{counts}; changes nothing while its witness does not answer. Check the network of this server. If the other \
             server is switched off, run {}. {REJOIN}",
            forget(status)
        )),
        _ if *size == 2 => Some(format!(
            "{counts}; changes nothing. If the other server is switched off, run {}. {REJOIN} To let one of two \
             act alone, set `witness` in [cluster].",
            forget(status)
        )),
        _ => Some(format!(
            "{counts}, so it cannot change DNS. Its view may be out of date. Check the network of this server. If you \
             know that the others are switched off, it is safe to run {}. {REJOIN} Do not run it otherwise: servers that \
             run behind a broken link would write DNS too.",
            forget(status)
        )),
    }
}

/// Advice for a starting node that has learned of other members, but gets no answer from them. That lasts for good if it sends
/// from another address than it advertises, and their firewalls admit only the advertised one.
fn gossip_advice(status: &Status) -> Option<String> {
    status.members.iter().find(|member| matches!(member.state, state::Member::Suspect | state::Member::Down))?;
    let own = status.members.iter().find(|member| member.name == status.node)?;
    let address: SocketAddr = own.address.parse().ok()?;

    Some(format!(
        " If they run, check that their firewalls open port {} to this server, for UDP and TCP. If it has several addresses, \
         set `bind = \"{address}\"` and restart picored.",
        address.port()
    ))
}

/// Whether the config has a witness that decides nothing, because only two servers need one.
pub(crate) fn is_witness_unused(status: &Status) -> bool {
    status.witness.is_some() && status.known_size > 2
}

/// The command that removes the dead members.
fn forget(status: &Status) -> String {
    let dead: Vec<_> = absent(status).map(|it| &it.name).chain(&status.unseen).map(String::as_str).collect();
    if dead.is_empty() {
        // Only the config says that there are more.
        "`picored reload` with a lower `expect` and without their addresses in `seeds`".into()
    } else {
        format!("`picored forget {}`", dead.join(" "))
    }
}

#[cfg(test)]
pub(crate) mod tests;
