//! `[[handler.http]]` and `[[operator.http]]`: the requests that may be sent, and with which secret.

use std::str::FromStr;

use super::{Access, Field, Kind, Parent, Syntax, Writes, field, fields};
use crate::config::error::{Findings, Reported, all};
use crate::config::raw::Table;
use crate::config::section::{list, string};
use crate::config::validate::at_most;
use crate::config::validate::handler::{Defined, part};
use crate::config::validate::secret::{Secrets, auth, proxy_login};
use crate::config::validate::value::path;
use crate::config::{Handler, MAX_GRANTS, NotDelegated, Operator};
use crate::permissions::policy::{
    Auth, AuthScheme, Cidr, Grant, GrantAccess, GrantError, Host, HostPattern, Method, Origin, PathPrefix, Proxy,
    Scheme, TokenEndpoint, closed_range, listed, quoted,
};
use crate::permissions::wants::{self, WantStatus};
use crate::types::quoting::toml_list;

pub(in crate::config) const KEYS: [&str; 14] = [
    "allow",
    "methods",
    "paths",
    "query",
    "form",
    "json",
    "access",
    "allow_encoded_slash",
    "host_headers",
    "allow_private",
    "auth",
    "ca_file",
    "proxy",
    "proxy_auth",
];

pub(super) struct Http;

impl Kind for Http {
    type Grant = Grant;

    const KEY: &str = "http";
    const WANT: &str = "http";
    const ACCESS: Access = Access::Network;
    const SYNTAX: Syntax = Syntax::Tables;
    const GRANTED: Field<Handler, Grant> = field!(http);
    const DELEGATED: Option<Field<Operator, Grant>> = Some(field!(http));

    fn parse(
        table: &Table<'_>,
        parent: Parent,
        defined: &Defined<'_>,
        findings: &mut Findings,
    ) -> Result<Vec<Grant>, Reported> {
        let (title, counted) = match parent {
            Parent::Handler => ("[[handler.http]]", "[[handler.http]] of one handler"),
            Parent::Operator => ("[[operator.http]]", "[[operator.http]]"),
        };
        let tables = table.tables(Self::KEY, title, &KEYS, findings)?;
        at_most(MAX_GRANTS, counted, tables.iter().map(Table::place), findings)?;
        all(tables.iter().map(|table| {
            let grant = parse_grant(table, defined.secrets, findings)?;
            let has_all_methods = parent == Parent::Operator && table.get("methods").is_none();
            Ok(if has_all_methods { Grant { methods: Vec::new(), ..grant } } else { grant })
        }))
    }

    fn print(grants: &[Grant], parent: Parent) -> String {
        grants.iter().map(|grant| print_grant(parent.as_str(), grant)).collect()
    }

    fn gains(old: &[Grant], new: &[Grant]) -> Vec<String> {
        // `access` decides what a dry run sends, so any change of it is shown.
        let has = |grant: &Grant| old.iter().any(|present| present.delegates(grant) && present.access == grant.access);
        let added = new.iter().filter(|grant| !has(grant));
        added.flat_map(Grant::summary).collect()
    }

    fn admit(grant: &Grant, delegated: &[Grant]) -> Result<Grant, NotDelegated> {
        // Destructured without `..`, so that a new key of grants cannot be forgotten here.
        let Grant {
            origin,
            methods: _,
            paths: _,
            fields: _,
            access,
            allow_encoded_slash: _,
            host_headers: _,
            allow_private,
            auth,
            proxy,
            ca_file,
        } = grant;
        for (key, is_set) in [("proxy", proxy.is_some()), ("ca_file", ca_file.is_some())] {
            if is_set {
                return Err(NotDelegated::LocalKey { key, origin: origin.clone() });
            }
        }
        match (delegated.iter().find(|delegated| delegated.delegates(grant)), auth.first()) {
            (Some(delegated), _) => Ok(Grant {
                allow_private: if allow_private.is_empty() { &delegated.allow_private } else { allow_private }.clone(),
                access: access.or(delegated.access),
                proxy: delegated.proxy.clone(),
                ca_file: delegated.ca_file.clone(),
                ..grant.clone()
            }),
            (None, Some(auth)) => Err(NotDelegated::Secret { secret: auth.secret.clone(), origin: origin.clone() }),
            (None, None) if !allow_private.is_empty() => Err(NotDelegated::Private(origin.clone())),
            (None, None) => Ok(grant.clone()),
        }
    }

