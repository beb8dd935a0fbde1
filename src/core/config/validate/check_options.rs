//! The keys of `[app.check]` that choose the connection, the protocol and the credentials of an HTTP or gRPC check.
//!
//! Combinations that cannot work are errors, and so is a secret that others on the network could read. Called by
//! `app_check`.

use std::path::PathBuf;

use url::{Host, Url};

use super::super::advice::{did_you_mean, meant};
use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, Text, wrong_type};
use super::super::{AuthFormat, CheckAuth, CheckProtocol, ClientCert, HttpOptions, ProxyProtocol, Trust};
use super::app_check::is_own_header;
use super::secret::{self, Secrets};
use super::value::{parse_path, path};
use super::{MAX_SOCKET_PATH, at_most};
use crate::permissions::policy::{is_header_name, quoted};

pub(super) const AUTH_KEYS: [&str; 5] = ["scheme", "header", "user", "secret", "allow_plaintext"];
const SCHEMES: [&str; 4] = ["basic", "bearer", "token", "header"];
/// The maximum number of entries in `auth`.
const MAX_AUTH: usize = 4;
/// The maximum length of `service`, in bytes.
const MAX_SERVICE: usize = 255;

/// What `app_check` has read of a check.
pub(super) struct Request<'a> {
    pub(super) url: &'a Url,
    pub(super) headers: &'a [(String, String)],
    pub(super) trust: &'a Trust,
}

/// Reads all options but `reject_body`.
pub(super) fn options(
    table: &Table<'_>,
    request: &Request<'_>,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<HttpOptions, Reported> {
    let protocol = protocol(table, findings);
    let socket = socket(table, findings);
    let proxy_protocol = proxy_protocol(table, findings);
    let client_cert = client_cert(table, request.url, findings);
    let auth = auth(table, request, secrets, findings);
    let follows = table.truth("follow_redirects", findings);
    let overlap = table.truth("overlap", findings);
    // Each of these keys says what a redirect means.
    let has_default_redirects = ["follow_redirects", "expect_status"].iter().all(|key| table.get(key).is_none());
    Ok(HttpOptions {
        protocol: protocol?,
        socket: socket?,
        proxy_protocol: proxy_protocol?,
        client_cert: client_cert?,
        auth: auth?,
        redirects: (follows? == Some(true)).then(|| request.trust.clone()),
        follows_within_site: has_default_redirects && table.get("http").is_some(),
        reject_body: None,
        overlap: overlap?.unwrap_or(false),
    })
}

fn protocol(table: &Table<'_>, findings: &mut Findings) -> Result<CheckProtocol, Reported> {
    if table.get("grpc").is_none() {
        let is_http2 = table.truth("http2", findings)? == Some(true);
        return Ok(if is_http2 { CheckProtocol::Http2 } else { CheckProtocol::Http1 });
    }
    let service = table.text("service", findings)?.map_or("", |text| *text.get_ref());
    if service.len() > MAX_SERVICE {
        let message = format!("`service` has {} bytes, the limit is {MAX_SERVICE}", service.len());
        let help = "write the service's full name, such as \"shop.v1.Orders\"";
        return Err(findings.report(table.place_of("service"), message, help));
    }
    Ok(CheckProtocol::Grpc { service: service.to_owned() })
}

fn socket(table: &Table<'_>, findings: &mut Findings) -> Result<Option<PathBuf>, Reported> {
    let Some(text) = table.text("socket", findings)? else { return Ok(None) };
    let written = *text.get_ref();
    if !written.starts_with('/') {
        let message = format!("`socket` is not an absolute path: \"{}\"", quoted(written));
        return Err(findings.report(text.span(), message, "write the socket's whole path, without `unix:`"));
    }
    parse_path("socket", &text, written, MAX_SOCKET_PATH, findings).map(Some)
}

fn proxy_protocol(table: &Table<'_>, findings: &mut Findings) -> Result<Option<ProxyProtocol>, Reported> {
    let Some(value) = table.get("proxy_protocol") else { return Ok(None) };
    let help = match meant(value.get_ref()).as_deref() {
        Some("1" | "V1") => "write \"v1\"",
        Some("2" | "V2") => "write \"v2\"",
        Some("false") => "leave it out",
        _ => "write \"v1\" or \"v2\"; nginx and HAProxy accept both",
    };
    match value.get_ref().as_str() {
        Some("v1") => Ok(Some(ProxyProtocol::V1)),
        Some("v2") => Ok(Some(ProxyProtocol::V2)),
        Some(other) => {
            let message = format!("`proxy_protocol` has an unknown version: \"{}\"", quoted(other));
            Err(findings.report(value.span(), message, help))
        }
        None => Err(wrong_type("proxy_protocol", value, "text", help, findings)),
    }
}

