//! Compares what a handler asks for with what its section of the config grants.
//!
//! A handler lists its needs in `describe`. The list grants nothing, and what it leaves out is still refused. It only
//! tells an operator in advance what will be refused, and which lines would change that. `handler inspect` shows all
//! asks, the daemon those that are missing.

mod named;
mod need;
mod output;

use std::collections::BTreeMap;

pub use self::named::Named;
pub(crate) use self::need::Condition;
pub use self::need::{Need, Want};
pub use self::output::SharedOutput;

use crate::config::Handler;
use crate::permissions::policy::{
    FieldPlace, Grant, GrantError, HostPattern, Method, Origin, PLACEHOLDER, PathPrefix, Target, domain, quoted,
};
use crate::types::event::EventKind;
use crate::types::quoting::is_bare_key;
use crate::types::quoting::toml_list;

/// Whether an ask is granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WantStatus {
    /// It is granted.
    Granted,
    /// It is not granted, and a call that needs it is refused. The value has the lines of the handler's section that
    /// would grant it.
    Missing(String),
    /// A value of `[handler.config]` or a secret of a grant is not set. The ask's reason says whether the handler needs
    /// it.
    Unset(String),
    /// It cannot be granted: this version does not know it, or it is not written correctly. The value says why.
    Unknown(String),
}

impl WantStatus {
    /// The standing in one word: `granted`, `missing`, `unset` or `unknown`.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Granted => "granted",
            Self::Missing(_) => "missing",
            Self::Unset(_) => "unset",
            Self::Unknown(_) => "unknown",
        }
    }

    /// What to add to the config, or why that does not help; empty if it is granted.
    pub fn remedy(&self) -> &str {
        match self {
            Self::Granted => "",
            Self::Missing(lines) | Self::Unset(lines) | Self::Unknown(lines) => lines,
        }
    }
}

/// The status of a `config` want, whose value is a key of `[handler.config]`.
pub fn config_key(key: &str, handler: &Handler) -> WantStatus {
    if handler.config.contains_key(key) {
        return WantStatus::Granted;
    }
    config_lines(key).map_or_else(no_key, WantStatus::Unset)
}

/// The status of a want that names one of the `functions` of an `interface` that every handler may call.
pub fn function(interface: &str, name: &str, functions: &[&str]) -> WantStatus {
    if functions.contains(&name) {
        return WantStatus::Granted;
    }
    WantStatus::Unknown(format!("the {interface} has no function {}", quoted(name)))
}

/// `None` if `key` is not a valid config key: a malicious component could write a line of its own.
fn config_lines(key: &str) -> Option<String> {
    is_bare_key(key).then(|| format!("[handler.config]\n{key} = \"...\""))
}

fn no_key() -> WantStatus {
    WantStatus::Unknown("a key of the config has letters, digits, `-` and `_`".into())
}

/// A `secret` ask names the scheme with which a secret is sent. The handler never sees the secret, so it may work
/// without.
pub fn secret(value: &str, handler: &Handler) -> WantStatus {
    let (scheme, _) = scheme_keys(value);
    if handler.http.iter().flat_map(|grant| &grant.auth).any(|auth| auth.scheme.as_str() == scheme) {
        return WantStatus::Granted;
    }
    match auth_lines(value) {
        Some(lines) => {
            WantStatus::Unset(format!("# add to its [[handler.http]]; NAME is a name in [secrets]\n{lines}"))
        }
        None => WantStatus::Unknown("this version of picored has no such scheme".into()),
    }
}

