//! `picored members`: the members of the cluster, as one node sees them.

use std::collections::BTreeSet;
use std::process::ExitCode;

use picored_core::types::status::{AppStatus, MemberStatus, Status};

use super::client::Daemon;
use crate::admin::client;
use crate::diagnostics::explain;
use crate::telemetry::log::printable;

/// List the members that a running node knows
///
/// STATE is `alive`, `degraded` (answers over TCP alone), `suspect` (has just stopped answering), `down` or `left`. APPS
/// are the applications of a member that is there, each with its health and the addresses that it publishes. With
/// --verbose also why a member is suspected or down: which members it did not answer, and since when.
///
/// While a new release is being installed, RELEASE shows what each member runs.
///
/// With --json: an array of objects with `name`, `address`, `state`, `generation`, `release`, `protocol`, `apps` (each
/// with `name`, `state`, `publish`, `unreached_by`, `observed_down` and, if known, `since`, when it came up or went
/// down), and `evidence` if a member is suspected or down.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored members\n  picored members --verbose\n  picored members --json | jq -r '.[] | select(.state == \
                        \"alive\") | .name'\n  curl --unix-socket /run/picored/picored.sock http://picored/v1/members"
)]
pub(super) struct Args {
    /// Say why members are suspected or down
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    daemon: Daemon,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.daemon.json {
        super::print_json(&args.daemon.ask(async |socket| client::members(&socket).await)?)?;
    } else {
        let status = args.daemon.ask(async |socket| client::status(&socket).await)?.status;
        super::print(&text(&status, args.verbose))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn text(status: &Status, verbose: bool) -> String {
    let mut text = table(&status.members);
    if verbose {
        text += &reasons(&status.members);
    }
    if let Some(cut_off) = explain::cut_off(status) {
        text += &format!("\n{}\n", printable(&cut_off));
    }
    text
}

fn table(members: &[MemberStatus]) -> String {
    let releases: BTreeSet<_> =
        members.iter().filter(|member| is_there(member)).filter_map(|it| it.release.as_ref()).collect();
    let rows = members.iter().map(|member| {
        // What a member said before it went is no news of its applications.
        let apps = member.apps.iter().filter(|_| is_there(member)).map(app).collect::<Vec<_>>().join(", ");
        [member.name.clone(), member.address.clone(), member.state.clone(), member.generation.to_string(), apps]
    });
    if releases.len() < 2 {
        return super::table(["NAME", "ADDRESS", "STATE", "GENERATION", "APPS"], rows);
    }
    let with_release = rows.zip(members).map(|([name, address, state, generation, apps], member)| {
        [name, address, state, member.release.clone().unwrap_or_default(), generation, apps]
    });
    super::table(["NAME", "ADDRESS", "STATE", "RELEASE", "GENERATION", "APPS"], with_release)
}

fn is_there(member: &MemberStatus) -> bool {
    !matches!(member.state.as_str(), "down" | "left")
}

/// A line for each member that is suspected or down.
fn reasons(members: &[MemberStatus]) -> String {
    let lines = members.iter().filter_map(|it| Some(format!("{} {}: {}", it.name, it.state, it.evidence.as_ref()?)));
    lines.map(|line| printable(&line).into_owned() + "\n").collect()
}

fn app(app: &AppStatus) -> String {
    let publish: Vec<_> = app.publish.iter().map(ToString::to_string).collect();
    let observed = if app.observed_down { ", observed-down" } else { "" };
    format!("{} {}{observed} ({})", app.name, app.state, publish.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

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
