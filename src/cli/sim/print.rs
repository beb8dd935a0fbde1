//! The output of `picored sim`: the figures for people, with the command that repeats them, and for programs.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::config::Spoken;
use picored_sim::{Cause, Report, Simulation, System};
use serde_json::{Value, json};

use crate::sys::shell::shell_word;

fn seconds(duration: Option<Duration>) -> Value {
    duration.map_or(Value::Null, |duration| json!((duration.as_secs_f64() * 1000.0).round() / 1000.0))
}

fn share(share: f64) -> f64 {
    (share * 1e5).round() / 1e5
}

/// The object of `--json`. A figure is `null` if there was nothing to measure.
///
/// | key | meaning |
/// |---|---|
/// | `nodes`, `hours`, `baseline`, `seed` | What was simulated |
/// | `false_downs` | How often a healthy server was taken for dead |
/// | `detect_p50_s`, `detect_p99_s` | The median and the 99th percentile of the time until a crashed server was declared down |
/// | `undetected` | How many crashes no server noticed |
/// | `heal_max_s`, `unhealed` | The longest time until all servers saw each other after a split; how many splits never healed |
/// | `judged_removals` | How often a server was removed from a record |
/// | `excused_removals`, `removal_causes` | How many of these removals had a [`Cause`], in all and for each cause |
/// | `wrong_removals` | How many removals had no cause, or were made without a majority |
/// | `writes`, `empty_records` | How often a record was changed, and how often one became empty |
/// | `dead_published_max_s` | The longest time that a dead server stayed in DNS |
/// | `visits_served`, `visits_served_fixed` | The share of visits that reached a working server, with picored and without |
/// | `renewals` | How often a live server had to join again with a new generation |
/// | `bytes_per_node_s` | The traffic of each server, in bytes a second |
/// | `packets_offered`, `packets_dropped`, `packets_delivered` | How many packets were sent, lost and delivered |
pub(super) fn as_json(system: System, length: Duration, report: &Report) -> Value {
    // Without handler runs there are no DNS records.
    let ran = report.runs > 0;
    let count = |cause: Cause| report.removals.causes.get(&cause).copied().unwrap_or_default();
    let causes: BTreeMap<_, _> = Cause::ALL.into_iter().map(|cause| (cause.as_str(), count(cause))).collect();
    json!({
        "false_downs": report.false_downs(),
        "detect_p50_s": seconds(Report::quantile(&report.detections, 0.5)),
        "detect_p99_s": seconds(Report::quantile(&report.detections, 0.99)),
        "undetected": report.undetected,
        "heal_max_s": seconds(report.heals.last().copied()),
        "unhealed": report.unhealed,
        "wrong_removals": ran.then_some(report.wrong_removals()),
        "judged_removals": ran.then_some(report.removals.judged),
        "excused_removals": ran.then_some(report.removals.excused()),
        "removal_causes": ran.then_some(causes),
        "empty_records": ran.then_some(report.empty_records),
        "writes": ran.then_some(report.writes),
        "dead_published_max_s": seconds(ran.then_some(report.dead_published)),
        "visits_served": report.served.map(|served| share(served.picored)),
        "visits_served_fixed": report.served.map(|served| share(served.fixed)),
        "renewals": report.renewals,
        "bytes_per_node_s": report.bytes_per_node_second().round(),
        "packets_offered": report.packets.offered,
        "packets_dropped": report.packets.dropped,
        "packets_delivered": report.packets.delivered,
        "nodes": report.nodes,
        "hours": length.as_secs_f64() / 3600.0,
        "baseline": (system == System::Foca).then_some("foca"),
        "seed": report.seed,
    })
}

pub(super) fn as_text(system: System, length: Duration, loss: f64, report: &Report, simulation: &Simulation) -> String {
    let of = |figures: &[Duration], share| Report::quantile(figures, share).unwrap_or_default().as_secs_f64();
    let program = if system == System::Foca { "foca" } else { "picored" };
    let mut lines = vec![
        format!("{} {program} nodes for {}, {} % of the packets lost", report.nodes, Spoken(length), loss * 100.0),
        format!("declared down     {} live nodes", report.false_downs()),
        format!("joined again      {} live nodes", report.renewals),
    ];
    if report.runs > 0 {
        let causes = report.removals.causes.iter().map(|(cause, count)| format!(", {count} {}", cause.as_str()));
        let records = [
            format!("removals          {} in all{}", report.removals.judged, causes.collect::<String>()),
            format!(
                "wrong removals    {} healthy servers removed from DNS, in {} handler runs",
                report.wrong_removals(),
                report.runs
            ),
            format!(
                "DNS records       changed {} times; a dead server stayed in one for at most {:.1} s",
                report.writes,
                report.dead_published.as_secs_f64()
            ),
        ];
        lines.splice(2..2, records);
    }
    if let Some(served) = report.served {
        let (picored, fixed) = (served.picored * 100.0, served.fixed * 100.0);
        lines.push(format!("visits served     {picored:.2} %, and {fixed:.2} % with a fixed record"));
    }
    if !report.detections.is_empty() || report.undetected > 0 {
        let (half, nearly_all) = (of(&report.detections, 0.5), of(&report.detections, 0.99));
        let (count, open) = (report.detections.len(), report.undetected);
        lines.push(format!(
            "crashes noticed   half within {half:.1} s, 99 % within {nearly_all:.1} s; by {count} nodes, {open} did not notice"
        ));
    }
    if !report.heals.is_empty() || report.unhealed > 0 {
        let (longest, open) = (of(&report.heals, 1.0), report.unhealed);
        lines.push(format!("splits healed     {} within {longest:.1} s, {open} did not heal", report.heals.len()));
    }
    let packets = report.packets;
    lines.push(format!("traffic           {:.0} bytes a second from each node", report.bytes_per_node_second()));
    lines.push(format!(
        "packets           {} sent, {} lost, {} delivered",
        packets.offered, packets.dropped, packets.delivered
    ));
    lines.push(format!("seed              {}", report.seed));
    if let Some(story) = simulation.first_mistake() {
        lines.push(format!("\nWhat led to the first mistake:\n{story}"));
        lines.push(format!("\nTo see the same again:\n{}", again(std::env::args(), report.seed)));
    }
    lines.join("\n") + "\n"
}

/// The command line with the seed, as a shell takes it.
fn again(args: impl Iterator<Item = String>, seed: u64) -> String {
    let mut words: Vec<_> = args.collect();
    if !words.iter().any(|word| word == "--seed" || word.starts_with("--seed=")) {
        words.extend(["--seed".to_owned(), seed.to_string()]);
    }
    Vec::from_iter(words.iter().map(shell_word)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_to_replay_can_be_pasted() {
        let words = |text: &[&str]| text.iter().map(ToString::to_string).collect::<Vec<_>>().into_iter();
        let split = again(words(&["picored", "sim", "--partition", "2|3@60s"]), 7);
        assert_eq!(split, "picored sim --partition '2|3@60s' --seed 7");
        assert_eq!(again(words(&["picored", "sim", "--seed=3"]), 3), "picored sim '--seed=3'");
        assert_eq!(again(words(&["sim", "it's"]), 1), "sim \"it's\" --seed 1");
    }
}
