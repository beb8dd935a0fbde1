//! The graceful reload that moves connected visitors. It closes idle connections, and lets running requests finish.
//!
//! Nothing waits for a reload: a web server that hangs would otherwise keep the handler from renewing the refusal, and
//! from ending it. The renewals ask systemd for the result instead.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};

/// Asks systemd to reload the unit if it runs. A stopped one stays stopped.
pub(super) fn reload(unit: &str) -> anyhow::Result<()> {
    if running(unit)?.is_none() {
        return Ok(());
    }

    // In the default mode, the reload would cancel a stop that the operator has just ordered.
    let reloaded = systemctl(&["reload", "--no-block", "--job-mode=fail"], unit);
    reloaded.map(drop).with_context(|| format!("{unit} was not reloaded"))
}

/// Fails if the unit runs, and its last reload has failed.
pub(super) fn verify_reload(unit: &str) -> anyhow::Result<()> {
    let Some(properties) = running(unit)? else { return Ok(()) };

    let result = property(&properties, "ReloadResult").unwrap_or("success");
    ensure!(
        result == "success",
        "the reload of {unit} has failed, so connected visitors stay: see `journalctl -u {unit}`"
    );
    Ok(())
}

/// The unit's properties, if it runs and can be reloaded.
fn running(unit: &str) -> anyhow::Result<Option<String>> {
    if !Path::new("/run/systemd/system").is_dir() {
        return Ok(None);
    }

    let properties = systemctl(&["show", "--property=ActiveState,CanReload,ReloadResult"], unit)
        .with_context(|| format!("the state of {unit} is unknown"))?;
    let is_active = property(&properties, "ActiveState") == Some("active");
    let can_reload = property(&properties, "CanReload") == Some("yes");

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
