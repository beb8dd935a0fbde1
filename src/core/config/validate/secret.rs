//! `[secrets]` and the `auth` of a grant: the source of each secret, and the requests that it is used for.
//!
//! The config never has the values: a secret is a name and a source. A reference to an unknown secret is a mistake, and
//! so is a request that would send a secret readable over the network.

use std::collections::BTreeMap;

use super::super::advice::{did_you_mean, is_repeatable};
use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, Text, as_text};
use super::super::{MAX_SECRETS, SecretSource};
use super::value::{self, parse_name};
use super::{at_most, signing};
use crate::permissions::policy::{
    Auth, AuthScheme, ClientAuth, FieldPlace, HostPattern, Login, Origin, PLACEHOLDER, PathPrefix, Target,
    TokenEndpoint, forbidden_request_header, quoted,
};
use crate::types::name::SecretName;
use crate::types::quoting::{toml_key, toml_string};

/// The keys of a secret, which has exactly one of them.
pub(super) const SOURCE_KEYS: [&str; 3] = ["file", "env", "credential"];
pub(super) const AUTH_KEYS: [&str; 29] = [
    "scheme",
    "header",
    "user",
    "parameter",
    "field",
    "access_key_id",
    "region",
    "service",
    "token_url",
    "scope",
    "subject",
    "parameters",
    "client_id",
    "client_auth",
    "message",
    "key",
    "hash",
    "encoding",
    "query",
    "form",
    "json",
    "prefix",
    "secret_encoding",
    "algorithm",
    "claims",
    "key_id",
    "lifetime",
    "secret",
    "allow_plaintext",
];
/// The keys that only some schemes have, with these schemes.
const SCHEMES_OF_KEYS: [(&str, &[&str]); 26] = [
    ("header", &["header", "hmac-sha256-header", "hmac", "jwt"]),
    ("user", &["basic"]),
    ("parameter", &["query"]),
    ("field", &["form", "json"]),
    ("access_key_id", &["sigv4"]),
    ("region", &["sigv4"]),
    ("service", &["sigv4"]),
    ("token_url", &["oauth2", "oauth2-jwt"]),
    ("scope", &["oauth2", "oauth2-jwt"]),
    ("subject", &["oauth2-jwt"]),
    ("parameters", &["oauth2", "oauth2-jwt"]),
    ("client_id", &["oauth2"]),
    ("client_auth", &["oauth2"]),
    ("message", &["hmac"]),
    ("key", &["hmac"]),
    ("hash", &["hmac"]),
    ("encoding", &["hmac"]),
    ("query", &["hmac"]),
    ("form", &["hmac"]),
    ("json", &["hmac"]),
    ("prefix", &["hmac", "jwt"]),
    ("secret_encoding", &["hmac", "jwt"]),
    ("algorithm", &["jwt"]),
    ("claims", &["jwt"]),
    ("key_id", &["jwt"]),
    ("lifetime", &["jwt"]),
];

/// The fields of a request for a token that follow from the other keys.
const RESERVED_PARAMETERS: [&str; 5] = ["grant_type", "client_id", "client_secret", "assertion", "scope"];

/// The maximum number of secrets in one `auth`.
const MAX_AUTHS: usize = 4;
/// The maximum length of a user's name for `basic`, in bytes.
const MAX_USER_LEN: usize = 255;
/// The maximum length of `scope`, in bytes.
const MAX_SCOPE_LEN: usize = 2048;
/// The maximum length of an environment variable's or a credential's name, in bytes.
const MAX_SOURCE_LEN: usize = 255;

/// The secrets of `[secrets]`, and their names, which are known even if a source is wrong.
pub(in crate::config) struct Secrets<'t> {
    pub(super) sources: Result<BTreeMap<SecretName, SecretSource>, Reported>,
    /// `None` allows every name.
    known: Option<Vec<&'t str>>,
}

impl Secrets<'_> {
    /// For a section outside of a config, whose secrets cannot be looked up.
    pub(super) const fn any() -> Self {
        Self { sources: Ok(BTreeMap::new()), known: None }
    }
}

