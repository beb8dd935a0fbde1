//! `check` of an `[[app]]`: an HTTP request and its expected answer, a TCP connection, or the `ttl` of beats.
//! `exec_check` reads commands, and `check_options` the connection and credentials of a request.
//!
//! A check can only send the request that was written down: it has no header that changes the framing of the message,
//! no user information, and nothing after the host. Called by `app`.

use std::net::IpAddr;
use std::time::Duration;

use toml::de::DeValue;
use url::{Host, Url};

use super::super::advice::{UrlParts, all_meant, did_you_mean, is_http, is_repeatable, meant, respell};
use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, Text, as_text, wrong_type};
use super::super::{Check, CheckMethod, CheckTls, HttpCheck, HttpOptions, TcpCheck, Trust};
use super::check_options::{Request, options};
use super::secret::Secrets;
use super::value::{is_resolvable, not_dialable, path, required_duration};
use super::{at_most, exec_check, remedy};
use crate::permissions::policy::{is_header_name, port_slip, quoted, url_help};
use crate::types::quoting::toml_string;
use crate::types::redact::has_password;

pub(super) const KEYS: [&str; 24] = [
    "http",
    "grpc",
    "tcp",
    "exec",
    "ttl",
    "method",
    "headers",
    "expect_status",
    "expect_body",
    "reject_body",
    "stream",
    "follow_redirects",
    "http2",
    "service",
    "overlap",
    "socket",
    "proxy_protocol",
    "auth",
    "ca_file",
    "tls_skip_verify",
    "client_cert",
    "client_key",
    "user",
    "env",
];
/// A check has exactly one of these keys, its kind.
const KINDS: [&str; 5] = ["http", "grpc", "tcp", "exec", "ttl"];
/// The other keys, after the kinds that they belong to.
const KEYS_OF: [(&[&str], &[&str]); 5] = [
    (&["http"], &["method", "expect_status", "reject_body", "stream", "follow_redirects", "http2"]),
    (&["http", "tcp"], &["expect_body"]),
    (
        &["http", "grpc"],
        &[
            "headers",
            "overlap",
            "socket",
            "proxy_protocol",
            "auth",
            "ca_file",
            "tls_skip_verify",
            "client_cert",
            "client_key",
        ],
    ),
    (&["grpc"], &["service"]),
    (&["exec"], &["user", "env"]),
];