/// The lines of a `[[handler.http]]` that send the secret `NAME` with its requests, with examples for the operator's
/// own values. `None` if there is no such scheme.
pub fn auth_lines(value: &str) -> Option<String> {
    let (scheme, wanted) = scheme_keys(value);
    let examples: &[(&str, &str)] = match scheme {
        "bearer" | "token" | "path" | "ovh" => &[],
        "basic" => &[("user", "picored")],
        "header" => &[("header", "X-API-Key")],
        "hmac-sha256-header" => &[("header", "X-Hub-Signature-256")],
        "hmac" => &[("message", "{body}"), ("header", "X-Signature")],
        "jwt" => &[("algorithm", "HS256"), ("lifetime", "60s")],
        "sigv4" => &[("access_key_id", "AKIAIOSFODNN7EXAMPLE"), ("region", "us-east-1"), ("service", "route53")],
        "query" => &[("parameter", "api_key")],
        "form" | "json" => &[("field", "api_key")],
        "oauth2" => &[("token_url", "https://login.example.org/token"), ("client_id", "ID")],
        "oauth2-jwt" => &[("token_url", "https://login.example.org/token"), ("scope", "SCOPE")],
        _ => return None,
    };
    let entry = |(key, example): &(&str, &str)| {
        // A component's text reaches the line only if it needs no escaping.
        let is_plain = |value| is_bare_key(value) || scheme == "json" && FieldPlace::Json.check_name(value).is_ok();
        let own = wanted.iter().find(|(own, value)| own == key && is_plain(value));
        format!("{key} = \"{}\", ", own.map_or(*example, |(_, value)| value))
    };
    let keys: String = examples.iter().map(entry).collect();
    let paths = if scheme == "path" { "paths = [\"/hooks/{secret}\"]\n" } else { "" };
    Some(format!("{paths}auth = {{ scheme = \"{scheme}\", {keys}secret = \"NAME\" }}"))
}

