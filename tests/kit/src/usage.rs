//! Linux's figures of a process: its memory by mapping, and its processor time.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::Context;

/// Memory in KiB.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    /// Everything that is in RAM, including mapped files.
    pub resident: u64,
    /// The part that no file backs.
    pub anonymous: u64,
    /// The private dirty part: the pages that only this process has, and that the kernel cannot drop.
    pub dirty: u64,
}

/// The memory of a process by mapping: the name of a file, `[heap]`, `[stack]`, or nothing.
pub type Mappings = BTreeMap<String, Memory>;

/// The current mappings of the process.
pub fn mappings(pid: u32) -> anyhow::Result<Mappings> {
    let text = fs::read_to_string(format!("/proc/{pid}/smaps")).context("this measurement reads Linux's /proc")?;
    // Mappings are identified by their first address. One that grows while the kernel writes this is listed twice, and
    // the last entry counts.
    let (mut regions, mut current) = (BTreeMap::<&str, (&str, Memory)>::new(), "");
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let Some(first) = words.next() else { continue };
        // A mapping starts with its addresses, followed by lines such as `Name: number kB`.
        match first.strip_suffix(':') {
            None => {
                let path = words.nth(4).unwrap_or("no file");
                current = first.split('-').next().unwrap_or(first);
                regions.insert(current, (path.rsplit('/').next().unwrap_or(path), Memory::default()));
            }
            Some(field @ ("Rss" | "Anonymous" | "Private_Dirty")) => {
                let size: u64 = words.next().and_then(|size| size.parse().ok()).context("a size in smaps")?;
                let (_, memory) = regions.get_mut(current).context("a mapping in smaps")?;
                match field {
                    "Rss" => memory.resident = size,
                    "Anonymous" => memory.anonymous = size,
                    _ => memory.dirty = size,
                }
            }
            Some(_) => {}
        }
    }
    let mut mappings = Mappings::new();
    for (name, memory) in regions.into_values() {
        let all = mappings.entry(name.to_owned()).or_default();
        *all = add(*all, &memory);
    }
    Ok(mappings)
}

/// How many mappings the process has. Each takes memory of the kernel, which no figure of the process shows.
pub fn mapping_count(pid: u32) -> anyhow::Result<usize> {
    Ok(fs::read_to_string(format!("/proc/{pid}/maps"))?.lines().count())
}

/// The private dirty memory in KiB, quickly enough to sample it.
pub fn private_dirty(pid: u32) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("Private_Dirty:")?.split_whitespace().next()?.parse().ok())
}

/// The sum of all mappings.
pub fn sum(mappings: &Mappings) -> Memory {
    mappings.values().fold(Memory::default(), add)
}

fn add(sum: Memory, part: &Memory) -> Memory {
    Memory {
        resident: sum.resident + part.resident,
        anonymous: sum.anonymous + part.anonymous,
        dirty: sum.dirty + part.dirty,
    }
}

/// The largest resident size since the process started, in KiB.
pub fn peak(pid: u32) -> anyhow::Result<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let size = text.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok());
    size.context("no peak in /proc's status")
}

/// The processor time of the threads that run now.
pub fn processor_time(pid: u32) -> anyhow::Result<Duration> {
    let mut nanoseconds = 0;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        // A thread may end meanwhile.
        let Ok(text) = fs::read_to_string(thread?.path().join("schedstat")) else { continue };
        nanoseconds += text.split(' ').next().and_then(|first| first.parse().ok()).unwrap_or(0);
    }
    Ok(Duration::from_nanos(nanoseconds))
}

/// The bytes and packets sent by `eth0` in the process's network namespace.
pub fn sent(pid: u32) -> anyhow::Result<(u64, u64)> {
    let text = fs::read_to_string(format!("/proc/{pid}/net/dev"))?;
    let line = text.lines().find_map(|line| line.trim().strip_prefix("eth0:")).context("no eth0")?;
    let numbers: Vec<u64> = line.split_whitespace().map_while(|number| number.parse().ok()).collect();
    Ok((*numbers.get(8).context("no bytes sent")?, *numbers.get(9).context("no packets sent")?))
}
