//! `picored config`: copies the shared part of a config from one server to another, through a pipe.
//!
//! The operator's ssh and sudo are the only authority, and gossip has no part in it. `examples/recipes/push.sh` runs the pipe for
//! all servers, and `join-script` for a new one.
//!
//! | module | job |
//! |---|---|
//! | `export`, `import`, `new_server` | the verbs |
//! | `activate` | puts a plan into force, tests it, and undoes it after a failure |
//! | `plan`, `review`, `report` | what an import would change; whether that can work; its text for the operator |
//! | `publishers`, `handlers` | refuses to abandon a shrunken record; reports a handler that most servers still have in its old form |
//! | `selection`, `named_files`, `role`, `own_values` | which files a server takes, and why; the values that it keeps in `local.toml` |
//! | `bundle`, `history`, `server` | what travels; the versions that a server has had; a server's own values |
//! | `layout`, `named`, `content` | which paths may travel; the files that a config names; reading and replacing files |
//! | `access`, `daemon_user`, `drafts` | the owner and mode of a file; what the daemon can read; the leftovers of a killed import |

mod access;
mod activate;
mod bundle;
mod content;
mod daemon_user;
mod drafts;
mod export;
mod handlers;
mod history;
mod import;
mod layout;
pub(super) mod named;
mod named_files;
mod new_server;
mod own_values;
mod plan;
mod publishers;
mod report;
mod review;
mod role;
mod selection;
pub(super) mod server;

use std::process::ExitCode;

use clap::Subcommand;

pub(super) use self::layout::Layout;

/// Copy the config from one server to the others
///
/// `export` writes the files that all servers share, and `import` applies them on another server. The script that
/// `picored help push.sh` prints runs both for all your servers, over ssh. `picored help push` explains it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ssh web1 picored help push.sh > picored-push
  sh picored-push web1 web2 web3")]
pub(super) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Export(export::Args),
    Import(import::Args),
    #[command(hide = true)]
    ExportForNewServer(new_server::ExportArgs),
    #[command(hide = true)]
    ImportOnNewServer(new_server::ImportArgs),
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    match &args.verb {
        Verb::Export(args) => export::run(args),
        Verb::Import(args) => import::run(args),
        Verb::ExportForNewServer(args) => new_server::export(args),
        Verb::ImportOnNewServer(args) => new_server::import(args),
    }?;
    Ok(ExitCode::SUCCESS)
}
