//! The operating system: processes, memory, signals, clocks, small files and the service manager.

pub(crate) mod accounts;
pub(crate) mod ancestors;
pub(crate) mod available_memory;
pub mod children;
pub(crate) mod clock;
pub(crate) mod file_stamp;
pub(crate) mod hash;
pub mod memory;
pub(crate) mod oom;
pub mod random;
pub(crate) mod replace;
pub(crate) mod shell;
pub(crate) mod signals;
pub(crate) mod small_file;
pub mod systemd;
pub(crate) mod threads;
pub(crate) mod uptime;
pub(crate) mod xattrs;
