//! How much more memory this process and its children can get. Called during a compilation.
//!
//! The page cache and free swap count, because the kernel uses both before it kills anything.

use std::fs;
use std::path::{Path, PathBuf};

/// The bytes that the machine and all cgroups above this process have left. `None` if the system does not say.
pub(crate) fn available_memory() -> Option<u64> {
    let info = rustix::system::sysinfo();
    let free_swap = u128::from(info.freeswap) * u128::from(info.mem_unit);
    available_under(Path::new("/"), u64::try_from(free_swap).unwrap_or(u64::MAX))
}

fn available_under(root: &Path, free_swap: u64) -> Option<u64> {
    let cgroups = root.join("sys/fs/cgroup");
    let of_machine = field(&root.join("proc/meminfo"), "MemAvailable:").map(|kibibytes| kibibytes << 10);
    let mut limits = Vec::from_iter(of_machine.map(|bytes| bytes + free_swap));

    let memberships = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    if let Some(own) = memberships.lines().find_map(|line| line.strip_prefix("0::/")) {
        limits.extend(Path::new(own).ancestors().filter_map(|path| of_cgroup(&cgroups.join(path), free_swap)));
    }
    if let Some((_, own)) = memberships.lines().find_map(|line| line.split_once(":memory:/")) {
        // A container sees its own cgroup at the root, although the line has the host's path.
        let controller = v1_mount_point(root).unwrap_or_else(|| cgroups.join("memory"));
        limits.extend(Path::new(own).ancestors().find_map(|path| of_cgroup_v1(&controller.join(path), free_swap)));
    }
    limits.into_iter().min()
}

/// `None` for a cgroup without a limit. Above `memory.high`, the kernel throttles all its processes.
fn of_cgroup(cgroup: &Path, free_swap: u64) -> Option<u64> {
    let number = |name: &str| field(&cgroup.join(name), "");
    let limit = number("memory.max").into_iter().chain(number("memory.high")).min()?;
    let used = number("memory.current")?.saturating_sub(page_cache(cgroup)?);
    let swap = number("memory.swap.max").map_or(free_swap, |max| max.min(free_swap));
    Some(limit.saturating_sub(used) + swap)
}

/// Where the memory controller of version 1 is mounted. Systems without systemd choose their own place.
fn v1_mount_point(root: &Path) -> Option<PathBuf> {
    let mounts = fs::read_to_string(root.join("proc/self/mounts")).ok()?;
    // A later mount can hide an earlier one.
    for line in mounts.lines().rev() {
        let fields: Vec<_> = line.split(' ').collect();
        let [_, path, "cgroup", options, ..] = fields[..] else { continue };
        if options.split(',').any(|option| option == "memory") {
            return Some(root.join(path.trim_start_matches('/')));
        }
    }
    None
}

/// Version 1 reports the tightest limit of a cgroup and its ancestors, or a huge number if there is none.
fn of_cgroup_v1(cgroup: &Path, free_swap: u64) -> Option<u64> {
    let stat = cgroup.join("memory.stat");
    let limit = field(&stat, "hierarchical_memory_limit ")?;
    let used = field(&stat, "total_rss ")?;
    Some(limit.saturating_sub(used).saturating_add(free_swap))
}

fn page_cache(cgroup: &Path) -> Option<u64> {
    let stat = cgroup.join("memory.stat");
    Some(field(&stat, "active_file ")? + field(&stat, "inactive_file ")?)
}

/// The number after `prefix` on the first line that begins with it.
fn field(path: &Path, prefix: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().find_map(|line| line.strip_prefix(prefix))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1_UNLIMITED: &str = "hierarchical_memory_limit 9223372036854771712\ntotal_rss 1000\n";
    const V1_FULL_OF_CACHE: &str = "hierarchical_memory_limit 900\ntotal_cache 800\ntotal_rss 100\ntotal_rss_huge 0\n";

    #[test]
    fn tightest_limit_counts_with_its_cache_and_swap() {
        let root = tempfile::tempdir().unwrap();
        let free_swap = 7;
        for (path, text, expected) in [
            ("proc/self/cgroup", "1:cpu:/\n0::/slice/service\n", None),
            ("proc/meminfo", "MemFree:  1 kB\nMemAvailable:    4 kB\n", Some(4103)),
            ("sys/fs/cgroup/slice/memory.stat", "inactive_file 100\nactive_file 0\n", Some(4103)),
            ("sys/fs/cgroup/slice/memory.current", "500\n", Some(4103)),
            ("sys/fs/cgroup/slice/memory.max", "max\n", Some(4103)),
            ("sys/fs/cgroup/slice/memory.max", "2000\n", Some(1607)),
            ("sys/fs/cgroup/slice/memory.high", "1000\n", Some(607)),
            ("sys/fs/cgroup/slice/memory.swap.max", "0\n", Some(600)),
            ("proc/self/cgroup", "4:memory:/service\n0::/\n", Some(4103)),
            ("sys/fs/cgroup/memory/memory.stat", V1_UNLIMITED, Some(4103)),
            ("sys/fs/cgroup/memory/memory.stat", "hierarchical_memory_limit 3000\ntotal_rss 1000\n", Some(2007)),
            ("sys/fs/cgroup/memory/service/memory.stat", V1_FULL_OF_CACHE, Some(807)),
            ("cgroup/service/memory.stat", "hierarchical_memory_limit 500\ntotal_rss 100\n", Some(807)),
            ("proc/self/mounts", "none /cgroup cgroup rw,memory 0 0\nnone /cpu cgroup rw,cpu 0 0\n", Some(407)),
        ] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            assert_eq!(available_under(root.path(), free_swap), expected, "{path:?}");
        }
    }
}
