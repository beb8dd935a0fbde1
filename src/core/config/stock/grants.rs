//! Derives the narrowest grants of a short section from its handler's wants.
//!
//! Each required request is granted with its own method and path. An optional request is only granted if it stays below a
//! required one. A private address is opened only if the section spells it out. `permissions::token` says which grants get
//! the token.

use std::collections::BTreeMap;

use toml::de::DeTable;

use super::super::error::{Findings, Reported, all};
use super::form::Form;
use super::section::{Section, Value, insert};
use crate::permissions::policy::{Grant, Host, Origin, PLACEHOLDER, Scheme, Target, domain, quoted};
use crate::permissions::wants::{filled, keys_of, scheme_keys};

/// The keys of a grant that a short section can set for all of its grants.
pub(super) const ROUTE_KEYS: [&str; 4] = ["allow_private", "ca_file", "proxy", "proxy_auth"];
/// The keys of `auth` that a short section can set.
pub(super) const AUTH_KEYS: [&str; 2] = ["allow_plaintext", "access_key_id"];

/// The token of a section.
#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    /// Its name in `[secrets]`.
    pub(super) secret: &'a str,
    /// The value of the handler's `secret` want.
    pub(super) scheme: &'a str,
}

/// A wanted request, with the section's settings in its URL.
struct Request<'w> {
    method: &'w str,
    target: Target,
    /// The setting that has the server's address, or else `provider`.
    origin_key: &'w str,
    /// Whether the operator wrote the server's address. Otherwise it comes from the want.
    is_written: bool,
}

impl Request<'_> {
    fn path(&self) -> String {
        let path = self.target.path().trim_end_matches('/').replace("%7Bsecret%7D", PLACEHOLDER);
        if path.is_empty() { "/".to_owned() } else { path }
    }

    fn is_below(&self, other: &Self) -> bool {
        Origin::of(&self.target) == Origin::of(&other.target)
            && self.path().strip_prefix(&other.path()).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// The keys of a short section that go into its grants.
pub(super) fn keys(provider: &Form) -> impl Iterator<Item = &str> {
    let of_scheme = provider.wants("secret").flat_map(|(want, _)| operator_keys(&want.value));
    let has_http = provider.is_deferred || provider.wants("http").next().is_some();
    let route =
        ROUTE_KEYS.into_iter().chain(["allow_plaintext"]).filter(move |key| has_http || *key == "allow_private");
    route.chain(of_scheme.map(|(key, _)| key)).chain(AUTH_KEYS.into_iter().filter(|_| provider.is_deferred))
}

/// The keys of `auth` that a `secret` want with this value leaves to the operator, each with an explanation.
fn operator_keys(want: &str) -> Vec<(&'static str, &'static str)> {
    let (scheme, given) = scheme_keys(want);
    let needed: &[(&str, &str)] = match scheme {
        "basic" => &[("user", "the user name that goes with the token")],
        "header" | "hmac-sha256-header" => &[("header", "the name of the header that takes the token")],
        "query" => &[("parameter", "the name of the query parameter that takes the token")],
        "form" | "json" => &[("field", "the name of the field that takes the token")],
        "sigv4" => &[
            ("access_key_id", "the id of the access key"),
            ("region", "the region, such as us-east-1"),
            ("service", "the service, such as route53"),
        ],
        _ => &[],
    };
    needed.iter().copied().filter(|(key, _)| given.iter().all(|(own, _)| own != key)).collect()
}

/// Why no short section can send the secret that its handler asks for, if that is so.
pub(super) fn unsupported_auth(provider: &Form) -> Option<String> {
    let (want, _) = provider.wants("secret").next()?;
    let (scheme, _) = scheme_keys(&want.value);
    // Only the operator may say where a secret is exchanged, or what it signs.
    if matches!(scheme, "oauth2" | "oauth2-jwt" | "hmac" | "jwt") {
        return Some(format!("a section with `provider` cannot have the scheme {scheme}"));
    }

    let is_setting = |key: &str| provider.settings().any(|(want, _)| want.value == key);
    let (key, _) = operator_keys(&want.value).into_iter().find(|(key, _)| is_setting(key))?;
    Some(format!("`{key}` is both a setting of the handler and a key of the scheme {scheme}"))
}

/// Whether a required request cannot be granted without the setting `key`.
pub(super) fn needs_setting(provider: &Form, key: &str) -> bool {
    let mut required = provider.wants("http").filter(|(_, is_required)| *is_required);
    required.any(|(want, _)| keys_of(&want.value).any(|(own, default)| own == key && default.is_none()))
}

/// The section's `[[handler.http]]`: one for each path.
pub(super) fn http<'t>(
    section: &Section<'_, 't>,
    token: Option<Token<'_>>,
    findings: &mut Findings,
) -> Result<Vec<Value<'t>>, Reported> {
    let settings = section.settings();
    let (mut required, mut optional) = (Vec::new(), Vec::new());
    for (want, is_required) in section.provider.wants("http") {
        if is_required {
            required.push(request(&want.value, section, &settings, findings)?);
        } else {
            optional.extend(request(&want.value, section, &settings, &mut Findings::default()));
        }
    }
    optional.retain(|request| required.iter().any(|other| request.is_below(other)));
    let mut places: Vec<(&Request<'_>, Vec<&str>)> = Vec::new();
    for request in required.iter().chain(&optional) {
        match places.iter_mut().find(|(first, _)| request.is_below(first) && first.is_below(request)) {
            Some((_, methods)) if methods.contains(&request.method) => {}
            Some((_, methods)) => methods.push(request.method),
            None => places.push((request, vec![request.method])),
        }
    }
    places.into_iter().map(|(request, methods)| grant(section, request, &methods, token, findings)).collect()
}

