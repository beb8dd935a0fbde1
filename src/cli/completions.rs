//! `picored completions`: generates a shell's completion script from the definition of the command line.

use std::process::ExitCode;

use clap::ValueEnum;
use clap_complete::{generate, shells};

use super::common::output;

/// Print a completion script for your shell
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored completions bash | sudo tee /etc/bash_completion.d/picored
  picored completions zsh > /usr/share/zsh/vendor-completions/_picored
  picored completions fish > /etc/fish/completions/picored.fish")]
pub(super) struct Args {
    /// The shell
    shell: Shell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

pub(super) fn run(args: &Args, command: &mut clap::Command) -> anyhow::Result<ExitCode> {
    let mut text = Vec::new();
    match args.shell {
        Shell::Bash => generate(shells::Bash, command, "picored", &mut text),
        Shell::Zsh => generate(shells::Zsh, command, "picored", &mut text),
        Shell::Fish => generate(shells::Fish, command, "picored", &mut text),
    }
    output::print(&String::from_utf8(text)?)?;
    Ok(ExitCode::SUCCESS)
}
