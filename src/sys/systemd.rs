//! Notifies the service manager using systemd's protocol (`man sd_notify`), which other managers also support.
//!
//! A notification is a datagram of `NAME=value` lines sent to `NOTIFY_SOCKET`. If that is unset, nothing is sent. Only
//! the driver's loop feeds the watchdog, so a daemon whose loop hangs is restarted. Nothing here blocks or returns an
//! error.

use std::ffi::{OsStr, OsString};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// The connection to the manager, if there is one.
#[derive(Debug)]
pub struct Service {
    socket: Option<(UnixDatagram, SocketAddr)>,
    watchdog: Option<Duration>,
}

impl Service {
    /// From the environment: `NOTIFY_SOCKET`, `WATCHDOG_USEC`, `WATCHDOG_PID`.
    pub fn from_environment() -> Self {
        Self::new(|name| std::env::var_os(name), std::process::id())
    }

    fn new(variable: impl Fn(&str) -> Option<OsString>, own: u32) -> Self {
        let socket = variable("NOTIFY_SOCKET").and_then(|name| match connect(&name) {
            Ok(socket) => Some(socket),
            Err(error) => {
                tracing::warn!(target: "picored::service", socket = %name.display(), %error, "the service manager cannot be reached");
                None
            }
        });
        let number = |name| variable(name)?.to_str()?.parse::<u64>().ok();
        let is_ours = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(own));
        let watchdog = number("WATCHDOG_USEC").filter(|period| *period > 0 && is_ours && socket.is_some());
        Self { socket, watchdog: watchdog.map(Duration::from_micros) }
    }

    /// Reports that the daemon is listening.
    pub fn ready(&self) {
        self.say("READY=1");
    }

    /// Reports that the daemon is stopping.
    pub fn stopping(&self) {
        self.say("STOPPING=1");
    }

    /// Feeds the watchdog.
    pub fn alive(&self) {
        self.say("WATCHDOG=1");
    }

    /// How often to call [`Self::alive`]: twice in the manager's time limit. None if there is no watchdog.
    pub fn alive_every(&self) -> Option<Duration> {
        self.watchdog.map(|period| period / 2)
    }

    fn say(&self, words: &str) {
        let Some((socket, manager)) = &self.socket else { return };
        if let Err(error) = socket.send_to_addr(words.as_bytes(), manager) {
            tracing::debug!(target: "picored::service", %error, words, "the service manager did not get a report");
        }
    }
}

fn connect(name: &OsStr) -> std::io::Result<(UnixDatagram, SocketAddr)> {
    let manager = match name.as_bytes() {
        [b'@', rest @ ..] => SocketAddr::from_abstract_name(rest)?,
        _ => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    // The loop must not wait for a manager that does not read.
    socket.set_nonblocking(true)?;
    Ok((socket, manager))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heard(socket: &UnixDatagram) -> String {
        let mut buffer = [0; 64];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..length].to_vec()).unwrap()
    }

    fn service(name: &str, watchdog: &[(&str, &str)]) -> Service {
        let variable = |asked: &str| match asked {
            "NOTIFY_SOCKET" => Some(OsString::from(name)),
            _ => watchdog.iter().find(|(name, _)| *name == asked).map(|(_, value)| OsString::from(value)),
        };
        Service::new(variable, 77)
    }

    #[test]
    fn reports_arrive_by_path_and_by_abstract_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let abstract_name = format!("picored-test-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&abstract_name).unwrap();
        for (name, manager) in [
            (path.to_str().unwrap().to_owned(), UnixDatagram::bind(&path).unwrap()),
            (format!("@{abstract_name}"), UnixDatagram::bind_addr(&address).unwrap()),
        ] {
            let service = service(&name, &[]);
            service.ready();
            service.alive();
            service.stopping();
            assert_eq!([heard(&manager), heard(&manager), heard(&manager)], ["READY=1", "WATCHDOG=1", "STOPPING=1"]);
        }
    }

    #[test]
    fn a_dead_or_silent_manager_blocks_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        let service = service(path.to_str().unwrap(), &[]);
        for _ in 0..10_000 {
            service.alive();
        }
        drop(manager);
        service.alive();
        Service::new(|_| None, 77).ready();
    }

    #[test]
    fn only_this_process_feeds_its_watchdog_twice_a_period() {
        let every = |watchdog: &[(&str, &str)]| service("@nobody", watchdog).alive_every();
        assert_eq!(every(&[("WATCHDOG_USEC", "30000000")]), Some(Duration::from_secs(15)));
        assert_eq!(every(&[("WATCHDOG_USEC", "30000000"), ("WATCHDOG_PID", "77")]), Some(Duration::from_secs(15)));
        assert_eq!(every(&[("WATCHDOG_USEC", "30000000"), ("WATCHDOG_PID", "78")]), None);
        for none in ["", "0", "-1", "soon"] {
            assert_eq!(every(&[("WATCHDOG_USEC", none)]), None, "{none}");
        }
        assert_eq!(every(&[]), None);
    }
}
