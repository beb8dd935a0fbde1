//! The command line: each verb has its own file; here are the entry point, the exit code and the output that they share.
//!
//! Standard output has the answer (with `run`, the log), standard error has errors and warnings. Verbs decide nothing:
//! they read a config or ask a daemon, and call the part of the program that does the work.

mod apply;
mod beat;
mod check;
mod chosen;
mod client;
mod completions;
mod countdown;
mod deliveries;
mod drill;
mod events;
mod forget;
mod handler;
mod help;
mod hold;
mod init;
mod join_script;
mod keygen;
mod leave;
mod maintenance;
mod man;
pub mod manual;
mod members;
mod notify;
mod operator;
mod redeliver;
mod reload;
mod run;
mod signing_key;
mod sim;
#[cfg(test)]
mod snapshots;
mod ssh;
mod status;
mod turn;
mod uptime;
mod usage;
mod values;
mod why;

use std::fs::DirBuilder;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use clap::{CommandFactory, Parser, Subcommand};
use tracing::Level;

use crate::telemetry::log::{Format, is_journal, printable, with_level};
use crate::terminal::{Screen, Style, View};

/// At most this many threads wait for slow name lookups and for commands that start from a slow disk. A handler or a check
/// takes two at most, so the daemon's own work always finds one. Threads exist only while they are needed.
const BLOCKING_THREADS: usize = 16 + 2 * (picored_core::config::MAX_HANDLERS + picored_core::config::MAX_APPS);

/// Keeps a site reachable when servers fail: DNS failover with sandboxed WebAssembly handlers
#[derive(Parser)]
#[command(name = "picored", version = VERSION, max_term_width = help::MAX_WIDTH, after_help = AFTER_HELP)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

/// The version is a separate word, because scripts parse it. `build.rs` provides the target and, if it can, the commit.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("PICORED_BUILD"), ")");

const AFTER_HELP: &str = "\
Examples:
  picored demo           # see it work, on this machine only
  picored init           # answer a few questions to set up this server
  picored status         # see which servers are in DNS, and what is wrong
  picored help why       # read about a verb
  picored help manual    # list the pages of the manual

Exit codes: 0 for success, 1 for a failure (standard error says why), and 2 for a command line that cannot be parsed. \
An unknown name, such as that of an event, is a failure.";

#[derive(Subcommand)]
enum Verb {
    Run(run::Args),
    Demo(crate::demo::DemoArgs),
    Init(Box<init::Args>),
    JoinScript(join_script::Args),
    Check(check::Args),
    Keygen(keygen::Args),
    #[command(visible_alias = "servers")]
    Members(members::Args),
    Reload(reload::Args),
    Status(status::Args),
    Events(events::Args),
    Why(why::Args),
    Uptime(uptime::Args),
    Deliveries(deliveries::Args),
    Redeliver(redeliver::Args),
    Forget(forget::Args),
    Leave(leave::Args),
    Maintenance(maintenance::Args),
    Drill(drill::Args),
    Hold(hold::HoldArgs),
    Release(hold::ReleaseArgs),
    Beat(beat::Args),
    Chosen(chosen::Args),
    Set(values::SetArgs),
    Get(values::GetArgs),
    Unset(values::UnsetArgs),
    Notify(notify::Args),
    Handler(handler::Args),
    Sim(sim::Args),
    Completions(completions::Args),
    Man(man::Args),
    /// `picored help` with a page of the manual. clap handles it with a verb.
    #[command(skip)]
    Manual {
        topic: String,
    },
    /// Compile a component from standard input to standard output: the daemon's own child process
    #[command(hide = true)]
    CompileComponent,
    #[command(hide = true)]
    Apply(apply::Args),
    #[command(hide = true)]
    AdminBridge(ssh::BridgeArgs),
}

/// The command line: every verb with its flags and their help.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Runs the program: reads the command line, does what it says, and returns the exit code.
pub fn main() -> ExitCode {
    let done = match usage::parse() {
        Ok(Verb::Run(args)) => run::run(args),
        Ok(verb) => run_for_a_moment(verb),
        Err(code) => Ok(code),
    };
    done.unwrap_or_else(|error| {
        print_error(&error);
        if error.is::<usage::UsageError>() { usage::EXIT_CODE.into() } else { ExitCode::FAILURE }
    })
}

/// Writes an error to standard error, if anything still reads it. Its text may come from the network.
fn print_error(error: &anyhow::Error) {
    for line in format!("error: {error:#}").lines().map(printable) {
        let line = match is_journal(io::stderr()) {
            true => with_level(Level::ERROR, Format::Text, &line),
            false => fitted(&line),
        };
        let _ = writeln!(io::stderr(), "{line}");
    }
}