fn client_cert(table: &Table<'_>, url: &Url, findings: &mut Findings) -> Result<Option<ClientCert>, Reported> {
    let (certificate, key) = (path(table, "client_cert", findings), path(table, "client_key", findings));
    match (certificate?, key?) {
        (None, None) => Ok(None),
        (None, Some(_)) => {
            let help = "add client_cert, with the path of the certificate's PEM file";
            Err(findings.report(table.place_of("client_key"), "`client_key` has no effect without `client_cert`", help))
        }
        (Some(_), _) if url.scheme() != "https" => {
            let message = "`client_cert` is for https, and this check is not";
            Err(findings.report(table.place_of("client_cert"), message, "start the check's URL with https://"))
        }
        (Some(certificate), key) => {
            Ok(Some(ClientCert { key: key.unwrap_or_else(|| certificate.clone()), certificate }))
        }
    }
}

/// Reads `auth`, which is one table or a list of them.
fn auth(
    check: &Table<'_>,
    request: &Request<'_>,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<Vec<CheckAuth>, Reported> {
    let tables = match check.get("auth").map(|value| (value, value.get_ref())) {
        None => return Ok(Vec::new()),
        Some((_, value)) if value.is_array() => check.tables("auth", "`auth`", &AUTH_KEYS, findings)?,
        Some((_, value)) if value.is_table() => {
            check.table("auth", "`auth`", Some(&AUTH_KEYS), findings)?.into_iter().collect()
        }
        Some((value, _)) => {
            let help =
                "put the password into [secrets], and write { scheme = \"basic\", user = \"USER\", secret = \"NAME\" }";
            return Err(findings.report_secret(value.span(), "`auth` is not a table".into(), help.into()));
        }
    };
    at_most(MAX_AUTH, "entries in `auth`", tables.iter().map(Table::place), findings)?;
    let entries = all(tables.iter().map(|table| auth_entry(table, secrets, findings)))?;
    let exposure = exposure(request).filter(|_| check.get("socket").is_none());
    for (index, (entry, table)) in entries.iter().zip(&tables).enumerate() {
        let earlier = entries[..index].iter().map(|other| &other.header);
        if earlier.chain(request.headers.iter().map(|(name, _)| name)).any(|name| *name == entry.header) {
            let message = format!("this `auth` sets the header `{}`, which the check already has", entry.header);
            findings.report(table.place(), message, "leave one of them out");
        }
        if table.truth("allow_plaintext", findings)? != Some(true)
            && let Some(exposure) = exposure
        {
            let host = request.url.host_str().unwrap_or_default();
            let message = format!("the secret would go to {host} {exposure}, so others on the network could read it");
            let help = "use a loopback address, or https:// with a trusted certificate. If the connection is safe, add \
                        allow_plaintext = true inside this `auth`";
            findings.report(table.place(), message, help);
        }
    }
    Ok(entries)
}

/// Why others could read a request over TCP, if they could.
fn exposure(request: &Request<'_>) -> Option<&'static str> {
    let is_loopback = match request.url.host()? {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    };
    match (request.url.scheme(), request.trust) {
        _ if is_loopback => None,
        ("http", _) => Some("unencrypted"),
        (_, Trust::Anyone) => Some("without verifying its certificate"),
        _ => None,
    }
}

fn auth_entry(table: &Table<'_>, secrets: &Secrets<'_>, findings: &mut Findings) -> Result<CheckAuth, Reported> {
    let secret = secret::secret(table, secrets, findings);
    let scheme = match table.text("scheme", findings)? {
        Some(text) => *text.get_ref(),
        None if table.get("header").is_some() => "header",
        None if table.get("user").is_some() => "basic",
        None if table.all_known() => return Err(table.missing("scheme", "\"bearer\"", findings)),
        None => return Err(findings.reported_before()),
    };
    let authorization = || "authorization".to_owned();
    let (header, format) = match scheme {
        "basic" => (authorization(), AuthFormat::Basic(secret::user(table, findings)?)),
        "bearer" => (authorization(), AuthFormat::Prefixed("Bearer ")),
        "token" => (authorization(), AuthFormat::Prefixed("Token ")),
        "header" => {
            (header(&table.required("header", "\"X-API-Key\"", findings)?, findings)?, AuthFormat::Prefixed(""))
        }
        _ => {
            let message = format!("a check cannot use the `scheme` \"{}\"", quoted(scheme));
            return Err(findings.report(table.place_of("scheme"), message, did_you_mean(scheme, &SCHEMES)));
        }
    };
    for (key, owner) in [("user", "basic"), ("header", "header")] {
        if scheme != owner && table.get(key).is_some() {
            findings.report(
                table.place_of(key),
                format!("`{key}` does not go with the scheme {scheme}"),
                "leave it out",
            );
        }
    }
    let secret = secret?;
    let sources = secrets.sources.as_ref().map_err(|reported| *reported)?;
    let source = sources.get(&secret).cloned().ok_or_else(|| findings.reported_before())?;
    Ok(CheckAuth { header, format, secret, source })
}

fn header(text: &Text<'_>, findings: &mut Findings) -> Result<String, Reported> {
    let header = text.get_ref().to_ascii_lowercase();
    if !is_header_name(&header) || is_own_header(&header) || header == "host" {
        let message = format!("a secret cannot be sent in this `header`: \"{}\"", quoted(&header));
        return Err(findings.report(
            text.span(),
            message,
            "write the name of a header of its own, such as \"X-API-Key\"",
        ));
    }
    Ok(header)
}
