//! The shell's part in warnings: it gives a node the list of its problems. Only the tests of warnings need that.

use std::time::Duration;

use picored_core::node::Node;
use picored_core::types::status::ProblemKind;

use crate::Simulation;

/// Lets time pass while each node gets its own problems, and the kinds that are `found` on its machine.
pub fn run_with_problems(simulation: &mut Simulation, seconds: u64, found: &[(usize, ProblemKind)]) {
    for _ in 0..seconds {
        for machine in 0..simulation.len() {
            let is_due = |node: &Node| node.wants_problems(simulation.now_on(machine).at);
            if !simulation.goes_on(machine) || !simulation.node(machine).is_some_and(is_due) {
                continue;
            }

            simulation.with_node(machine, |node, now| {
                let mut problems = node.status().problems;
                for (_, kind) in found.iter().filter(|(on, _)| *on == machine) {
                    problems.push(kind.clone().about("www", "", ""));
                }
                node.set_problems(now, &problems);
            });
        }
        simulation.run(Duration::from_secs(1));
    }
}
