//! Remedies for invalid values, one function for each kind. Each builds on what the operator wrote, and suggests only
//! what the config accepts. A part that only the operator knows is written in capitals, such as `PORT`.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::super::Reference;
use super::super::advice::{UrlParts, is_http, is_repeatable, respell};
use super::value::{Spoken, is_resolvable, parse_duration};
use crate::permissions::policy::{Origin, PLACEHOLDER, PathPrefix, Proxy, Target, port_slip};
use crate::types::name::NodeName;
use crate::types::quoting::toml_list;
use crate::types::quoting::toml_string;
use crate::types::redact::has_password;

/// For a text that is not a name.
pub(super) fn name(written: &str) -> String {
    let words = written.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)).filter(|word| !word.is_empty());
    let joined = words.collect::<Vec<_>>().join("-");
    let candidate = is_repeatable(written).then(|| joined.trim_matches(['.', '_', '-']));
    respell(candidate, |name| NodeName::new(name).is_ok())
        .unwrap_or_else(|| "use a short name such as \"web1\" or \"shop.example\"".to_owned())
}

/// For a duration in another notation, such as `30`, `1.5s` or `5 minutes`.
pub(super) fn duration(key: &str, written: &str, range: &RangeInclusive<Duration>) -> Option<String> {
    let written = written.trim().to_ascii_lowercase();
    let (number, unit) =
        written.split_at(written.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(written.len()));
    let in_unit = |seconds: f64| {
        let milliseconds = (number.parse::<f64>().ok()? * seconds * 1000.0).round();
        parse_duration(&format!("{milliseconds}ms"))
    };
    let setting = |duration: Duration| format!("{key} = \"{}\"", Spoken(duration));
    let meant = match unit.trim() {
        "" => {
            let mut readings = [(1.0, "seconds"), (0.001, "milliseconds")].into_iter();
            return readings.find_map(|(seconds, unit)| {
                let duration = in_unit(seconds).filter(|duration| range.contains(duration))?;
                Some(format!("say which unit, in quotes: {} for {unit}", setting(duration)))
            });
        }
        "ms" | "msec" | "millisecond" | "milliseconds" => in_unit(0.001),
        "s" | "sec" | "secs" | "second" | "seconds" => in_unit(1.0),
        "m" | "min" | "mins" | "minute" | "minutes" => in_unit(60.0),
        "h" | "hr" | "hour" | "hours" => in_unit(3600.0),
        "d" | "day" | "days" => in_unit(86_400.0),
        "w" | "week" | "weeks" => in_unit(604_800.0),
        _ => parse_duration(&written.replace(' ', "")),
    };
    meant.filter(|duration| range.contains(duration)).map(|duration| format!("write {}", setting(duration)))
}

/// For a ratio that is text or a percentage.
pub(super) fn ratio(key: &str, written: &str) -> Option<String> {
    let number: f64 = written.trim_end_matches('%').trim().parse().ok()?;
    if (0.0..=1.0).contains(&number) && !written.ends_with('%') {
        return Some(format!("write {key} = {number:?}"));
    }
    (0.0..=100.0).contains(&number).then(|| format!("use 0 to 1: {key} = {:?} for {number} percent", number / 100.0))
}

/// For an IP address and a port. `usual` is the port to suggest if there is none.
pub(super) fn socket_address(key: &str, written: &str, usual: u16) -> String {
    if let Some(slip) = port_slip(written.trim(), usual) {
        return slip.help;
    }
    if let Some(help) = not_one_address(written) {
        return help;
    }
    let (host, port) = UrlParts::of(written).host_and_port();
    let Some(port) = port.map_or(Some(usual), |port| port.parse().ok()) else { return port_range(host) };
    match host {
        "" if key == "listen" => {
            format!("write \"127.0.0.1:{port}\" for this server alone, or \"0.0.0.0:{port}\" for all")
        }
        "" | "*" if key != "advertise" => format!("write \"0.0.0.0:{port}\""),
        "localhost" => format!("write \"127.0.0.1:{port}\""),
        _ => respell([format!("{host}:{port}")], |text| text.parse::<SocketAddr>().is_ok())
            .unwrap_or_else(|| format!("write \"ADDRESS:{port}\" with an IP address of this server")),
    }
}

/// For a name or address with a port. `usual` is the port to suggest if there is none.
pub(super) fn host_and_port(written: &str, usual: Option<u16>) -> String {
    if let Some(help) = not_one_address(written) {
        return help;
    }
    let parts = UrlParts::of(written);
    let (host, port) = parts.host_and_port();
    let host = if host.is_empty() && port.is_some() { "127.0.0.1" } else { host.trim_end_matches('.') };
    let host = match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => address.to_string(),
        Ok(IpAddr::V6(address)) => format!("[{address}]"),
        Err(_) if is_resolvable(host) && is_repeatable(host) => host.to_owned(),
        Err(_) => return "write a name or an IP address, and the port: \"HOST:PORT\"".to_owned(),
    };
    let of_scheme =
        parts.scheme.filter(|scheme| is_http(scheme)).map(|scheme| if scheme.len() == 4 { 80 } else { 443 });
    match (port.map(str::parse::<u16>), of_scheme.or(usual)) {
        (Some(Ok(port @ 1..)), _) => format!("write \"{host}:{port}\""),
        (Some(_), _) => port_range(&host),
        (None, Some(port)) => format!("add a port: \"{host}:{port}\""),
        (None, None) => format!("add the port that it listens on: \"{host}:PORT\""),
    }
}