/// Reads all secrets.
pub(super) fn secrets<'t>(root: &Table<'t>, findings: &mut Findings) -> Secrets<'t> {
    let table = match root.table("secrets", "[secrets]", None, findings) {
        Ok(Some(table)) => table,
        Ok(None) => return Secrets { sources: Ok(BTreeMap::new()), known: Some(Vec::new()) },
        Err(reported) => return Secrets { sources: Err(reported), known: Some(Vec::new()) },
    };
    let keys: Vec<Text<'t>> = table.entries().map(|(key, _)| key).collect();
    let known = Some(keys.iter().map(|key| *key.get_ref()).collect());
    let limit = at_most(MAX_SECRETS, "secrets", keys.iter().map(Text::span), findings);
    let sources = limit.and_then(|()| all(keys.iter().map(|key| source(&table, key, findings))));
    Secrets { sources: sources.map(|sources| sources.into_iter().collect()), known }
}

fn source(
    secrets: &Table<'_>,
    key: &Text<'_>,
    findings: &mut Findings,
) -> Result<(SecretName, SecretSource), Reported> {
    const FORM: &str =
        "write { file = \"/PATH/TO/FILE\" }, { env = \"NAME\" } or { credential = \"NAME\" } as its value";
    let name = parse_name("secrets", key, findings);
    let name_text = *key.get_ref();
    if let Some(text) = secrets.get(name_text).and_then(|value| value.get_ref().as_str()) {
        let message = format!("`{}` is text, but the config must not contain secrets", quoted(name_text));
        let help = source_meant(text).map(|source| format!("write {} = {source}", toml_key(&quoted(name_text))));
        return Err(findings.report_secret(
            secrets.place_of(name_text),
            message,
            help.unwrap_or_else(|| FORM.to_owned()),
        ));
    }
    let table = secrets.table(name_text, "a secret", Some(&SOURCE_KEYS), findings)?.expect("its key was just read");
    let file = value::path(&table, "file", findings)?;
    let env = table.text("env", findings)?;
    let credential = table.text("credential", findings)?;
    let source = match (file, env, credential) {
        (Some(path), None, None) => SecretSource::File(path),
        (None, Some(text), None) => {
            let fits = |c: char| !c.is_control() && c != '=';
            SecretSource::Env(plain("env", &text, fits, "an environment variable has no `=` in its name", findings)?)
        }
        (None, None, Some(text)) => {
            let help = "write the name that LoadCredential= gives it in the unit, without a path";
            let fits = |c: char| !c.is_control() && c != '/';
            if matches!(*text.get_ref(), "." | "..") {
                return Err(findings.report(text.span(), "`credential` names a directory", help));
            }
            SecretSource::Credential(plain("credential", &text, fits, help, findings)?)
        }
        // The operator may have meant an unknown key, which has been reported.
        (None, None, None) if !table.all_known() => return Err(findings.reported_before()),
        (found, ..) => {
            let many = found.is_some() || table.entries().count() > 1;
            let what = if many { "more than one source" } else { "no source" };
            let message = format!("the secret `{}` has {what}", quoted(name_text));
            return Err(findings.report(table.place(), message, FORM));
        }
    };
    Ok((name?, source))
}

/// The source that `text` stands for, if it is clearly a path or a variable and not the secret itself.
fn source_meant(text: &str) -> Option<String> {
    if ["/etc/", "/run/", "/var/", "/root/", "/home/", "/srv/"].iter().any(|directory| text.starts_with(directory)) {
        return is_repeatable(text).then(|| format!("{{ file = {} }}", toml_string(text)));
    }
    let variable = text.strip_prefix('$')?.trim_matches(['{', '}']);
    let is_name =
        variable.contains('_') && variable.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'));
    (is_name && is_repeatable(text)).then(|| format!("{{ env = \"{variable}\" }}"))
}

/// The name of an environment variable or of a credential.
fn plain(
    key: &str,
    text: &Text<'_>,
    fits: impl Fn(char) -> bool,
    help: &str,
    findings: &mut Findings,
) -> Result<String, Reported> {
    let written = *text.get_ref();
    if written.is_empty() || written.len() > MAX_SOURCE_LEN || !written.chars().all(fits) {
        let message = format!("`{key}` is not a valid name: \"{}\"", quoted(written));
        return Err(findings.report(text.span(), message, help));
    }
    Ok(written.to_owned())
}

