//! `picored handler remove`: removes a handler's section from the config.
//!
//! The file is edited line by line, to preserve its comments and order. Nothing is written unless the result parses to
//! the same config without the handler.

use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};
use picored_core::config::{Config, stock};
use picored_core::types::name::HandlerName;

use super::cluster::ClusterArgs;
use crate::cli::common::arguments::UsageError;
use crate::cli::common::client::Daemon;
use crate::cli::common::output;
use crate::storage::config_file::{Sources, USUAL};
use crate::sys::replace::{copy_access, replace};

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
    let found = sources.files.iter().enumerate().find_map(|(file, it)| Some((file, it.handler_span(name.as_str())?)));
    let Some((file, section)) = found else { bail!("{} has no handler {name}", path.display()) };
    config.handlers.retain(|handler| handler.name != *name);
    let path = &sources.paths[file];
    let by_hand = "remove the section by hand";
    let rest = without(&sources.files[file].text, section);
    sources.files[file].text.clone_from(&rest);
    let expected = without_token(config, name);
    match sources.parse().map(|left| without_token(left, name)) {
        Ok(left) if left == expected => {}
        Ok(_) => bail!("without the lines of {name}, {} would mean something else: {by_hand}", path.display()),
        Err(errors) => {
            bail!("without {name}, {} would have these errors, so {by_hand}\n{errors}", path.display())
        }
    }
    rewrite(path, &rest).with_context(|| format!("cannot write {}", path.display()))?;
    output::print(&format!("removed {name} from {}. Run `picored reload` to stop it\n", path.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Removing a short section also removes the secret that it defines.
fn without_token(mut config: Config, handler: &HandlerName) -> Config {
    config.secrets.retain(|name, _| name.as_str() != stock::token_name(handler.as_str()));
    config
}

/// Removes the lines of `section`, the comment directly above them, and one empty line below.
fn without(text: &str, section: Range<usize>) -> String {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let line_of = |place: usize| text[..place].matches('\n').count();
    let start = line_of(section.start);
    let mut end = line_of(section.end) + 1;
    end += usize::from(lines.get(end).is_some_and(|line| line.trim().is_empty()));

    // Leave sections that are commented out in place.
    let above: Vec<_> = lines[..start].iter().rev().take_while(|line| line.trim_start().starts_with('#')).collect();
    let is_prose = !above.iter().any(|line| line.trim_start_matches(['#', ' ']).starts_with('['));
    let above = if is_prose { above.len() } else { 0 };
    lines[..start - above].concat() + &lines[end..].concat()
}

/// Replaces the file's content, preserving its owner, mode and ACL.
fn rewrite(path: &Path, text: &str) -> std::io::Result<()> {
    let path = fs::canonicalize(path)?;
    let old = File::open(&path)?;
    replace(&path, 0o600, |file| {
        copy_access(&old, file)?;
        file.write_all(text.as_bytes())
    })
}

#[cfg(test)]
mod tests {
    use picored_core::config::ConfigFile;

    use super::*;

    fn remove(text: &str, name: &str) -> Option<String> {
        let file = ConfigFile { name: "config.toml".into(), text: text.into() };
        Some(without(text, file.handler_span(name)?))
    }

    #[test]
    fn section_is_found_by_its_meaning_and_not_by_its_looks() {
        let kept = "[[handler]]\nname = 'b'\n";
        let section = "[[ handler ]]\nname = 'a'\n[ handler.config ]\ntemplate = '''\n[Peer]\n# end\n'''\n";
        assert_eq!(remove(&[section, kept].concat(), "a").unwrap(), kept);
        assert_eq!(remove(&[kept, section.trim_end()].concat(), "a").unwrap(), kept);
    }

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
        for (name, left) in [("a", ["b", "c"]), ("b", ["a", "c"]), ("c", ["a", "b"])] {
            let wanted = [head, &of(left[0]), &of(left[1]), tail].concat();
            assert_eq!(remove(&text, name).unwrap(), wanted);
        }
        assert_eq!(remove(&text, "d"), None);
        // Whatever is commented out stays, above and below.
        let off = "# [[handler]]\n# name = \"old\"\n";
        let text = [off, &of("a").replace("# about a\n", ""), off, "\n", off].concat();
        assert_eq!(remove(&text, "a").unwrap(), [off, off, "\n", off].concat());
    }
}
