//! The limits of a guest's execution and of the compiler. The limits of a capability are in its own module.
//!
//! wasmtime asks [`Limiter`] before a memory or a table grows. It sums their sizes and remembers a refusal, so that the
//! trap that follows is reported with its real cause. Memory within the limit must also fit the budget of all runs.

use std::sync::Arc;
use std::time::Duration;

use crate::handler::HttpLimits;
use crate::handler::runtime::memory::Share;

/// What one run of a handler may use. Exceeding a limit stops that run, with a named reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// CPU time of the run on the daemon's thread, host calls and garbage collection included.
    /// Default 2 s; 50 ms to 60 s.
    pub cpu: Duration,
    /// Wall time of `describe`; a run's is the handler's own `timeout`. Default 10 s; 100 ms to 60 s.
    pub describe: Duration,
    /// All linear memories and the GC heap together, in bytes, unless the section has a `memory_limit`. Default 64 MiB;
    /// 2 MiB to 1 GiB.
    pub memory_bytes: usize,
    /// What all runs share for memories, instances and buffers, besides each handler's allowance. A run that would exceed
    /// it waits. Default 184 MiB.
    pub total_memory_bytes: usize,
    /// The part of that total which only publishers may use. Default 88 MiB. This part and the rest should each exceed
    /// `memory_bytes` by more than 8 MiB, because parallel runs share the difference.
    pub publisher_memory_bytes: usize,
    /// Elements of all tables together. Default 20 000 (Python's guest has 5 800); 1 000 to 1 000 000.
    pub table_elements: usize,
    /// Core instances; also the bound for memories and for tables. Default 64 (Python's guest has 14); 8 to 1 000.
    pub instances: usize,
    /// Handles that the component holds. Default 1 024; 64 to 10 000.
    pub component_handles: usize,
    /// Entries in the host's table of resources. Default 1 024; 64 to 10 000.
    pub resources: usize,
    /// Bytes that one call may hand to the host. Default 2 MiB; above `request_body_bytes`, up to 64 MiB.
    pub hostcall_bytes: usize,
    /// Bytes of randomness in one call. Default 64 KiB; 1 KiB to 1 MiB.
    pub random_bytes: u64,
    /// How long the code of a handler that does nothing stays mapped, or up to twice that. Default 2 s; 10 ms to 60 s.
    pub quiet: Duration,
    /// HTTP.
    pub http: HttpLimits,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            cpu: Duration::from_secs(2),
            describe: Duration::from_secs(10),
            memory_bytes: 64 << 20,
            total_memory_bytes: 184 << 20,
            publisher_memory_bytes: 88 << 20,
            table_elements: 20_000,
            instances: 64,
            component_handles: 1024,
            resources: 1024,
            hostcall_bytes: 2 << 20,
            random_bytes: 64 << 10,
            quiet: Duration::from_secs(2),
            http: HttpLimits::default(),
        }
    }
}

/// The maximum size of a component. CPython's is 22 MB.
pub const MAX_COMPONENT_BYTES: u64 = 64 << 20;

/// What the compiler's process may use.
pub(crate) mod compiler {
    use std::time::Duration;

    /// Address space. The largest guests known (JavaScript, Python) take 330 MB.
    pub(crate) const MEMORY_BYTES: u64 = 1 << 30;
    /// CPU time. The largest guests known take 14 s in a release build.
    pub(crate) const CPU_SECONDS: u64 = 120;
    /// Wall time. A background compilation has the lowest priority, so seconds of work take minutes on a busy machine.
    pub(crate) const WALL: Duration = Duration::from_secs(3600);
    /// Size of the output. The largest known guests produce 39 MB.
    pub(crate) const OUTPUT_BYTES: u64 = 256 << 20;
    /// What an instance of one core module may take of the host beside its memories and tables, in bytes. The largest
    /// guests known take about 300 KiB; a run may have 64 instances.
    pub(crate) const INSTANCE_BYTES: u64 = 1 << 20;
    /// Instances, functions between them and types, in all components together. The largest guests known have hundreds;
    /// each takes some 100 bytes of the host in a run.
    pub(crate) const COMPONENT_PARTS: u64 = 100_000;
    /// What the daemon reads of the code before it can run any of it, on its one thread, in bytes. The largest guests
    /// known have 550 KiB.
    pub(crate) const INFO_BYTES: u64 = 2 << 20;
    /// Size of a component's type information, in bytes. The daemon's only thread reads all of it when it maps the
    /// code. The largest known guests have 19 KB.
    pub(crate) const TYPE_BYTES: usize = 128 << 10;
}

