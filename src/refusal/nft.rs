//! Runs `nft`, which applies all commands on its input as one transaction.

use std::io::{self, Write};
use std::process::{Command, Output, Stdio};

use anyhow::bail;

pub(super) fn run(commands: &str) -> anyhow::Result<()> {
    let output = match execute(commands) {
        Ok(output) => output,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!("cannot refuse connections without `nft`: install the package nftables")
        }
        Err(error) => bail!("cannot run `nft`: {error}"),
    };
    if output.status.success() {
        return Ok(());
    }

    // The later lines only point into the input.
    let errors = String::from_utf8_lossy(&output.stderr);
    let first = errors.lines().next().unwrap_or_default();
    bail!("refusing connections needs root and Linux 5.9, and `nft` failed: {first}")
}

pub(super) fn succeeds(commands: &str) -> bool {
    execute(commands).is_ok_and(|output| output.status.success())
}

fn execute(commands: &str) -> io::Result<Output> {
    let mut command = Command::new("nft");
    command.args(["--file", "-"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn()?;

    // An `nft` that fails at once closes its input. Its own message then says more than a broken pipe.
    let mut input = child.stdin.take().expect("the input is a pipe");
    let _ = input.write_all(commands.as_bytes());
    drop(input);

    child.wait_with_output()
}