/// A grant for no real server, with the section's token and the keys that all of its grants get. It stands in for them until
/// the handler's wants are known, so that these keys are validated and their files are read with the config.
pub(super) fn route<'t>(section: &Section<'_, 't>, token: Option<Token<'_>>) -> Value<'t> {
    let mut grant = DeTable::new();
    insert(&mut grant, "allow", section.text("provider", "https://deferred.invalid"));
    section.copy(ROUTE_KEYS, &mut grant);
    if let Some(Token { secret, scheme }) = token {
        let mut auth = DeTable::new();
        insert(&mut auth, "scheme", section.text("name", scheme));
        insert(&mut auth, "secret", section.text("name", secret));
        insert(&mut grant, "auth", section.nested("provider", auth));
    }
    section.nested("provider", grant)
}

/// The section's `[[handler.dns]]`: its names, in its zone, at its server.
pub(super) fn dns<'t>(section: &Section<'_, 't>, token: Option<Token<'_>>) -> Vec<Value<'t>> {
    if section.provider.wants("dns").next().is_none() {
        return Vec::new();
    }
    let settings = section.settings();
    let server = settings.get("server").map_or("", |server| server.trim());
    let host = match server.parse() {
        Ok(address) => Some(Host::Address(address)),
        Err(_) => Target::canonical(&format!("http://{server}")).ok().map(|target| target.host().clone()),
    };
    let mut grant = DeTable::new();
    insert(&mut grant, "allow_private", section.list("server", host.iter().flat_map(Grant::private_ranges)));
    section.copy(["server", "zone", "allow_private"], &mut grant);
    let names = settings.get("record").map(|names| section.list("record", names.split_whitespace()));
    if let Some(names) = names.or_else(|| section.entries.get("record").cloned()) {
        insert(&mut grant, "names", names);
    }
    if let Some(Token { secret, .. }) = token {
        insert(&mut grant, "secret", section.text("name", secret));
    }
    vec![section.nested("provider", grant)]
}

/// Reads the value of an `http` want.
fn request<'w>(
    want: &'w str,
    section: &Section<'_, '_>,
    settings: &BTreeMap<String, String>,
    findings: &mut Findings,
) -> Result<Request<'w>, Reported> {
    let (method, template) = want.split_once(' ').unwrap_or_default();
    let mut keys = keys_of(template).filter(|(key, _)| *key != "secret");
    let origin_key = if template.starts_with('{') { keys.next().map(|(key, _)| key) } else { None };
    if let Some(key) = origin_key.filter(|key| section.provider.settings().any(|(want, _)| want.value == *key))
        && section.entries.contains_key(key)
    {
        base_url(key, template.matches('{').count() == 1 && template.ends_with('}'), section, findings)?;
    }
    for (key, default) in keys {
        // The Punycode form counts, because it turns several Unicode characters into dots.
        let is_fit = match domain::template_value(settings, key) {
            Some(value) => is_path_part(value.trim()),
            None => default.is_some() && !section.entries.contains_key(key),
        };
        if !is_fit {
            let (want, _) = section.provider.settings().find(|(want, _)| want.value == key).unzip();
            let help = match want.map_or(key, |it| it.explanation()) {
                "" => "write one value, without spaces, `%`, `?` or `#`".to_owned(),
                explanation => format!("write one value: {}", super::section::lower(explanation)),
            };
            return Err(findings.report(
                section.place_of(key),
                format!("`{}` cannot be part of a URL", quoted(key)),
                help,
            ));
        }
    }
    let written = origin_key.and_then(|key| Target::canonical(settings.get(key)?).ok());
    let origin_key = origin_key.unwrap_or("provider");
    let target = Target::canonical(&filled(template, settings)).map_err(|refusal| {
        findings.report(section.place_of("provider"), refusal.reason, "correct the settings that are part of it")
    })?;
    // A want can put more after the setting, as in `{api}:22/`.
    let is_written = written.is_some_and(|written| Origin::of(&written) == Origin::of(&target));
    Ok(Request { method, target, origin_key, is_written })
}