/// The `auth` of the grant in `grant`, for requests to `origin` on `paths`.
pub(in crate::config) fn auth(
    grant: &Table<'_>,
    origin: &Origin,
    paths: &[PathPrefix],
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<Vec<Auth>, Reported> {
    let tables = auth_tables(grant, findings)?;
    let names: Vec<_> = tables.iter().map(|table| secret(table, secrets, findings)).collect();
    let schemes = all(tables.iter().map(|table| scheme(table, findings)))?;
    placeholders(grant, paths, schemes.contains(&AuthScheme::Path), findings)?;
    for (index, (table, scheme)) in tables.iter().zip(&schemes).enumerate() {
        check_receivers(table, scheme, origin, findings)?;
        if schemes[..index].iter().any(|earlier| earlier.collides_with(scheme)) {
            let message = "two secrets of this `auth` would go to the same place of a request";
            return Err(findings.report(table.place(), message, "give each its own header, parameter or field"));
        }
    }
    schemes.into_iter().zip(names).map(|(scheme, secret)| Ok(Auth { scheme, secret: secret? })).collect()
}

/// The `auth` in `table` of a test case. Its `secret` is no name, but a made-up key.
pub fn made_up_auth(table: &Table<'_>, findings: &mut Findings) -> Result<Vec<(AuthScheme, String)>, Reported> {
    all(auth_tables(table, findings)?.iter().map(|auth| {
        let key = auth.required("secret", "\"a-made-up-key\"", findings);
        Ok((scheme(auth, findings)?, key?.into_inner().to_owned()))
    }))
}

/// The entries of the `auth` in `parent`, which is one table or a list of them.
fn auth_tables<'t>(parent: &Table<'t>, findings: &mut Findings) -> Result<Vec<Table<'t>>, Reported> {
    let items = parent.get("auth").and_then(|value| value.get_ref().as_array());
    let tables = match items.is_some_and(|items| items.iter().all(|item| item.get_ref().is_table())) {
        true => parent.tables("auth", "`auth`", &AUTH_KEYS, findings)?,
        false => Vec::from_iter(parent.table("auth", "`auth`", Some(&AUTH_KEYS), findings)?),
    };
    at_most(MAX_AUTHS, "secrets in one `auth`", tables.iter().map(Table::place), findings)?;
    Ok(tables)
}

/// Checks that only named servers can read the secret of the `auth` in `table`.
fn check_receivers(
    table: &Table<'_>,
    scheme: &AuthScheme,
    origin: &Origin,
    findings: &mut Findings,
) -> Result<(), Reported> {
    let allow_plaintext = table.truth("allow_plaintext", findings)?.unwrap_or(false);
    if let HostPattern::Below(name) = &origin.host {
        let message = format!("this `auth` would give the secret to every host below {name}");
        return Err(findings.report(table.place(), message, "grant the hosts one by one, by their whole names"));
    }
    let issuer = scheme.token_endpoint().map(|endpoint| Origin::of(&endpoint.target));
    if let Some(origin) = [origin].into_iter().chain(&issuer).find(|origin| origin.is_exposed())
        && scheme.discloses()
        && !allow_plaintext
    {
        let message = format!("the secret would go to {origin} unencrypted, so others on the network could read it");
        let help =
            "use https://. If a VPN or the like protects the connection, add allow_plaintext = true inside this `auth`";
        return Err(findings.report(table.place(), message, help));
    }
    Ok(())
}

pub(in crate::config) fn secret(
    table: &Table<'_>,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<SecretName, Reported> {
    let text = table.required("secret", "\"NAME\"", findings)?;
    let name = parse_name("secret", &text, findings)?;
    if let Some(known) = secrets.known.as_ref().filter(|known| !known.contains(text.get_ref())) {
        let help = if known.is_empty() {
            format!("add its source to [secrets]: {} = {{ file = \"/etc/picored/{name}\" }}", toml_key(text.get_ref()))
        } else {
            did_you_mean(text.get_ref(), known)
        };
        return Err(findings.report(text.span(), format!("there is no secret `{name}`"), help));
    }
    Ok(name)
}

