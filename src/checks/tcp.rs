//! The course of a TCP probe: connects, and finds out whether a running service is behind the connection.
//!
//! It sends no data, so a service sees the same as from a client that connects and closes. Called by the prober.

use std::pin::pin;
use std::time::Duration;

use picored_core::config::{App, TcpCheck};
use picored_core::types::failure::Failure;
use picored_core::types::text::truncate;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::answered::{Place, Target};
use super::step::Fact;
use super::{Prober, Timer, connect, io_reason};

/// How long a probe waits for something that a working service need not do.
const BRIEF_WAIT: Duration = Duration::from_millis(300);
/// How much of a greeting is searched for `expect_body`.
const MAX_GREETING_BYTES: usize = 8 * 1024;
/// How much of it a reason quotes.
const MAX_QUOTED: usize = 80;

impl Prober {
    /// Passes if a service runs at any address of the host. The caller enforces the `deadline`.
    pub(super) async fn probe_tcp(
        &self,
        app: &App,
        check: &TcpCheck,
        deadline: Instant,
        doing: &mut &'static str,
    ) -> Result<(), Failure> {
        let target =
            Target { app: &app.name, place: Place::Check(0), address: format!("{}:{}", check.host, check.port) };
        let mut addresses = self.resolve(&app.name, &check.host, check.port, doing).await?;
        loop {
            let stream = connect(&check.host, &addresses, deadline, doing).await?;
            let peer = stream.peer_addr().map_err(|error| io_reason(&error))?;
            let verdict = match &check.expect_body {
                Some(expected) => {
                    await_greeting(stream, expected, doing).await.inspect(|()| self.record_answer(&target))
                }
                None => self.await_service(stream, &target, deadline, doing).await,
            };
            addresses.retain(|address| *address != peer);
            if verdict.is_ok() || addresses.is_empty() {
                return verdict.map_err(Failure::from);
            }
        }
    }

    async fn await_service(
        &self,
        mut stream: TcpStream,
        target: &Target<'_>,
        deadline: Instant,
        doing: &mut &'static str,
    ) -> Result<(), String> {
        *doing = "checking that the connection stays open";
        if has_greeting(self.timer, &mut stream, deadline).await? {
            self.record_answer(target);
            return Ok(());
        }

        // The kernel accepts connections for a frozen service too, but only a running one reacts to their end. Data, a
        // close and a reset all show that, so the results do not matter.
        let reaction = async {
            let _ = stream.shutdown().await;
            let _ = stream.read(&mut [0]).await;
        };
        if self.answered.update(target, |step| step.has(Fact::Answer)) {
            *doing = "waiting for the service to react (it has worked before; if this is intended, run `picored reload --forget`)";
            reaction.await;
        } else if self.timer.timeout(brief_wait(deadline), pin!(reaction)).await.is_some() {
            // Only a prompt reaction counts. A service that closes idle connections on a timer would meet the whole
            // timeout by chance, and then fail most later checks.
            self.record_answer(target);
        }
        Ok(())
    }

    fn record_answer(&self, target: &Target<'_>) {
        self.answered.update(target, |step| step.record(Fact::Answer));
    }
}

/// Reads the service's greeting until that shows whether it is the `expected` one.
async fn await_greeting(mut stream: TcpStream, expected: &str, doing: &mut &'static str) -> Result<(), String> {
    *doing = "waiting for a greeting with `expect_body`";
    let mut greeting = Vec::new();
    while greeting.len() < MAX_GREETING_BYTES {
        // A service that refuses its client often resets the connection right after its explanation.
        let Ok(1..) = stream.read_buf(&mut greeting).await else { break };
        match is_expected(&greeting, expected) {
            Some(true) => return Ok(()),
            Some(false) => break,
            None => {}
        }
    }

    if greeting.is_empty() {
        return Err("connection closed without a greeting".into());
    }
    let greeting = String::from_utf8_lossy(&greeting);
    Err(format!("greeting {:?}, expected {:?}", truncate(greeting.trim(), MAX_QUOTED), truncate(expected, MAX_QUOTED)))
}

/// Whether a greeting that begins with `start` is the `expected` one. `None` if that depends on its rest.
fn is_expected(start: &[u8], expected: &str) -> Option<bool> {
    // The text of a refusal with status 421 can have "220" in a date or an address.
    if expected.len() == 3 && expected.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some(start.get(..expected.len())? == expected.as_bytes());
    }
    memchr::memmem::find(start, expected.as_bytes()).map(|_| true)
}

/// Whether the service speaks first. A relay such as docker's proxy accepts connections for a service that is down, and
/// closes them as soon as it finds out. A real server either waits for the client, or sends a greeting before it closes.
async fn has_greeting(timer: Timer, stream: &mut TcpStream, deadline: Instant) -> Result<bool, String> {
    let ended = match timer.timeout(brief_wait(deadline), pin!(stream.read(&mut [0]))).await {
        None => return Ok(false),
        Some(Ok(1..)) => return Ok(true),
        Some(Ok(0)) => "connection closed".to_owned(),
        Some(Err(error)) => io_reason(&error),
    };
    Err(format!("{ended} immediately, without data: is a service running behind this port?"))
}

fn brief_wait(deadline: Instant) -> Duration {
    BRIEF_WAIT.min(deadline.saturating_duration_since(Instant::now()) / 2)
}
