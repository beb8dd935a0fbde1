//! Opens the TCP connection of a probe, and turns I/O errors into failures. Called by the prober.
//!
//! Unlike `net::dial`, this tries one address after another, so that a slow application gets no second connection.

use std::io;
use std::net::SocketAddr;

use picored_core::types::failure::Failure;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::net::tls;

/// Connects to any of the host's addresses.
pub(super) async fn connect(
    host: &str,
    addresses: &[SocketAddr],
    deadline: Instant,
    doing: &mut &'static str,
) -> Result<TcpStream, Failure> {
    *doing = "connecting";
    match dial(addresses, deadline).await {
        Ok(stream) => Ok(stream),
        Err(Some(error)) => Err(io_failure(&error)),
        Err(None) => Err(format!("{host} has no address").into()),
    }
}

/// Connects to the first address that accepts. Each gets a share of the time, so a silent one cannot starve the rest.
///
/// A refusal outranks other errors: `localhost` also has an IPv6 address on a machine that cannot use it.
pub(super) async fn dial(addresses: &[SocketAddr], deadline: Instant) -> Result<TcpStream, Option<io::Error>> {
    let mut errors = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        let left = u32::try_from(addresses.len() - index).unwrap_or(u32::MAX);
        let share = deadline.saturating_duration_since(Instant::now()) / left;
        let connecting = TcpStream::connect(address);
        // The last address gets all the remaining time, which the caller limits.
        let connected = if left == 1 { Ok(connecting.await) } else { timeout(share, connecting).await };
        match connected {
            // If nothing listens, Linux may pick the target port as the source port and connect the socket to itself.
            Ok(Ok(stream)) if is_own_end(&stream) => errors.push(io::Error::from(io::ErrorKind::ConnectionRefused)),
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => errors.push(error),
            Err(_) => {}
        }
    }
    Err(errors.into_iter().max_by_key(|error| error.kind() == io::ErrorKind::ConnectionRefused))
}

pub(super) fn is_own_end(stream: &TcpStream) -> bool {
    stream.local_addr().is_ok_and(|own| stream.peer_addr().is_ok_and(|peer| own == peer))
}

/// Describes an I/O error, without its error number if it has a common name.
pub(super) fn io_failure(error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => Failure::refused(),
        io::ErrorKind::UnexpectedEof => "connection closed before the response was complete".into(),
        kind @ (io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::HostUnreachable
        | io::ErrorKind::NetworkUnreachable
        | io::ErrorKind::BrokenPipe) => kind.to_string().into(),
        _ => tls::of_connection(error).unwrap_or_else(|| error.to_string().into()),
    }
}

pub(super) fn io_reason(error: &io::Error) -> String {
    io_failure(error).text
}
