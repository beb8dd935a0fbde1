//! Write permission: root and the daemon's user may send commands, other members of the socket's group may only read.
//!
//! The server determines it when it accepts a connection, and `connection` enforces it.

use hyper::StatusCode;
use tokio::net::UnixStream;

use super::ApiError;

/// `Ok` if a client may send commands, otherwise the refusal that its commands get.
pub(super) type WritePermission = Result<(), ApiError>;

/// The permission of the process at the other end of `stream`.
pub(super) fn of_peer(stream: &UnixStream) -> WritePermission {
    let peer = stream
        .peer_cred()
        .map_err(|error| ApiError::new(StatusCode::FORBIDDEN, format!("cannot identify the client's user: {error}")))?;
    of_user(peer.uid(), rustix::process::geteuid().as_raw())
}

fn of_user(peer: u32, own: u32) -> WritePermission {
    if peer == 0 || peer == own {
        return Ok(());
    }
    let reason =
        format!("user id {peer} may only read from this daemon: run this as root or as the daemon's user (id {own})");
    Err(ApiError::new(StatusCode::FORBIDDEN, reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_root_and_the_daemons_user_may_write() {
        for (peer, own, allowed) in [(0, 0, true), (0, 7, true), (7, 7, true), (7, 0, false), (8, 7, false)] {
            assert_eq!(of_user(peer, own).is_ok(), allowed, "{peer} at {own}");
        }
        let error = of_user(8, 7).unwrap_err();
        assert_eq!(error.code, StatusCode::FORBIDDEN);
        assert!(error.reason.contains("user id 8") && error.reason.contains("id 7"), "{}", error.reason);
    }
}
