//! Tells a blind check from one that has not failed yet, when a healthy server gives an error. Part of the step `look`.
//!
//! The difference matters once the site is repaired: a blind check would also miss the next failure, so its warning stays.

use std::time::{Duration, Instant};

use picored_core::config::{App, Trust};
use tokio::time::sleep;

use super::failover::check_limit;
use super::report::Report;
use super::visitor::Request;
use super::{Drill, names, plan};

/// The pause between two visits.
const PAUSE: Duration = Duration::from_secs(2);
/// The drill does not wait for a slower check.
const MAX_WAIT: Duration = Duration::from_secs(300);

/// Whether `request` keeps getting a server error, and its server stays healthy, for as long as the check needs to fail.
pub(super) async fn misses_error(drill: &Drill, app: &App, request: &Request, report: &Report) -> bool {
    let limit = check_limit(app);
    if limit > MAX_WAIT {
        return false;
    }

    // Behind a proxy, the server may have a certificate that only the proxy trusts.
    let request = Request { trust: Trust::Anyone, ..request.clone() };
    let deadline = Instant::now() + limit;
    report.wait(&format!("waiting for the check to notice the error at {}", request.address), deadline);

    while Instant::now() < deadline {
        sleep(PAUSE).await;
        let has_error = drill.visitor.visit_patiently(app, &request).await.status() >= Some(500);
        if !has_error || !is_healthy(drill, app, &request).await {
            return false;
        }
    }
    true
}

async fn is_healthy(drill: &Drill, app: &App, request: &Request) -> bool {
    let Ok(status) = drill.status().await else { return false };
    let mut servers = names::instances(&status, app.name.as_str()).into_iter();
    servers.any(|(server, it)| it.publish.contains(&request.address) && plan::is_healthy(&status, server, it))
}
