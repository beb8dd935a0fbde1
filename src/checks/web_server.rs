//! Tests the visitors' way through this server's web server, where the check of a published site takes another way.
//!
//! A check of the application's own port passes while nginx is dead. A check without `Host` passes at nginx's default site
//! while the application is dead. As behind a redirect, only clear evidence fails the check. Called by the prober.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::time::Duration;

use picored_core::config::{App, Check, HttpCheck};
use picored_core::types::certificate::Certificate;
use picored_core::types::failure::Failure;
use picored_core::types::visit::Finding;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::Prober;
use super::answered::{HAS_ANSWERED, Place, Target};
use super::http::Redirect;
use super::site_redirect::Route;
use super::step::{Fact, Verdict};

/// How long a comparison counts. It is repeated every six hours.
const COMPARISON_LIFETIME: Duration = Duration::from_secs(7 * 3600);
/// What stands between the ports in the address of their step.
const SEPARATOR: &str = " and ";

impl Prober {
    pub(super) async fn probe_web_server(&self, app: &App, certificate: &mut Certificate) -> Result<(), Failure> {
        let Some(ports) = self.visitor_ports.as_deref().filter(|_| !self.published_names.is_empty()) else {
            return Ok(());
        };
        if ports.is_empty() && app.port.is_some() {
            return Ok(());
        }

        let has_socket = matches!(&app.check, Check::Http(check) if check.options.socket.is_some());
        if has_socket || !ports.contains(&app.check.port()) {
            return self.probe_ports(app, ports).await;
        }

        if let Check::Http(check) = &app.check
            && let Some(redirect) = self.redirect_to_name(app, check)
        {
            self.follow_within_site(app, check, Route::Name, redirect, certificate).await?;
        }
        Ok(())
    }

    /// Records whether the check gets the same page as visitors, so that the site need not serve it twice.
    pub(super) fn record_comparison(&self, app: &App, finding: &Finding) {
        let until = (*finding == Finding::Right).then(|| Instant::now() + COMPARISON_LIFETIME);
        self.answered.set_same_page(&app.name, until);
    }

    /// The way to the check's path under the site's name, if the check names no site.
    fn redirect_to_name(&self, app: &App, check: &HttpCheck) -> Option<Redirect> {
        let mut url = check.visible_url();
        let is_named = url.domain().is_some_and(|host| host != "localhost");
        if is_named || !check.options.follows_within_site || self.answered.is_same_page(&app.name, Instant::now()) {
            return None;
        }

        let name = self.published_names.iter().find(|name| !name.starts_with('*'))?;
        url.set_host(Some(name)).ok()?;
        url.set_query(None);
        Some(Redirect { status: 302, location: url.into() })
    }

    /// Fails if all the visitors' ports refuse, although one has been open. This sends no request, because the web server may
    /// get its backends from this check, and its errors would then keep them all out for good.
    async fn probe_ports(&self, app: &App, ports: &[u16]) -> Result<(), Failure> {
        if !ports.is_empty() && self.try_ports(app, ports).await? == Verdict::Pass {
            return Ok(());
        }

        // An edit of `port` or of the check's kind changes these ports, but does not start a dead web server.
        let earlier = self.answered.facts(&app.name).address(Place::Ports, Fact::Answer);
        let earlier = Vec::from_iter(earlier.iter().flat_map(|it| it.split(SEPARATOR)).flat_map(str::parse::<u16>));
        if !earlier.is_empty() {
            self.try_ports(app, &earlier).await?;
        }
        Ok(())
    }

    async fn try_ports(&self, app: &App, ports: &[u16]) -> Result<Verdict, Failure> {
        let connect = async {
            for &port in ports {
                match TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await {
                    Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
                    result => return result.map(drop),
                }
            }
            Err(ErrorKind::ConnectionRefused.into())
        };
        let is_open = match self.timer.timeout(app.timeout, std::pin::pin!(connect)).await {
            Some(Ok(())) => true,
            Some(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => false,
            // An overloaded web server still serves some visitors.
            _ => return Ok(Verdict::Pass),
        };

        let address = Vec::from_iter(ports.iter().map(u16::to_string)).join(SEPARATOR);
        let target = Target { app: &app.name, place: Place::Ports, address };
        let is_guess = app.has_guessed_ports();
        let verdict = self.answered.update(&target, |step| step.judge_ports(is_open, is_guess, Instant::now()));
        if !matches!(verdict, Verdict::Fail(_)) {
            return Ok(verdict);
        }
        let advice = if is_guess { ". If clients use another port, set `port`" } else { "" };
        Err(format!("the web server refuses connections at port {} ({HAS_ANSWERED}){advice}", target.address).into())
    }
}
