//! Warnings about a valid config that `picored check` and `status` share: a check that does not test its own server's
//! site, and handlers that write the same record.

use std::collections::BTreeSet;

use url::{Position, Url};

use super::{App, Check, CheckProtocol, Config, Handler};
use crate::permissions::policy::domain::{full_names, is_among, normalized};
use crate::types::address::Family;
use crate::types::name::AppName;
use crate::types::quoting::toml_string;
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::text::list;
use crate::types::visit::OtherPage;

/// Settings that select a zone at an API. A public and a private zone can have the same name.
const ZONE_SELECTORS: [&str; 3] = ["api", "server", "zone_id"];

/// The advice to replace the target of `app`'s HTTP or gRPC check. A query is not repeated, as it may hold a token.
fn replacement(app: &App, url: &Url, host: &str) -> String {
    let (key, end) = match &app.check {
        Check::Http(it) if matches!(it.options.protocol, CheckProtocol::Grpc { .. }) => ("grpc", Position::AfterPort),
        _ => ("http", Position::AfterPath),
    };
    let query = if matches!(&app.check, Check::Http(it) if it.url.query().is_some()) { "query and " } else { "" };
    format!(
        "Write check = {{ {key} = {}, headers = {{ Host = {} }} }}, and keep its {query}other settings.",
        toml_string(&url[..end]),
        toml_string(host)
    )
}

/// The warning for a check that connects to a published name. `None` if it connects to no name.
pub fn asks_published_name(app: &App) -> Option<ProblemStatus> {
    let text = format!(
        "the check of app {} connects to {}, which can lead to any server in DNS, so it passes while this one is broken",
        app.name,
        app.check.host_name()?
    );
    let remedy = match &app.check {
        Check::Http(check) => {
            let mut url = check.url.clone();
            url.set_host(Some("127.0.0.1")).ok()?;
            replacement(app, &url, &check.visible_url()[Position::BeforeHost..Position::AfterPort])
        }
        other => format!("Write check = {{ tcp = \"127.0.0.1:{}\" }}.", other.port()),
    };
    Some(ProblemKind::WrongCheck.about(&app.name, text, remedy))
}

/// The warning for a check that gets another page than a published name.
pub(crate) fn sees_other_site(app: &App, OtherPage { name, url, host, .. }: &OtherPage) -> ProblemStatus {
    let text = format!(
        "the check of app {} gets another site than {name} has on this server, so it can pass while {name} is down",
        app.name
    );
    ProblemKind::WrongCheck.about(&app.name, text, replacement(app, url, host))
}

impl Handler {
    /// The names that its section has it write, normalized.
    pub fn written_names(&self) -> BTreeSet<String> {
        let writes = !self.dry_run && self.publishes != Some(false);
        full_names(&self.config).iter().filter(|_| writes).map(|name| normalized(name)).collect()
    }

    /// Whether the addresses of `app` go into its records.
    pub fn writes_for(&self, app: &AppName) -> bool {
        self.sees(app) && self.config.get("app").is_none_or(|only| only == app.as_str())
    }
}

impl Config {
    /// The name that the check of `app` connects to, if a handler of this config publishes `app` under it.
    pub fn published_check_name<'a>(&self, app: &'a App) -> Option<&'a str> {
        app.check.host_name().filter(|name| is_among(name, &self.published_names(app)))
    }

    /// The names that the config's handlers publish for `app`, normalized.
    pub fn published_names(&self, app: &App) -> Vec<String> {
        let handlers = self.handlers.iter().filter(|handler| handler.writes_for(&app.name));
        handlers.flat_map(|handler| full_names(&handler.config)).map(|it| normalized(&it)).collect()
    }

    /// A warning for each pair of `handlers` that write the same name and type at the same API.
    pub fn shared_records<'h>(&self, handlers: impl IntoIterator<Item = &'h Handler>) -> Vec<ProblemStatus> {
        let named: Vec<_> = handlers.into_iter().map(|handler| (handler, handler.written_names())).collect();
        let mut found = Vec::new();
        for (index, (first, own)) in named.iter().enumerate() {
            for (second, other) in &named[index + 1..] {
                let names: Vec<_> = own.intersection(other).collect();
                let writes = |family| self.may_write(first, family) && self.may_write(second, family);
                if names.is_empty() || !self.have_same_api(first, second) || !Family::ALL.into_iter().any(writes) {
                    continue;
                }
                let (first, second, names) = (&first.name, &second.name, list(&names, 3));
                let text = format!("the handlers {first} and {second} both write {names}, so each undoes the other");
                let remedy = "Keep the name in one of them. To publish only servers that pass two checks, see \
                              `picored help other-checks.two-checks-for-one-name`.";
                found.push(ProblemKind::SharedRecord.about(names, text, remedy));
            }
        }
        found
    }

    /// Whether `handler` may write addresses of `family`. An application that only other nodes have may have both.
    fn may_write(&self, handler: &Handler, family: Family) -> bool {
        let mut apps = self.apps.iter().filter(|app| handler.writes_for(&app.name)).peekable();
        apps.peek().is_none()
            || apps.any(|app| {
                app.publish.iter().chain(&app.selection.fallback).any(|address| Family::of(*address) == family)
                    || app.publish_from.iter().any(|source| source.family.is_none_or(|only| only == family))
            })
    }

    fn have_same_api(&self, first: &Handler, second: &Handler) -> bool {
        let value = |handler: &'_ Handler, key| handler.config.get(key).map(|it| it.trim_end_matches('/').to_owned());
        let differs = |key| value(first, key).zip(value(second, key)).is_some_and(|(own, other)| own != other);
        // A name server can choose its view by the key.
        let updates = |handler: &Handler| -> Vec<_> {
            let key = |name: &Option<_>| name.as_ref().and_then(|name| self.secrets.get(name));
            handler.dns.iter().map(|grant| (grant.server.clone(), key(&grant.secret))).collect()
        };
        // The grants of a short section may still depend on its component.
        let lacks_grants = |handler: &Handler| handler.http.is_empty() && handler.dns.is_empty();
        !ZONE_SELECTORS.into_iter().any(differs)
            && (first.http.iter().any(|own| second.http.iter().any(|other| own.origin == other.origin))
                || updates(first).iter().any(|own| updates(second).contains(own))
                || (lacks_grants(first) && lacks_grants(second) && first.source == second.source))
    }
}
