//! Sends a guest's DNS queries and dynamic updates (RFC 2136).
//!
//! `call` validates what the guest asks for, `message` and `signature` build the messages, `client` sends them, and `error`
//! explains the server's refusals. `transcript` serves dry runs, test cases and recordings. Called by
//! `guest::capabilities::dns`.

pub(crate) mod call;
pub(crate) mod client;
pub(crate) mod error;
mod message;
mod signature;
pub(crate) mod transcript;

use self::error::Error;
use crate::handler::case::DnsRecord;

/// What the guest gets for a call. An update has no records.
pub(crate) type Answer = Result<Vec<DnsRecord>, Error>;
