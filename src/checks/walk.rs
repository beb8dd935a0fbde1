//! Follows a site's redirects at one address, as the browser of a visitor would. Test visits, drills and `init` call this.
//!
//! No name is resolved, and no request has a secret. A check has its own loop in `request`, because it carries secrets.

use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::{App, Trust};
use url::{Position, Url};

use super::Prober;
use super::http::Answer;
use super::request::MAX_REDIRECTS;
use super::visit::{NoResponse, request_at};

/// What all requests of a walk have in common.
pub(super) struct Route<'a> {
    pub(super) address: IpAddr,
    pub(super) trust: &'a Trust,
    /// One header beside the usual ones.
    pub(super) header: Option<(&'a str, &'a str)>,
    /// Whether a redirect to this host stays within the site.
    pub(super) is_within_site: &'a (dyn Fn(&str) -> bool + Sync),
    /// A query that no cache has seen.
    pub(super) cache_buster: Option<&'a str>,
    /// How much of each body is kept.
    pub(super) kept_bytes: usize,
    /// After this time, the part that has arrived is enough. Without it, a slow body is a timeout.
    pub(super) body_wait: Option<Duration>,
}

/// The last response of a walk, and why no other has followed.
pub(super) struct Walk {
    pub(super) url: Url,
    pub(super) answer: Answer,
    /// The redirects that have led here.
    pub(super) earlier: Vec<Answer>,
    pub(super) end: End,
}

pub(super) enum End {
    /// The response is no redirect.
    Page,
    /// It redirects to this host of another site.
    OtherSite(String),
    TooManyRedirects,
    /// The next request got no response.
    Failed(NoResponse),
}

impl Prober {
    /// Continues a visit whose request for `url` has got `answer`.
    pub(super) async fn walk(&self, app: &App, route: &Route<'_>, mut url: Url, mut answer: Answer) -> Walk {
        let mut earlier = Vec::new();
        let end = loop {
            let target = answer.redirect.as_ref().and_then(|redirect| url.join(&redirect.location).ok());
            let Some(mut next) = target else { break End::Page };

            let host = next.host_str().unwrap_or_default();
            if !matches!(next.scheme(), "http" | "https") || !(route.is_within_site)(host) {
                break End::OtherSite(host.to_owned());
            }
            if earlier.len() == MAX_REDIRECTS {
                break End::TooManyRedirects;
            }

            // The target may be cached too. But a redirect that only strips the query would repeat forever.
            if next.query().is_none() && next[..Position::AfterPath] != url[..Position::AfterPath] {
                next.set_query(route.cache_buster);
            }

            let mut request = request_at(&next, route.address, route.trust);
            request.headers.extend(route.header.map(|(name, value)| (name.to_owned(), value.to_owned())));
            match self.fetch_within(app, &request, route.kept_bytes, route.body_wait).await {
                Ok(next) => earlier.push(std::mem::replace(&mut answer, next)),
                Err(failure) => break End::Failed(failure),
            }
            url = next;
        };
        Walk { url, answer, earlier, end }
    }
}
