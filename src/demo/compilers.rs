//! Tracks the compilers of the demo's nodes. Each node compiles a replacement at the lowest priority, so on a busy
//! machine this takes minutes. A step that needs the handler waits while they make progress. Called by
//! `scenario`.

use std::fs;

/// The compilers' CPU time at the last poll.
#[derive(Debug, Default)]
pub struct Compilers {
    ticks: Option<u64>,
}

impl Compilers {
    /// Whether a node is compiling.
    pub fn are_busy(&self) -> bool {
        self.ticks.is_some()
    }

    /// Returns whether the compilers have used CPU time since the last poll, or one has exited.
    pub fn poll(&mut self) -> bool {
        let found = fs::read_dir("/proc").into_iter().flatten().flatten();
        let stats = found.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
        let processes: Vec<_> = stats.filter_map(|stat| Process::read(&stat)).collect();
        self.record(ticks(&processes, std::process::id()))
    }

    fn record(&mut self, ticks: Option<u64>) -> bool {
        std::mem::replace(&mut self.ticks, ticks) != ticks
    }
}

/// A process, as the kernel describes it.
struct Process {
    id: u32,
    parent: u32,
    ticks: u64,
}

impl Process {
    /// Reads `/proc/ID/stat`, where the name is in brackets and may have any character.
    fn read(stat: &str) -> Option<Self> {
        let id = stat.split(' ').next()?.parse().ok()?;
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let parent = fields.nth(1)?.parse().ok()?;
        let (user, system): (u64, u64) = (fields.nth(9)?.parse().ok()?, fields.next()?.parse().ok()?);
        Some(Self { id, parent, ticks: user + system })
    }
}

/// The CPU time of all compilers, in clock ticks. They are the only children of the nodes, which are children of
/// `demo`. None if no node compiles.
fn ticks(processes: &[Process], demo: u32) -> Option<u64> {
    let is_node = |id| processes.iter().any(|process| process.id == id && process.parent == demo);
    processes
        .iter()
        .filter(|process| is_node(process.parent))
        .map(|process| process.ticks)
        .reduce(|sum, ticks| sum + ticks)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(id: u32, parent: u32, user: u64, system: u64) -> Process {
        let rest = "7 7 0 -1 4194560 100 0 0 0";
        Process::read(&format!("{id} (a ) b) R {parent} {rest} {user} {system} 0 0 39 19 1 0 5 6")).unwrap()
    }

    #[test]
    fn only_the_nodes_children_count() {
        let (node, other) = (stat(11, 10, 500, 1), stat(20, 1, 9, 9));
        assert_eq!(ticks(&[node, other], 10), None);
        let (node, compiler) = (stat(11, 10, 500, 1), stat(12, 11, 30, 4));
        assert_eq!(ticks(&[node, compiler, stat(21, 20, 9, 9)], 10), Some(34));
    }

    #[test]
    fn growing_cpu_time_counts_as_progress() {
        let mut compilers = Compilers::default();
        let looks = [None, Some(0), Some(0), Some(5), Some(5), None, None];
        assert_eq!(looks.map(|ticks| compilers.record(ticks)), [false, true, false, true, false, true, false]);
        assert!(!compilers.are_busy());
    }

    #[test]
    fn the_kernel_describes_this_process_as_expected() {
        let own = Process::read(&fs::read_to_string("/proc/self/stat").unwrap()).unwrap();
        assert_eq!((own.id, own.parent), (std::process::id(), std::os::unix::process::parent_id()));
    }
}