/// The range of `ttl`.
const TTL_SHORTEST: Duration = Duration::from_secs(1);
const TTL_LONGEST: Duration = Duration::from_secs(7 * 86_400);
const TTL_EXAMPLE: Duration = Duration::from_secs(30);
/// The maximum length of `expect_body` and `reject_body`, in bytes.
const MAX_EXPECT_BODY: usize = 4096;
/// The maximum number of ranges in `expect_status`.
const MAX_STATUS_RANGES: usize = 16;
/// The maximum number of headers.
const MAX_HEADERS: usize = 16;
/// The maximum length of a header's name, in bytes.
const MAX_HEADER_NAME: usize = 64;
/// The maximum length of a header's value, in bytes.
const MAX_HEADER_VALUE: usize = 4096;
/// Headers that cannot be set, because they belong to the message's framing or to the connection.
const OWN_HEADERS: [&str; 12] = [
    "connection",
    "content-length",
    "expect",
    "http2-settings",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Reads and checks the `check` of `app`.
pub(super) fn check(app: &Table<'_>, secrets: &Secrets<'_>, findings: &mut Findings) -> Result<Check, Reported> {
    if let Some(value) = app.get("check")
        && let Some(text) = meant(value.get_ref()).filter(|text| text.contains(':') && !text.contains(' '))
    {
        let kind = if text.contains('/') { "http" } else { "tcp" };
        let help = format!("write check = {{ {kind} = {} }}", toml_string(&text));
        return Err(wrong_type("check", value, "a section", &help, findings));
    }
    let Some(table) = &app.table("check", "`check`", Some(&KEYS), findings)? else {
        return Err(app.missing("check", "{ http = \"http://127.0.0.1:8080/health\" }", findings));
    };
    let kinds: Vec<&str> = KINDS.into_iter().filter(|kind| table.get(kind).is_some()).collect();
    let kind = match *kinds {
        [kind] => kind,
        [first, second, ..] => {
            let message = format!("`check` has both `{first}` and `{second}`");
            let help = "keep one of them; an [[app]] has one check";
            return Err(findings.report(table.place_of(second), message, help));
        }
        [] => {
            let help = "add your own, such as http = \"http://127.0.0.1:8080/health\", tcp = \"127.0.0.1:5432\", exec = [\"/usr/bin/...\"] \
                        or ttl = \"30s\"";
            return Err(findings.report(
                table.place(),
                "`check` has none of `http`, `grpc`, `tcp`, `exec` and `ttl`",
                help,
            ));
        }
    };
    for (owners, keys) in KEYS_OF.into_iter().filter(|(owners, _)| !owners.contains(&kind)) {
        for key in keys.iter().filter(|key| table.get(key).is_some()) {
            let message = format!("`{key}` is for {} checks, this one is {kind}", owners.join(" and "));
            findings.report(table.place_of(key), message, "leave it out, or choose the other kind of check");
        }
    }
    match kind {
        "http" => http(table, secrets, findings).map(Check::Http),
        "grpc" => grpc(table, secrets, findings).map(Check::Http),
        "tcp" => tcp(table, findings).map(Check::Tcp),
        "exec" => exec_check::exec(table, findings).map(Check::Exec),
        _ => required_duration(table, "ttl", TTL_EXAMPLE, TTL_SHORTEST..=TTL_LONGEST, findings).map(Check::Ttl),
    }
}

fn tcp(table: &Table<'_>, findings: &mut Findings) -> Result<TcpCheck, Reported> {
    let check = table.required("tcp", "\"127.0.0.1:5432\"", findings).and_then(|text| target("tcp", &text, findings));
    let expect_body = body(table, "expect_body", findings)?;
    Ok(TcpCheck { expect_body, ..check? })
}

/// `host:port`, `203.0.113.5:5432`, `[2001:db8::5]:5432`.
pub(super) fn target(key: &str, text: &Text<'_>, findings: &mut Findings) -> Result<TcpCheck, Reported> {
    let written = *text.get_ref();
    // Only the operator knows the application's port.
    let usual_port = (key == "witness").then_some(443);
    let socket = remedy::unix_socket(key, written).filter(|_| key != "witness");
    let form = &socket.unwrap_or_else(|| remedy::host_and_port(written, usual_port));
    let mut report = |what: &str, help: &str| {
        Err(findings.report(text.span(), format!("`{key}` {what}: \"{}\"", quoted(written)), help))
    };
    if written.contains("://") {
        let is_web = key == "tcp" && UrlParts::of(written).scheme.is_some_and(is_http) && is_repeatable(written);
        let instead = if is_web { format!(", or check with http = {}", toml_string(written)) } else { String::new() };
        return report("is a URL", &format!("{form}{instead}"));
    }
    if let Some(slip) = port_slip(written, 443) {
        return report(slip.what, if slip.lacks_port() { form } else { &slip.help });
    }
    let Some((host, port)) = written.rsplit_once(':') else {
        return report("has no port", form);
    };
    // `u16::from_str` accepts a sign and leading zeros, which are mistakes here.
    let port = match port.parse::<u16>() {
        Ok(number) if number > 0 && number.to_string() == port => number,
        _ => return report("has no port from 1 to 65535", form),
    };
    let address = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(bare) => bare.parse().ok().filter(IpAddr::is_ipv6),
        None => host.parse().ok().filter(IpAddr::is_ipv4),
    };
    match address {
        Some(address) => match not_dialable(address, Some(port)) {
            None => Ok(TcpCheck::new(address.to_string(), port)),
            Some((what, _)) if address.is_unspecified() && key != "witness" => {
                let loopback = if address.is_ipv4() { "127.0.0.1" } else { "[::1]" };
                report(&format!("has {what}"), &format!("write \"{loopback}:{port}\""))
            }
            Some((what, help)) => report(&format!("has {what}"), &help),
        },
        None if is_resolvable(host) => Ok(TcpCheck::new(host.to_ascii_lowercase(), port)),
        None => report("has no name or address", form),
    }
}

