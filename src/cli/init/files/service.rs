//! Makes picored a systemd service: the units, the user that it runs as, and that user's right to read its files.
//!
//! `systemctl enable --now picored` is all that is left to do then. Nothing is started here.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

use super::new_files::{NewFiles, is_free, open_to_group};
use crate::apply;
use crate::checks::account;
use crate::storage::config_file::USUAL;
use crate::sys::small_file;

/// The name and template of each unit: the daemon, and the socket and service of its privileged part.
const UNITS: [(&str, &str); 3] = [
    (DAEMON_UNIT, include_str!("../../../../contrib/picored.service")),
    ("picored-apply.socket", include_str!("../../../../contrib/picored-apply.socket")),
    ("picored-apply@.service", include_str!("../../../../contrib/picored-apply@.service")),
];
const DAEMON_UNIT: &str = "picored.service";
/// Where systemd looks for an administrator's units.
const UNIT_DIRECTORY: &str = "/etc/systemd/system";
/// The unit of the Debian package, and the program that it runs.
const PACKAGED: (&str, &str) = ("/usr/lib/systemd/system/picored.service", "/usr/bin/picored");
const USER: &str = "picored";
/// Folders that the unit hides from the service.
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];

/// A service that can be installed here.
pub(crate) struct Service {
    program: PathBuf,
}

/// Whether systemd runs this machine.
pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Whether this process may install a service.
pub(crate) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

impl Service {
    /// The service for the running executable.
    ///
    /// # Errors
    /// The reason why it cannot be a service, with the remedy.
    pub(crate) fn of_this_program() -> Result<Self, String> {
        if !is_root() {
            return Err("only root can install a service: run this with sudo".into());
        }
        if !Path::new(UNIT_DIRECTORY).is_dir() {
            return Err("this server has no systemd: run `picored run` under its service manager".into());
        }
        let program = std::env::current_exe().map_err(|error| format!("cannot find this program's file: {error}"))?;
        let shown = program.display();
        if HIDDEN.iter().any(|folder| program.starts_with(folder)) {
            return Err(format!(
                "a service cannot run a program from {shown}: type `install {shown} /usr/local/bin/`, then \
                 `/usr/local/bin/picored init`"
            ));
        }
        if !is_plain(&program) {
            return Err(format!("systemd cannot run a program with this path: {shown}"));
        }
        Ok(Self { program })
    }

    /// A warning if another user could become root by replacing the program.
    pub(crate) fn warning(&self) -> Option<String> {
        let error = apply::verify_own_program(&self.program).err()?;
        Some(format!("warning: the service runs this program as root, but {error}"))
    }

    /// Creates the service's user if it is missing, and returns the user's group.
    pub(crate) fn group(&self) -> anyhow::Result<u32> {
        if let Ok(Some(account)) = account::find(USER) {
            return Ok(account.group);
        }
        let groups = small_file::read(Path::new("/etc/group")).unwrap_or_default();
        let has_group = String::from_utf8_lossy(&groups).lines().any(|line| line.split(':').next() == Some(USER));
        let group: &[&str] = if has_group { &["--gid", USER] } else { &["--user-group"] };
        let path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin";
        let made = Command::new("useradd")
            .env("PATH", path)
            .args(["--system", "--no-create-home", "--shell", "/usr/sbin/nologin"])
            .args(group)
            .arg(USER)
            .output()
            .context("cannot run useradd, which makes the service's user")?;
        if !made.status.success() {
            bail!("useradd cannot make the user {USER}: {}", String::from_utf8_lossy(&made.stderr).trim());
        }
        match account::find(USER) {
            Ok(Some(account)) => Ok(account.group),
            _ => bail!("useradd made the user {USER}, but /etc/passwd does not have it"),
        }
    }

    /// Writes the missing units for this config. Returns one line for each unit.
    pub(crate) fn install(&self, files: &mut NewFiles, config: &Path) -> anyhow::Result<Vec<String>> {
        let config = std::path::absolute(config)?;
        if !is_plain(&config) {
            bail!("systemd cannot pass a config with this path: {}", config.display());
        }
        let daemon_unit = Path::new(UNIT_DIRECTORY).join(DAEMON_UNIT);
        if std::fs::read_link(&daemon_unit).is_ok_and(|target| target == Path::new("/dev/null")) {
            bail!("the service is masked: run `systemctl unmask picored` first");
        }
        let (unit_of_package, program) = PACKAGED;
        let is_packaged = is_free(&daemon_unit) && !is_free(Path::new(unit_of_package));
        if is_packaged && self.program == Path::new(program) && config == Path::new(USUAL) {
            return Ok(vec![format!("the package's service runs it: {unit_of_package}")]);
        }
        let mut done = Vec::new();
        for (name, template) in UNITS {
            let path = Path::new(UNIT_DIRECTORY).join(name);
            if is_free(&path) {
                files.write(&path, &unit(template, &self.program, &config), 0o644)?;
                done.push(format!("wrote {}", path.display()));
            } else {
                done.push(format!("{} already exists and was not changed", path.display()));
            }
        }
        Ok(done)
    }
}

/// Lets the service read files that were there before, and enter their folders.
pub(crate) fn open_to_service(group: u32, files: &[&Path]) -> anyhow::Result<()> {
    for file in files {
        // The folder of a file that the operator adds later must be open too, also after a strict umask.
        let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
        for path in folder.into_iter().chain([*file]).filter(|path| !is_free(path)) {
            open_to_group(path, group)
                .with_context(|| format!("cannot let the user {USER} read {}", path.display()))?;
        }
    }
    Ok(())
}

/// Fills in a unit's template with the paths of the program and the config.
fn unit(template: &str, program: &Path, config: &Path) -> String {
    let at = template.find("[Unit]").unwrap_or_default();
    let (program, named) = (program.to_string_lossy(), config.to_string_lossy());
    let mut text = template[at..].replace("/usr/local/bin/picored", &program);
    if config != Path::new(USUAL) {
        text = text.replace(USUAL, &named).replace(" reload\n", &format!(" reload --config {named}\n"));
    }
    format!("# Written by `picored init`.\n\n{text}")
}

/// Whether a path needs no quoting in a unit: it has no space, and no `%` or `$` for systemd to expand.
fn is_plain(path: &Path) -> bool {
    path.to_str().is_some_and(|text| text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+:@".contains(c)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_run_this_program_with_this_config() {
        for (_, template) in UNITS {
            let usual = unit(template, Path::new("/usr/local/bin/picored"), Path::new("/etc/picored.toml"));
            assert!(template.ends_with(usual.split_once("\n\n").unwrap().1), "{usual}");
        }
        let other = UNITS.map(|(_, text)| unit(text, Path::new("/opt/bin/picored"), Path::new("/srv/a.toml"))).concat();
        for line in [
            "ExecStart=/opt/bin/picored run --config /srv/a.toml",
            "ExecReload=/opt/bin/picored reload --config /srv/a.toml",
            "ExecStart=/opt/bin/picored apply --config /srv/a.toml",
        ] {
            assert!(other.lines().any(|found| found == line), "{line} in {other}");
        }
        assert!(!is_plain(Path::new("/opt/100%/picored")) && !is_plain(Path::new("/opt/a b/picored")));
    }
}
