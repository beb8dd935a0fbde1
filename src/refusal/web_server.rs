//! The graceful reload that moves connected visitors. It closes idle connections, and lets running requests finish.
//!
//! Nothing waits for systemd's reload: a web server that hangs would otherwise keep the handler from renewing the refusal, and
//! from ending it. The renewals ask for the result instead.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};

use super::caddy;

/// Reloads the unit if it runs, and if that is safe. A stopped one stays stopped.
pub(super) fn reload(unit: &str, ports: &[u16]) -> anyhow::Result<()> {
    if running(unit)?.is_none() {
        return Ok(());
    }

    // In systemd's default mode, the reload would cancel a stop that the operator has just ordered.
    let by_systemd = || systemctl(&["reload", "--no-block", "--job-mode=fail"], unit).map(drop);
    let reloaded = if is_caddy(unit) { caddy::reload() } else { verify_no_quic(ports).and_then(|()| by_systemd()) };
    reloaded.with_context(|| not_reloaded(unit))
}

/// Fails if the unit runs, and its reload was impossible or has failed.
pub(super) fn verify_reload(unit: &str, ports: &[u16]) -> anyhow::Result<()> {
    let Some(properties) = running(unit)? else { return Ok(()) };
    if is_caddy(unit) {
        return caddy::verify_api().with_context(|| not_reloaded(unit));
    }
    verify_no_quic(ports).with_context(|| not_reloaded(unit))?;

    let result = property(&properties, "ReloadResult").unwrap_or("success");
    ensure!(
        result == "success",
        "the reload of {unit} has failed, so connected visitors stay: see `journalctl -u {unit}`"
    );
    Ok(())
}

fn is_caddy(unit: &str) -> bool {
    unit.starts_with("caddy")
}

fn not_reloaded(unit: &str) -> String {
    format!("{unit} was not reloaded, so connected visitors stay")
}

/// Fails if the web server may speak HTTP/3. After nginx's reload, a new worker resets the old QUIC connections, and Chromium
/// then sends a running POST a second time.
fn verify_no_quic(ports: &[u16]) -> anyhow::Result<()> {
    // A kernel without IPv6 lacks the second file.
    let sockets = fs::read_to_string("/proc/net/udp")? + &fs::read_to_string("/proc/net/udp6").unwrap_or_default();
    ensure!(!local_ports(&sockets).any(|port| ports.contains(&port)), "with HTTP/3, that could run a request twice");
    Ok(())
}

/// The local ports in the kernel's list of sockets.
fn local_ports(sockets: &str) -> impl Iterator<Item = u16> {
    let addresses = sockets.lines().filter_map(|line| line.split_whitespace().nth(1));
    addresses.filter_map(|address| u16::from_str_radix(address.split_once(':')?.1, 16).ok())
}

/// The unit's properties, if it runs and can be reloaded.
fn running(unit: &str) -> anyhow::Result<Option<String>> {
    if !Path::new("/run/systemd/system").is_dir() {
        return Ok(None);
    }

    let properties = systemctl(&["show", "--property=ActiveState,CanReload,ReloadResult"], unit)
        .with_context(|| format!("the state of {unit} is unknown"))?;
    let is_active = property(&properties, "ActiveState") == Some("active");
    let can_reload = property(&properties, "CanReload") == Some("yes") || is_caddy(unit);

    Ok((is_active && can_reload).then_some(properties))
}

fn property<'a>(properties: &'a str, name: &str) -> Option<&'a str> {
    properties.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
}

fn systemctl(arguments: &[&str], unit: &str) -> anyhow::Result<String> {
    let mut command = Command::new("systemctl");
    command.args(arguments).args(["--", unit]).stdin(Stdio::null());

    let output = command.output().context("cannot run systemctl")?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_local_port_counts() {
        let sockets = "  sl  local_address rem_address   st\n 12: 00000000:01BB 00000000:0000 07\n\
                       99: 0100007F:D431 010200C0:0050 01\n";
        assert_eq!(Vec::from_iter(local_ports(sockets)), [443, 54321]);
    }
}