fn http(table: &Table<'_>, secrets: &Secrets<'_>, findings: &mut Findings) -> Result<HttpCheck, Reported> {
    let url = table.required("http", "\"http://127.0.0.1:8080/health\"", findings);
    let url = url.and_then(|text| url_of("http", &text, findings));
    let method = match table.text("method", findings) {
        Ok(Some(text)) => method(&text, findings),
        Ok(None) => Ok(CheckMethod::default()),
        Err(reported) => Err(reported),
    };
    let expect_status = expect_status(table, findings);
    let (expect_body, reject_body) = (body(table, "expect_body", findings), body(table, "reject_body", findings));
    for key in ["expect_body", "reject_body"] {
        if matches!(method, Ok(CheckMethod::Head)) && table.get(key).is_some() {
            let message = format!("`{key}` needs a body, but answers to HEAD have none");
            findings.report(table.place_of(key), message, format!("use method = \"GET\", or leave {key} out"));
        }
    }
    let stream = table.truth("stream", findings);
    let check = request(table, url, secrets, findings);
    let (expect_body, reject_body, stream) = (expect_body?, reject_body?, stream?.unwrap_or(false));
    if let Some(rejected) = &reject_body {
        let place = table.place_of("reject_body");
        if stream {
            let message = "`reject_body` needs the whole body, but `stream` does not wait for it";
            findings.report(place, message, "leave one of them out");
        } else if expect_body.as_ref().is_some_and(|expected| expected.contains(rejected)) {
            let message = "`expect_body` contains `reject_body`, so the check can never pass";
            findings.report(place, message, "choose a text that only the error page has");
        }
    }
    let mut check = check?;
    check.options.reject_body = reject_body;
    Ok(HttpCheck { method: method?, expect_status: expect_status?, expect_body, stream, ..check })
}

/// `grpc` is `host:port`, or a URL without a path.
fn grpc(table: &Table<'_>, secrets: &Secrets<'_>, findings: &mut Findings) -> Result<HttpCheck, Reported> {
    let url = table.required("grpc", "\"127.0.0.1:50051\"", findings).and_then(|text| {
        let written = *text.get_ref();
        let mut url = if written.contains("://") {
            url_of("grpc", &text, findings)?
        } else {
            target("grpc", &text, findings)?;
            url_of("grpc", &Text::new(text.span(), &format!("http://{written}")), findings)?
        };
        if url.path() != "/" || url.query().is_some() {
            let help = "leave it out; to ask about one service, add service = \"NAME\"";
            return Err(findings.report(text.span(), "`grpc` has a path", help));
        }
        url.set_path("/grpc.health.v1.Health/Check");
        Ok(url)
    });
    Ok(HttpCheck { method: CheckMethod::Post, ..request(table, url, secrets, findings)? })
}

