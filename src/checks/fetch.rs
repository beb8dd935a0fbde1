//! Sends one request that has no secret and no client certificate.
//!
//! Such a request may accept a certificate that nobody has verified, or go to another server. Called for the redirects of a
//! check, and by test visits, drills and `init`.

use std::pin::pin;
use std::time::Duration;

use picored_core::config::{App, HttpCheck};
use picored_core::types::failure::{CertificateFault, Failure, FailureKind};
use picored_core::types::visit::Reply;
use tokio::time::Instant;

use super::Prober;
use super::http::{self, Answer, Reading, Request};

/// The shortest timeout of a request. A home page on another server can take longer than a local health endpoint.
pub(super) const MIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a request has got no response.
pub(super) struct NoResponse {
    pub(super) failure: Failure,
    pub(super) is_connected: bool,
}

impl NoResponse {
    /// The reply that blames the certificate, if that is the cause.
    pub(super) fn untrusted(&self) -> Option<Reply> {
        let FailureKind::Certificate { fault, summary } = &self.failure.kind else { return None };
        let is_expired = *fault == CertificateFault::Expired;
        Some(Reply::Untrusted { reason: format!("its certificate {summary}"), is_expired })
    }
}

impl From<NoResponse> for Reply {
    fn from(NoResponse { failure, is_connected }: NoResponse) -> Self {
        if is_connected || failure.is_refusal() { Self::Failed(failure.text) } else { Self::Silent(failure.text) }
    }
}

impl Prober {
    /// Sends `check`, with the timeout of a visit.
    pub(super) async fn fetch(&self, app: &App, check: &HttpCheck, reading: Reading) -> Result<Answer, NoResponse> {
        self.fetch_within(app, check, reading, app.timeout.max(MIN_TIMEOUT), Duration::ZERO).await
    }

    /// Sends `check` with the timeout `limit`, minus the time that earlier requests have `used`.
    pub(super) async fn fetch_within(
        &self,
        app: &App,
        check: &HttpCheck,
        reading: Reading,
        limit: Duration,
        used: Duration,
    ) -> Result<Answer, NoResponse> {
        let config = match &check.tls {
            Some(tls) => self.config(&tls.trust).await.map(|config| Some(http::with_alpn(config, &check.options))),
            None => Ok(None),
        };
        let config = config.map_err(|reason| NoResponse { failure: reason.into(), is_connected: false })?;

        let left = limit.saturating_sub(used);
        let mut doing = "connecting";
        let mut is_connected = false;
        let work = async {
            let transport = self.open(app, check, Instant::now() + left, &mut doing).await?;
            is_connected = true;
            http::ask(&Request { check, secrets: &[], reading }, config, transport, &mut doing).await
        };
        let answer = self.timer.timeout(left, pin!(work)).await;
        let answer = answer.unwrap_or_else(|| Err(Failure::timeout(format!("timed out after {limit:?} {doing}"))));
        answer.map_err(|failure| NoResponse { failure, is_connected })
    }
}
