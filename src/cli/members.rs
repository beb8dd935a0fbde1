//! `picored members`: the members of the cluster, as one node sees them.

use std::collections::BTreeSet;
use std::process::ExitCode;

use picored_core::types::name::TagKey;
use picored_core::types::status::{AppStatus, MemberStatus, Status, state};
use picored_core::types::tag::{self, Tags};
use picored_core::types::time::Wall;

use super::common::client::Daemon;
use super::common::output;
use crate::admin::client;
use crate::daemon::driver::wall;
use crate::diagnostics::explain::when::with_clock_times;
use crate::diagnostics::explain::{self, order};
use crate::terminal::{Style, Table, Text, View};

/// List the servers of the cluster
///
/// STATE is `alive`, `degraded` (answers only over TCP), `suspect` (has just stopped answering), `down`, `stopped`,
/// `left` or `forgotten`. APPS are the applications of a running server, each with its health and its addresses. If there
/// are more than 20 servers, those with a problem come first.
///
/// While the servers run different releases, RELEASE shows them. While the cluster key is being rotated, KEYS shows the
/// fingerprints of each server's keys; a server sends with its first key. TAGS appears if a server has tags, and the
/// tags of an application follow it in brackets.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored members\n  picored members --tag zone=fra\n  \
                        picored members --json | jq -r '.[] | select(.state == \"alive\") | .name'")]
pub(super) struct Args {
    /// Also show why servers are suspected or down, and each server's generation, which grows when it joins again
    #[arg(long, short)]
    verbose: bool,
    /// List only servers that have this tag, themselves or on an application; if repeated, all must match
    #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = parse_tag)]
    tags: Vec<(TagKey, tag::Text)>,
    #[command(flatten)]
    daemon: Daemon,
}

