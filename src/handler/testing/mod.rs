//! Runs without side effects: case files, dry runs and the preflight of a config.

pub(crate) mod case;
pub(crate) mod dry_run;
pub(crate) mod preflight;
