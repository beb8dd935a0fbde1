//! Compiles components in a separate process: `picored compile-component` reads a component on stdin and writes machine
//! code to stdout, followed by eight bytes that say how much memory its instances take.
//!
//! Cranelift never runs in the daemon, because it needs hundreds of megabytes for large guests and a malicious
//! component can make it use more. [`child_main`] restricts itself before it reads any input; `compile` is the daemon's
//! side.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use object::{Object, ObjectSection};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, setpriority_process, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, ChildStdin, Command};

use crate::handler::compile::engine::{self, Layout};
use crate::handler::compile::module_check;
use crate::handler::compile::proposals;
use crate::handler::compile::shortage::{self, Shortage};
use crate::handler::compile::size_check;
use crate::handler::compile::source::Wasm;
use crate::handler::limits::{MAX_COMPONENT_BYTES, compiler};
use crate::handler::text::clean;
use crate::sys::available_memory::available_memory;
use crate::sys::children;
use crate::sys::oom;

/// The section with the metadata that wasmtime must read before it can run the code.
const INFO: &str = ".wasmtime.info";
/// How much of the compiler's stderr is read, in bytes.
const MAX_MESSAGE_BYTES: usize = 4 << 10;
/// The nice value of a background compilation.
const BACKGROUND_NICE: i32 = 19;
/// The environment variable that asks for [`Layout::Compact`]. The compiler's own limits say nothing about the daemon's.
const COMPACT_LAYOUT: &str = "COMPACT_LAYOUT";
/// The compiler's exit code for a module that could not run here.
const EXIT_UNFIT: u8 = 4;

