//! The parts of a handler's section that its component's description decides: the default `timeout`, and the grants of a
//! short section.
//!
//! Reading a config compiles nothing. For a stock handler, `stock` has a copy of the description. Any other section stays
//! incomplete until the host has loaded a component and calls [`Handler::described`]. The result grants nothing by itself:
//! `permissions::approval` decides whether that component may run.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::error::Findings;
use super::{ConfigErrors, ConfigFile, EventsFrom, Handler, Reviewed, Source, parse_duration, stock, validate};
use crate::permissions::policy::{Grant, quoted};
use crate::permissions::token;
use crate::permissions::wants::Want;
use crate::types::credential::is_credential;

/// The `timeout` of a handler if neither its section nor its description has one.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeouts that a description may name. A hanging run delays the next one, so only an operator may allow more.
const DESCRIBED_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(120);

/// What the attributes of a description say about every section of that handler.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defaults {
    /// The `timeout` of a section that sets none.
    pub timeout: Option<Duration>,
    /// Whether the handler maintains DNS records or a floating address.
    pub is_failover: bool,
    /// Whether it asks for warnings and reminders beside its incidents.
    pub wants_warnings: bool,
    /// Whether it declines the events of maintenance and clean stops.
    pub only_failures: bool,
}

impl Defaults {
    /// Reads the attributes `default-timeout`, `writes`, `warnings` and `only-failures`.
    ///
    /// # Errors
    /// If the timeout is invalid, with a remedy.
    pub fn read(attributes: &[(String, String)]) -> Result<Self, String> {
        let get = |key: &str| attributes.iter().find(|(own, _)| own == key).map(|(_, value)| value.as_str());
        let timeout = get("default-timeout").map(|text| {
            parse_duration(text).filter(|timeout| DESCRIBED_TIMEOUTS.contains(timeout)).ok_or_else(|| {
                format!("the attribute `default-timeout` is \"{}\": write a duration from 1s to 2m", quoted(text))
            })
        });
        Ok(Self {
            timeout: timeout.transpose()?,
            is_failover: matches!(get("writes"), Some("dns" | "address")),
            wants_warnings: get("warnings") == Some("true"),
            only_failures: get("only-failures") == Some("true"),
        })
    }

    /// The defaults of the stock handler at `source`, if it names one.
    pub fn of_stock(source: &Source) -> Option<Self> {
        let Source::Builtin(name) = source else { return None };
        stock::defaults(name)
    }
}

/// What a section leaves to the description of its component, or to another file.
#[derive(Clone, Debug, Default)]
pub struct Derived {
    /// Whether the section sets no `timeout`.
    pub has_default_timeout: bool,
    /// Whether an earlier load has shown that the component is a failover handler.
    pub is_failover: bool,
    /// Whether the component asks for warnings and reminders.
    pub wants_warnings: bool,
    /// Whether it declines the events of maintenance and clean stops.
    pub only_failures: bool,
    /// Whether it says that it reads `instances`.
    pub wants_instances: bool,
    /// Where the section's `on` comes from.
    pub events_from: EventsFrom,
    /// What a signed section says in place of the description.
    pub reviewed: Option<Reviewed>,
    /// Whether the section has `provider`.
    pub is_short: bool,
    /// The section, if its grants are derived from each component that is loaded for it.
    pub deferred: Option<Arc<Deferred>>,
    /// The `http` wants that earlier approvals have given the token of such a section.
    pub token_requests: BTreeSet<String>,
    /// The file whose text the reader of the config puts into the setting `template`. Only that text is compared.
    pub template_file: Option<PathBuf>,
}

impl Derived {
    /// Whether it is a section without `on`, for a file or an artifact.
    pub(crate) fn leaves_events_to_description(&self) -> bool {
        self.events_from != EventsFrom::Section
    }
}

/// Compares what can change a run. So a short section of a stock handler equals its long form.
impl PartialEq for Derived {
    fn eq(&self, other: &Self) -> bool {
        (self.has_default_timeout, &self.deferred, self.reviewed)
            == (other.has_default_timeout, &other.deferred, other.reviewed)
            && self.leaves_events_to_description() == other.leaves_events_to_description()
    }
}

/// A short section whose `provider` is a file or an artifact.
pub struct Deferred {
    /// The section's token, certificates, proxy and private ranges, which each derived grant gets. It allows no request.
    pub route: Grant,
    /// How many `[[handler.http]]` the operator wrote in the section. They come before the derived ones.
    pub(super) written_grants: usize,
    /// The values of the other keys that go into `auth`.
    pub(super) auth: Vec<Option<String>>,
    /// The keys in the section that cannot be settings.
    pub(super) own_keys: BTreeSet<String>,
    /// The whole config, so that a later error has the place that the operator sees.
    pub(super) files: Arc<[ConfigFile]>,
}

impl PartialEq for Deferred {
    fn eq(&self, other: &Self) -> bool {
        (&self.route, &self.auth) == (&other.route, &other.auth)
    }
}

impl fmt::Debug for Deferred {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deferred").field("route", &self.route).finish_non_exhaustive()
    }
}

