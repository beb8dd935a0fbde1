//! Which hosts get the token of a short section whose component is not built in.
//!
//! A component can ask for several hosts, but a token is meant for one API. The pin of an approved component lists the wants
//! that got the token, so an upgrade can neither move it nor take it away. An operator sends it to another host with a
//! grant of their own, which comes before the derived ones.

use std::collections::BTreeSet;

use super::lock::{Locked, Pin};
use super::policy::{Method, Origin, Target};
use super::wants::{self, Need, Want, WantStatus};
use crate::config::Handler;

/// The origins whose derived grants get the token: those of an earlier approval, or else the API's.
pub(crate) fn origins(handler: &Handler, wants: &[Want]) -> Vec<Origin> {
    let is_approved = |request: &&str| handler.derived.token_requests.contains(*request);
    let mut chosen: Vec<&str> = required_requests(handler, wants).filter(is_approved).collect();
    if chosen.is_empty() {
        chosen.extend(required_requests(handler, wants).min_by_key(|request| rank(request, handler)));
    }

    chosen.into_iter().filter_map(|request| origin(request, handler)).collect()
}

/// The values of the required `http` wants whose grants get the token.
pub(super) fn requests(handler: &Handler, wants: &[Want]) -> BTreeSet<String> {
    if wants.iter().all(|want| want.kind != "secret") {
        return BTreeSet::new();
    }

    let origins = origins(handler, wants);
    let gets_token = |request: &&str| origin(request, handler).is_some_and(|it| origins.contains(&it));
    required_requests(handler, wants).filter(gets_token).map(str::to_owned).collect()
}

/// An optional request is only granted at the origin of a required one.
fn required_requests<'w>(handler: &Handler, wants: &'w [Want]) -> impl Iterator<Item = &'w str> {
    let required = wants.iter().filter(|want| want.kind == "http" && want.need(handler) == Need::Required);
    required.map(|want| want.value.as_str())
}

/// The API's request sorts first: its URL starts with the setting `api`, or with another one of the operator's, or it writes.
fn rank(request: &str, handler: &Handler) -> [bool; 3] {
    let (method, url) = request.split_once(' ').unwrap_or_default();
    let setting = wants::keys_of(url).next().filter(|_| url.starts_with('{')).map(|(key, _)| key);
    let is_written = setting.is_some_and(|key| handler.config.contains_key(key));
    let is_read = method.parse().is_ok_and(|method: Method| method.is_read_only());
    [setting != Some("api"), !is_written, is_read]
}

fn origin(request: &str, handler: &Handler) -> Option<Origin> {
    let (_, url) = request.split_once(' ')?;
    let target = Target::canonical(&wants::filled(url, &handler.config)).ok()?;
    Some(Origin::of(&target))
}

impl Pin {
    /// The values of the `http` wants that were approved with the token. Up to 0.6.0, all of them got it.
    pub(super) fn token_requests(&self) -> BTreeSet<String> {
        let enforced = self.enforced.as_deref();
        if let Some(requests) = enforced.and_then(|it| it.token_requests.as_ref()) {
            return requests.clone();
        }

        let granted = enforced.map_or(&self.grants, |it| &it.wants);
        if !granted.iter().any(|line| line.starts_with("secret ")) {
            return BTreeSet::new();
        }

        let lines = granted.iter().filter_map(|line| line.strip_prefix("http "));
        lines.map(|line| line.split_once(" (").map_or(line, |(request, _need)| request).to_owned()).collect()
    }

    /// The origins to which this approval sends the token of the configured `handler`. The operator's own grants do not count.
    pub fn token_origins(&self, handler: &Handler) -> BTreeSet<String> {
        if handler.derived.deferred.as_ref().is_none_or(|deferred| deferred.route.auth.is_empty()) {
            return BTreeSet::new();
        }

        let mut requests = self.token_requests();
        requests.retain(|request| wants::http(request, handler) != WantStatus::Granted);
        requests.iter().filter_map(|request| origin(request, handler)).map(|it| it.to_string()).collect()
    }
}

impl Locked {
    /// `handler`, ready to derive its grants as they were approved.
    pub fn with_approvals(&self, mut handler: Handler) -> Handler {
        if handler.derived.deferred.is_some() {
            handler.derived.token_requests = self.approved().flat_map(Pin::token_requests).collect();
        }
        handler
    }
}
