//! The files that a new server needs besides the config: those that the config names, and those of the service.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use picored_core::config::{Check, Config, SecretSource, Source, Trust};

/// Where systemd puts a unit's credentials. They exist only while it runs.
const CREDENTIALS: &str = "/run/credentials";
const LOCAL_UNITS: &str = "/etc/systemd/system";
pub(super) const PACKAGED_UNIT: &str = "/usr/lib/systemd/system/picored.service";
const UNITS: [&str; 3] = ["picored.service", "picored-apply.socket", "picored-apply@.service"];

/// The keys, secrets, certificates, templates and handlers that `config` names. Whatever cannot be copied gets a warning.
pub(super) fn named_by(config: &Config, warnings: &mut Vec<String>) -> BTreeSet<PathBuf> {
    // The pattern has no `..`, so that the files of a new section cannot be forgotten.
    let Config {
        cluster,
        apps,
        handlers,
        secrets,
        registries,
        observed: _,
        node: _,
        operator,
        files: _,
        actions: _,
        governor: _,
        turns: _,
        metrics: _,
        web: _,
    } = config;
    let mut paths: Vec<&PathBuf> = cluster.key_file.iter().collect();
    for (name, source) in secrets {
        match source {
            SecretSource::File(path) => paths.push(path),
            _ => warnings.push(format!("the secret {name} comes from {source}: provide it on the new server")),
        }
    }
    for app in apps {
        let own = if let Check::Http(check) = &app.check { Some(check) } else { None };
        let checks = own.into_iter().chain(app.observe.iter().map(|observe| &observe.check));
        paths.extend(checks.filter_map(|check| match check.trust()? {
            Trust::CaFile(path) => Some(path),
            Trust::Platform | Trust::Anyone => None,
        }));
        let client_cert = own.and_then(|check| check.options.client_cert.as_ref());
        paths.extend(client_cert.into_iter().flat_map(|files| [&files.certificate, &files.key]));
    }
    for handler in handlers {
        paths.extend(handler.routes().filter_map(|grant| grant.ca_file.as_ref()));
        paths.extend(handler.derived.template_file.iter().chain(handler.args.files()));
        match &handler.source {
            Source::File(path) => paths.push(path),
            Source::Oci(_) => warnings.push(format!(
                "the handler {} comes from a registry: run `picored handler sync` on the new server",
                handler.name
            )),
            Source::Builtin(_) => {}
        }
    }
    paths.extend(operator.http.iter().filter_map(|grant| grant.ca_file.as_ref()));
    for registry in registries {
        paths.extend(registry.ca_file.iter().chain(registry.require.iter().flat_map(|signers| &signers.keys)));
    }
    let is_copied = |path: &&PathBuf| {
        let obstacle = match path {
            _ if path.is_relative() || path.iter().any(|part| part == "..") => "is a relative path",
            _ if path.starts_with(CREDENTIALS) => "is a credential of the service",
            _ if matches!(path.try_exists(), Ok(false)) => "does not exist",
            _ => return true,
        };
        warnings.push(format!("{} {obstacle}, and is not copied: provide it on the new server", path.display()));
        false
    };
    paths.into_iter().filter(is_copied).cloned().collect()
}

/// Whether a systemd service runs the config at `main`.
pub(in crate::cli) fn has_service(main: &Path) -> bool {
    Service::find(main).is_ok_and(|service| service.is_some())
}

/// The systemd service that runs a config on this server.
pub(super) struct Service {
    /// The program, unless a package provides it.
    pub(super) program: Option<PathBuf>,
    /// The units that no package provides, and their drop-ins.
    pub(super) units: Vec<PathBuf>,
}

impl Service {
    /// The service that runs the config at `main`, if there is one.
    pub(super) fn find(main: &Path) -> io::Result<Option<Self>> {
        let local = |name: &str| Some(Path::new(LOCAL_UNITS).join(name)).filter(|path| path.exists());
        let by_hand = local(UNITS[0]);
        let unit = std::fs::read_to_string(by_hand.as_deref().unwrap_or(Path::new(PACKAGED_UNIT))).unwrap_or_default();
        if !unit.split_whitespace().any(|word| Path::new(word) == main) {
            return Ok(None);
        }
        let program = by_hand.map(|_| std::env::current_exe()).transpose()?;

        let mut units: Vec<_> = UNITS.into_iter().filter_map(local).collect();
        if let Some(drop_ins) = local("picored.service.d") {
            for entry in drop_ins.read_dir()? {
                units.push(entry?.path());
            }
        }
        units.retain(|path| path.is_file());
        units.sort();
        Ok(Some(Self { program, units }))
    }
}
