//! How picored recognises a site that uses the recipe in `docs/recipes/standby.md`.
//!
//! Reports can then name the recipe's commands, and tell saved pages from full service. No record depends on it.

/// The application with which the recipe reports whether its copy is usable.
pub const COPY_APP: &str = "standby-copy";

/// The application with which `docs/recipes/readable.md` reports whether its saved pages are usable.
pub const PAGES_APP: &str = "standby-pages";

/// With saved pages, the check of `www` passes on both servers, and that of `www-primary` only where writes are accepted.
pub const PRIMARY_SUFFIX: &str = "-primary";

/// What a record with the standby is worth while the application runs on no server.
pub const READ_ONLY: &str = "The standby can only show saved pages.";

/// What to do when the application runs on no server. If only picored is away, a forced takeover would split the data.
/// The checks cannot tell a slow takeover from a failure, so the reader must. A server that is only cut off would take
/// writes again when its network returns.
pub const TAKE_OVER: &str = "Unless a takeover is running, check whether the active server still accepts writes. If you \
                             cannot reach it, switch it off. If it accepts none, and you cannot repair it, run `sudo \
                             standby take-over --force` on the standby. `picored help takeover` has the steps.";