/// For a seed. A URL's scheme says nothing about the gossip port.
pub(super) fn seed(written: &str, usual: u16) -> String {
    let parts = UrlParts::of(written);
    let place = if parts.scheme.is_some() { parts.authority } else { written };
    match parts.host_and_port() {
        ("", _) => "write the name or the IP address of another server".to_owned(),
        (_, None) => host_and_port(place, Some(usual)).replacen("add a port:", "write", 1),
        _ => host_and_port(place, Some(usual)),
    }
}

/// For `ADDRESS/...` that stands for more than `ADDRESS`: a network, or several addresses.
fn not_one_address(written: &str) -> Option<String> {
    let (address, rest) = written.split_once('/')?;
    let address: IpAddr = address.trim().trim_matches(['[', ']']).parse().ok()?;
    let Ok(prefix) = rest.trim().parse::<u32>() else {
        return rest.contains(['.', ':']).then(|| "write only one address here, without `/`".to_owned());
    };
    let (bits, zeros) = match address {
        IpAddr::V4(address) => (32_u32, address.to_bits().trailing_zeros()),
        IpAddr::V6(address) => (128, address.to_bits().trailing_zeros()),
    };
    // Both addresses of a /31 or /127 belong to hosts.
    (2..=zeros).contains(&bits.saturating_sub(prefix)).then(|| {
        format!("{address}/{prefix} is a network: write the server's own address in it, as `ip address` shows it there")
    })
}

fn port_range(host: &str) -> String {
    let host = if is_repeatable(host) { host } else { "HOST" };
    format!("write {} with a port from 1 to 65535", toml_string(&format!("{host}:PORT")))
}

/// For an IP address that has a port, brackets or a prefix length.
pub(super) fn ip_address(written: &str) -> String {
    let (host, _) = UrlParts::of(written).host_and_port();
    not_one_address(written)
        .or_else(|| respell([host.trim_matches(['[', ']'])], |text| text.parse::<IpAddr>().is_ok()))
        .unwrap_or_else(|| "write each IP address as its own entry; names are not looked up".to_owned())
}

/// For a Unix socket that is written in place of the address of the check `kind`. `None` if `written` is something else.
pub(super) fn unix_socket(kind: &str, written: &str) -> Option<String> {
    let bare = written.strip_prefix("http://").unwrap_or(written);
    let after_scheme = bare.split_once("unix:").filter(|(front, _)| ["", "http+"].contains(front));
    let place = after_scheme.map(|(_, place)| place).filter(|place| place.starts_with('/'));
    let place = place.or_else(|| Some(bare).filter(|bare| bare.starts_with('/') && bare.contains(".sock")))?;
    let (socket, path) = place.split_once(':').unwrap_or((place, "/"));
    let (socket, url) = (format!("/{}", socket.trim_start_matches('/')), format!("http://localhost{path}"));
    let (socket, url) = if is_repeatable(written) { (&*socket, &*url) } else { ("/PATH", "http://localhost/") };
    let kind = if kind == "grpc" { kind } else { "http" };
    let help =
        format!("a Unix socket has a key of its own: {kind} = {}, socket = {}", toml_string(url), toml_string(socket));
    Some(help)
}

/// For the URL of a check or of observers, at `key`.
pub(super) fn check_url(key: &str, written: &str) -> String {
    let parts = UrlParts::of(written);
    let (host, port) = parts.host_and_port();
    let is_tls = port == Some("443") || (key == "observe" && port.is_none());
    let scheme = match parts.scheme.map(str::to_ascii_lowercase) {
        Some(scheme) if strsim::damerau_levenshtein(&scheme, "http") <= 1 && !scheme.contains('s') => "http",
        Some(scheme) if strsim::damerau_levenshtein(&scheme, "https") <= 1 => "https",
        Some(_) if key == "http" && port.is_some() && is_repeatable(parts.authority) => {
            return format!("for another protocol, check its port: tcp = {}", toml_string(parts.authority));
        }
        None if is_tls => "https",
        _ => "http",
    };
    let host = if host.is_empty() && port.is_some() { "127.0.0.1" } else { host };
    let port = port.map(|port| format!(":{port}")).unwrap_or_default();
    let is_web = parts.scheme.is_none_or(|scheme| scheme.starts_with(['h', 'H']));
    let candidate = (is_web && !host.is_empty()).then(|| format!("{scheme}://{host}{port}{}", parts.path));
    respell(candidate, |url| Target::canonical(url).is_ok()).unwrap_or_else(|| {
        let path = Some(parts.path).filter(|path| is_repeatable(path)).unwrap_or_default();
        format!("write {} with the application's host and port", toml_string(&format!("{scheme}://HOST:PORT{path}")))
    })
}

