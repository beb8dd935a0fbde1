//! Asks the witness of two servers: it only has to accept a connection.
//!
//! Its answer shows that this server's network works. So unlike a check, it must not fail because of a slow resolver or one
//! silent address family.

use std::sync::{Arc, LazyLock};

use picored_core::config::{App, Check, TcpCheck};
use tokio::time::timeout;

use super::{Prober, is_own_end};
use crate::net::dial;
use crate::net::lookup::{self, Lookups};

/// A reload replaces the prober, but keeps the last answer.
static LOOKUPS: LazyLock<Arc<Lookups>> = LazyLock::new(Arc::default);

impl Prober {
    /// Checks only that the host of `app`, which has a TCP check, accepts a connection. The timeout begins after the lookup.
    pub async fn reach(&self, app: &App) -> Result<(), String> {
        let Check::Tcp(TcpCheck { host, port }) = &app.check else { return self.probe(app).await };
        let addresses = match host.parse() {
            Ok(address) => vec![address],
            Err(_) => match timeout(lookup::TIMEOUT, LOOKUPS.resolve(host)).await {
                Ok(Ok(addresses)) => addresses,
                Ok(Err(_)) | Err(_) => return Err(format!("cannot resolve {host}")),
            },
        };

        match timeout(app.timeout, dial::connect(&addresses, *port, app.timeout)).await {
            Ok(Ok(stream)) if is_own_end(&stream) => Err("connection refused".into()),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(reasons)) => Err(reasons),
            Err(_) => Err(format!("timed out after {:?} connecting", app.timeout)),
        }
    }
}