fn parse_tag(tag: &str) -> Result<(TagKey, tag::Text), String> {
    let (key, text) = tag.split_once('=').ok_or("write a tag as KEY=VALUE, such as zone=fra")?;
    Ok((TagKey::new(key).map_err(|error| error.to_string())?, tag::Text::new(text).map_err(|error| error.to_string())?))
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.daemon.json {
        let members = args.daemon.ask(async |socket| client::members(&socket).await)?;
        output::print_json(&with_tags(&members, &args.tags))?;
    } else {
        let status = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
        output::show(&view(&status, &args.tags, args.verbose, wall()))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The members that have all `wanted` tags, each on the member itself or on one of its applications.
fn with_tags(members: &[MemberStatus], wanted: &[(TagKey, tag::Text)]) -> Vec<MemberStatus> {
    let has = |member: &MemberStatus, (key, text): &(TagKey, tag::Text)| {
        member.apps.iter().map(|app| &app.tags).chain([&member.tags]).any(|tags| tags.get(key) == Some(text))
    };
    members.iter().filter(|member| wanted.iter().all(|tag| has(member, tag))).cloned().collect()
}

pub(super) fn view(status: &Status, tags: &[(TagKey, tag::Text)], is_verbose: bool, now: Wall) -> View {
    let members = with_tags(&status.members, tags);
    let mut view = View::from(table(&members, is_verbose));
    view.gap();
    for member in members.iter().filter(|_| is_verbose) {
        if let Some(evidence) = &member.evidence {
            view.item(format!("{} {}: ", member.name, member.state), with_clock_times(&evidence.to_string(), now));
        }
    }
    if let Some(cut_off) = explain::cut_off(status) {
        view.gap();
        view.paragraph(Style::Red.of(cut_off));
    }
    view
}

fn table(members: &[MemberStatus], is_verbose: bool) -> Table {
    let releases: BTreeSet<_> =
        members.iter().filter(|member| is_there(member)).filter_map(|it| it.release.as_ref()).collect();
    let has_tags = members.iter().any(|member| !member.tags.is_empty());
    let keys = members.iter().filter(|member| member.state != state::Member::Left).flat_map(|member| &member.keys);
    let is_rotating = keys.collect::<BTreeSet<_>>().len() > 1;
    let header = ["NAME", "ADDRESS", "STATE", "RELEASE", "KEYS", "GENERATION", "APPS", "TAGS"];
    let is_shown = [true, true, true, releases.len() > 1, is_rotating, is_verbose, true, has_tags];
    let rows = order::problems_first(members, order::has_problem).into_iter().map(|member| {
        // The application states of a member that is gone are outdated.
        let apps = member.apps.iter().filter(|_| is_there(member)).map(app).reduce(|all, app| all + ", " + app);
        let MemberStatus { name, address, release, keys, generation, .. } = member.clone();
        let cells = [
            name.into(),
            address.into(),
            explain::member_state(member),
            release.unwrap_or_default().into(),
            keys.join(",").into(),
            generation.to_string().into(),
            apps.unwrap_or_default(),
            tags(&member.tags).into(),
        ];
        select(cells, is_shown)
    });
    Table::with_header(select(header, is_shown)).rows(rows)
}

fn select<T, const N: usize>(cells: [T; N], is_shown: [bool; N]) -> impl Iterator<Item = T> {
    cells.into_iter().zip(is_shown).filter_map(|(cell, is_shown)| is_shown.then_some(cell))
}

fn tags(tags: &Tags) -> String {
    tags.iter().map(|(key, text)| format!("{key}={text}")).collect::<Vec<_>>().join(",")
}

fn is_there(member: &MemberStatus) -> bool {
    !matches!(member.state, state::Member::Down | state::Member::Left)
}

fn app(app: &AppStatus) -> Text {
    let publish: Vec<_> = app.publish.iter().map(ToString::to_string).collect();
    let style = match app.state {
        state::Health::Up => Style::Green,
        state::Health::Down => Style::Red,
        _ => Style::Yellow,
    };
    let observed = if app.observed_down { Text::from(", ") + Style::Red.of("observed-down") } else { Text::default() };
    let tags = if app.tags.is_empty() { String::new() } else { format!(" [{}]", tags(&app.tags)) };
    Text::from(&app.name) + " " + style.of(app.state.as_str()) + observed + format!(" ({}){tags}", publish.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(members: &[MemberStatus]) -> String {
        View::from(super::table(members, false)).to_string()
    }

    #[test]
    fn tags_are_shown_and_select_servers() {
        let list = |tags: &[&str]| tags.iter().map(|tag| parse_tag(tag).unwrap()).collect::<Vec<_>>();
        let member = |name: &str, own: &[&str], of_app: &[&str]| MemberStatus {
            name: name.into(),
            tags: list(own).into_iter().collect(),
            apps: vec![AppStatus { tags: list(of_app).into_iter().collect(), ..AppStatus::default() }],
            ..MemberStatus::default()
        };
        let members = [member("web1", &["zone=fra", "key=YQ=="], &["weight=5"]), member("web2", &["zone=ams"], &[])];
        let names = |tags: &[&str]| with_tags(&members, &list(tags)).into_iter().map(|it| it.name).collect::<Vec<_>>();
        assert_eq!(names(&[]), ["web1", "web2"]);
        assert_eq!(names(&["zone=ams"]), ["web2"]);
        assert_eq!(names(&["key=YQ==", "weight=5"]), ["web1"]);
        assert_eq!(names(&["zone=ams", "weight=5"]), [""; 0]);
        assert!(["zone", "=fra", "zone=", "zone=a b"].iter().all(|tag| parse_tag(tag).is_err()));
        let text = table(&members);
        assert!(text.contains("TAGS") && text.contains("() [weight=5]  key=YQ==,zone=fra\n"), "{text}");
        assert!(!table(&[member("web3", &[], &[])]).contains("TAGS"));
    }

    #[test]
    fn releases_are_shown_while_they_differ() {
        let member = |name: &str, release: &str| MemberStatus {
            name: name.into(),
            state: "alive".into(),
            release: Some(release.into()),
            ..MemberStatus::default()
        };
        let shown = |newest| table(&[member("web1", "0.1.0"), member("web2", newest)]);
        assert!(!shown("0.1.0").contains("RELEASE"));
        let text = shown("0.2.0");
        assert!(text.contains("RELEASE") && text.contains("0.1.0") && text.contains("0.2.0"), "{text}");
    }
}
