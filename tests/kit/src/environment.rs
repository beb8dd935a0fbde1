//! Gives every test program, and so its children, the same environment on every machine: umask 022, UTC, a neutral locale,
//! no proxy, a short `TMPDIR`, enough file descriptors, and a home directory below `target/`.
//!
//! This happens before `main`, because the settings belong to the whole process and cannot change safely once the harness
//! has started threads. A test of another setting passes it to a child process.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;
use std::{env, fs};

use rustix::fs::{Access, Mode, StatVfsMountFlags, access, statvfs};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};

use crate::paths;

/// The prefixes of variables that change the behaviour of picored or its tools, or lead them to the user's credentials.
const REMOVED: &[&str] = &[
    "CLICOLOR",
    "CREDENTIALS_DIRECTORY",
    "DOCKER_CONFIG",
    "JOURNAL_STREAM",
    "LANG",
    "LC_",
    "NOTIFY_SOCKET",
    "NO_COLOR",
    "PICORED_APPLY_SOCKET",
    "PICORED_KEY_PASSWORD",
    "PICORED_OPERATOR_KEY",
    "PICORED_REGISTRY_AUTH",
    "REGISTRY_AUTH_FILE",
    "SUDO_",
    "WATCHDOG_",
    "XDG_",
];

const MAX_OPEN_FILES: u64 = 16_384;

static ORIGINAL: OnceLock<Vec<(OsString, OsString)>> = OnceLock::new();

// SAFETY: the C runtime calls each pointer in this section once, as a C function without a result.
#[allow(unsafe_code)]
#[unsafe(link_section = ".init_array")]
#[used]
static BEFORE_MAIN: extern "C" fn() = normalize;

#[allow(unsafe_code)]
extern "C" fn normalize() {
    umask(Mode::from_raw_mode(0o022));
    // The usual soft limit of 1024 is too low for the tests that flood a node with connections.
    let files = getrlimit(Resource::Nofile);
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit { current: Some(files.maximum.unwrap_or(u64::MAX).min(MAX_OPEN_FILES)), ..files },
    );
    for (name, _) in ORIGINAL.get_or_init(|| env::vars_os().collect()) {
        let upper = name.to_string_lossy().to_ascii_uppercase();
        if upper.ends_with("_PROXY") || REMOVED.iter().any(|prefix| upper.starts_with(prefix)) {
            // SAFETY: no other thread exists before `main`.
            unsafe { env::remove_var(name) };
        }
    }
    let home = paths::cache().join("home");
    // If this fails, the tests that need the directory report it.
    let _ = fs::create_dir_all(&home);
    // SAFETY: as above.
    unsafe {
        env::set_var("HOME", home);
        env::set_var("TMPDIR", temporary_directory());
        env::set_var("TZ", "UTC");
        env::set_var("LANG", "C.UTF-8");
    }
}

/// `TMPDIR` is the last choice: it may be too long for a socket's path, or below a directory that picored does not trust.
fn temporary_directory() -> PathBuf {
    let is_usable = |path: &PathBuf| {
        let runs_programs = statvfs(path).is_ok_and(|mount| !mount.f_flag.contains(StatVfsMountFlags::NOEXEC));
        runs_programs && access(path, Access::WRITE_OK).is_ok()
    };
    ["/tmp", "/var/tmp"].into_iter().flat_map(fs::canonicalize).find(is_usable).unwrap_or_else(env::temp_dir)
}

/// Replaces the variables of `command` by the user's own, for toolchains that need their home directory or a proxy.
pub fn restore(command: &mut Command) -> &mut Command {
    command.env_clear().envs(ORIGINAL.get().expect("saved before `main`").iter().cloned())
}

/// Gives `command` umask 002, an unreachable proxy, and another time zone and locale. All nodes run like this, so that the
/// fixed environment cannot hide that the daemon depends on one of them.
#[allow(unsafe_code)]
pub fn like_a_desktop(command: &mut Command) -> &mut Command {
    command.envs(["http_proxy", "HTTPS_PROXY"].map(|name| (name, "http://127.0.0.1:9")));
    command.env("TZ", "NPT-5:45").env("LANG", "tr_TR.UTF-8");
    let set_umask = || {
        umask(Mode::from_raw_mode(0o002));
        Ok(())
    };
    // SAFETY: this runs between fork and exec; it makes one system call, takes no lock and allocates nothing.
    unsafe { command.pre_exec(set_umask) }
}