/// Checks the setting that has the start of a URL, or all of it. It may contain a token, so errors hide it.
fn base_url(key: &str, is_whole: bool, section: &Section<'_, '_>, findings: &mut Findings) -> Result<(), Reported> {
    let text = section.table.required(key, "\"https://...\"", findings)?;
    let url = *text.get_ref();
    // Anything after a `?` or `#` would no longer be part of the granted path.
    if Target::canonical(url).is_ok() && (is_whole || !url.contains(['?', '#'])) {
        return Ok(());
    }
    let help = "start it with https:// or http://, and leave out a user name, a password and spaces";
    let help = if is_whole { help.to_owned() } else { format!("{help}. End it before any `?` or `#`") };
    Err(findings.report_secret(text.span(), format!("`{key}` is not a URL that requests can be sent to"), help))
}

/// Whether `value` can only make a path longer, and so narrow a grant.
fn is_path_part(value: &str) -> bool {
    let is_segment = |segment: &str| !matches!(segment, "" | "." | "..");
    value.strip_prefix('/').unwrap_or(value).split('/').all(is_segment)
        && !value.contains(|c: char| c.is_whitespace() || c.is_control() || "?#%{}\\".contains(c))
}

fn grant<'t>(
    section: &Section<'_, 't>,
    request: &Request<'_>,
    methods: &[&str],
    token: Option<Token<'_>>,
    findings: &mut Findings,
) -> Result<Value<'t>, Reported> {
    let Request { target, origin_key, is_written, .. } = request;
    let mut grant = DeTable::new();
    insert(&mut grant, "allow", section.text(origin_key, Origin::of(target).to_string()));
    insert(&mut grant, "methods", section.list("provider", methods));
    insert(&mut grant, "paths", section.list(origin_key, [request.path()]));
    let opened = if *is_written { Grant::private_ranges(target.host()) } else { Vec::new() };
    insert(&mut grant, "allow_private", section.list(origin_key, opened));
    section.copy(ROUTE_KEYS, &mut grant);
    let gets_token =
        section.provider.token_origins.as_ref().is_none_or(|origins| origins.contains(&Origin::of(target)));
    if let Some(token) = token.filter(|_| gets_token) {
        insert(&mut grant, "auth", auth(section, request, token, findings)?);
    }
    Ok(section.nested(origin_key, grant))
}

fn auth<'t>(
    section: &Section<'_, 't>,
    Request { target, origin_key, .. }: &Request<'_>,
    token: Token<'_>,
    findings: &mut Findings,
) -> Result<Value<'t>, Reported> {
    let (scheme, details) = scheme_keys(token.scheme);
    let place = section.place_of(origin_key);
    if scheme == "path" && !target.path().contains("%7Bsecret%7D") {
        let help = format!("move the URL's last part into the token's file, and write {PLACEHOLDER} in its place");
        return Err(findings.report_secret(place, format!("`{origin_key}` has no {PLACEHOLDER}"), help));
    }
    if let ("query", [(_, parameter)]) = (scheme, &details[..])
        && target.path_and_query().split(['?', '&']).skip(1).any(|pair| pair.split('=').next() == Some(*parameter))
    {
        let help = format!("move the value of `{parameter}` into the token's file, and leave the parameter out");
        return Err(findings.report_secret(place, format!("`{origin_key}` contains the secret `{parameter}`"), help));
    }
    let origin = Origin::of(target);
    let is_signature = matches!(scheme, "sigv4" | "hmac-sha256-header");
    let is_exposed = origin.scheme == Scheme::Http && !origin.host.is_loopback() && !is_signature;
    if is_exposed && section.table.truth("allow_plaintext", findings)? != Some(true) {
        let message = format!("the token would go to {} unencrypted", quoted(&origin.to_string()));
        let help = "use https://. If a VPN or the like protects the connection, add allow_plaintext = true";
        return Err(findings.report(place, message, help));
    }
    let own = operator_keys(token.scheme);
    let absent = own.iter().filter(|(key, _)| !section.entries.contains_key(*key));
    all(absent.map(|(key, explanation)| Err::<(), _>(section.missing(key, explanation, findings))))?;

    let mut auth = DeTable::new();
    for (key, value) in [("scheme", scheme), ("secret", token.secret)].into_iter().chain(details) {
        insert(&mut auth, key, section.text("name", value));
    }
    section.copy(own.iter().map(|(key, _)| *key).chain(["allow_plaintext"]), &mut auth);
    Ok(section.nested(origin_key, auth))
}