    fn want_status(kind: &str, value: &str, section: &Handler) -> Option<WantStatus> {
        match kind {
            Self::WANT => Some(wants::http(value, section)),
            "secret" => Some(wants::secret(value, section)),
            _ => None,
        }
    }

    fn writes(grant: &Grant) -> Writes {
        if grant.paths.is_empty() || grant.methods.is_empty() || grant.access == Some(GrantAccess::Read) {
            Writes::No
        } else if grant.access.is_none() && grant.methods.iter().all(Method::is_read_only) {
            Writes::Possibly
        } else {
            Writes::Yes
        }
    }

    fn needs_credentials(grant: &Grant) -> bool {
        grant.secrets().next().is_some() || grant.ca_file.is_some()
    }
}

impl Grant {
    /// Whether this `[[operator.http]]` covers `grant`. The `auth` must be the same in every detail, because a secret
    /// in another header or in the path could end up where the server shows it to others.
    pub fn delegates(&self, grant: &Self) -> bool {
        self.origin.covers(&grant.origin)
            && (self.methods.is_empty() || grant.methods.iter().all(|method| self.methods.contains(method)))
            && grant.paths.iter().all(|path| self.paths.iter().any(|prefix| prefix.matches(path.as_str())))
            && (self.allow_encoded_slash || !grant.allow_encoded_slash)
            && grant.host_headers.iter().all(|header| self.host_headers.contains(header))
            && grant.allow_private.iter().all(|range| self.allow_private.iter().any(|own| own.covers(range)))
            && self.fields.iter().all(|own| grant.fields.iter().any(|field| own.covers(field)))
            && self.access.zip(grant.access).is_none_or(|(own, access)| own == access)
            && (grant.auth.is_empty() || grant.auth == self.auth)
    }

    /// One line for each of its paths, for the operator.
    pub fn summary(&self) -> Vec<String> {
        let methods: Vec<_> = self.methods.iter().map(ToString::to_string).collect();
        let methods = if methods.is_empty() { "any method".into() } else { methods.join(", ") };
        let secrets: Vec<String> = self.auth.iter().map(|auth| format!(" with {auth}")).collect();
        let secret = secrets.join(" and");
        let fields: String = self.fields.iter().map(|field| format!(", only with {field}")).collect();
        let access = self.access.map(|access| format!(", declared as a {}", access.as_str())).unwrap_or_default();
        let private: String = self.allow_private.iter().map(|range| format!(", also at {range}")).collect();
        let slash = if self.allow_encoded_slash { ", with %2F in paths" } else { "" };
        let hosts: String = self.host_headers.iter().map(|header| format!(", also as Host {header}")).collect();
        self.paths
            .iter()
            .map(|path| format!("{methods} {}{path}{secret}{fields}{access}{private}{slash}{hosts}", self.origin))
            .collect()
    }
}

