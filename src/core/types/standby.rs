//! How picored recognises a site that uses the recipe in `docs/recipes/standby.md`.
//!
//! Messages can then name the recipe's commands. No decision depends on it.

/// The application with which the recipe reports whether its copy is usable.
pub const COPY_APP: &str = "standby-copy";

/// What to do when the application runs on no server. If only picored is away, a forced takeover would split the data.
pub const TAKE_OVER: &str = "Check whether the active server still accepts writes. If it does not, and you cannot repair it, \
                             run `sudo standby take-over --force` on the standby.";
