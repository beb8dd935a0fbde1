//! Reads a config file or a case file, for CLI commands and for a reload. The core validates the text. Relative paths
//! are resolved against the current directory.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, bail};
use picored_core::config::case::Cases;
use picored_core::config::{Config, ConfigErrors, MAX_TEXT_LEN};

/// The default for `--config`, and where `picored init` writes the config.
pub(crate) const USUAL: &str = "/etc/picored.toml";

/// The config at the usual path, if there is one.
pub(crate) fn usual() -> anyhow::Result<Option<Config>> {
    let path = Path::new(USUAL);
    if path.exists() { read(path).map(Some) } else { Ok(None) }
}

/// Returns the validated config, or all of its errors.
pub(crate) fn read(path: &Path) -> anyhow::Result<Config> {
    parsed("config", path, Config::parse)
}

/// Returns the validated cases, or all of their errors.
pub(crate) fn read_cases(path: &Path) -> anyhow::Result<Cases> {
    parsed("case file", path, Cases::parse)
}

fn parsed<T>(what: &str, path: &Path, parse: fn(&str) -> Result<T, ConfigErrors>) -> anyhow::Result<T> {
    let shown = path.display();
    let mut bytes = Vec::new();
    File::open(path).and_then(|file| file.take(MAX_TEXT_LEN as u64 + 1).read_to_end(&mut bytes)).with_context(
        || match path == Path::new(USUAL) && !path.exists() {
            true => format!("cannot read {shown}: `picored init` writes it, or name another config with --config"),
            false => format!("cannot read the {what} {shown}"),
        },
    )?;
    if bytes.len() > MAX_TEXT_LEN {
        bail!("the {what} {shown} is larger than {} KiB: is it the right file?", MAX_TEXT_LEN / 1024);
    }
    let text = String::from_utf8(bytes).with_context(|| format!("the {what} {shown} is not UTF-8 text"))?;
    parse(&text).map_err(|errors| anyhow::anyhow!("the {what} {shown} cannot be used\n{errors}"))
}