/// The scheme of a `secret` want, and the keys of `auth` that follow it after colons, as in `header:X-API-Key`.
pub(crate) fn scheme_keys(value: &str) -> (&str, Vec<(&'static str, &str)>) {
    let mut parts = value.split(':');
    let scheme = parts.next().unwrap_or_default();
    let keys: &[&str] = match scheme {
        "header" | "hmac-sha256-header" => &["header"],
        "query" => &["parameter"],
        "form" | "json" => &["field"],
        "sigv4" => &["region", "service"],
        _ => &[],
    };
    (scheme, keys.iter().copied().zip(parts).collect())
}

/// The status of an `event` want, whose value is a name or a pattern.
pub fn event(pattern: &str, handler: &Handler) -> WantStatus {
    let mut wanted = EventKind::ALL.into_iter().filter(|kind| kind.fits(pattern)).peekable();
    if wanted.peek().is_none() {
        return WantStatus::Unknown("this version of picored has no such event".into());
    }
    if wanted.all(|kind| handler.on.contains(&kind)) {
        return WantStatus::Granted;
    }
    let known = handler.on.iter().filter(|kind| !kind.fits(pattern)).map(|kind| kind.as_str());
    WantStatus::Missing(format!("on = {}", toml_list(known.chain([pattern]))))
}

/// The narrowest grant for an `http` ask, as an operator would write it who knows which `requests` will come. The
/// requests only matter if the ask leaves a segment of the path open. Then the grant has the segments of the requests.
///
/// The want's status if nothing can be granted.
pub fn granted(value: &str, handler: &Handler, requests: &[Target]) -> Result<Grant, WantStatus> {
    let asked = Asked::read(value, handler)?;
    let path = asked.target.path();
    let paths = if path.contains(OPEN) {
        let meant = requests.iter().filter(|request| asked.origin.matches(request));
        meant.filter_map(|request| beginning(request, path, &handler.config)).collect()
    } else {
        vec![PathPrefix::of(&asked.target)]
    };
    Ok(asked.grant(paths))
}

/// The start of a request's path that is as long as `path`, if it matches `path`, whose templates match any segment. A
/// request above `path` was not asked for.
fn beginning(request: &Target, path: &str, config: &BTreeMap<String, String>) -> Option<PathPrefix> {
    let path = path.trim_end_matches('/');
    let length = path.split('/').count();
    let segments: Vec<&str> = request.path().split('/').take(length).collect();
    if segments.len() < length || segments.iter().skip(1).any(|segment| segment.is_empty()) {
        return None;
    }
    let prefix: PathPrefix = segments.join("/").parse().ok()?;
    prefix.for_config(config).iter().any(|spelled| covers(spelled, path)).then_some(prefix)
}

/// The status of an `http` want. Templates (`{key}`) are filled from the config, and a path segment without a value
/// there matches any segment.
pub fn http(value: &str, handler: &Handler) -> WantStatus {
    try_http(value, handler).unwrap_or_else(|status| status)
}

fn try_http(value: &str, handler: &Handler) -> Result<WantStatus, WantStatus> {
    let asked = Asked::read(value, handler)?;
    let grants = handler.http.iter().filter(|grant| grant.allow_encoded_slash || !asked.target.has_encoded_slash());
    let grants = grants.filter(|grant| grant.origin.covers(&asked.origin) && grant.methods.contains(&asked.method));
    let mut paths = grants.flat_map(|grant| grant.for_config(&handler.config).paths);
    if paths.any(|prefix| covers(&prefix, asked.target.path())) {
        return Ok(WantStatus::Granted);
    }
    let narrowest = vec![PathPrefix::of(&asked.target)];
    let grant = asked.grant(narrowest);
    let lines = grant.to_string().replace(OPEN, "{").replace(CLOSE, "}");
    let open = unfilled(&lines.replace(PLACEHOLDER, "")).map(|key| format!("\n# replace {{{key}}} with its value"));
    let auth = grant.auth_line_from(&handler.http).map(|line| format!("\n{line}")).unwrap_or_default();
    let name = if auth.contains(r#"secret = "NAME""#) { " # NAME is a name in [secrets]" } else { "" };
    Ok(WantStatus::Missing(format!("{lines}{auth}{name}{}", open.unwrap_or_default())))
}

/// An ask of the kind `http`: `METHOD URL`, where the URL is a prefix.
struct Asked {
    method: Method,
    origin: Origin,
    /// Only its path is used. It may have templates.
    target: Target,
}

impl Asked {
    fn read(value: &str, handler: &Handler) -> Result<Self, WantStatus> {
        let unknown = |why: String| WantStatus::Unknown(why);
        let form = || unknown("this is not METHOD URL".into());
        let (method, template) = value.split_once(' ').ok_or_else(form)?;
        let method = method.parse().map_err(|error: GrantError| unknown(error.to_string()))?;
        let url = filled(template.trim(), &handler.config);
        let (scheme, rest) = url.split_once("://").ok_or_else(|| match unfilled(&url) {
            Some(key) => config_lines(key).map_or_else(no_key, WantStatus::Missing),
            None => form(),
        })?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if let Some(key) = unfilled(authority) {
            return Err(config_lines(key).map_or_else(no_key, WantStatus::Missing));
        }
        let origin = format!("{scheme}://{authority}").parse();
        let origin = origin.map_err(|error: GrantError| unknown(error.to_string()))?;
        let target = Target::canonical(&format!("http://host{path}")).map_err(|error| unknown(error.reason))?;
        Ok(Self { method, origin, target })
    }

    fn grant(self, paths: Vec<PathPrefix>) -> Grant {
        let allow_private = match &self.origin.host {
            HostPattern::Exact(host) => Grant::private_ranges(host),
            HostPattern::Below(_) => Vec::new(),
        };
        Grant {
            origin: self.origin,
            methods: vec![self.method],
            allow_encoded_slash: paths.iter().any(PathPrefix::has_encoded_slash),
            host_headers: Vec::new(),
            paths,
            allow_private,
            auth: Vec::new(),
            fields: Vec::new(),
            access: None,
            ca_file: None,
            proxy: None,
        }
    }
}

// Braces in a canonical path.
const OPEN: &str = "%7B";
const CLOSE: &str = "%7D";

/// Whether every request below `path` is below `prefix`. Templates in `path` match any segment.
fn covers(prefix: &PathPrefix, path: &str) -> bool {
    let mut path = path.split('/');
    let prefix = if prefix.as_str() == "/" { "" } else { prefix.as_str() };
    prefix.split('/').all(|own| path.next().is_some_and(|segment| segment.contains(OPEN) || segment == own))
}

/// The template with the config's values for its keys. `{key=default}` stands for the default if there is no value. An
/// empty value counts as missing, as handlers do. A value at the start of a URL may end with a slash. A value in a path
/// may repeat the segment before it: in `/hostedzone/{zone_id}`, both `/hostedzone/Z1` and `hostedzone/Z1` stand for `Z1`.
pub fn filled(template: &str, config: &BTreeMap<String, String>) -> String {
    let mut text = String::new();
    let mut rest = template;
    while let Some((key, before, after)) = next_key(rest) {
        text += before;
        let (name, default) = key.split_once('=').map_or((key, None), |(name, default)| (name, Some(default)));
        match domain::template_value(config, name).as_deref().filter(|value| !value.is_empty()).or(default) {
            Some(value) if text.is_empty() => text += value.trim_end_matches('/'),
            Some(value) => text += without_segment(value.trim(), &text),
            None => text += &format!("{{{key}}}"),
        }
        rest = after;
    }
    text + rest
}

/// The value without the path segment that is already right before it.
fn without_segment<'a>(value: &'a str, before: &str) -> &'a str {
    let segment =
        before.strip_suffix('/').and_then(|path| path.rsplit('/').next()).filter(|segment| !segment.is_empty());
    let Some((first, rest)) = value.trim_start_matches('/').split_once('/') else { return value };
    // Amazon's identifiers repeat it too: `arn:aws:route53:::hostedzone/Z1`.
    let repeats = |segment| first.strip_suffix(segment).is_some_and(|rest| rest.is_empty() || rest.ends_with(':'));
    if segment.is_some_and(repeats) { rest } else { value }
}

