//! Advice for a command that runs under `sudo`, which removes the variables that name a proxy or a login.

use std::env;

/// How to pass the `missing` variables and their `companions` through `sudo`. `None` if `sudo` did not start this command,
/// or one of the `missing` ones came through.
pub(super) fn advice(missing: &[&str], companions: &[&str]) -> Option<String> {
    let is_set = |name: &str| env::var_os(name).is_some_and(|value| !value.is_empty());
    if !is_set("SUDO_USER") || missing.iter().any(|name| is_set(name)) {
        return None;
    }
    let names = [missing, companions].concat().join(",");
    Some(format!("sudo drops variables unless you run `sudo --preserve-env={names} picored ...`"))
}
