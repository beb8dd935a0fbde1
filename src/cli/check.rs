//! `picored check`: reads a config as the daemon would, with the files that it names, and changes nothing.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use anyhow::bail;
use picored_core::config::{App, Config, Spoken};
use picored_core::types::redact::without_passwords;
use serde::Serialize;

use super::common::arguments::UsageError;
use super::common::{output, service};
use crate::apply;
use crate::diagnostics::config_lint::{named_files, pager};
use crate::diagnostics::explain::plural;
use crate::handler;
use crate::storage::config_file::{self, DropIns, Sources};
use crate::storage::state_dir::StateDir;
use crate::sys::accounts;

/// The variable in which root passes its warnings about files and actions to the check that runs as the daemon's user.
const ROOTS_WARNINGS: &str = "PICORED_CHECK_WARNINGS";
/// The state directory of the systemd service.
const SERVICE_STATE_DIR: &str = "/var/lib/picored";

/// Read a config as the daemon would, and say all that is wrong with it
///
/// The command changes nothing. It lists the drop-ins, and looks at the files that the config names: keys, CA
/// certificates, handlers from files and the state directory. Run it as the daemon's user or as root. If you run it as
/// root, it looks at these files as the daemon's user, which it takes to be the owner of `state_dir`.
///
/// Besides errors, it prints warnings about things that cannot work. It compiles each handler and tries it without a
/// network, to find settings that the handler would refuse. It warns if the handlers' reads would use up a provider's
/// quota. It requests the URL of each HTTP check once, and warns if it gets no further than a redirect. It also looks up the
/// names in `seeds`.
///
/// It warns about the paths and programs of managed files and actions that picored would refuse. Under systemd, only
/// root can check those. It also renders each template for sample clusters, and lists the lines that match no shape. In
/// these lines, `…` stands for a tag or a value.
///
/// If the daemon is running, `picored reload --dry-run` makes the same checks with the daemon's own permissions and
/// credentials.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored check
  picored check --config picored.toml
  picored check --replace /etc/picored.d/local.toml=new.toml")]
pub(super) struct Args {
    /// The config to check
    #[arg(long, value_name = "FILE", default_value = config_file::USUAL)]
    config: PathBuf,
    /// Exit with 1 if there is a warning
    #[arg(long)]
    strict: bool,
    /// Check the config as if the file PATH had the text of FILE, for example for Ansible's `validate`. PATH is the
    /// config or one of its drop-ins, and need not exist yet. Write `-` as FILE to read standard input
    #[arg(long, value_name = "PATH=FILE", value_parser = parse_replace)]
    replace: Option<(PathBuf, PathBuf)>,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

fn parse_replace(text: &str) -> Result<(PathBuf, PathBuf), &'static str> {
    let (path, file) = text.split_once('=').ok_or("name both files, such as /etc/picored.d/local.toml=new.toml")?;
    Ok((path.into(), file.into()))
}

/// The output of `--json`.
#[derive(Default, Serialize)]
struct Report {
    ok: bool,
    errors: Vec<Finding>,
    warnings: Vec<String>,
}

/// An error. Only a mistake in the config's text has more than a message.
#[derive(Default, Serialize)]
struct Finding {
    message: String,
    help: Option<String>,
    file: Option<String>,
    line: Option<usize>,
    column: Option<usize>,
}

impl Finding {
    fn plain(message: &str) -> Self {
        Self { message: without_passwords(message), ..Self::default() }
    }
}