/// Statuses with other separators or as classes such as `2xx`, in the config's notation.
pub(super) fn statuses(written: &str) -> String {
    let range = |word: &str| match word.to_ascii_lowercase().strip_suffix("xx") {
        Some(class) => format!("{class}00-{class}99"),
        None => word.replace("..", "-"),
    };
    written.split([',', ';', '|', ' ']).filter(|word| !word.is_empty()).map(range).collect::<Vec<_>>().join(",")
}

/// For a command that is one text, as for a shell.
pub(super) fn command_line(key: &str, written: &str) -> String {
    let words: Vec<&str> = written.split_whitespace().collect();
    let needs_shell = written.contains(|c: char| "\"'\\$`|&;<>()*?~#".contains(c));
    match words.first() {
        Some(program) if is_repeatable(written) && (needs_shell || program.contains('=')) => match key {
            // Without `"$@"`, the shell would drop the handler's arguments.
            "command" => {
                "there is no shell: put this line into a script, and write command = [\"/PATH/TO/SCRIPT\"]".into()
            }
            _ => format!("there is no shell unless you name one: {key} = {}", toml_list(["/bin/sh", "-c", written])),
        },
        Some(program) if is_repeatable(written) && program.starts_with('/') => {
            format!("write {key} = {}", toml_list(words))
        }
        Some(program) if is_repeatable(written) => {
            let path = format!("/PATH/TO/{}", program.trim_start_matches("./"));
            let command = toml_list([path.as_str()].into_iter().chain(words[1..].iter().copied()));
            format!("write {key} = {command}; `command -v {program}` prints the full path")
        }
        _ => format!(
            "there is no shell, so each argument is a text of its own: {key} = [\"/PATH/TO/PROGRAM\", \"ARGUMENT\"]"
        ),
    }
}

/// For a `source` without its kind.
pub(super) fn source(written: &str) -> Option<String> {
    let written = written.trim();
    let is_path = written.starts_with(['/', '.']) || [".wasm", ".js", ".mjs"].iter().any(|end| written.ends_with(end));
    let candidate = match written {
        _ if written.contains("://") => return None,
        _ if is_path => format!("file:{written}"),
        _ if written.contains('/') => Some(format!("oci://{written}")).filter(|it| it.parse::<Reference>().is_ok())?,
        _ => NodeName::new(written).ok().map(|name| format!("builtin:{name}"))?,
    };
    respell([candidate], |_| true)
}

/// For a part of a grant, at `key`. `None` if the part's own error has the better remedy.
pub(super) fn grant_part(key: &str, written: &str) -> Option<String> {
    let UrlParts { scheme, authority, path } = UrlParts::of(written);
    let path = path.split(['?', '#']).next().unwrap_or_default().trim_end_matches(['/', '*']);
    let is_path = |path: &str| is_repeatable(path) && path.parse::<PathPrefix>().is_ok();
    match key {
        "allow" | "redirects" => {
            let origin: Origin = format!("{}://{authority}", scheme.unwrap_or("https")).parse().ok()?;
            let mut help = format!("write \"{origin}\"");
            if key == "allow" && is_path(path) {
                help = format!("write allow = \"{origin}\" and paths = {}", toml_list([path]));
            }
            if let Some(advice) = placeholder(path).filter(|_| key == "allow") {
                help = format!("write allow = \"{origin}\", and move the path to `paths`; {advice}");
            }
            if key == "allow" && has_password(written) {
                help += "; name the password in [secrets], and send it with `auth`";
            }
            Some(help)
        }
        "proxy" if scheme.is_none_or(|scheme| scheme.eq_ignore_ascii_case("http")) => {
            let proxy: Proxy = format!("http://{authority}").parse().ok()?;
            let login =
                " and proxy_auth = { user = \"USER\", secret = \"NAME\" }, and add the source of NAME to [secrets]";
            Some(format!("write proxy = \"{proxy}\"{}", if written.contains('@') { login } else { "" }))
        }
        "proxy" => Some("only HTTP proxies work: write \"http://HOST:PORT\", and a login in `proxy_auth`".to_owned()),
        "paths" if placeholder(path).is_some() => placeholder(path),
        "paths" if scheme.is_some() || written.contains(['?', '#']) => {
            respell([if path.is_empty() { "/" } else { path }], is_path)
        }
        _ => None,
    }
}

/// For a path from an API's manual, with a placeholder such as `{id}` or `<id>`.
fn placeholder(path: &str) -> Option<String> {
    let segment = path.split('/').find(|segment| segment.replace(PLACEHOLDER, "").contains(['{', '<']))?;
    let segment = if is_repeatable(segment) { segment } else { "{...}" };
    Some(format!(
        "`{segment}` is a placeholder: write your own value there, or end the path before it to allow any value"
    ))
}