impl Handler {
    /// The section as it applies to a component with this description.
    ///
    /// # Errors
    /// Every mistake of a short section that only the description shows, such as a missing setting.
    pub fn described(&self, wants: &[Want], defaults: Defaults) -> Result<Self, ConfigErrors> {
        let mut handler = Self { timeout: self.timeout_with(defaults), ..self.clone() };
        handler.derived.is_failover |= defaults.is_failover;
        handler.derived.wants_warnings = defaults.wants_warnings;
        handler.derived.only_failures = defaults.only_failures;
        handler.derived.wants_instances = wants.iter().any(|want| want.kind == "cluster" && want.value == "instances");
        if let Some(deferred) = &self.derived.deferred {
            let mut findings = Findings::default();
            let token_origins = token::origins(self, wants);
            let long = validate::deferred_section(&deferred.files, &self.name, wants, token_origins, &mut findings);
            Self { http: handler.http, dns: handler.dns, .. } = findings.finish_files(&deferred.files, long)?;
        }
        Ok(handler)
    }

    /// The same section with this record of a review, or with none.
    #[must_use]
    pub const fn with_reviewed(mut self, reviewed: Option<Reviewed>) -> Self {
        self.derived.reviewed = reviewed;
        self
    }

    /// The section's own `timeout`, or else the one in `defaults`.
    pub fn timeout_with(&self, defaults: Defaults) -> Duration {
        defaults.timeout.filter(|_| self.derived.has_default_timeout).unwrap_or(self.timeout)
    }

    /// Whether it is one of the stock handlers that maintain DNS records.
    pub fn is_stock_dns(&self) -> bool {
        matches!(&self.source, Source::Builtin(name) if name.starts_with("dns-"))
    }

    /// The settings that look like credentials, with their values.
    pub fn credential_settings(&self) -> impl Iterator<Item = (&String, &String)> {
        self.config.iter().filter(|(key, value)| is_credential(key.as_bytes(), value.as_bytes()))
    }

    /// The settings among `wants` that never arrive, because this short section has a key of its own with their name.
    pub fn shadowed_settings<'w>(&self, wants: &'w [Want]) -> Vec<&'w str> {
        let Some(deferred) = &self.derived.deferred else { return Vec::new() };
        let settings = wants.iter().filter(|want| want.kind == "config").map(|want| want.value.as_str());
        settings.filter(|key| deferred.own_keys.contains(*key)).collect()
    }

    /// The [effective](Self::effective_http) HTTP grants, with all spellings of the config's domain names.
    pub fn http_for_run(&self) -> Vec<Grant> {
        self.effective_http().iter().map(|grant| grant.for_config(&self.config)).collect()
    }

    /// The HTTP grants, with `%2F` allowed below the paths that were derived from wants.
    ///
    /// A notifier closes a ticket at `/alerts/server%2Fweb2/close`, and its section has no key that could allow that. Whether or
    /// not a server reads `%2F` as a separator, the request stays below the approved path. The written grants come first and
    /// are unchanged, so a request that one of them allows keeps its grant and its secret.
    pub fn effective_http(&self) -> Vec<Grant> {
        let mut grants = self.http.clone();
        let Some(deferred) = &self.derived.deferred else { return grants };

        for derived in grants.iter_mut().skip(deferred.written_grants) {
            derived.allow_encoded_slash = true;
        }
        grants
    }

    /// The HTTP grants, and the route of those that are yet to be derived: all that name secrets and certificates.
    pub fn routes(&self) -> impl Iterator<Item = &Grant> {
        self.http.iter().chain(self.derived.deferred.iter().map(|deferred| &deferred.route))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::permissions::policy::AuthScheme;

    fn section(lines: &str) -> Handler {
        let head = "node = { name = 'a', bind = '127.0.0.1:0' }\ncluster.name = 'a'";
        let text = format!("{head}\n[[handler]]\nprovider = 'file:/a.js'\ntoken_file = '/token'\n{lines}");
        Config::parse(&text).unwrap().handlers.remove(0)
    }

    fn wants(scheme: &str) -> Vec<Want> {
        let path = if scheme == "path" { "{secret}" } else { "" };
        vec![Want::new("secret", scheme, ""), Want::new("http", &format!("POST https://a.example/{path}"), "")]
    }

    #[test]
    fn short_section_accepts_each_key_that_it_asks_for_or_names_the_long_form() {
        for scheme in AuthScheme::NAMES {
            let mut lines = String::new();
            while let Err(errors) = section(&lines).described(&wants(scheme), Defaults::default()) {
                let text = errors.to_string();
                if scheme.starts_with("oauth2") || matches!(scheme, "hmac" | "jwt") {
                    assert!(text.contains("`picored handler add a file:/a.js`"), "{text}");
                    break;
                }

                let key = text.split_once("add ").unwrap().1.split(' ').next().unwrap();
                assert!(!lines.contains(key), "{text}");
                lines += &format!("{key} = 'a'\n");
            }
        }
    }

    #[test]
    fn name_of_a_setting_that_the_section_uses_itself_is_reported() {
        let mut wants = wants("basic");
        wants.extend(["timeout", "apps"].map(|key| Want::new("config", key, "Optional")));
        assert_eq!(section("timeout = '5s'").shadowed_settings(&wants), ["timeout"]);
        assert!(section("").shadowed_settings(&wants).is_empty());

        wants.push(Want::new("config", "user", "The recipient"));
        let errors = section("user = 'a'").described(&wants, Defaults::default()).unwrap_err();
        assert!(errors.to_string().contains("`user` is both a setting"), "{errors}");
    }
}
