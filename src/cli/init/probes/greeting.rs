//! Reads the status code with which a service greets its clients, as mail and FTP servers do.
//!
//! Such a service accepts a connection also to refuse it with 421, so its TCP check has to expect the code. Nothing is sent.

use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use super::trial;
use crate::cli::init::files::answers::{address_of, target};

/// Most services wait for their client, and this is how long they delay `init`.
const WAIT: Duration = Duration::from_secs(1);
/// The greeting of a mail or FTP server that works.
const READY: u16 = 220;

pub(super) struct Greeting {
    /// The code that the check should expect.
    pub(super) code: u16,
    pub(super) duration: Duration,
}

/// The greeting at HOST:PORT, if it begins with a status code.
pub(super) fn read(place: &str) -> Option<Greeting> {
    let url = target(place)?;
    let port = url.port()?;
    let addresses = match address_of(&url) {
        Some(address) => vec![address],
        None => trial::lookup(url.host_str()?),
    };

    let started = Instant::now();
    let connect = |address| TcpStream::connect_timeout(&SocketAddr::new(address, port), WAIT).ok();
    let mut stream = addresses.into_iter().find_map(connect)?;
    stream.set_read_timeout(Some(WAIT)).ok()?;
    let mut start = [0; 4];
    stream.read_exact(&mut start).ok()?;
    Some(Greeting { code: expected_code(start)?, duration: started.elapsed() })
}

/// A service that refuses its clients during the setup must not get a check that passes only while it refuses.
fn expected_code(start: [u8; 4]) -> Option<u16> {
    let [digits @ .., b' ' | b'-' | b'\r' | b'\n'] = start else { return None };
    match str::from_utf8(&digits).ok()?.parse().ok()? {
        code @ 200..300 => Some(code),
        400..600 => Some(READY),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_code_of_success_is_expected() {
        for (start, expected) in [
            (b"220 ", Some(220)),
            (b"220-", Some(220)),
            (b"200\r", Some(200)),
            (b"421 ", Some(220)),
            (b"554 ", Some(220)),
            (b"2200", None),
            (b"+22 ", None),
            (b"SSH-", None),
            (b"J\0\0\0", None),
        ] {
            assert_eq!(expected_code(*start), expected, "{start:?}");
        }
    }
}