/// Reads the keys that `http` and `grpc` share.
fn request(
    table: &Table<'_>,
    url: Result<Url, Reported>,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<HttpCheck, Reported> {
    let headers = headers(table, "headers", findings);
    let trust = trust(table, url.as_ref().ok(), findings);
    let (url, headers, trust) = (url?, headers?, trust?);
    let options = options(table, &Request { url: &url, headers: &headers, trust: &trust }, secrets, findings)?;
    Ok(get(url, headers, trust, options))
}

/// A GET request that expects the default statuses.
fn get(url: Url, headers: Vec<(String, String)>, trust: Trust, options: HttpOptions) -> HttpCheck {
    HttpCheck {
        tls: (url.scheme() == "https").then(|| CheckTls { server_name: server_name(&url, &headers), trust }),
        headers,
        options: Box::new(options),
        ..HttpCheck::get(url)
    }
}

/// The URL with which other nodes observe an application. The request is that of a check with only a URL.
pub(super) fn observe(text: &Text<'_>, stream: bool, findings: &mut Findings) -> Result<HttpCheck, Reported> {
    let url = url_of("observe", text, findings)?;
    Ok(HttpCheck { stream, ..get(url, Vec::new(), Trust::Platform, HttpOptions::default()) })
}

fn url_of(key: &str, text: &Text<'_>, findings: &mut Findings) -> Result<Url, Reported> {
    const USER: &str = "has user information, which is not sent";
    let written = *text.get_ref();
    let socket = remedy::unix_socket(key, written).filter(|_| key != "observe");
    let form = &socket.clone().unwrap_or_else(|| remedy::check_url(key, written));
    let login = match key {
        "observe" => "observers cannot log in: write a URL that needs no password",
        _ => {
            "leave out the text up to `@`, put the password into [secrets], and add \
             auth = { scheme = \"basic\", user = \"USER\", secret = \"NAME\" }"
        }
    };
    let mut report = |what: &str, help: &str| {
        Err(findings.report(text.span(), format!("`{key}` {what}: {}", quoted(written)), help))
    };
    let Some((_, rest)) = written.split_once("://").filter(|(scheme, _)| is_http(scheme)) else {
        return report("does not start with http:// or https://", form);
    };
    // The parser would skip these characters and take the next text for the host.
    if rest.is_empty() || rest.starts_with(['/', '\\', '?', '#']) {
        return report("has no host", form);
    }
    // The parser would take nginx's notation for a host named `unix`.
    if socket.is_some() {
        return report("names a Unix socket", form);
    }
    if let Some(help) = url_help(written) {
        return report("has an IPv6 address without brackets", &help);
    }
    let url = match Url::parse(written) {
        Ok(url) if url.username().is_empty() && url.password().is_none() => url,
        Ok(_) => return report(USER, login),
        // A `/` or `#` in the password ends the host early.
        Err(_) if written.contains('@') && has_password(written) => return report(USER, login),
        Err(error) => return report(&format!("is not a URL ({error})"), form),
    };
    if url.port() == Some(0) {
        return report("has port 0", "write the port that the application listens on");
    }
    if url.fragment().is_some() {
        return report("has a fragment, which is never sent", "leave out `#` and what follows");
    }
    Ok(url)
}

fn method(text: &Text<'_>, findings: &mut Findings) -> Result<CheckMethod, Reported> {
    let written = *text.get_ref();
    CheckMethod::ALL.into_iter().find(|method| method.as_str() == written).ok_or_else(|| {
        let upper = written.to_ascii_uppercase();
        let known = CheckMethod::ALL.map(CheckMethod::as_str);
        let help = match known.iter().find(|known| **known == upper) {
            Some(known) => format!("methods are upper case: \"{known}\""),
            None => did_you_mean(written, &known),
        };
        findings.report(text.span(), format!("a check cannot use the `method` \"{}\"", quoted(written)), help)
    })
}

/// The headers at `key`, their names in lower case.
pub fn headers(table: &Table<'_>, key: &str, findings: &mut Findings) -> Result<Vec<(String, String)>, Reported> {
    let Some(table) = table.table(key, "`headers`", None, findings)? else { return Ok(Vec::new()) };
    let entries: Vec<_> = table.entries().collect();
    at_most(MAX_HEADERS, "`headers`", entries.iter().map(|(name, _)| name.span()), findings)?;
    let headers = all(entries.iter().map(|(name, value)| header(name, value, findings)))?;
    for (index, (name, _)) in headers.iter().enumerate() {
        if headers[..index].iter().any(|(other, _)| other == name) {
            let message = format!("`headers` has `{name}` twice, with different letter case");
            findings.report(entries[index].0.span(), message, "leave one of them out");
        }
    }
    Ok(headers)
}

/// One header, its name in lower case.
fn header(
    name: &Text<'_>,
    value: &toml::Spanned<DeValue<'_>>,
    findings: &mut Findings,
) -> Result<(String, String), Reported> {
    let written = *name.get_ref();
    if written.len() > MAX_HEADER_NAME || !is_header_name(written) {
        let message = format!("`headers` has an invalid header name: \"{}\"", quoted(written));
        let help = format!("names are 1 to {MAX_HEADER_NAME} letters, digits and `-`, such as \"X-Check\"");
        return Err(findings.report(name.span(), message, help));
    }
    let lower = written.to_ascii_lowercase();
    if is_own_header(&lower) {
        let message = format!("`headers` has `{lower}`, which is about the connection and cannot be set here");
        return Err(findings.report(name.span(), message, "leave it out"));
    }
    if value.get_ref().as_table().is_some_and(|table| table.keys().any(|key| key.get_ref() == "secret")) {
        let help = format!("send the secret with auth = {{ header = {}, secret = \"NAME\" }}", toml_string(written));
        return Err(wrong_type(written, value, "text", &help, findings));
    }
    let text = as_text(written, value, findings)?;
    let content = *text.get_ref();
    let sent = |byte: u8| byte == b'\t' || (b' '..=b'~').contains(&byte);
    if content.len() > MAX_HEADER_VALUE || content.trim() != content || !content.bytes().all(sent) {
        // The message does not repeat the value, which may be a password.
        let message = format!("`headers` has a value at `{lower}` that cannot be sent");
        let help = format!(
            "values are up to {MAX_HEADER_VALUE} ASCII characters without line breaks, and without space around them"
        );
        return Err(findings.report(name.span(), message, help));
    }
    if lower == "host" && host_of(content).is_none() {
        let message = format!("the header `host` is not a valid name or address: \"{}\"", quoted(content));
        let help = respell([UrlParts::of(content).authority], |host| host_of(host).is_some())
            .unwrap_or_else(|| "write the name that visitors use, with its port if it is not the usual one".to_owned());
        return Err(findings.report(text.span(), message, help));
    }
    Ok((lower, content.to_owned()))
}

/// Whether the header `name`, in lower case, is one of [`OWN_HEADERS`].
pub(super) fn is_own_header(name: &str) -> bool {
    // CGI programs behind a server cannot tell `_` from `-`.
    OWN_HEADERS.contains(&name.replace('_', "-").as_str())
}

/// The host of `host[:port]`, if the text has nothing else.
fn host_of(authority: &str) -> Option<Host> {
    let bare = |byte: u8| byte.is_ascii_graphic() && !b"/\\?#@%".contains(&byte);
    let url = authority.bytes().all(bare).then(|| Url::parse(&format!("http://{authority}/")).ok()).flatten()?;
    if url.port() == Some(0) || authority.ends_with(':') {
        return None;
    }
    url.host().map(|host| host.to_owned())
}

/// The name that the certificate must have for a request with these headers.
fn server_name(url: &Url, headers: &[(String, String)]) -> Host {
    let header = headers.iter().find(|(name, _)| name == "host").and_then(|(_, value)| host_of(value));
    header.unwrap_or_else(|| url.host().expect("a URL of http has a host").to_owned())
}

/// Which certificates are trusted. Without a valid URL only the types are checked.
fn trust(table: &Table<'_>, url: Option<&Url>, findings: &mut Findings) -> Result<Trust, Reported> {
    let ca_file = path(table, "ca_file", findings);
    let skip = table.truth("tls_skip_verify", findings);
    let (ca_file, skip) = (ca_file?, skip?);
    let may_redirect = table.get("follow_redirects").is_some_and(|value| value.get_ref().as_bool() != Some(false));
    if url.is_some_and(|url| url.scheme() == "http") && !may_redirect {
        let kind = if table.get("grpc").is_some() { "grpc" } else { "http" };
        let mut outcome = Ok(Trust::Platform);
        for key in ["ca_file", "tls_skip_verify"].into_iter().filter(|key| table.get(key).is_some()) {
            let help = format!("leave it out, or use https:// in `{kind}` if the application speaks TLS");
            let message = format!("`{key}` is for https, and `{kind}` is not");
            outcome = Err(findings.report(table.place_of(key), message, help));
        }
        return outcome;
    }
    match (ca_file, skip == Some(true)) {
        (Some(_), true) => {
            let message = "`tls_skip_verify` accepts any certificate, so `ca_file` has no effect";
            Err(findings.report(table.place_of("tls_skip_verify"), message, "keep ca_file, which is the safe one"))
        }
        (Some(path), false) => Ok(Trust::CaFile(path)),
        (None, true) => Ok(Trust::Anyone),
        (None, false) => Ok(Trust::Platform),
    }
}

fn expect_status(table: &Table<'_>, findings: &mut Findings) -> Result<Vec<(u16, u16)>, Reported> {
    let Some(value) = table.get("expect_status") else { return Ok(vec![HttpCheck::GOOD_STATUS]) };
    let text = value.get_ref().as_str();
    text.and_then(statuses).ok_or_else(|| {
        let respelled = all_meant(value.get_ref()).map(|texts| remedy::statuses(&texts.join(",")));
        let help = respell(respelled, |text| statuses(text).is_some()).unwrap_or_else(|| {
            "write statuses from 200 to 599 and ranges of them, 16 at most, such as \"200-299,404\"".to_owned()
        });
        let Some(text) = text else { return wrong_type("expect_status", value, "text", &help, findings) };
        findings.report(value.span(), format!("`expect_status` is not a list of statuses: \"{}\"", quoted(text)), help)
    })
}

/// Reads `200-399`, `204`, or several of these with commas between them.
fn statuses(text: &str) -> Option<Vec<(u16, u16)>> {
    let status = |text: &str| {
        let digits = text.len() == 3 && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u16>().ok().filter(|status| digits && (200..=599).contains(status))
    };
    let range = |text: &str| {
        let (from, to) = text.split_once('-').unwrap_or((text, text));
        let (from, to) = (status(from.trim())?, status(to.trim())?);
        (from <= to).then_some((from, to))
    };
    let ranges: Option<Vec<(u16, u16)>> = text.split(',').map(range).collect();
    ranges.filter(|ranges| ranges.len() <= MAX_STATUS_RANGES)
}

/// Reads `expect_body` or `reject_body`.
fn body(table: &Table<'_>, key: &str, findings: &mut Findings) -> Result<Option<String>, Reported> {
    let Some(text) = table.text(key, findings)? else { return Ok(None) };
    let length = text.get_ref().len();
    if length == 0 {
        let help = "leave it out if any body is good";
        return Err(findings.report(text.span(), format!("`{key}` is empty, which every body contains"), help));
    }
    if length > MAX_EXPECT_BODY {
        let message = format!("`{key}` has {length} bytes, the limit is {MAX_EXPECT_BODY}");
        return Err(findings.report(text.span(), message, "choose a shorter piece of the body"));
    }
    Ok(Some((*text.get_ref()).to_owned()))
}