fn scheme(table: &Table<'_>, findings: &mut Findings) -> Result<AuthScheme, Reported> {
    let header = table.text("header", findings)?;
    let scheme = table.text("scheme", findings)?;
    let name = match (&scheme, &header) {
        (Some(text), _) => *text.get_ref(),
        (None, Some(_)) => "header",
        (None, None) if table.all_known() => return Err(table.missing("scheme", "\"bearer\"", findings)),
        (None, None) => return Err(findings.reported_before()),
    };
    let Some(name) = AuthScheme::NAMES.into_iter().find(|known| *known == name) else {
        let message = format!("there is no `scheme` \"{}\"", quoted(name));
        return Err(findings.report(table.place_of("scheme"), message, did_you_mean(name, &AuthScheme::NAMES)));
    };
    let mut fits = Ok(());
    for (key, schemes) in SCHEMES_OF_KEYS {
        if table.get(key).is_some() && !schemes.contains(&name) {
            let message = format!("`{key}` does not go with the scheme {name}");
            fits = Err(findings.report(table.place_of(key), message, "leave it out"));
        }
    }
    fits?;
    match name {
        "bearer" => Ok(AuthScheme::Bearer),
        "token" => Ok(AuthScheme::Token),
        "path" => Ok(AuthScheme::Path),
        "basic" => user(table, findings).map(|user| AuthScheme::Basic { user }),
        "query" => member_name(table, "parameter", FieldPlace::Query, findings)
            .map(|parameter| AuthScheme::Query { parameter }),
        "form" => member_name(table, "field", FieldPlace::Form, findings).map(|field| AuthScheme::Form { field }),
        "json" => member_name(table, "field", FieldPlace::Json, findings).map(|field| AuthScheme::Json { field }),
        "ovh" => Ok(AuthScheme::Ovh),
        "oauth2" => {
            let (endpoint, client_auth) = (token_endpoint(table, findings), client_auth(table, findings));
            let text = table.required("client_id", "\"ID\"", findings)?;
            let client_id = plain("client_id", &text, |c| !c.is_control(), "write the client's id", findings)?;
            Ok(AuthScheme::OAuth2 { endpoint: endpoint?, client_id, client_auth: client_auth? })
        }
        "oauth2-jwt" => token_endpoint(table, findings).map(|endpoint| AuthScheme::OAuth2Jwt { endpoint }),
        "sigv4" => {
            let mut part = |key: &str, example: &str| {
                let text = table.required(key, &format!("\"{example}\""), findings)?;
                let fits = |c: char| c.is_ascii_alphanumeric() || c == '-';
                plain(key, &text, fits, &format!("write it as AWS does, such as \"{example}\""), findings)
            };
            let access_key_id = part("access_key_id", "AKIAIOSFODNN7EXAMPLE");
            let (region, service) = (part("region", "us-east-1"), part("service", "route53"));
            Ok(AuthScheme::SigV4 { access_key_id: access_key_id?, region: region?, service: service? })
        }
        "hmac" => signing::hmac(table, findings).map(|hmac| AuthScheme::Hmac(Box::new(hmac))),
        "jwt" => signing::jwt(table, findings).map(|jwt| AuthScheme::Jwt(Box::new(jwt))),
        "hmac-sha256-header" => header_name(table, "\"X-Hub-Signature-256\"", findings)
            .map(|header| AuthScheme::HmacSha256Header { header }),
        _ => header_name(table, "\"X-API-Key\"", findings).map(|header| AuthScheme::Header { header }),
    }
}

/// The value of `header`, in lower case.
pub(super) fn header_name(table: &Table<'_>, example: &str, findings: &mut Findings) -> Result<String, Reported> {
    let text = table.required("header", example, findings)?;
    let header = text.get_ref().to_ascii_lowercase();
    if forbidden_request_header(&header) {
        let message = format!("a secret cannot be sent in this `header`: \"{}\"", quoted(&header));
        let help = format!("write the name of a header of its own, such as {example}");
        return Err(findings.report(text.span(), message, help));
    }
    Ok(header)
}

fn token_endpoint(table: &Table<'_>, findings: &mut Findings) -> Result<TokenEndpoint, Reported> {
    let url = table.required("token_url", "\"https://login.example.org/token\"", findings)?;
    let target = Target::canonical(url.get_ref()).map_err(|_| {
        let help = "start it with https://, and leave out a user name, a password and spaces";
        findings.report_secret(url.span(), "`token_url` is not a URL that requests can be sent to".into(), help.into())
    })?;
    let scope = table.text("scope", findings)?.map(|text| *text.get_ref());
    let fits =
        |scope: &str| (1..=MAX_SCOPE_LEN).contains(&scope.len()) && scope.bytes().all(|it| matches!(it, b' '..=b'~'));
    if scope.is_some_and(|scope| !fits(scope)) {
        let message = format!("`scope` must have 1 to {MAX_SCOPE_LEN} printable ASCII characters");
        return Err(findings.report(table.place_of("scope"), message, "separate scopes by spaces: \"read write\""));
    }
    let help = "write the user or account for which the token is issued";
    let subject = table.text("subject", findings)?;
    let subject = subject.map(|text| plain("subject", &text, |c| !c.is_control(), help, findings)).transpose()?;
    Ok(TokenEndpoint { target, scope: scope.map(str::to_owned), subject, parameters: parameters(table, findings)? })
}

