//! The files that a config names: its keys, secrets, certificates, templates, handlers and scripts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use picored_core::config::{Check, Config, Handler, SecretSource, Source, Trust};
use picored_core::permissions::policy::Grant;
use picored_core::types::name::SecretName;

/// The files that picored reads.
pub(in crate::cli) fn files(config: &Config) -> BTreeSet<PathBuf> {
    // The pattern has no `..`, so that the files of a new section cannot be forgotten.
    let Config {
        cluster,
        apps,
        handlers,
        secrets,
        registries,
        observed,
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
    paths.extend(secrets.values().filter_map(file_of_secret));
    for app in apps.iter().chain(observed) {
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
        if let Source::File(path) = &handler.source {
            paths.push(path);
        }
    }
    paths.extend(operator.http.iter().filter_map(|grant| grant.ca_file.as_ref()));
    for registry in registries {
        paths.extend(registry.ca_file.iter().chain(registry.require.iter().flat_map(|signers| &signers.keys)));
    }
    paths.into_iter().cloned().chain(texts(config)).collect()
}

/// Those of the [`files`] that the daemon needs. It needs no secret that only an action uses, or that nothing does.
pub(super) fn read_by_daemon(config: &Config) -> BTreeSet<PathBuf> {
    let used = daemon_secrets(config);
    let mut reduced = config.clone();
    reduced.secrets.retain(|name, _| used.contains(name));
    files(&reduced)
}

/// The secrets that checks and handlers use, and those that signed sections may use.
pub(super) fn daemon_secrets(config: &Config) -> BTreeSet<&SecretName> {
    let http = config.handlers.iter().flat_map(Handler::routes).chain(&config.operator.http);
    let dns = config.handlers.iter().flat_map(|handler| &handler.dns).chain(&config.operator.dns);
    let mut names: BTreeSet<_> = http.flat_map(Grant::secrets).collect();
    names.extend(dns.filter_map(|grant| grant.secret.as_ref()));

    for app in &config.apps {
        let Check::Http(check) = &app.check else { continue };
        names.extend(check.options.auth.iter().map(|auth| &auth.secret));
    }
    names
}

/// The files of tokens, passwords and the keys of client certificates. The cluster's key is not among them.
pub(super) fn secrets(config: &Config) -> BTreeSet<PathBuf> {
    let client_keys = config.apps.iter().filter_map(|app| match &app.check {
        Check::Http(check) => check.options.client_cert.as_ref().map(|files| &files.key),
        _ => None,
    });
    config.secrets.values().filter_map(file_of_secret).chain(client_keys).cloned().collect()
}

/// The templates, and the scripts in handlers' `args`.
pub(super) fn texts(config: &Config) -> BTreeSet<PathBuf> {
    let paths =
        config.handlers.iter().flat_map(|handler| handler.derived.template_file.iter().chain(handler.args.files()));
    paths.cloned().collect()
}

/// The programs of checks, actions and managed files.
pub(super) fn programs(config: &Config) -> BTreeSet<PathBuf> {
    commands(config).map(|(program, _)| program.clone()).collect()
}

/// Those programs, and each of their arguments that may be a file, as in `["/bin/sh", "/usr/local/bin/deploy"]`. A managed
/// file is left out, because each server writes its own.
pub(super) fn in_commands(config: &Config) -> BTreeSet<PathBuf> {
    let arguments = commands(config).flat_map(|(_, arguments)| arguments).map(Path::new);
    let is_managed = |path: &Path| config.files.values().any(|file| file.path == path);
    let files = arguments.filter(|path| path.is_absolute() && !is_managed(path));
    files.map(Path::to_owned).chain(programs(config)).collect()
}

/// The files that the check of an application reads or runs.
pub(super) fn of_check(check: &Check) -> Vec<&Path> {
    match check {
        Check::Exec(check) => check.arguments.iter().map(Path::new).chain([check.program.as_path()]).collect(),
        Check::Http(check) => {
            let secrets = check.options.auth.iter().filter_map(|auth| file_of_secret(&auth.source));
            let client_cert = check.options.client_cert.iter().flat_map(|files| [&files.certificate, &files.key]);
            let ca_file =
                check.trust().and_then(|trust| if let Trust::CaFile(path) = trust { Some(path) } else { None });
            secrets.chain(client_cert).chain(ca_file).map(PathBuf::as_path).collect()
        }
        Check::Tcp(_) | Check::Ttl(_) => Vec::new(),
    }
}

pub(super) fn file_of_secret(source: &SecretSource) -> Option<&PathBuf> {
    if let SecretSource::File(path) = source { Some(path) } else { None }
}

fn commands(config: &Config) -> impl Iterator<Item = (&PathBuf, &Vec<String>)> {
    let checks = config.apps.iter().filter_map(|app| match &app.check {
        Check::Exec(check) => Some((&check.program, &check.arguments)),
        _ => None,
    });
    let of_files = config.files.values().flat_map(|file| file.check.iter().chain(&file.reload));
    let others = config.actions.values().map(|action| &action.command).chain(of_files);
    checks.chain(others.map(|command| (&command.program, &command.arguments)))
}
