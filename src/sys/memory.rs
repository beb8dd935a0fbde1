//! Measures this process's memory use and keeps it low. The handler host decides when to release memory.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
use std::os::unix::process::CommandExt;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
use std::process::Command;
#[cfg(target_os = "linux")]
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Memory of this process in bytes; `None` where the system has no figure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// Everything that is in RAM, mapped files included.
    pub resident_bytes: Option<u64>,
    /// The part that is not backed by a file: heap, stacks, written data.
    pub anonymous_bytes: Option<u64>,
}

/// The current figures, from Linux's `/proc/self/smaps_rollup`. Other systems have none.
pub fn current() -> Memory {
    std::fs::read_to_string("/proc/self/smaps_rollup").map(|text| parse(&text)).unwrap_or_default()
}

/// Start and length of each mapping of a file that is never written to. Empty before [`prepare`].
#[cfg(target_os = "linux")]
static UNCHANGING: OnceLock<Vec<(usize, usize)>> = OnceLock::new();
/// The end of the main thread's stack, which grows down from there.
#[cfg(target_os = "linux")]
static STACK_END: OnceLock<usize> = OnceLock::new();

/// Re-executes this program with the same arguments and the allocator's per-thread cache disabled. Cached blocks are
/// scattered over the heap and pin their pages, which costs an eighth of a node's memory. The allocator reads the
/// setting only at startup. Call this before anything else.
pub fn restart_without_caches() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        const VARIABLE: &str = "GLIBC_TUNABLES";
        // SAFETY: this reads a number that the kernel passed to the process.
        #[allow(unsafe_code)]
        let has_more_rights = unsafe { libc::getauxval(libc::AT_SECURE) } != 0;
        // The C library removes the variable for a program that is more privileged than its caller, so such a program
        // would re-execute forever.
        if has_more_rights || std::env::var_os(VARIABLE).is_some() {
            return;
        }
        let mut arguments = std::env::args_os();
        if let (Some(name), Ok(program)) = (arguments.next(), std::env::current_exe()) {
            let mut restarted = Command::new(program);
            restarted.arg0(name).args(arguments).env(VARIABLE, "glibc.malloc.tcache_count=0");
            // This returns only on failure. The program then continues with slightly higher memory use.
            let _ = restarted.exec();
            // SAFETY: a failed `exec` resets SIGPIPE; this ignores it again, as the standard library does at the start.
            #[allow(unsafe_code)]
            unsafe {
                libc::signal(libc::SIGPIPE, libc::SIG_IGN);
            }
        }
    }
}

/// Configures the process for low long-term memory use. Call this once, while there is only one thread.
///
/// - The allocator uses one heap for all threads. By default each thread gets its own, and threads that live for a
///   moment leave theirs behind.
/// - The allocator returns free memory early, and takes large blocks straight from the kernel.
/// - Mapped files are cut into pieces, see `cut`.
/// - [`release`] learns which mappings it may drop, while no other thread can change them.
pub fn prepare() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: this sets allocator parameters, and no other thread reads them yet.
    #[allow(unsafe_code)]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 32 << 10);
        libc::mallopt(libc::M_TOP_PAD, 16 << 10);
        libc::mallopt(libc::M_MMAP_THRESHOLD, 16 << 10);
    }
    #[cfg(target_os = "linux")]
    if let Ok(smaps) = std::fs::read_to_string("/proc/self/smaps") {
        UNCHANGING.get_or_init(|| unchanging(&smaps).collect()).iter().copied().for_each(cut);
        if let Some(end) = stack_end(&smaps) {
            STACK_END.get_or_init(|| end);
        }
    }
}

/// Size of the pieces that [`cut`] makes, in bytes. A smaller size saves more, but each piece costs the kernel some 200
/// bytes: half a mebibyte for the whole program.
#[cfg(target_os = "linux")]
const PIECE: usize = 16 << 10;
/// The same for the program's code, where the functions in use are scattered. It saves 2 MiB more than [`PIECE`].
#[cfg(target_os = "linux")]
const CODE_PIECE: usize = 8 << 10;

