//! The drop-in with which a server refuses connections, as `init` and `join-script` write it.

use std::path::{Path, PathBuf};

use crate::storage::config_file::DropIns;

const RECIPE: &str = include_str!("../../../examples/recipes/refuse.toml");

/// The ports of a website, which the recipe has.
pub(in crate::cli) const WEB_PORTS: [u16; 2] = [80, 443];

/// The drop-in's path for the config at `main`.
pub(in crate::cli) fn path(main: &Path) -> PathBuf {
    DropIns::directory_of(main).join("refuse.toml")
}

pub(in crate::cli) fn text(ports: &[u16]) -> String {
    let argument = |ports: &[u16]| format!("\"--ports\", \"{}\"", joined(ports, ","));
    RECIPE.replacen(&argument(&WEB_PORTS), &argument(ports), 1)
}

/// The ports as part of a sentence.
pub(in crate::cli) fn spoken(ports: &[u16]) -> String {
    let noun = if ports.len() == 1 { "port" } else { "ports" };
    format!("{noun} {}", joined(ports, " and "))
}

fn joined(ports: &[u16], separator: &str) -> String {
    ports.iter().map(u16::to_string).collect::<Vec<_>>().join(separator)
}