/// Why compilation failed.
#[derive(Debug, thiserror::Error)]
pub enum CompileError {
    /// The program did not start.
    #[error("cannot start the compiler {}: {source}", program.display())]
    Start {
        /// The program.
        program: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// Reading the component or communicating with the compiler failed.
    #[error("while compiling: {0}")]
    Io(#[from] std::io::Error),
    /// The file changed after it was hashed.
    #[error("the component changed after it was first read; load it again")]
    Changed,
    /// The compiler rejected the component with this message.
    #[error("the compiler refused it: {0}")]
    Refused(String),
    /// It is a module that could not run here, so it was not compiled.
    #[error("{0}")]
    Unfit(String),
    /// The compiler exceeded its memory limit, or was killed because the machine or the service ran out of memory.
    #[error("out of memory: {0}")]
    Memory(Shortage),
    /// The compiler exceeded its CPU time limit.
    #[error("the compiler used more than {} s of CPU time", compiler::CPU_SECONDS)]
    Cpu,
    /// The compiler exceeded its output limit.
    #[error("the compiler wrote more than {} MiB", compiler::OUTPUT_BYTES >> 20)]
    Output,
    /// The compiler exceeded its wall-clock limit.
    #[error("the compiler took longer than {} s", compiler::WALL.as_secs())]
    Wall,
    /// The compiler was killed by an external signal.
    #[error("the compiler was ended by signal {0}")]
    Killed(i32),
}

/// Compiles `component` with `program` into `output`. The compiler has this process's CPU priority, or the lowest one if
/// `is_background`. Dropping the future kills it.
pub(crate) async fn compile(
    program: &Path,
    layout: Layout,
    component: &Wasm,
    output: File,
    is_background: bool,
) -> Result<(), CompileError> {
    let available_before = available_memory();
    let mut command = Command::new(program);
    command
        .arg("compile-component")
        .env_clear()
        .envs((layout == Layout::Compact).then_some((COMPACT_LAYOUT, "1")))
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(output)
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let (mut child, _own) = children::start(|| command.spawn(), |child| child.id())
        .map_err(|source| CompileError::Start { program: program.to_owned(), source })?;
    let (stdin, stderr) = (child.stdin.take(), child.stderr.take());
    let pid = child.id().expect("it was not waited for");
    oom::offer(pid);
    if is_background && let Some(pid) = Pid::from_raw(pid.cast_signed()) {
        // The compiler has no input yet. If the system refuses, it only competes more with other processes.
        let _ = setpriority_process(Some(pid), BACKGROUND_NICE);
    }
    let peak_bytes = AtomicU64::new(0);
    let shortage_with = |available_bytes| Shortage {
        component_bytes: component.length,
        peak_bytes: peak_bytes.load(Ordering::Relaxed),
        available_bytes,
    };
    let work = async { tokio::try_join!(feed(component, stdin), message(stderr), async { Ok(child.wait().await?) }) };
    let ((), message, status) = tokio::select! {
        done = tokio::time::timeout(compiler::WALL, work) => done.map_err(|_| CompileError::Wall)??,
        never = oom::watch(pid, &peak_bytes) => match never {},
        () = shortage::watch(component.length, available_memory) => {
            return Err(CompileError::Memory(shortage_with(available_before)));
        }
    };
    classify_exit(status, &message, shortage_with(None))
}

/// Writes the component to the compiler's stdin. An early exit is not an error here, because the exit status explains
/// it.
async fn feed(component: &Wasm, stdin: Option<ChildStdin>) -> Result<(), CompileError> {
    let mut stdin = stdin.expect("stdin is piped");
    let mut reader = component.reader()?;
    let mut chunk = vec![0; 64 << 10];
    loop {
        let count = reader.read(&mut chunk)?;
        if count == 0 {
            break;
        }
        if stdin.write_all(&chunk[..count]).await.is_err() {
            return Ok(());
        }
    }
    if reader.digest() == component.digest { Ok(()) } else { Err(CompileError::Changed) }
}

async fn message(stderr: Option<ChildStderr>) -> Result<String, CompileError> {
    let mut bytes = Vec::new();
    stderr.expect("stderr is piped").take(MAX_MESSAGE_BYTES as u64).read_to_end(&mut bytes).await?;
    // The message may quote untrusted names from the component.
    Ok(clean(&String::from_utf8_lossy(&bytes).trim().replace('\n', "; "), MAX_MESSAGE_BYTES))
}

fn classify_exit(status: ExitStatus, message: &str, shortage: Shortage) -> Result<(), CompileError> {
    // The messages of the allocator and of wasmtime when an allocation fails.
    let out_of_memory =
        ["memory allocation of", "annot allocate memory", "out of memory"].iter().any(|words| message.contains(words));
    match status.signal().and_then(Signal::from_named_raw) {
        None if status.success() => Ok(()),
        None if status.code() == Some(EXIT_UNFIT.into()) => Err(CompileError::Unfit(message.to_owned())),
        _ if out_of_memory => Err(CompileError::Memory(shortage)),
        // Assume the OOM killer: the daemon's own limits were handled before this point.
        Some(Signal::KILL) => Err(CompileError::Memory(shortage)),
        Some(Signal::XCPU) => Err(CompileError::Cpu),
        Some(Signal::XFSZ) => Err(CompileError::Output),
        Some(signal) => Err(CompileError::Killed(signal.as_raw())),
        None if message.is_empty() => Err(CompileError::Refused(status.to_string())),
        None => Err(CompileError::Refused(message.to_owned())),
    }
}

/// The compiler: `picored compile-component`. Errors go to stderr as one line.
pub fn child_main() -> ExitCode {
    let confined = confine().map_err(|error| format!("cannot set resource limits: {error}").into());
    match confined.and_then(|()| precompile()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Exit(code, message)) => {
            eprintln!("{}", message.replace('\n', "; "));
            code
        }
    }
}

/// The exit code and the message of a compiler that fails.
struct Exit(ExitCode, String);

impl From<String> for Exit {
    fn from(message: String) -> Self {
        Self(ExitCode::FAILURE, message)
    }
}

/// Drops privileges and sets resource limits. Existing lower limits are kept.
fn confine() -> rustix::io::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    rustix::thread::set_no_new_privs(true)?;
    for (resource, limit) in [
        (Resource::As, compiler::MEMORY_BYTES),
        (Resource::Cpu, compiler::CPU_SECONDS),
        (Resource::Fsize, compiler::OUTPUT_BYTES),
        (Resource::Core, 0),
    ] {
        // Allow one more second of CPU time: the hard limit sends SIGKILL, which would hide the cause.
        let hard = if resource == Resource::Cpu { limit + 1 } else { limit };
        let maximum = getrlimit(resource).maximum.map_or(hard, |present| present.min(hard));
        setrlimit(resource, Rlimit { current: Some(limit.min(maximum)), maximum: Some(maximum) })?;
    }
    Ok(())
}