/// Limits how much of a mapped file one access makes resident.
///
/// An access makes the kernel map the pages around it too: 64 KiB, or up to several megabytes where the page cache holds
/// the file in large units. Most of that is code that a running node never needs, such as the compiler. The kernel never
/// maps pages beyond the end of a mapping, so this turns one mapping into many: neighbours with different flags stay
/// separate. The flag here leaves the pages out of core dumps, which contain no program files anyway.
#[cfg(target_os = "linux")]
fn cut((start, length): (usize, usize)) {
    let is_code = (start..start + length).contains(&(prepare as fn() as usize));
    let piece = if is_code { CODE_PIECE } else { PIECE }.max(rustix::param::page_size());
    for offset in (piece..length).step_by(2 * piece) {
        // SAFETY: the range is a mapping that [`unchanging`] found. The advice changes neither content nor access.
        #[allow(unsafe_code)]
        let _ = unsafe {
            let start = std::ptr::with_exposed_provenance_mut(start + offset);
            rustix::mm::madvise(start, piece.min(length - offset), rustix::mm::Advice::LinuxDontDump)
        };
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

/// Releases the memory left over from a burst of work: mapped parts of the program, free heap pages, and stack pages
/// that only deeper calls used. The kernel maps the program's pages again from the page cache on demand.
pub fn release() {
    #[cfg(target_os = "linux")]
    UNCHANGING.get().into_iter().flatten().copied().for_each(unmap);
    trim();
}

/// Releases free heap pages, and stack pages that only deeper calls used.
fn trim() {
    #[cfg(target_os = "linux")]
    drop_unused_stack();
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: malloc_trim is thread-safe and touches only free memory.
    #[allow(unsafe_code)]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// The thresholds in bytes above which memory is released even during a burst: resident, and anonymous.
const HIGH: (u64, u64) = (8 << 20, 3 << 19);
/// Shortest time between two such releases, in milliseconds. After each, the next run maps again what it needs, which
/// takes some tenths of a millisecond.
const RELEASE_EVERY: u64 = 100;

/// Calls [`release`] if more than 8 MiB are resident, or gives back heap and stack if more than 1.5 MiB are anonymous; at
/// most ten times a second. This keeps memory low on a node whose handlers are never idle.
pub fn release_if_high() {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = u64::try_from(since.as_millis()).unwrap_or_default();
    if now.abs_diff(LAST.load(Ordering::Relaxed)) < RELEASE_EVERY {
        return;
    }
    let give_back = match estimate() {
        Some((resident, _)) if resident > HIGH.0 => release,
        Some((_, anonymous)) if anonymous > HIGH.1 => trim,
        _ => return,
    };
    LAST.store(now, Ordering::Relaxed);
    give_back();
}

/// Resident memory and its anonymous part, in bytes. Cheap to read, but may be off by a few hundred kilobytes.
fn estimate() -> Option<(u64, u64)> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut fields = text.split_ascii_whitespace().skip(1).map(str::parse::<u64>);
    let (resident, shared) = (fields.next()?.ok()?, fields.next()?.ok()?);
    let page = rustix::param::page_size() as u64;
    Some((resident.checked_mul(page)?, resident.checked_sub(shared)?.checked_mul(page)?))
}

/// Drops the pages of a range that [`unchanging`] found in the program or one of its libraries.
#[cfg(target_os = "linux")]
fn unmap((start, length): (usize, usize)) {
    // SAFETY: the range is a private mapping of a file, stays mapped while the process lives, and was never written to.
    // An access brings each page back from the file, unchanged.
    #[allow(unsafe_code)]
    let _ = unsafe {
        let start = std::ptr::with_exposed_provenance_mut(start);
        rustix::mm::madvise(start, length, rustix::mm::Advice::LinuxDontNeed)
    };
}

/// Bytes directly below the current frame that are kept: the calls that drop the rest use them.
#[cfg(target_os = "linux")]
const NEAR: usize = 16 << 10;
/// Bytes below those that are dropped. The kernel keeps a mebibyte free below a growing stack, so this range belongs to
/// the stack or to nothing.
#[cfg(target_os = "linux")]
const DEEP: usize = 512 << 10;
/// The main thread's stack is at most this large, in bytes. A frame farther below its end is on another thread's stack.
#[cfg(target_os = "linux")]
const STACK: usize = 8 << 20;

/// Drops pages of the main thread's stack that only deeper calls used. The deepest calls are at the start: reading the
/// arguments and the config, and setting up the handlers' interface. On other stacks this does nothing.
#[cfg(target_os = "linux")]
fn drop_unused_stack() {
    let frame = 0_u8;
    let here = std::ptr::from_ref(std::hint::black_box(&frame)).addr();
    if STACK_END.get().is_none_or(|end| !(1..=STACK).contains(&end.wrapping_sub(here))) {
        return;
    }
    let end = (here - NEAR) & !(rustix::param::page_size() - 1);
    // SAFETY: all live frames of this thread are above `end`. Nothing reads the memory below before it is written again.
    #[allow(unsafe_code)]
    let _ = unsafe {
        let start = std::ptr::with_exposed_provenance_mut(end - DEEP);
        rustix::mm::madvise(start, DEEP, rustix::mm::Advice::LinuxDontNeed)
    };
}

/// The mappings in the kernel's `smaps` that are private, backed by a file, read-only, and without anonymous pages. A
/// read-only mapping has anonymous pages if the dynamic linker wrote to it first.
#[cfg(target_os = "linux")]
fn unchanging(smaps: &str) -> impl Iterator<Item = (usize, usize)> {
    let mut current = None;
    smaps.lines().filter_map(move |line| match line.strip_prefix("Anonymous:") {
        Some(size) => current.take().filter(|_| size.trim() == "0 kB"),
        None => {
            // Only the first line of a mapping starts with a range.
            let mut fields = line.split_ascii_whitespace();
            if let Some(range) = fields.next().and_then(range) {
                let is_fixed = matches!(fields.next(), Some("r--p" | "r-xp"));
                current = Some(range).filter(|_| is_fixed && fields.nth(3).is_some_and(|path| path.starts_with('/')));
            }
            None
        }
    })
}

/// The end of the main thread's stack.
#[cfg(target_os = "linux")]
fn stack_end(smaps: &str) -> Option<usize> {
    let line = smaps.lines().find(|line| line.ends_with(" [stack]"))?;
    range(line.split_ascii_whitespace().next()?).map(|(start, length)| start + length)
}

/// Start and length of `start-end`, in hexadecimal.
#[cfg(target_os = "linux")]
fn range(text: &str) -> Option<(usize, usize)> {
    let (start, end) = text.split_once('-')?;
    let (start, end) = (usize::from_str_radix(start, 16).ok()?, usize::from_str_radix(end, 16).ok()?);
    Some((start, end.checked_sub(start)?))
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

    #[cfg(target_os = "linux")]
    #[test]
    fn only_unwritten_files_are_released() {
        let smaps = "10000-20000 r--p 00000000 fe:00 7                  /usr/my bin/picored\n\
                     Size:                 64 kB\nAnonymous:             0 kB\nVmFlags: rd mr mw me\n\
                     20000-40000 r-xp 00010000 fe:00 7                  /usr/my bin/picored\nAnonymous: 0 kB\n\
                     40000-48000 r--p 00030000 fe:00 7                  /usr/my bin/picored\nAnonymous: 32 kB\n\
                     48000-50000 rw-p 00038000 fe:00 7                  /usr/my bin/picored\nAnonymous: 0 kB\n\
                     60000-61000 r-xp 00000000 00:00 0 \nAnonymous: 0 kB\n\
                     70000-71000 rwxp 00000000 fe:00 9                  /tmp/odd\nAnonymous: 0 kB\n\
                     80000-81000 r--s 00000000 fe:00 9                  /tmp/shared\nAnonymous: 0 kB\n\
                     7f0000003000-7f0000005000 r-xp 00001000 fe:00 9    /lib/libc.so\nAnonymous: 0 kB\n\
                     7ffd00000000-7ffd00002000 r-xp 00000000 00:00 0    [vdso]\nAnonymous: 0 kB\nnonsense\n";
        let found: Vec<_> = unchanging(smaps).collect();
        assert_eq!(found, [(0x10000, 0x10000), (0x20000, 0x20000), (0x7f00_0000_3000, 0x2000)]);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn program_keeps_running_after_release() {
        let smaps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let (code, constant) = (release as fn() as usize, "a constant".as_ptr().addr());
        for address in [code, constant] {
            let mut found = unchanging(&smaps);
            let found = found.find(|(start, length)| (*start..start + length).contains(&address));
            unmap(found.unwrap_or_else(|| panic!("{address:x} in\n{smaps}")));
        }
        assert_eq!(parse("Rss: 4 kB\n").resident_bytes, Some(4096));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn one_access_maps_one_piece() {
        const LENGTH: usize = 1 << 20;
        let mut program = std::fs::File::open("/proc/self/exe").unwrap();
        // The kernel maps only pages that are in its cache.
        std::io::Read::read_exact(&mut program, &mut vec![0; LENGTH]).unwrap();
        let (read, private) = (rustix::mm::ProtFlags::READ, rustix::mm::MapFlags::PRIVATE);
        // SAFETY: the kernel chooses a free range, and this test alone uses it.
        #[allow(unsafe_code)]
        let start = unsafe { rustix::mm::mmap(std::ptr::null_mut(), LENGTH, read, private, &program, 0) }.unwrap();
        cut((start.addr(), LENGTH));
        // SAFETY: the address is in the middle of that range.
        #[allow(unsafe_code)]
        std::hint::black_box(unsafe { start.cast::<u8>().add(LENGTH / 2).read_volatile() });
        let smaps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let (mut is_inside, mut resident) = (false, 0);
        for line in smaps.lines() {
            if let Some((from, _)) = line.split_once(' ').and_then(|(first, _)| range(first)) {
                is_inside = (start.addr()..start.addr() + LENGTH).contains(&from);
            } else if is_inside {
                resident += parse(line).resident_bytes.unwrap_or_default();
            }
        }
        let page = rustix::param::page_size();
        assert!((page..=PIECE.max(page)).contains(&usize::try_from(resident).unwrap()), "{resident} bytes");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn another_thread_keeps_its_stack() {
        prepare();
        let end = *STACK_END.get().unwrap();
        assert!(end > std::ptr::from_ref(&end).addr(), "the first thread's stack is above all others");
        let kept = [7_u8; 64 << 10];
        drop_unused_stack();
        assert!(std::hint::black_box(kept).iter().all(|byte| *byte == 7));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn stack_end_is_parsed_from_smaps() {
        let smaps = "7ffd00000000-7ffd00002000 rw-p 00000000 00:00 0    [stack]\nRss: 8 kB\n";
        assert_eq!(stack_end(smaps), Some(0x7ffd_0000_2000));
        assert_eq!(stack_end("7ffd00000000-7ffd00002000 r-xp 00000000 00:00 0    [vdso]\n"), None);
    }

    /// Whether this process runs only the calling test. If not, runs that test in a new process, because other tests
    /// allocate and free memory at any time.
    #[cfg(target_os = "linux")]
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

    #[cfg(target_os = "linux")]
    #[test]
    fn estimate_is_close_to_the_exact_figure() {
        if !is_alone() {
            return;
        }
        let ((resident, anonymous), exact) = (estimate().unwrap(), current());
        for (cheap, exact) in [(resident, exact.resident_bytes), (anonymous, exact.anonymous_bytes)] {
            assert!(cheap.abs_diff(exact.unwrap()) < 64 << 20, "{cheap} and {exact:?}");
            assert!(cheap > 100 << 10);
        }
    }

    #[cfg(target_os = "linux")]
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
