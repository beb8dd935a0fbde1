//! `picored demo`: its parts, and the whole program.

mod desktop;
#[cfg(target_os = "linux")]
mod end_to_end;
mod parts;