/// Limits memory and table growth for one store. Allowed growth counts even if it then fails: wasmtime also reports
/// failures that it never asked about, and a guest could use those to reset its total.
pub(crate) struct Limiter {
    share: Arc<Share>,
    memory: Sum,
    tables: Sum,
    instances: usize,
}

/// The total size of all memories, or of all tables.
#[derive(Debug)]
struct Sum {
    what: &'static str,
    used: usize,
    limit: usize,
    refused: Option<usize>,
}

impl Sum {
    fn new(what: &'static str, limit: usize) -> Self {
        Self { what, used: 0, limit, refused: None }
    }

    fn grow(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> bool {
        // Growth beyond the declared maximum would fail anyway.
        if maximum.is_some_and(|most| desired > most) {
            return false;
        }
        let more = desired.saturating_sub(current);
        let total = self.used.saturating_add(more);
        let fits = total <= self.limit;
        if fits {
            self.used = total;
        } else {
            self.refused = Some(total);
        }
        fits
    }

    fn refusal(&self) -> Option<String> {
        self.refused.map(|asked| format!("asked for {asked} {}; the limit is {}", self.what, self.limit))
    }
}

impl Limiter {
    pub(crate) fn new(limits: &Limits, share: Arc<Share>) -> Self {
        Self {
            memory: Sum::new("bytes of memory", share.memory_limit()),
            share,
            tables: Sum::new("table elements", limits.table_elements),
            instances: limits.instances,
        }
    }

    /// The run's part of the budget.
    pub(crate) fn share(&self) -> &Arc<Share> {
        &self.share
    }

    /// What was refused, if anything was.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.memory.refusal().map(|text| text + " (see `memory_limit`)").or_else(|| self.tables.refusal())
    }
}

impl Drop for Limiter {
    /// The guest's memory is free now, although other parts of the run may still have the share.
    fn drop(&mut self) {
        self.share.release();
    }
}

#[wasmtime_wasi::async_trait]
impl wasmtime::ResourceLimiterAsync for Limiter {
    async fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let fits = self.memory.grow(current, desired, maximum);
        if fits {
            self.share.grow_memories_to(self.memory.used).await?;
        }
        Ok(fits)
    }

    async fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        Ok(self.tables.grow(current, desired, maximum))
    }

    fn instances(&self) -> usize {
        self.instances
    }

    fn tables(&self) -> usize {
        self.instances
    }

    fn memories(&self) -> usize {
        self.instances
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memories_are_summed_and_a_refusal_is_remembered() {
        let mut sum = Sum::new("bytes of memory", 100);
        assert!(sum.grow(0, 60, None));
        assert!(sum.grow(0, 40, None));
        assert!(!sum.grow(40, 50, Some(45)), "it says itself that it will not");
        assert_eq!(sum.refusal(), None);
        assert!(!sum.grow(40, 41, None));
        assert_eq!(sum.refusal().unwrap(), "asked for 101 bytes of memory; the limit is 100");
    }

    #[test]
    fn range_of_memory_limit_matches_the_budget() {
        use picored_core::config::MemoryLimit;

        use crate::handler::runtime::memory::HOST_BYTES;
        let Limits { memory_bytes, total_memory_bytes, publisher_memory_bytes, .. } = Limits::default();
        assert_eq!(MemoryLimit::MIN.bytes(), memory_bytes);
        assert_eq!(MemoryLimit::MAX.bytes() + HOST_BYTES, total_memory_bytes - publisher_memory_bytes);
    }

    #[test]
    fn a_call_can_carry_the_largest_body() {
        let limits = Limits::default();
        assert!(limits.hostcall_bytes > limits.http.request_body_bytes + limits.http.request_header_bytes);
    }
}