/// The first key of a template, and the text before and after it.
fn next_key(template: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = template.split_once('{')?;
    let (key, after) = rest.split_once('}')?;
    Some((key, before, after))
}

/// The keys of a template, each with its default.
pub(crate) fn keys_of(template: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    let keys = std::iter::successors(next_key(template), |(_, _, after)| next_key(after));
    keys.map(|(key, ..)| key.split_once('=').map_or((key, None), |(name, default)| (name, Some(default))))
}

/// The first key in a text that had no value.
pub fn unfilled(text: &str) -> Option<&str> {
    next_key(text).map(|(key, ..)| key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::permissions::policy::{self, AuthScheme};

    fn standing(kind: &str, value: &str, handler: &Handler) -> WantStatus {
        match kind {
            "event" => event(value, handler),
            "config" => config_key(value, handler),
            "secret" => secret(value, handler),
            _ => http(value, handler),
        }
    }

    fn config(handler: &str) -> Handler {
        let text = format!(
            "[node]\nname = \"a\"\nbind = \"127.0.0.1:7946\"\n[cluster]\nname = \"c\"\n[[handler]]\nname = \"dns\"\n\
             source = \"builtin:dns-powerdns\"\n{handler}\n[secrets]\ntoken = {{ env = \"TOKEN\" }}\n\
             NAME = {{ env = \"NAME\" }}\n"
        );
        let config = Config::parse(&text).unwrap_or_else(|errors| panic!("{text}\n{errors}"));
        config.handlers.into_iter().next().unwrap()
    }

    const HANDLER: &str = "on = [\"app-*\", \"reconcile\"]
[handler.config]
api = \"http://127.0.0.1:8081/\"
zone = \"example.org.\"
odd = \"a//b\"
none = \"\"
[[handler.http]]
allow = \"http://127.0.0.1:8081\"
methods = [\"GET\"]
paths = [\"/api/v1/servers/localhost/zones/example.org.\", \"/list\"]
allow_private = [\"127.0.0.1/32\"]
[[handler.http]]
allow = \"https://*.example.org\"
methods = [\"POST\"]
[[handler.http]]
allow = \"https://api.example.net\"
auth = { scheme = \"bearer\", secret = \"token\" }";

    #[test]
    fn asks_are_compared_with_the_handlers_section() {
        let handler = config(HANDLER);
        for (kind, value, expected) in [
            ("event", "app-*", "granted"),
            ("event", "app-up", "granted"),
            ("event", "member-*", "missing"),
            ("event", "*", "missing"),
            ("event", "user", "unknown"),
            ("config", "zone", "granted"),
            ("config", "ttl", "unset"),
            ("secret", "bearer", "granted"),
            ("secret", "basic", "unset"),
            ("secret", "x\" }", "unknown"),
            ("http", "GET {api}/api/v1/servers/localhost/zones/{zone}", "granted"),
            ("http", "GET {api}/api/v1/servers/{server}/zones/{zone}", "granted"),
            ("http", "GET {api}/api/v1/servers/{server}/zones/{zone}/export?x=1", "granted"),
            ("http", "GET {api}/list/{unset}", "granted"),
            ("http", "GET {api}/{unset}", "granted"),
            ("http", "PATCH {api}/api/v1/servers/{server}/zones/{zone}", "missing"),
            ("http", "GET {api}/api/v1/servers/{server}/zones", "missing"),
            ("http", "GET {api}/", "missing"),
            ("http", "GET {other}/x", "missing"),
            ("http", "GET {other=http://127.0.0.1:8081}/list", "granted"),
            ("http", "GET {none=http://127.0.0.1:8081/}/list", "granted"),
            ("http", "GET {api=http://other.example}/api/v1/servers/{server=localhost}/zones/{zone}", "granted"),
            ("http", "GET {api}/api/v1/servers/{server=second}/zones/{zone}", "missing"),
            ("http", "GET {none}/x", "missing"),
            ("http", "GET http://{host}:80/x", "missing"),
            ("http", "POST https://api.example.org/x", "granted"),
            ("http", "POST https://*.example.org/", "granted"),
            ("http", "POST https://*.api.example.org/", "granted"),
            ("http", "POST https://*.org/", "missing"),
            ("http", "POST https://example.org/", "missing"),
            ("http", "GET {api}/{odd}", "unknown"),
            ("http", "GET http://*/", "unknown"),
            ("http", "get http://a.example/", "unknown"),
            ("http", "GET", "unknown"),
            ("http", "GET a.example", "unknown"),
        ] {
            let standing = standing(kind, value, &handler);
            assert_eq!(standing.as_str(), expected, "{kind} {value}: {standing:?}");
            assert_eq!(standing.remedy().is_empty(), standing == WantStatus::Granted);
        }
    }

    #[test]
    fn a_zone_has_many_spellings() {
        let section = |zone: &str, path: &str| {
            config(&format!(
                "[handler.config]\nzone = \"{zone}\"\n[[handler.http]]\nallow = \"https://a.example\"\npaths = [\"{path}\"]"
            ))
        };
        for (zone, path, expected) in [
            ("example.org", "/zones/example.org.", "granted"),
            ("example.org.", "/zones/example.org", "granted"),
            ("Example.ORG", "/zones/example.org.", "granted"),
            (" example.org ", "/zones/EXAMPLE.org", "granted"),
            ("/zones/example.org", "/zones/example.org", "granted"),
            ("arn:x:::zones/Z1", "/zones/Z1", "granted"),
            ("/domains/Z1", "/zones/Z1", "unknown"),
            ("myzones/Z1", "/zones/Z1", "missing"),
            ("example.org", "/zones/example.com", "missing"),
            ("Z1", "/zones/z1", "missing"),
        ] {
            let standing = standing("http", "GET https://a.example/zones/{zone}/rrsets", &section(zone, path));
            assert_eq!(standing.as_str(), expected, "{zone} by {path}: {standing:?}");
        }
    }

    #[test]
    fn an_ask_becomes_the_narrowest_grant() {
        let handler = config(HANDLER);
        let requests = ["http://127.0.0.1:8081/api/v1/servers/localhost/zones/example.org.?a=b", "http://b/servers/b"];
        let requests = requests.map(|url| Target::canonical(url).unwrap());
        for (value, allowed, refused) in [
            ("GET {api}/list", "http://127.0.0.1:8081/list/1", "http://127.0.0.1:8081/lists"),
            ("GET {api}/api/v1/servers/{server}/zones", requests[0].to_string().as_str(), "http://127.0.0.1:8081/api"),
            (
                "GET {api}/api/v1/servers/{server}/zones",
                "http://127.0.0.1:8081/api/v1/servers/localhost/zones",
                "http://b/",
            ),
            ("GET http://b/{any}/b", "http://b/servers/b", "http://b/server/b"),
            ("GET http://b/{any}/", "http://b/servers/b", "http://b/"),
        ] {
            let grant = granted(value, &handler, &requests).unwrap();
            let allows = |url: &str| grant.allows(&"GET".parse().unwrap(), &Target::canonical(url).unwrap());
            assert!(allows(allowed) && !allows(refused), "{value}: {grant}");
            assert!(!grant.allows(&"PATCH".parse().unwrap(), &Target::canonical(allowed).unwrap()));
        }
        for value in
            ["GET http://c/{any}", "GET {api}/api/v1/servers/{server}/zones/{any}/export", "GET http://b/{a}/b/c"]
        {
            assert_eq!(granted(value, &handler, &requests).unwrap().paths, [], "{value}: no request needs it");
        }
        let undotted = ["http://127.0.0.1:8081/servers/localhost/zones/example.org"];
        let undotted = undotted.map(|url| Target::canonical(url).unwrap());
        let grant = granted("GET {api}/servers/{server}/zones/{zone}", &handler, &undotted).unwrap();
        assert_eq!(grant.paths.len(), 1, "the config has the zone with a final dot");
        assert_eq!(granted("GET {base}/x", &handler, &[]).unwrap_err().as_str(), "missing");
        assert_eq!(granted("GET", &handler, &[]).unwrap_err().as_str(), "unknown");
    }

    #[test]
    fn the_lines_for_a_secret_are_valid_config() {
        for scheme in AuthScheme::NAMES {
            let WantStatus::Unset(lines) = standing("secret", scheme, &config("")) else { panic!("{scheme} is unset") };
            let handler = config(&format!("[[handler.http]]\nallow = \"https://api.example.org\"\n{lines}"));
            assert_eq!(standing("secret", scheme, &handler), WantStatus::Granted, "{lines}");
        }
    }

    #[test]
    fn advice_for_another_path_keeps_the_auth_of_each_scheme() {
        for scheme in AuthScheme::NAMES {
            let lines = auth_lines(scheme).unwrap();
            let paths = if scheme == "path" { "" } else { "paths = ['/a']\n" };
            let section = format!("[[handler.http]]\nallow = 'https://api.example.org'\n{paths}{lines}\n");
            let url = format!("https://api.example.org/b{}", if scheme == "path" { "/{secret}" } else { "" });

            let status = http(&format!("POST {url}"), &config(&section));
            let denial = policy::check(&config(&section).http, "POST", &Target::canonical(&url).unwrap()).unwrap_err();
            let lines = Vec::from_iter(denial.reason.split('`').skip(1).step_by(2)).join("\n");
            let first = config(&section).http.remove(0);
            for pasted in [status.remedy(), &lines] {
                assert_eq!(config(pasted).http[0].auth, first.auth, "{pasted}");
            }
            assert!(!http("POST https://other.example/b", &config(&section)).remedy().contains("auth"), "{scheme}");
        }
    }

    #[test]
    fn setting_in_a_path_may_be_percent_encoded() {
        let handler = config(
            "config.mailbox = 'a+b@example.org'\n[[handler.http]]\nallow = 'https://a.example'\npaths = ['/a+b@example.org/c@d']",
        );
        let is_allowed = |path| {
            let target = Target::canonical(&format!("https://a.example{path}")).unwrap();
            policy::check(&handler.http_for_run(), "GET", &target).is_ok()
        };
        assert!(is_allowed("/a+b@example.org/c@d") && is_allowed("/a%2Bb%40example.org/c@d"));
        assert!(!is_allowed("/a%2Bb%40example.com/c@d") && !is_allowed("/a%2Bb%40example.org/c%40d"));
    }

    #[test]
    fn advice_leaves_the_placeholder_of_a_secret_in_place() {
        let value = "POST https://chat.example/bot{secret}/send";
        let status = standing("http", value, &config(""));
        assert!(!status.remedy().contains("replace"), "{status:?}");
        assert_eq!(standing("http", value, &config(status.remedy())), WantStatus::Granted);
        let status = standing("http", "POST https://chat.example/{secret}/{room}", &config(""));
        assert!(status.remedy().ends_with("\n# replace {room} with its value"), "{status:?}");
    }

    #[test]
    fn the_suggested_lines_grant_the_ask() {
        let handler = config(HANDLER);
        for value in [
            "PATCH {api}/api/v1/servers/a/zones/{zone}",
            "GET {api}/",
            "POST https://*.org/",
            "GET http://[::1]/a/",
            "GET {api}/list/a%2Fb",
        ] {
            let WantStatus::Missing(lines) = standing("http", value, &handler) else { panic!("{value} is missing") };
            assert_eq!(
                standing("http", value, &config(&format!("{HANDLER}\n{lines}"))),
                WantStatus::Granted,
                "{lines}"
            );
        }
        let WantStatus::Missing(line) = standing("event", "member-*", &handler) else { panic!("it is missing") };
        assert_eq!(line, "on = [\"app-up\", \"app-down\", \"reconcile\", \"member-*\"]");
        assert_eq!(standing("event", "member-*", &config(&line)), WantStatus::Granted);

        let template = standing("http", "PATCH {api}/zones/{server}", &handler);
        assert_eq!(
            template.remedy(),
            "[[handler.http]]\nallow = \"http://127.0.0.1:8081\"\nmethods = [\"PATCH\"]\npaths = [\"/zones/{server}\"]\n\
             allow_private = [\"127.0.0.1/32\"]\n# replace {server} with its value"
        );
        assert_eq!(standing("http", "GET {base}/x", &handler).remedy(), "[handler.config]\nbase = \"...\"");
    }
}
