//! The admin API: HTTP and JSON over a Unix socket, served by the daemon and called by the CLI or `curl --unix-socket`.
//!
//! `GET` routes (`views`) are open to everyone who may open the socket file (0660). They are served from the status
//! that the driver publishes, so reads never slow down gossip. `POST` routes (`commands`) are restricted to root and the
//! daemon's user, and are executed by the driver.

pub mod client;
mod commands;
mod connection;
mod error;
mod permission;
mod queue;
mod routes;
mod server;
mod upload;
mod views;

pub use self::commands::drills::*;
pub use self::commands::handlers::*;
pub use self::commands::jobs::*;
pub use self::commands::node::*;
pub use self::commands::recordings::*;
pub use self::commands::rollouts::*;
pub use self::commands::turns::*;
pub use self::commands::values::*;
pub use self::commands::{AnyCall, Call, Command, Reply};
pub use self::error::ApiError;
pub use self::queue::Commands;
pub use self::routes::routes;
pub use self::server::Server;
pub use self::upload::{Body, Upload};
pub use self::views::*;

#[cfg(test)]
mod tests;