/// The further fields of a request for a token.
fn parameters(auth: &Table<'_>, findings: &mut Findings) -> Result<BTreeMap<String, String>, Reported> {
    let table = auth.table("parameters", "`parameters`", None, findings)?;
    let entries = all(table.iter().flat_map(Table::entries).map(|(key, value)| {
        let name = *key.get_ref();
        let checked = match RESERVED_PARAMETERS.contains(&name) {
            true => Err("leave it out: the daemon sets it from `scheme`, `client_id`, `secret` and `scope`"),
            false => FieldPlace::Form.check_name(name),
        };
        checked.map_err(|help| {
            findings.report(key.span(), format!("`parameters` cannot have `{}`", quoted(name)), help)
        })?;
        Ok((name.to_owned(), (*as_text(name, value, findings)?.get_ref()).to_owned()))
    }))?;
    Ok(entries.into_iter().collect())
}

fn client_auth(table: &Table<'_>, findings: &mut Findings) -> Result<ClientAuth, Reported> {
    let Some(text) = table.text("client_auth", findings)? else { return Ok(ClientAuth::Basic) };
    ClientAuth::ALL.into_iter().find(|known| known.as_str() == *text.get_ref()).ok_or_else(|| {
        let message = format!("there is no `client_auth` \"{}\"", quoted(text.get_ref()));
        findings.report(text.span(), message, did_you_mean(text.get_ref(), &ClientAuth::ALL.map(ClientAuth::as_str)))
    })
}

/// The name of a query parameter or a body field.
pub(super) fn member_name(
    table: &Table<'_>,
    key: &str,
    place: FieldPlace,
    findings: &mut Findings,
) -> Result<String, Reported> {
    let text = table.required(key, "\"api_key\"", findings)?;
    let name = *text.get_ref();
    let report =
        |help| findings.report(text.span(), format!("`{key}` is not a valid name: \"{}\"", quoted(name)), help);
    place.check_name(name).map(|()| name.to_owned()).map_err(report)
}

/// The `user` of a pair of user and password.
pub(super) fn user(table: &Table<'_>, findings: &mut Findings) -> Result<String, Reported> {
    let text = table.required("user", "\"NAME\"", findings)?;
    let user = (*text.get_ref()).to_owned();
    if user.contains(|c: char| c == ':' || c.is_control()) || user.len() > MAX_USER_LEN {
        let message = format!("`user` is not a valid name for basic: \"{}\"", quoted(&user));
        let help = format!("it has at most {MAX_USER_LEN} bytes, no colon and no control character");
        return Err(findings.report(text.span(), message, help));
    }
    Ok(user)
}

/// The `proxy_auth` of a grant: what its proxy asks for.
pub(in crate::config) fn proxy_login(
    grant: &Table<'_>,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<Option<Login>, Reported> {
    let Some(table) = grant.table("proxy_auth", "`proxy_auth`", Some(&["user", "secret"]), findings)? else {
        return Ok(None);
    };
    if grant.get("proxy").is_none() {
        let help = "add proxy = \"http://proxy.example.org:3128\"";
        return Err(findings.report(table.place(), "`proxy_auth` has no effect without `proxy`", help));
    }
    let (user, secret) = (user(&table, findings), secret(&table, secrets, findings));
    Ok(Some(Login { user: user?, secret: secret? }))
}

/// Checks the placeholders in a grant's paths: exactly one if a secret goes there, otherwise none.
fn placeholders(
    grant: &Table<'_>,
    paths: &[PathPrefix],
    wanted: bool,
    findings: &mut Findings,
) -> Result<(), Reported> {
    let Some(wrong) = paths.iter().find(|path| path.placeholders() != usize::from(wanted)) else { return Ok(()) };
    let place = grant.place_of(if grant.get("paths").is_some() { "paths" } else { "auth" });
    if wanted {
        let message = format!("the path `{wrong}` must have {PLACEHOLDER} exactly once, for the secret of `auth`");
        let help = format!("write it where the handler does, such as paths = [\"/bot{PLACEHOLDER}/sendMessage\"]");
        Err(findings.report(place, message, help))
    } else {
        let message = format!("the path `{wrong}` has {PLACEHOLDER}, but no secret goes there");
        let help = match grant.get("auth") {
            Some(_) => "write scheme = \"path\" in `auth`, or leave the placeholder out",
            None => "add auth = { scheme = \"path\", secret = \"NAME\" }",
        };
        Err(findings.report(place, message, help))
    }
}
