//! The metrics of a running node, over TCP and at the admin socket, checked by Prometheus' own parser.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

use crate::site::Site;

/// Lets promtool check the metrics of the first node, from both places.
pub(crate) fn are_good(site: &Site) -> anyhow::Result<()> {
    let (network, address, socket) = site.metrics_of(0)?;
    let entered = network.enter();
    let over_tcp = page(TcpStream::connect(address)?).context("over TCP")?;
    drop(entered);
    let at_socket = page(UnixStream::connect(socket)?).context("at the admin socket")?;
    for page in [over_tcp, at_socket] {
        ensure!(
            page.lines().any(|line| line == "picored_joined 1"),
            "the node does not say that it has joined:\n{page}"
        );
        let said = promtool(&["check", "metrics"], &page)?;
        ensure!(said.is_empty(), "promtool: {said}\nof\n{page}");
    }
    Ok(())
}

fn page(mut stream: impl Read + Write) -> anyhow::Result<String> {
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: picored\r\nConnection: close\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let (head, page) = text.split_once("\r\n\r\n").context("no head")?;
    ensure!(head.starts_with("HTTP/1.1 200 "), "{head}");
    Ok(page.to_owned())
}

/// What it says of `input`, if that is sound.
fn promtool(arguments: &[&str], input: &str) -> anyhow::Result<String> {
    let mut promtool = Command::new("promtool");
    let promtool = promtool.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut promtool = promtool.spawn().context("promtool cannot be run: apt-get install prometheus")?;
    promtool.stdin.take().context("a pipe was asked for")?.write_all(input.as_bytes())?;
    let done = promtool.wait_with_output()?;
    let said = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    ensure!(done.status.success(), "promtool: {said}\nof\n{input}");
    Ok(said)
}