enum Outcome {
    /// The config can be used, and this is its summary.
    Usable(String),
    /// A process of the daemon's user has made the check, and printed the result.
    Delegated(ExitCode),
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let mut report = Report::default();
    let summary = match check(args, &mut report) {
        Ok(Outcome::Delegated(code)) => return Ok(code),
        Ok(Outcome::Usable(summary)) => Ok(summary),
        Err(error) => Err(error),
    };
    if args.json {
        report.ok = summary.is_ok();
        if let (Err(error), []) = (&summary, &report.errors[..]) {
            report.errors.push(Finding::plain(&format!("{error:#}")));
        }
        output::print_json(&report)?;
        summary?;
    } else {
        output::warn(&report.warnings);
        output::print(&summary?)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Adds the warnings to `report`, and the single errors if the returned one is a list.
fn check(args: &Args, Report { errors, warnings, .. }: &mut Report) -> anyhow::Result<Outcome> {
    let replacement = replacement(args)?;
    let sources = match &replacement {
        Some((path, text)) => Sources::read_replacing(&args.config, path, text)?,
        None => Sources::read(&args.config)?,
    };
    let config = sources.config().inspect_err(|_| {
        errors.extend(sources.parse().err().iter().flatten().map(|error| Finding {
            message: error.message.clone(),
            help: Some(error.help.clone()),
            file: Some(error.file.as_ref().unwrap_or(&sources.files[0].name).clone()),
            line: Some(error.line),
            column: Some(error.column),
        }));
    })?;
    if let Some(code) = as_the_daemons_user(&config, args, replacement.as_ref()) {
        return Ok(Outcome::Delegated(code));
    }
    let problems = surroundings(&config, warnings);
    if !problems.is_empty() {
        errors.extend(problems.iter().map(|problem| Finding::plain(problem)));
        let problems = without_passwords(&problems.join("\n"));
        bail!("the config {} is well formed but cannot be used\n{problems}", args.config.display());
    }
    warnings.extend(super::handler::doubts(&config));
    warnings.extend(refused_files_and_actions(&config, &args.config));
    warnings.extend(named_files::unusable_delegations(&config));
    if args.strict && !warnings.is_empty() {
        bail!("the config {} has warnings, which --strict does not accept", args.config.display());
    }
    Ok(Outcome::Usable(
        summary(&config)
            + &drop_ins(&sources)
            + &apply::notes(&config)
            + &super::handler::notes(&config)
            + &pager::note(&config.handlers),
    ))
}

/// The file that `--replace` names, and its new text.
fn replacement(args: &Args) -> anyhow::Result<Option<(PathBuf, String)>> {
    let Some((path, file)) = &args.replace else { return Ok(None) };
    let Some(path) = config_file::part_of(&args.config, path) else {
        bail!(UsageError(format!(
            "--replace: picored would not read {}. Name {} or {}/NAME.toml, or another config with --config",
            path.display(),
            args.config.display(),
            DropIns::directory_of(&args.config).display()
        )));
    };
    Ok(Some((path, config_file::read_candidate(file)?)))
}

/// Whether root writes the files of this config: systemd runs it, or the config that it is to replace.
fn is_applied_by_root(config: &Config, path: &Path) -> bool {
    let has_service = |path: &Path| std::path::absolute(path).is_ok_and(|path| service::has_service(&path));
    std::env::var_os("PICORED_APPLY_SOCKET").is_some_and(|socket| !socket.is_empty())
        || has_service(path)
        || (config.node.state_dir == Path::new(SERVICE_STATE_DIR) && has_service(Path::new(config_file::USUAL)))
}

/// What `picored apply` would refuse. Only a user with the same rights can find that out.
fn refused_files_and_actions(config: &Config, path: &Path) -> Vec<String> {
    if let Some(warnings) = std::env::var(ROOTS_WARNINGS).ok().and_then(|json| serde_json::from_str(&json).ok()) {
        return warnings;
    }
    let own = rustix::process::geteuid();
    if !own.is_root() && config.has_files_or_actions() && is_applied_by_root(config, path) {
        return vec!["files and actions were not checked, because root applies them: run `sudo picored check`".into()];
    }
    let daemon = config.node.state_dir.metadata().map_or(own.as_raw(), |state| state.uid());
    apply::inspect(path, config, daemon, handler::read_action_secrets)
}

/// If this is root, repeats the check as the owner of the state directory, because the daemon's user must be able to
/// read the files. `None` if there is no such user, or if it may not run this program.
fn as_the_daemons_user(config: &Config, args: &Args, replacement: Option<&(PathBuf, String)>) -> Option<ExitCode> {
    let folder = &config.node.state_dir;
    let state = folder.metadata().ok().filter(|state| state.uid() != 0)?;
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let group = group_of(state.uid()).unwrap_or(state.gid());
    let mut again = Command::new(std::env::current_exe().ok()?);
    again.args(["check", "--config"]).arg(std::path::absolute(&args.config).ok()?).gid(group).uid(state.uid());
    again.args(args.strict.then_some("--strict")).args(args.json.then_some("--json"));
    // That user may be unable to read the new file: Ansible keeps it in a private directory.
    if let Some((path, _)) = replacement {
        again.arg(format!("--replace={}=-", std::path::absolute(path).ok()?.display())).stdin(Stdio::piped());
    }
    if is_applied_by_root(config, &args.config) {
        again.env(ROOTS_WARNINGS, serde_json::to_string(&refused_files_and_actions(config, &args.config)).ok()?);
    }
    let mut child = again.spawn().ok()?;
    if let Some((mut input, (_, text))) = child.stdin.take().zip(replacement) {
        // A child that ends early says why.
        let _ = input.write_all(text.as_bytes());
    }
    if child.wait().ok()?.success() {
        return Some(ExitCode::SUCCESS);
    }
    let (user, folder) = (state.uid(), folder.display());
    // If standard error is closed, nobody reads it.
    let _ = writeln!(
        std::io::stderr(),
        "This was checked as user id {user}, the owner of {folder}, as which the daemon runs."
    );
    Some(ExitCode::FAILURE)
}

/// The primary group of a user, in which a service runs.
fn group_of(user: u32) -> Option<u32> {
    accounts::users().ok()?.into_iter().find(|account| account.uid == user).map(|account| account.gid)
}

/// Problems with the files that a valid config names.
fn surroundings(config: &Config, warnings: &mut Vec<String>) -> Vec<String> {
    let mut problems = Vec::new();
    if let Err(error) = StateDir::check(&config.node.state_dir) {
        problems.push(error.to_string());
    }
    problems.extend(super::common::named_files::problems(config, warnings));
    problems
}

fn summary(config: &Config) -> String {
    let mut summary = format!(
        "ok: node {} of cluster {}, {}, {}, {}\n",
        config.node.name,
        config.cluster.name,
        plural(config.cluster.seeds.len(), "seed"),
        plural(config.apps.len(), "app"),
        plural(config.handlers.len(), "handler"),
    );
    summary.extend(config.apps.iter().filter_map(pace));
    let observed = |app: &App| format!("app {}: only observed here, as it has no `publish` and `check`\n", app.name);
    summary.extend(config.observed.iter().map(observed));
    summary
}

/// A line for each entry of the drop-in directory, with the keys of the main file that it overrides.
fn drop_ins(Sources { files, ignored, .. }: &Sources) -> String {
    let (mut text, main) = (String::new(), files[0].keys());
    for file in &files[1..] {
        // An application's name identifies its section, and overrides nothing.
        let is_override = |key: &Vec<String>| main.contains(key) && !(key[0] == "app" && key[2..] == ["name"]);
        let keys: Vec<_> = file.keys().into_iter().filter(is_override).map(|key| key.join(".")).collect();
        let overrides = if keys.is_empty() { String::new() } else { format!(", overrides {}", keys.join(", ")) };
        output::add_line(&mut text, &format!("drop-in {}: read{overrides}", file.name));
    }
    for path in ignored {
        output::add_line(
            &mut text,
            &format!("drop-in {}: ignored, because it is hidden or not named *.toml", path.display()),
        );
    }
    text
}

/// Describes how quickly a failure of the application is detected.
fn pace(app: &App) -> Option<String> {
    let (refused, hanging) = app.time_to_down()?;
    // The failure may begin just before a check, or just after one.
    let (name, longest) = (&app.name, Spoken(app.interval + hanging));
    let time =
        if refused.is_zero() { format!("within {longest}") } else { format!("after {} to {longest}", Spoken(refused)) };
    Some(format!("app {name}: a failure would be noticed {time}\n"))
}
