//! Follows a site's redirects on one server, as the browser of a visitor would.
//!
//! No name is resolved, and no request has a secret. Checks, test visits, drills and `init` call this. A check with
//! `follow_redirects = true` has its own loop in `request`, because it carries secrets.

use picored_core::config::{App, CheckMethod, HttpCheck};
use url::Url;

use super::Prober;
use super::fetch::NoResponse;
use super::http::{Answer, Reading, Redirect};
use super::request::MAX_REDIRECTS;

/// Gets the URL of a request and the target of its redirect. Returns the URL to ask for next, or `None` to stop there.
pub(super) type Choose<'a> = &'a (dyn Fn(&Url, Url) -> Option<Url> + Sync);

/// What all requests of a walk have in common.
pub(super) struct Route<'a> {
    pub(super) choose: Choose<'a>,
    /// One header beside the usual ones.
    pub(super) header: Option<(&'a str, &'a str)>,
    pub(super) reading: Reading,
}

/// The last response of a walk, and why no other has followed.
pub(super) struct Walk {
    /// The request that has got it.
    pub(super) request: HttpCheck,
    pub(super) answer: Answer,
    /// The redirects that have led here.
    pub(super) earlier: Vec<Answer>,
    pub(super) end: End,
}

pub(super) enum End {
    /// The response is no redirect.
    Page,
    /// It redirects to this host, and the route does not lead there.
    OtherSite(String),
    /// That includes a circle, as of a site that waits for a cookie.
    TooManyRedirects,
    /// The next request got no response.
    Failed(NoResponse),
}

/// The requests of a walk so far. There is always at least one.
pub(super) struct Trail(Vec<HttpCheck>);

impl Trail {
    pub(super) fn new(first: HttpCheck) -> Self {
        Self(vec![first])
    }

    pub(super) fn requests(&self) -> &[HttpCheck] {
        &self.0
    }

    /// Adds the request that follows `redirect`, the response to the last one, and returns it.
    pub(super) fn follow(&mut self, redirect: &Redirect, choose: Choose<'_>) -> Result<HttpCheck, End> {
        let first = &self.0[0];
        let current = &self.0[self.0.len() - 1];
        let from = current.visible_url();
        let target = from.join(&redirect.location).map_err(|_| End::Page)?;
        let host = target.host_str().unwrap_or_default().to_owned();

        let chosen = choose(&from, target).map(|url| Redirect { status: redirect.status, location: url.into() });
        let next = chosen.and_then(|redirect| redirect.follow(first, current).ok()).map(|hop| hop.check);
        let mut next = next.filter(|next| next.url.host() == first.url.host()).ok_or(End::OtherSite(host))?;
        if self.0.len() > MAX_REDIRECTS || self.0.iter().any(|it| it.visible_url() == next.visible_url()) {
            return Err(End::TooManyRedirects);
        }

        if next.method != CheckMethod::Head {
            next.method = CheckMethod::Get;
        }
        self.0.push(next.clone());
        Ok(next)
    }
}

impl Prober {
    /// Continues a visit whose `request` has got `answer`.
    pub(super) async fn walk(&self, app: &App, route: &Route<'_>, mut request: HttpCheck, mut answer: Answer) -> Walk {
        let mut trail = Trail::new(request.clone());
        let mut earlier = Vec::new();
        let end = loop {
            let Some(redirect) = &answer.redirect else { break End::Page };
            let mut next = match trail.follow(redirect, route.choose) {
                Ok(next) => next,
                Err(end) => break end,
            };

            next.headers.extend(route.header.map(|(name, value)| (name.to_owned(), value.to_owned())));
            match self.fetch(app, &next, route.reading).await {
                Ok(next) => earlier.push(std::mem::replace(&mut answer, next)),
                Err(failure) => break End::Failed(failure),
            }
            request = next;
        };
        Walk { request, answer, earlier, end }
    }
}
