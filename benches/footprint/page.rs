//! Measures what the status page costs while nobody looks at it: every second one of ten equal nodes has `[web]`.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use picored_testkit::cluster::{Cluster, local_addresses, name};
use picored_testkit::process::Process;
use picored_testkit::usage::{Memory, mappings, sum};

const NODES: usize = 10;
/// Nodes are equal only some time after their start.
const SETTLE: Duration = Duration::from_secs(30);
/// The limit of the difference in private dirty memory, in KiB.
const WANTED: i64 = 100;

fn has_page(node: usize) -> bool {
    !node.is_multiple_of(2)
}

/// Measures and prints. Returns whether the difference is within its limit.
pub(crate) fn measure(picored: &Path) -> anyhow::Result<bool> {
    let addresses = local_addresses::<{ 2 * NODES + 1 }>()?;
    let (gossip, pages) = addresses.split_at(NODES);
    let website = pages[NODES];
    let config = |node: usize| {
        let page = if has_page(node) { format!("[web]\nlisten = \"{}\"\n\n", pages[node]) } else { String::new() };
        format!(
            "{page}[[app]]\nname = \"www\"\npublish = [\"192.0.2.{}\"]\ncheck = {{ http = \"http://{website}/\" }}\n\
             interval = \"1s\"\n",
            node + 1
        )
    };
    let mut command = Command::new(picored);
    command.args(["demo", "web", "--listen", &website.to_string(), "--name", "www"]).stdout(Stdio::null());
    let _website = Process::new(command.spawn().with_context(|| format!("{command:?}"))?);
    let mut cluster = Cluster::new(picored, gossip, config)?;
    (0..NODES).try_for_each(|node| cluster.start(node))?;
    cluster.wait_until_whole()?;
    std::thread::sleep(SETTLE);

    println!("Memory of {NODES} nodes in KiB. Every second node has a status page, which no browser has open:\n");
    println!("{:<16}{:>10}{:>10}", "", "dirty", "resident");
    let mut sums = [Memory::default(); 2];
    for node in 0..NODES {
        let memory = sum(&mappings(cluster.process(node)?.id())?);
        let kind = usize::from(has_page(node));
        println!("{:<16}{:>10}{:>10}", [name(node), name(node) + ", page"][kind], memory.dirty, memory.resident);
        sums[kind].dirty += memory.dirty;
        sums[kind].resident += memory.resident;
    }
    let more = |of: fn(&Memory) -> u64| (of(&sums[1]) as i64 - of(&sums[0]) as i64) / (NODES as i64 / 2);
    let (dirty, resident) = (more(|memory| memory.dirty), more(|memory| memory.resident));
    println!("{:<16}{dirty:>10}{resident:>10}", "more, the mean");
    println!("{:<16}{WANTED:>10}\n", "  wanted at most");
    Ok(dirty <= WANTED)
}
