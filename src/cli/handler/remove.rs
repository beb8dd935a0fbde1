//! `picored handler remove`: removes a handler's section from the config.
//!
//! The file is edited line by line, to preserve its comments and order. Nothing is written unless the result parses to
//! the same config without the handler.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};
use picored_core::config::{Config, ConfigFile, stock};
use picored_core::types::name::HandlerName;

use super::cluster::ClusterArgs;
use crate::cli::common::arguments::UsageError;
use crate::cli::common::client::Daemon;
use crate::cli::common::output;
use crate::storage::config_file::{Sources, USUAL};

/// Remove a handler's section from the config
///
/// The section may be in the main file or in a drop-in. The rest of that file stays as it is. This step needs no
/// running daemon.
///
/// Run `picored reload` afterwards. The daemon then stops the handler, and forgets its pinned component and its
/// storage.
///
/// With --cluster, the command edits no config. All servers stop the handler, even servers whose config has a section
/// for it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  picored handler remove dns && picored reload
  picored handler remove dns --cluster")]
pub(super) struct Args {
    /// The handler's name in the config
    name: HandlerName,
    #[command(flatten)]
    daemon: Daemon,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn run(Args { name, daemon, cluster }: &Args) -> anyhow::Result<ExitCode> {
    if cluster.is_set() {
        return cluster.open(name, daemon)?.remove();
    }
    if daemon.json || daemon.named_socket().is_some() {
        let conflict = "--socket and --json go with --cluster: without it, this command only edits the config";
        bail!(UsageError(conflict.into()));
    }
    let path = daemon.named_config().unwrap_or(Path::new(USUAL));
    let mut sources = Sources::read(path)?;
    let mut config = sources.config_without_templates()?;
    if super::running::is_signed(&config, name) {
        bail!("{name} runs by a signed order, whatever the config says: use `picored handler remove {name} --cluster`");
    }
    let found = sources.files.iter().enumerate().find_map(|(file, it)| Some((file, position(it, name)?)));
    let Some((file, index)) = found else { bail!("{} has no handler {name}", path.display()) };
    config.handlers.retain(|handler| handler.name != *name);
    let path = &sources.paths[file];
    let by_hand = "remove the section by hand";
    let rest = without(&sources.files[file].text, index).with_context(|| format!("{}: {by_hand}", path.display()))?;
    sources.files[file].text.clone_from(&rest);
    let expected = without_token(config, name);
    match sources.parse().map(|left| without_token(left, name)) {
        Ok(left) if left == expected => {}
        Ok(_) => bail!("without the lines of {name}, {} would mean something else: {by_hand}", path.display()),
        Err(errors) => {
            bail!("without {name}, {} would have these errors, so {by_hand}\n{errors}", path.display())
        }
    }
    replace(path, &rest).with_context(|| format!("cannot write {}", path.display()))?;
    output::print(&format!("removed {name} from {}. Run `picored reload` to stop it\n", path.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Removing a short section also removes the secret that it defines.
fn without_token(mut config: Config, handler: &HandlerName) -> Config {
    config.secrets.retain(|name, _| name.as_str() != stock::token_name(handler.as_str()));
    config
}

/// How many handlers come before the handler `name` in `file`, if the file has it.
fn position(file: &ConfigFile, name: &HandlerName) -> Option<usize> {
    // Each handler has exactly one of these keys.
    let is_source = |key: &Vec<String>| matches!(&key[..], [section, _, key] if section == "handler" && (key == "source" || key == "provider"));
    file.keys().into_iter().filter(is_source).position(|key| key[1] == name.as_str())
}

/// Removes the handler at `index`, counted in the order of the text: its section and tables up to their last line with
/// a setting, and the comment directly above.
fn without(text: &str, index: usize) -> Option<String> {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let begins = |line: &str| line.trim_start().starts_with("[[handler]]");
    let goes_on = |line: &str| ["[handler.", "[[handler."].iter().any(|table| line.trim_start().starts_with(table));
    let is_comment = |line: &str| line.trim_start().starts_with('#');
    let start = (0..lines.len()).filter(|line| begins(lines[*line])).nth(index)?;
    let is_other = |line: &&str| line.trim_start().starts_with('[') && !goes_on(line);
    let end = lines[start + 1..].iter().position(is_other).map_or(lines.len(), |length| start + 1 + length);
    let says = |line: &&str| !line.trim().is_empty() && !is_comment(line);
    let mut end = end - lines[start..end].iter().rev().take_while(|line| !says(line)).count();
    end += usize::from(lines.get(end).is_some_and(|line| line.trim().is_empty()));
    // Leave sections that are commented out in place.
    let above: Vec<_> = lines[..start].iter().rev().take_while(|line| is_comment(line)).collect();
    let is_prose = !above.iter().any(|line| line.trim_start_matches(['#', ' ']).starts_with('['));
    let above = if is_prose { above.len() } else { 0 };
    Some(lines[..start - above].concat() + &lines[end..].concat())
}

/// Replaces the file's content atomically, preserving its owner and mode.
fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    let path = fs::canonicalize(path)?;
    let (about, beside) = (fs::metadata(&path)?, path.with_extension("toml.new"));
    let mut file = File::create_new(&beside)?;
    let written = file.set_permissions(about.permissions()).and_then(|()| {
        chown(&beside, Some(about.uid()), Some(about.gid()))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&beside, &path)
    });
    written.inspect_err(|_| drop(fs::remove_file(&beside)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_section_and_its_tables_go_and_nothing_else() {
        let of = |name: &str| {
            format!(
                "# about {name}\n[[handler]]\nname = \"{name}\"\nsource = \"builtin:webhook\"\non = [\n  \"app-*\",\n]\n\
                 [handler.config]\nurl = \"https://{name}.example\" # its own\n\n"
            )
        };
        let (head, tail) = ("[node]\nname = \"n\" # [[handler]]\n\n", "# the last\n[governor]\nflap_hold = \"0s\"\n");
        let text = [head, &of("a"), &of("b"), &of("c"), tail].concat();
        for (index, left) in [["b", "c"], ["a", "c"], ["a", "b"]].into_iter().enumerate() {
            let wanted = [head, &of(left[0]), &of(left[1]), tail].concat();
            assert_eq!(without(&text, index).unwrap(), wanted);
        }
        assert_eq!(without(&text, 3), None);
        // Whatever is commented out stays, above and below.
        let off = "# [[handler]]\n# name = \"old\"\n";
        let text = [off, &of("a").replace("# about a\n", ""), off, "\n", off].concat();
        assert_eq!(without(&text, 0).unwrap(), [off, off, "\n", off].concat());
    }
}
