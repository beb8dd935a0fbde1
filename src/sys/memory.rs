//! Measures this process's memory use, and makes the allocator return free memory to the kernel.
//!
//! Pages of the program's file are left alone: they are in the page cache whether or not they are mapped, and the kernel
//! reclaims them when it needs room. The handler host decides when to release memory. Only glibc needs any of this:
//! musl, in the static build, has one heap and returns memory as it is freed.

use std::cell::Cell;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Memory of this process in bytes; `None` where the system has no figure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// Everything that is in RAM, mapped files included.
    pub resident_bytes: Option<u64>,
    /// The part that is not backed by a file: heap, stacks, written data.
    pub anonymous_bytes: Option<u64>,
}

/// The current figures, from `/proc/self/smaps_rollup`.
pub fn current() -> Memory {
    std::fs::read_to_string("/proc/self/smaps_rollup").map(|text| parse(&text)).unwrap_or_default()
}

/// Configures the process for low long-term memory use. Call this once, while there is only one thread.
///
/// - The allocator uses one heap for all threads. By default each thread gets its own, and threads that live for a
///   moment leave theirs behind.
/// - The allocator returns free memory early, and takes large blocks straight from the kernel.
pub fn prepare() {
    #[cfg(target_env = "gnu")]
    // SAFETY: this sets allocator parameters, and no other thread reads them yet.
    #[allow(unsafe_code)]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 32 << 10);
        libc::mallopt(libc::M_TOP_PAD, 16 << 10);
        libc::mallopt(libc::M_MMAP_THRESHOLD, 16 << 10);
    }
}

/// Keeps this process's memory, and the secrets in it, out of core dumps. The process's own user and root can still read
/// the memory of the live process.
pub fn forbid_core_dumps() {
    // Not 0: when dumps are piped to a program, the kernel ignores every limit except 1, which disables both kinds.
    let most = getrlimit(Resource::Core).maximum.map_or(1, |most| most.min(1));
    if let Err(error) = setrlimit(Resource::Core, Rlimit { current: Some(most), maximum: Some(most) }) {
        tracing::warn!(target: "picored::memory", %error, "cannot turn off core dumps: a dump would contain the cluster's key and all secrets");
    }
}

/// Returns the free pages of the heap to the kernel, after a burst of work.
pub fn release() {
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim is thread-safe and touches only free memory.
    #[allow(unsafe_code)]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Calls [`release`] at most ten times a second. This keeps memory low on a node whose handlers are never idle.
pub fn release_throttled() {
    const INTERVAL: Duration = Duration::from_millis(100);
    thread_local! {
        static LAST: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    if LAST.get().is_none_or(|last| last.elapsed() >= INTERVAL) {
        LAST.set(Some(Instant::now()));
        release();
    }
}

fn parse(rollup: &str) -> Memory {
    let bytes = |name: &str| {
        let line = rollup.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
    };
    Memory { resident_bytes: bytes("Rss"), anonymous_bytes: bytes("Anonymous") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_figures_are_parsed() {
        let text = "00400000-7fff rollup\nRss:                1820 kB\nPss:  77 kB\nAnonymous:             112 kB\n\
                    LazyFree: 0 kB\nAnonHugePages:         5 kB\n";
        let expected = Memory { resident_bytes: Some(1820 * 1024), anonymous_bytes: Some(112 * 1024) };
        assert_eq!(parse(text), expected);
        assert_eq!(parse("Rss: many kB\n"), Memory::default());
    }

    /// Whether this process runs only the calling test. If not, runs that test in a new process, because other tests
    /// allocate and free memory at any time.
    fn is_alone() -> bool {
        const VARIABLE: &str = "PICORED_TEST_IS_ALONE";
        if std::env::var_os(VARIABLE).is_some() {
            return true;
        }
        let mut test = std::process::Command::new("/proc/self/exe");
        test.args(["--exact", std::thread::current().name().unwrap()]).env(VARIABLE, "1");
        let output = test.output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains(" 1 passed"), "{text}");
        false
    }

    #[cfg(target_env = "gnu")]
    #[test]
    fn release_returns_free_pages_between_live_blocks() {
        if !is_alone() {
            return;
        }
        let blocks: Vec<_> = (0..8192).map(|_| vec![1_u8; 4096]).collect();
        let live: Vec<_> = blocks.into_iter().skip(63).step_by(64).collect();
        let before = current().anonymous_bytes.unwrap();
        release();
        let returned = before.saturating_sub(current().anonymous_bytes.unwrap());
        assert!(returned >= 16 << 20, "{returned} bytes, with {} blocks in use", live.len());
    }

    #[test]
    fn anonymous_memory_grows_with_what_is_written() {
        if !is_alone() {
            return;
        }
        let before = current();
        let written = vec![1_u8; 32 << 20];
        let after = current();
        let grown = after.anonymous_bytes.unwrap() - before.anonymous_bytes.unwrap();
        assert!(grown >= 16 << 20, "{grown} bytes for {} written", written.len());
        assert!(after.resident_bytes >= after.anonymous_bytes);
    }
}
