//! Describes signed sections and rollouts, for `picored status` and `picored handler list`.

use std::collections::BTreeMap;

use picored_core::types::status::{NodeProgress, Phase, RolloutStatus, SignedStatus, Status, Step};
use picored_core::types::text::list;

/// A list of servers names this many.
const MAX_NAMES: usize = 3;

/// Where a handler's section comes from.
pub(crate) fn section(SignedStatus { sequence, overrides_config }: &SignedStatus) -> String {
    format!("signed section of order {sequence}{}", if *overrides_config { ", which overrides the config" } else { "" })
}

/// `dns: probation (4 done, web5 offline)`, followed by the reason of a failure.
pub(crate) fn summary(RolloutStatus { handler, phase, reason, nodes, .. }: &RolloutStatus) -> String {
    let mut steps: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for NodeProgress { node, step, .. } in nodes {
        steps.entry((!matches!(step, Step::Done | Step::Unchanged), step.as_str())).or_default().push(node);
    }
    let steps = steps.into_iter().map(|((is_notable, step), nodes)| match is_notable {
        true => format!("{} {step}", list(&nodes, MAX_NAMES)),
        false => format!("{} {step}", nodes.len()),
    });
    let colon = if reason.is_empty() { "" } else { ": " };
    format!("{handler}: {phase} ({}){colon}{reason}", steps.collect::<Vec<_>>().join(", "))
}

/// The servers that do not follow the order in force for `handler`, and will not without an operator.
pub(super) fn outsiders<'a>(status: &'a Status, handler: &'a str) -> impl Iterator<Item = &'a NodeProgress> {
    let in_force =
        move |it: &&RolloutStatus| it.handler == handler && matches!(it.phase, Phase::Probation | Phase::Confirmed);
    let nodes = status.rollouts.iter().filter(in_force).flat_map(|rollout| &rollout.nodes);
    nodes.filter(|node| matches!(node.step, Step::Refused | Step::Unable))
}

/// One finding, with its remedy, for each handler and each reason for which servers do not follow its order.
pub(super) fn findings(status: &Status) -> Vec<(String, String)> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for RolloutStatus { handler, .. } in &status.rollouts {
        outsiders(status, handler).for_each(|it| groups.entry((handler, &it.reason)).or_default().push(&it.node));
    }
    let finding = |((handler, reason), nodes): ((&String, &String), Vec<&String>)| {
        let text = format!("the signed order for {handler} does not apply on {}: {reason}", list(&nodes, MAX_NAMES));
        (text, "Correct that, and run `picored reload` there. The server then catches up by itself.".to_owned())
    };
    groups.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use picored_core::types::digest::Digest;

    use super::*;

    #[test]
    fn servers_that_lag_or_stay_out_are_named() {
        let steps = [(Step::Done, ""), (Step::Offline, ""), (Step::Unable, "no key"), (Step::Done, "")];
        let node = |(number, (step, reason)): (u8, (Step, &str))| NodeProgress {
            node: format!("web{number}"),
            step,
            reason: reason.into(),
        };
        let rollout = RolloutStatus {
            handler: "dns".into(),
            order: Digest::new([0; 32]),
            sequence: 7,
            phase: Phase::Probation,
            reason: String::new(),
            has_succeeded: true,
            nodes: (1..).zip(steps).map(node).collect(),
        };
        assert_eq!(summary(&rollout), "dns: probation (2 done, web2 offline, web3 unable)");
        let mut status = Status { rollouts: vec![rollout], ..Status::default() };
        assert_eq!(findings(&status)[0].0, "the signed order for dns does not apply on web3: no key");
        status.rollouts[0].phase = Phase::Refused;
        assert_eq!(findings(&status), []);
    }
}