fn parse_grant(table: &Table<'_>, secrets: &Secrets<'_>, findings: &mut Findings) -> Result<Grant, Reported> {
    let origin: Result<Origin, Reported> = table
        .required("allow", "\"https://api.example.org\"", findings)
        .and_then(|text| part("allow", &text, findings));
    let methods = parts(table, "methods", &["GET"], findings);
    let allow_encoded_slash = table.truth("allow_encoded_slash", findings).map(Option::unwrap_or_default);
    let paths = parts(table, "paths", &["/"], findings);
    let host_headers = parts(table, "host_headers", &[], findings);
    let allow_private = parts(table, "allow_private", &[], findings);
    let proxy =
        table.text("proxy", findings).and_then(|text| text.map(|text| part("proxy", &text, findings)).transpose());
    let login = proxy_login(table, secrets, findings);
    let ca_file = path(table, "ca_file", findings);
    let (origin, paths) = (origin?, paths?);
    if table.get("ca_file").is_some() && origin.scheme == Scheme::Http {
        let help = "leave it out, or use https:// in `allow` if the server speaks TLS";
        findings.report(table.place_of("ca_file"), "`ca_file` is for https, and `allow` is not", help);
    }
    let auth = auth(table, &origin, &paths, secrets, findings);
    let fields = fields::parse(table, auth.as_deref().unwrap_or_default(), findings);
    let access = access(table, findings);
    let (proxy, login) = (proxy?, login?);
    let grant = Grant {
        origin,
        methods: methods?,
        paths,
        allow_encoded_slash: allow_encoded_slash?,
        host_headers: host_headers?,
        allow_private: allow_private?,
        auth: auth?,
        fields: fields?,
        access: access?,
        ca_file: ca_file?,
        proxy: proxy.map(|proxy: Proxy| proxy.with_login(login)),
    };
    if !grant.allow_encoded_slash && grant.paths.iter().any(PathPrefix::has_encoded_slash) {
        let help = "add allow_encoded_slash = true to this grant";
        return Err(findings.report(table.place_of("paths"), "a path with `%2F` can never match", help));
    }
    if grant.proxy.is_some() && grant.origin.scheme == Scheme::Http && !grant.host_headers.is_empty() {
        let message = "`host_headers` has no effect with `proxy` and http://, because the proxy replaces the header";
        return Err(findings.report(table.place_of("host_headers"), message, "use https://, or leave `proxy` out"));
    }
    if grant.proxy.is_some()
        && let Origin { scheme: Scheme::Http, host: HostPattern::Below(name), .. } = &grant.origin
    {
        let message = format!("`proxy` with http://*.{name}: the proxy resolves the names, so any server could answer");
        let help = format!("name one host in `allow`, or write https://*.{name}");
        return Err(findings.report(table.place_of("proxy"), message, help));
    }
    for (origin, key) in grant.origins().zip(["allow", "auth"]) {
        if let HostPattern::Exact(Host::Address(address)) = origin.host
            && let Some(range) = closed_range(address)
            && !grant.opens(address)
        {
            let message = format!("this grant can never match: {address} ({range}) is closed to handlers");
            let ranges: Vec<String> =
                grant.allow_private.iter().chain([&Cidr::single(address)]).map(Cidr::to_string).collect();
            let help = format!("open it for this grant: allow_private = {}", toml_list(&ranges));
            return Err(findings.report(table.place_of(key), message, help));
        }
    }
    Ok(grant)
}

fn access(table: &Table<'_>, findings: &mut Findings) -> Result<Option<GrantAccess>, Reported> {
    let Some(text) = table.text("access", findings)? else { return Ok(None) };
    GrantAccess::ALL.into_iter().find(|known| known.as_str() == *text.get_ref()).map(Some).ok_or_else(|| {
        let help = "write \"read\" if no request of this grant changes anything, and otherwise \"write\"";
        findings.report(text.span(), format!("there is no `access` \"{}\"", quoted(text.get_ref())), help)
    })
}

/// The parts of a grant in the list at `key`, or `default` if the key is missing. An empty list is a mistake if there
/// is a default.
fn parts<T: FromStr<Err = GrantError>>(
    table: &Table<'_>,
    key: &str,
    default: &[&str],
    findings: &mut Findings,
) -> Result<Vec<T>, Reported> {
    match table.texts(key, findings)? {
        Some(texts) if texts.is_empty() && !default.is_empty() => {
            let message = format!("this grant can never match: `{key}` is empty");
            let help = format!("name some, or leave `{key}` out for {default:?}");
            Err(findings.report(table.place_of(key), message, help))
        }
        Some(texts) => all(texts.iter().map(|text| part(key, text, findings))),
        None => Ok(default.iter().map(|text| text.parse().expect("a default is sound")).collect()),
    }
}