fn precompile() -> Result<(), Exit> {
    let mut component = Vec::new();
    std::io::stdin()
        .lock()
        .take(MAX_COMPONENT_BYTES + 1)
        .read_to_end(&mut component)
        .map_err(|error| format!("cannot read the component: {error}"))?;
    if component.len() as u64 > MAX_COMPONENT_BYTES {
        return Err(format!("the component is larger than {} MiB", MAX_COMPONENT_BYTES >> 20).into());
    }
    let instance_bytes = size_check::check(&component)?;
    let layout = if std::env::var_os(COMPACT_LAYOUT).is_some() { Layout::Compact } else { Layout::Reserved };
    let engine = engine::with_layout(layout).map_err(|error| format!("{error:#}"))?;
    let code = if wasmparser::Parser::is_core_wasm(&component) {
        module_check::check(&engine, &component).map_err(|why| Exit(EXIT_UNFIT.into(), why))?;
        engine.precompile_module(&component)
    } else {
        engine.precompile_component(&component)
    };
    let code = code.map_err(|error| proposals::explain(&component).unwrap_or_else(|| format!("{error:#}")))?;
    // A small component can produce huge metadata, for example with instances that export each other's instances.
    let info = object::File::parse(&*code).ok().and_then(|file| Some(file.section_by_name(INFO)?.size()));
    match info {
        Some(size) if size <= compiler::INFO_BYTES => {}
        Some(size) => {
            let limit = compiler::INFO_BYTES;
            return Err(format!("the metadata of its compiled code takes {size} bytes; the limit is {limit}").into());
        }
        None => return Err(format!("its code has no section {INFO}").into()),
    }
    let mut output = std::io::stdout().lock();
    let written = [&code[..], &instance_bytes.to_le_bytes()].into_iter().try_for_each(|part| output.write_all(part));
    written.and_then(|()| output.flush()).map_err(|error| format!("cannot write the code: {error}").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended_by(signal: Signal) -> ExitStatus {
        ExitStatus::from_raw(signal.as_raw())
    }

    #[test]
    fn exit_status_is_mapped_to_the_cause_of_failure() {
        let exit = |code: i32| ExitStatus::from_raw(code << 8);
        let shortage = Shortage { component_bytes: 0, peak_bytes: 300 << 20, available_bytes: None };
        assert!(classify_exit(exit(0), "", shortage).is_ok());
        let refused = classify_exit(exit(1), "bad magic number", shortage).unwrap_err();
        assert_eq!(refused.to_string(), "the compiler refused it: bad magic number");
        assert!(classify_exit(exit(3), "", shortage).unwrap_err().to_string().contains("exit status: 3"));
        let memory =
            classify_exit(ended_by(Signal::ABORT), "memory allocation of 7 bytes failed", shortage).unwrap_err();
        assert!(memory.to_string().starts_with("out of memory: compiling this takes more than 300 MB; "), "{memory}");
        assert!(matches!(classify_exit(ended_by(Signal::XCPU), "", shortage), Err(CompileError::Cpu)));
        assert!(matches!(classify_exit(ended_by(Signal::XFSZ), "", shortage), Err(CompileError::Output)));
        assert!(matches!(classify_exit(ended_by(Signal::KILL), "", shortage), Err(CompileError::Memory(_))));
    }
}