/// Runs any verb except the daemon. This is a separate function so that the daemon does not reserve their stack space.
#[inline(never)]
fn run_for_a_moment(verb: Verb) -> anyhow::Result<ExitCode> {
    match verb {
        Verb::Run(args) => run::run(args),
        Verb::Demo(args) => {
            let program = std::env::args_os().next().unwrap_or_else(|| "picored".into());
            runtime().and_then(|runtime| runtime.block_on(crate::demo::run(args, &init::shell_word(program.as_ref()))))
        }
        Verb::Check(args) => check::run(&args),
        Verb::Keygen(args) => keygen::run(&args),
        Verb::Members(args) => members::run(&args),
        Verb::Reload(args) => reload::run(&args),
        Verb::Status(args) => status::run(&args),
        Verb::Events(args) => events::run(&args),
        Verb::Why(args) => why::run(&args),
        Verb::Uptime(args) => uptime::run(&args),
        Verb::Deliveries(args) => deliveries::run(&args),
        Verb::Redeliver(args) => redeliver::run(&args),
        Verb::Leave(args) => leave::run(&args),
        Verb::Maintenance(args) => maintenance::run(&args),
        Verb::Drill(args) => drill::run(&args),
        Verb::Hold(args) => hold::hold(&args),
        Verb::Release(args) => hold::release(&args),
        Verb::Beat(args) => beat::run(&args),
        Verb::Chosen(args) => chosen::run(&args),
        Verb::Set(args) => values::set(&args),
        Verb::Get(args) => values::get(&args),
        Verb::Unset(args) => values::unset(&args),
        Verb::Forget(args) => forget::run(&args),
        Verb::Notify(args) => notify::run(&args),
        Verb::Handler(args) => handler::run(&args),
        Verb::Sim(args) => sim::run(&args),
        Verb::Init(args) => init::run(*args),
        Verb::JoinScript(args) => join_script::run(&args),
        Verb::Completions(args) => completions::run(&args, &mut command()),
        Verb::Man(man::Args {}) => man::run(command()),
        Verb::Manual { topic } => manual::run(&topic),
        Verb::CompileComponent => Ok(crate::handler::load::compile::child_main()),
        Verb::Apply(args) => apply::run(&args),
        Verb::AdminBridge(args) => ssh::bridge(&args),
    }
}

/// One thread is enough: the work here is nearly all waiting, and every further thread costs memory.
fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    // The buffer for I/O events is never freed, so it is small.
    Ok(builder.enable_all().max_io_events_per_tick(64).max_blocking_threads(BLOCKING_THREADS).build()?)
}

/// Creates the folder for `file` if it is missing.
fn make_folder_of(file: &Path) -> anyhow::Result<()> {
    let Some(folder) = file.parent().filter(|folder| !folder.as_os_str().is_empty()) else { return Ok(()) };
    let made = DirBuilder::new().recursive(true).mode(0o755).create(folder);
    made.with_context(|| format!("cannot make the folder {}", folder.display()))
}

/// Writes to standard output. It is no error if a reader such as `head` stops early.
fn print(text: &str) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Writes a view to standard output, fitted to it.
fn show(view: &View) -> anyhow::Result<()> {
    print(&view.render(Screen::stdout().layout()))
}

/// Writes to standard error, if anything still reads it.
fn note(text: &str) {
    let _ = io::stderr().write_all(text.as_bytes());
}

/// Writes warnings to standard error, if anything still reads it.
fn warn(warnings: &[String]) {
    for warning in warnings {
        for line in format!("warning: {warning}").lines() {
            let _ = writeln!(io::stderr(), "{}", fitted(&printable(line)));
        }
    }
}

/// A line of a message, wrapped at words if standard error is a terminal. Indented lines quote a config or a command, so
/// they stay whole.
fn fitted(line: &str) -> String {
    let screen = Screen::stderr();
    let is_prose = line.starts_with(|it: char| it.is_alphabetic() || it == '`');
    if is_prose && screen.is_live() { screen.layout().wrap(Style::Plain, 2, line) } else { line.to_owned() }
}

/// Writes the value as indented JSON.
fn print_json(value: &impl serde::Serialize) -> anyhow::Result<()> {
    print(&(serde_json::to_string_pretty(value)? + "\n"))
}

/// The start of a component's digest, enough to tell the versions of one handler apart.
fn short(version: &str) -> &str {
    version.get(..12).unwrap_or(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn text_in_any_script_is_shown_as_typed() {
        for text in [
            "नई डिस्क",
            "เปลี่ยนดิสก์",
            "ディスク\u{3000}交換",
            "disque\u{a0}: change\u{301}",
            "می\u{200c}شود",
            "\u{26a0}\u{fe0f}",
        ] {
            assert_eq!(printable(text), text);
        }
        assert_eq!(printable("\u{202e}\u{2066}\u{85}"), r"\u{202e}\u{2066}\u{85}");
    }
}
