//! Reaches a server's admin socket through one `ssh` process, so that the operator's key can stay on a laptop.
//!
//! [`Tunnel`] offers a local socket, and `picored admin-bridge` on the server connects to the real one. The bridge
//! carries one connection at a time, as frames of a length and that many bytes. An empty frame from the tunnel opens a
//! connection, and then an empty frame in each direction closes it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, ExitCode, Stdio};
use std::thread;

use anyhow::{Context, bail};
use picored_core::types::text::printable;
use tempfile::TempDir;

use super::client::Daemon;
use super::folder::temporary_folder;
use super::output;
use crate::admin::client;
use crate::sys::shell::shell_word;

/// The bridge's first line. Whatever a login script prints before it is skipped.
const GREETING: &str = "picored admin-bridge 1\n";
/// The maximum size of that output, and of what is shown of the server's standard error.
const MAX_NOISE_BYTES: u64 = 64 << 10;

/// Connect standard input and output to the admin socket: the far end of --ssh
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct BridgeArgs {
    #[command(flatten)]
    daemon: Daemon,
}

pub(in crate::cli) fn bridge(BridgeArgs { daemon }: &BridgeArgs) -> anyhow::Result<ExitCode> {
    // Fails with the usual advice if there is no daemon.
    daemon.ask(async |socket| client::handlers(&socket).await)?;
    let socket = daemon.socket()?;
    output::print(GREETING)?;
    let (mut input, mut output) = (io::stdin().lock(), io::stdout());
    while read_frame(&mut input).is_ok() {
        let stream = UnixStream::connect(&socket).with_context(|| format!("cannot connect to {}", socket.display()))?;
        relay(&stream, &mut input, &mut output)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A local socket that leads to a server's admin socket.
pub(in crate::cli) struct Tunnel {
    ssh: Child,
    socket: PathBuf,
    _folder: TempDir,
}

impl Tunnel {
    /// Logs in to `host`. `socket` is the admin socket there, if it is not that of the usual config.
    pub(in crate::cli) fn open(host: &str, sudo: bool, socket: Option<&Path>) -> anyhow::Result<Self> {
        let folder = temporary_folder()?;
        let local = folder.path().join("ssh.sock");
        let listener = UnixListener::bind(&local).with_context(|| format!("cannot listen on {}", local.display()))?;
        let mut ssh = Command::new("ssh");
        ssh.args(["-T", "--", host, &remote_command(sudo, socket)]);
        let ssh = ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut tunnel = Self { ssh: ssh.context("cannot run ssh")?, socket: local, _folder: folder };
        let mut output = tunnel.ssh.stdin.take().expect("it is piped");
        let mut input = BufReader::new(tunnel.ssh.stdout.take().expect("it is piped"));
        let errors = tunnel.ssh.stderr.take().expect("it is piped");
        let errors = thread::spawn(move || show_errors(errors));
        let mut lines = input.by_ref().take(MAX_NOISE_BYTES).split(b'\n').map_while(Result::ok);
        if !lines.any(|line| line.ends_with(GREETING.trim_end().as_bytes())) {
            drop((tunnel, output, input));
            let _ = errors.join();
            bail!(
                "cannot reach picored on {host}: `ssh {host} picored status` must work, with this release of picored"
            );
        }
        thread::spawn(move || -> io::Result<()> {
            for stream in listener.incoming() {
                write_frame(&mut output, &[])?;
                relay(&stream?, &mut input, &mut output)?;
            }
            Ok(())
        });
        Ok(tunnel)
    }

    pub(in crate::cli) fn socket(&self) -> &Path {
        &self.socket
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        let _ = self.ssh.kill();
        let _ = self.ssh.wait();
    }
}

/// The command line for the server's shell, which may be fish.
///
/// The `PATH` of Red Hat's sudo lacks `/usr/local/bin`, so sudo gets the program's full path. It gets no shell to run, because its
/// rules may allow only picored.
fn remote_command(sudo: bool, socket: Option<&Path>) -> String {
    let program = match sudo {
        true => r#"sudo -n "$(PATH=/usr/local/bin:/usr/bin:$PATH; command -v picored || echo picored)""#,
        false => "picored",
    };
    let socket = socket.map(|path| format!(" --socket={}", shell_word(path))).unwrap_or_default();
    format!(r#"sh -c 'PATH=$PATH:/usr/local/bin; exec {program} "$@"' sh admin-bridge{socket}"#)
}

/// Copies the server's errors without control characters, with which it could redraw what the operator is asked to sign.
fn show_errors(errors: ChildStderr) {
    for line in BufReader::new(errors.take(MAX_NOISE_BYTES)).split(b'\n').map_while(Result::ok) {
        let _ = writeln!(io::stderr(), "ssh: {}", printable(String::from_utf8_lossy(&line).trim_end()));
    }
}

/// Carries one connection, until both ends have closed it.
fn relay(mut stream: &UnixStream, input: &mut impl Read, output: &mut (impl Write + Send)) -> io::Result<()> {
    thread::scope(|scope| {
        let sending = scope.spawn(move || {
            let mut chunk = vec![0; u16::MAX.into()];
            while let Ok(count @ 1..) = stream.read(&mut chunk) {
                write_frame(output, &chunk[..count])?;
            }
            write_frame(output, &[])
        });
        let received = loop {
            match read_frame(input) {
                // If the reader has gone, the rest of its frames must still be consumed.
                Ok(frame) if !frame.is_empty() => drop(stream.write_all(&frame)),
                end => break end,
            }
        };
        let _ = stream.shutdown(Shutdown::Both);
        received.and(sending.join().expect("the thread does not panic"))
    })
}

fn write_frame(output: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    let length = u16::try_from(bytes.len()).expect("chunks are small enough");
    output.write_all(&length.to_be_bytes())?;
    output.write_all(bytes)?;
    output.flush()
}

fn read_frame(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    input.read_exact(&mut length)?;
    let mut frame = vec![0; u16::from_be_bytes(length).into()];
    input.read_exact(&mut frame)?;
    Ok(frame)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn socket_path_stays_one_word_in_the_remote_shell() {
        let command = remote_command(true, Some(Path::new("/run/it's $(here)")));
        assert!(command.ends_with(r#"' sh admin-bridge --socket="/run/it's "'$(here)'"#), "{command}");
    }
}
