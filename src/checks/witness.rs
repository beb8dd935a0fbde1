//! The questions of two servers that need only a connection: to the witness, and to the other server's port.
//!
//! The witness's answer shows that this server's network works. So unlike a check, it must not fail because of a slow resolver
//! or one silent address family.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};

use picored_core::config::{App, Check, TcpCheck};
use picored_core::types::address::Family;
use picored_core::types::visit::Connection;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::fetch::MIN_TIMEOUT;
use super::{Prober, is_own_end};
use crate::net::dial;
use crate::net::lookup::{self, Lookups};

/// A reload replaces the prober, but keeps the last answer.
static LOOKUPS: LazyLock<Arc<Lookups>> = LazyLock::new(Arc::default);

impl Prober {
    /// Checks only that the host of `app`, which has a TCP check, accepts a connection. The timeout begins after the lookup.
    pub async fn reach(&self, app: &App) -> Result<(), String> {
        let Check::Tcp(TcpCheck { host, port, .. }) = &app.check else { return self.probe(app).await };
        let addresses = resolve(host).await.ok_or_else(|| format!("cannot resolve {host}"))?;

        match timeout(app.timeout, dial::connect(&addresses, *port, app.timeout)).await {
            Ok(Ok(stream)) if is_own_end(&stream) => Err("connection refused".into()),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(reasons)) => Err(reasons),
            Err(_) => Err(format!("timed out after {:?} connecting", app.timeout)),
        }
    }
}

async fn resolve(host: &str) -> Option<Vec<IpAddr>> {
    match host.parse() {
        Ok(address) => Some(vec![address]),
        Err(_) => timeout(lookup::TIMEOUT, LOOKUPS.resolve(host)).await.ok()?.ok(),
    }
}

/// Connects to the witness over one family.
pub(super) async fn try_family(witness: &TcpCheck, family: Family) -> Connection {
    let mut addresses = resolve(&witness.host).await.unwrap_or_default();
    addresses.retain(|address| Family::of(*address) == family);
    if addresses.is_empty() {
        return Connection::NoAddress;
    }

    match timeout(MIN_TIMEOUT, dial::connect(&addresses, witness.port, MIN_TIMEOUT)).await {
        Ok(Ok(_)) => Connection::Accepted,
        Ok(Err(_)) | Err(_) => Connection::Silent,
    }
}

pub(super) async fn try_port(address: SocketAddr) -> Connection {
    match timeout(MIN_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => Connection::Accepted,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Connection::Refused,
        Ok(Err(_)) | Err(_) => Connection::Silent,
    }
}
