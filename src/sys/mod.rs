//! The operating system: processes, memory, signals, clocks, small files and the service manager.

pub(crate) mod children;
pub mod memory;
pub(crate) mod oom;
pub mod service;
pub(crate) mod signals;
pub(crate) mod small_file;
pub(crate) mod stamp;
pub(crate) mod uptime;
