//! Prints what a cold start and single events cost each node of a simulated cluster, as a Markdown table.
//!
//! Every node has a website, a DNS handler, a handler for single events, a notifier, a managed file with all members, and a
//! deploy. The arguments are the sizes of the clusters. CPU time includes the simulator's own, and leaves out the kernel's
//! work for sockets.
#![expect(clippy::print_stdout, reason = "the output is all that this program is for")]

use std::time::Duration;

use picored_core::boundary::rollout::Probation;
use picored_core::config::Handler;
use picored_core::types::event::EventKind;
use picored_sim::{Order, Simulation, System, Template};

/// The pause between the starts of two nodes.
const STAGGER: Duration = Duration::from_millis(100);
/// How long the cluster runs after each event.
const PHASE: Duration = Duration::from_secs(30);

fn cpu_time() -> Duration {
    let statistics = std::fs::read_to_string("/proc/self/schedstat").expect("Linux has scheduler statistics");
    Duration::from_nanos(statistics.split(' ').next().and_then(|it| it.parse().ok()).expect("they start with a number"))
}

/// Causes `event`, lets the cluster run, and prints one row.
fn measure(simulation: &mut Simulation, size: usize, name: &str, event: impl FnOnce(&mut Simulation)) {
    let (time, bytes, cpu) = (simulation.elapsed(), simulation.network.packets().bytes, cpu_time());
    event(simulation);
    simulation.run(PHASE);
    let cpu = (cpu_time() - cpu).as_secs_f64() * 1000.0 / size as f64;
    let sent = (simulation.network.packets().bytes - bytes) as f64 / 1000.0 / size as f64;
    println!("| {size} | {name} | {} | {cpu:.1} | {sent:.1} |", (simulation.elapsed() - time).as_secs());
}

fn run(size: usize) {
    let mut template = Template::website().with_all_handlers();
    let on = [EventKind::AppUp, EventKind::AppDown].into();
    template.handlers.push(Handler { name: "log".parse().expect("a name"), on, ..template.handlers[0].clone() });
    let (app, dns) = (template.apps[0].name.clone(), template.handlers[0].name.clone());
    let simulation = &mut Simulation::new(1, System::Picored, template, size);
    measure(simulation, size, "cold start", |simulation| {
        for _ in 0..size {
            simulation.add();
            simulation.run(STAGGER);
        }
    });
    simulation.run(PHASE);
    measure(simulation, size, "idle", |_| {});
    measure(simulation, size, "`set --wait`", |simulation| {
        let key = "release".parse().expect("a valid key");
        simulation.set_value(0, &key, "v1".parse().ok()).expect("the node is a member");
        for _ in 0..20 {
            simulation.run(Duration::from_millis(250));
            simulation.with_node(0, |node, now| node.value_results(now, &key));
        }
    });
    measure(simulation, size, "rollout", |simulation| {
        let order = Order { handler: dns, sequence: 1, marks: [2, 1], probation: Probation::Full };
        simulation.rollouts.sign(&order);
        simulation.submit(0, &order).expect("the node has a majority");
    });
    measure(simulation, size, "one death", |simulation| simulation.kill(size - 1));
    let survivors = size - 1 - size / 10;
    measure(simulation, size, "a tenth die", |simulation| (survivors..size - 1).for_each(|it| simulation.kill(it)));
    let report = simulation.report();
    assert_eq!((report.false_downs(), report.wrong_removals()), (0, 0));
    assert_eq!(simulation.record(&app).map(|record| record.len()), Some(survivors));
}

fn main() {
    println!("| nodes | event | seconds | CPU per node, ms | sent per node, kB |\n|--:|---|--:|--:|--:|");
    std::env::args().skip(1).for_each(|size| run(size.parse().expect("the arguments are numbers of nodes")));
}
