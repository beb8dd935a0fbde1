//! The command line: each verb has its own file, and `common` has what they share. Here are the entry point and the
//! exit code.
//!
//! Standard output has the answer (with `run`, the log), standard error has errors and warnings. Verbs decide nothing:
//! they read a config or ask a daemon, and call the part of the program that does the work.

mod apply;
mod beat;
mod check;
mod chosen;
mod common;
mod completions;
mod config;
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
mod redeliver;
mod refuse_connections;
mod reload;
mod run;
mod sim;
#[cfg(test)]
mod snapshots;
mod status;
mod turn;
mod uptime;
mod usage;
mod values;
mod why;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use self::common::arguments::UsageError;
use self::common::runtime::runtime;
use self::common::{output, ssh};
use crate::sys::shell::shell_word;

/// Keeps a site reachable when servers fail: DNS failover with sandboxed WebAssembly handlers
#[derive(Parser)]
#[command(name = "picored", version = VERSION, max_term_width = output::MAX_WIDTH, after_help = AFTER_HELP)]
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
  picored help WORD      # search the manual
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
    Config(config::Args),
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
    #[command(hide = true)]
    RefuseConnections(refuse_connections::Args),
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
        output::print_error(&error);
        if error.is::<UsageError>() { usage::EXIT_CODE.into() } else { ExitCode::FAILURE }
    })
}

/// Runs any verb except the daemon. This is a separate function so that the daemon does not reserve their stack space.
#[inline(never)]
fn run_for_a_moment(verb: Verb) -> anyhow::Result<ExitCode> {
    match verb {
        Verb::Run(args) => run::run(args),
        Verb::Demo(args) => {
            let program = std::env::args_os().next().unwrap_or_else(|| "picored".into());
            runtime().and_then(|runtime| runtime.block_on(crate::demo::run(args, &shell_word(&program))))
        }
        Verb::Check(args) => check::run(&args),
        Verb::Config(args) => config::run(&args),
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
        Verb::Completions(args) => completions::run(&args, &mut help::for_completion(command())),
        Verb::Man(man::Args {}) => man::run(command()),
        Verb::Manual { topic } => manual::run(&topic),
        Verb::CompileComponent => Ok(crate::handler::compile::process::child_main()),
        Verb::Apply(args) => apply::run(&args),
        Verb::AdminBridge(args) => ssh::bridge(&args),
        Verb::RefuseConnections(args) => Ok(refuse_connections::run(args)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_is_consistent() {
        command().debug_assert();
    }
}
