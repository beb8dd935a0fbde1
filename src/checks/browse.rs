//! Visits a site at one address as a browser would, and reports where the visit ends. `picored drill` calls this.
//!
//! A redirect is followed only to the site's own names, and at the same address. No request has a secret.

use std::net::IpAddr;

use picored_core::config::{App, Check, Reach, TcpCheck, Trust};
use picored_core::permissions::policy::closed_range;
use picored_core::types::certificate::Certificate;
use picored_core::types::visit::Reply;
use url::{Position, Url};

use super::Prober;
use super::compare::{READ_BYTES, title};
use super::fetch::{MIN_TIMEOUT, NoResponse};
use super::http::Reading;
use super::visit::{request_at, source_for};
use super::walk::{End, Route, Walk};

/// One visit of a website.
pub(crate) struct PageRequest<'a> {
    pub(crate) url: &'a Url,
    /// The names to which redirects are followed.
    pub(crate) names: &'a [String],
    pub(crate) trust: &'a Trust,
    /// A query parameter that no cache has seen.
    pub(crate) cache_buster: Option<&'a str>,
}

/// The last response of a visit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) status: u16,
    /// Its path, or the other site to which it redirects.
    pub(crate) place: String,
    /// Empty if it has none.
    pub(crate) title: String,
}

impl Prober {
    /// Sends `request` to `address`, and follows redirects.
    pub(crate) async fn browse(&self, app: &App, request: &PageRequest<'_>, address: IpAddr) -> Result<Page, Reply> {
        check_route(address)?;
        let mut url = request.url.clone();
        url.set_query(request.cache_buster);

        let within_site = |from: &Url, mut to: Url| {
            // The target may be cached too. But a redirect that only strips the query would repeat forever.
            if to.query().is_none() && to[..Position::AfterPath] != from[..Position::AfterPath] {
                to.set_query(request.cache_buster);
            }
            request.names.iter().any(|name| Some(name.as_str()) == to.host_str()).then_some(to)
        };
        let reading = Reading::Keep { bytes: READ_BYTES, wait: None };
        let route = Route { choose: &within_site, header: None, reading };

        let first = request_at(&url, address, request.trust);
        let answer = self.fetch(app, &first, reading).await.map_err(reply)?;
        let Walk { request, answer, end, .. } = self.walk(app, &route, first, answer).await;

        let place = match end {
            End::Page | End::TooManyRedirects => request.url.path().to_owned(),
            End::OtherSite(host) => host,
            End::Failed(failure) => return Err(reply(failure)),
        };
        Ok(Page { status: answer.status, place, title: title_text(&answer.body) })
    }

    /// Visits a service that is no website: connects as a TCP check does.
    pub(crate) async fn connect_at(&self, app: &App, address: IpAddr, port: u16) -> Result<(), Reply> {
        check_route(address)?;
        let check = Check::Tcp(TcpCheck::new(address.to_string(), port));
        let app = App { check, timeout: app.timeout.max(MIN_TIMEOUT), ..app.clone() };
        match self.probe_with_certificate(&app, &mut Certificate::Unchecked).await {
            Ok(()) => Ok(()),
            Err(failure) if failure.is_refusal() => Err(Reply::Failed(failure.text)),
            Err(failure) => Err(Reply::Silent(failure.text)),
        }
    }
}

fn reply(error: NoResponse) -> Reply {
    error.untrusted().unwrap_or_else(|| error.into())
}

/// Fails for an address that this machine cannot reach, or that no site can have, such as a link-local one.
fn check_route(address: IpAddr) -> Result<(), Reply> {
    let is_test_network = matches!(closed_range(address), Some("loopback" | "documentation" | "benchmarks"));
    let can_have_site = is_test_network || Reach::of(address).is_some();
    if can_have_site && source_for(address).is_some() { Ok(()) } else { Err(Reply::NoRoute) }
}

/// The title of a page, or nothing.
pub(crate) fn title_text(body: &[u8]) -> String {
    let page = String::from_utf8_lossy(body);
    let (_attributes, text) = title(&page).and_then(|it| it.split_once('>')).unwrap_or_default();
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn title_is_found_in_any_case_and_keeps_its_own() {
        assert_eq!(title_text("<HTML><TITLE lang=de> Über\n uns </Title>".as_bytes()), "Über uns");
    }
}