pub(super) fn print_grant(parent: &str, grant: &Grant) -> String {
    let Grant {
        origin,
        methods,
        paths,
        fields,
        access,
        allow_encoded_slash,
        host_headers,
        allow_private,
        auth: _,
        proxy: _,
        ca_file: _,
    } = grant;
    let mut text = format!("\n[[{parent}.http]]\nallow = {}\n", string(origin));
    text.extend([list("methods", methods), list("paths", paths), list("allow_private", allow_private)]);
    text += &list("host_headers", host_headers);
    if *allow_encoded_slash {
        text += "allow_encoded_slash = true\n";
    }
    text += &fields::print(fields);
    text.extend(access.map(|access| format!("access = {}\n", string(access.as_str()))));
    text.extend(grant.auth_line().map(|line| line + "\n"));
    text
}

impl Grant {
    /// Its `auth` as the config writes it, if it has one.
    fn auth_line(&self) -> Option<String> {
        match &self.auth.iter().map(|auth| print_auth(auth, self)).collect::<Vec<_>>()[..] {
            [] => None,
            [only] => Some(format!("auth = {only}")),
            several => Some(format!("auth = [{}]", several.join(", "))),
        }
    }

    /// The `auth` that other `grants` have for the same server. If advice left it out, the operator would paste a grant whose
    /// requests are allowed, and then get the status 401.
    pub(crate) fn auth_line_from(&self, grants: &[Self]) -> Option<String> {
        let has_placeholder = |grant: &Self| grant.paths.iter().any(|path| path.placeholders() > 0);
        let similar =
            grants.iter().filter(|it| it.origin == self.origin && has_placeholder(it) == has_placeholder(self));
        let for_placeholder =
            has_placeholder(self).then(|| r#"auth = { scheme = "path", secret = "NAME" }"#.to_owned());
        similar.filter_map(Self::auth_line).next().or(for_placeholder)
    }
}

pub(super) fn print_auth(Auth { scheme, secret }: &Auth, grant: &Grant) -> String {
    let mut details: Vec<(&str, &str)> = match scheme {
        AuthScheme::Bearer | AuthScheme::Token | AuthScheme::Path | AuthScheme::Ovh | AuthScheme::OAuth2Jwt { .. } => {
            Vec::new()
        }
        AuthScheme::Hmac(_) | AuthScheme::Jwt(_) => Vec::new(),
        AuthScheme::Query { parameter } => vec![("parameter", parameter)],
        AuthScheme::Form { field } | AuthScheme::Json { field } => vec![("field", field)],
        AuthScheme::Basic { user } => vec![("user", user)],
        AuthScheme::Header { header } | AuthScheme::HmacSha256Header { header } => vec![("header", header)],
        AuthScheme::SigV4 { access_key_id, region, service } => {
            vec![("access_key_id", access_key_id), ("region", region), ("service", service)]
        }
        AuthScheme::OAuth2 { client_id, client_auth, .. } => {
            vec![("client_id", client_id), ("client_auth", client_auth.as_str())]
        }
    };
    let token_url = scheme.token_endpoint().map(TokenEndpoint::url);
    details.extend(token_url.as_deref().map(|url| ("token_url", url)));
    details.extend(scheme.token_endpoint().and_then(|endpoint| Some(("scope", endpoint.scope.as_deref()?))));
    details.extend(scheme.token_endpoint().and_then(|endpoint| Some(("subject", endpoint.subject.as_deref()?))));
    let mut details: String = details.into_iter().map(|(key, value)| format!(", {key} = {}", string(value))).collect();
    if let Some(endpoint) = scheme.token_endpoint().filter(|endpoint| !endpoint.parameters.is_empty()) {
        let entries = endpoint.parameters.iter().map(|(name, value)| format!("{} = {}", string(name), string(value)));
        details += &format!(", parameters = {{ {} }}", entries.collect::<Vec<_>>().join(", "));
    }
    match scheme {
        AuthScheme::Hmac(hmac) => details += &format!(", {}", listed(&hmac.entries())),
        AuthScheme::Jwt(jwt) => details += &format!(", {}", listed(&jwt.entries())),
        _ => {}
    }
    let is_plaintext = scheme.discloses() && grant.origins().any(|origin| origin.is_exposed());
    let plaintext = if is_plaintext { ", allow_plaintext = true" } else { "" };
    format!("{{ scheme = {}{details}, secret = {}{plaintext} }}", string(scheme), string(secret))
}
