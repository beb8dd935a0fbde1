//! Mistakes in addresses with a port as people type them, and the correct form.
//!
//! An IPv6 address needs brackets before a port. Without them, `::1:7946` is a different address, so both readings are
//! offered if both are possible. The config uses this for every key with a port, grants for their URLs, and `picored
//! init` for its answers.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// What is wrong with an address, and what to type instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slip {
    /// Continues a sentence about the text: "has no port".
    pub what: &'static str,
    /// The remedy.
    pub help: String,
}

impl Slip {
    /// Whether the remedy only adds a port.
    pub fn lacks_port(&self) -> bool {
        self.what == NO_PORT
    }
}

const NO_PORT: &str = "has no port";
const NO_BRACKETS: &str = "has an IPv6 address without brackets";
const NEEDLESS: &str = "has an IPv4 address in brackets";

/// The mistake in `written`, which is not a valid address with a port. `usual` is the port to suggest.
pub fn port_slip(written: &str, usual: u16) -> Option<Slip> {
    let add_port = |address: IpAddr| {
        Some(Slip { what: NO_PORT, help: format!("add a port: \"{}\"", SocketAddr::new(address, usual)) })
    };
    if let Some((address, port)) = split(written) {
        let mut help = format!("write an IPv6 address in brackets: \"{}\"", SocketAddr::new(address.into(), port));
        if let Ok(whole) = written.parse::<Ipv6Addr>() {
            help += &format!(", or \"{}\" if all of it is the address", SocketAddr::new(whole.into(), usual));
        }
        return Some(Slip { what: NO_BRACKETS, help });
    }
    if let Ok(address) = written.parse::<IpAddr>() {
        return add_port(address);
    }
    let (inside, after) = written.strip_prefix('[')?.split_once(']')?;
    match (inside.parse::<IpAddr>().ok()?, after.strip_prefix(':').map(str::parse)) {
        (address @ IpAddr::V4(_), port) => {
            let port = port.and_then(Result::ok).unwrap_or(usual);
            let help = format!("write it without brackets: \"{}\"", SocketAddr::new(address, port));
            Some(Slip { what: NEEDLESS, help })
        }
        (address, None) if after.is_empty() => add_port(address),
        _ => None,
    }
}

/// The remedy for a URL whose host is an IPv6 address without brackets.
pub fn url_help(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '\\', '?', '#']).unwrap_or(rest.len()));
    let path = super::quoted(path);
    let whole = authority.parse::<Ipv6Addr>().ok().map(|address| format!("\"{scheme}://[{address}]{path}\""));
    let with_port = split(authority).map(|(address, port)| format!("\"{scheme}://[{address}]:{port}{path}\""));
    let forms: Vec<String> = with_port.into_iter().chain(whole).collect();
    (!forms.is_empty()).then(|| format!("write an IPv6 address in brackets: {}", forms.join(" or ")))
}

/// The IPv6 address and the port in `ADDRESS:PORT`.
fn split(written: &str) -> Option<(Ipv6Addr, u16)> {
    let (address, port) = written.rsplit_once(':')?;
    let number: u16 = port.parse().ok()?;
    (number > 0 && number.to_string() == port).then_some((address.parse().ok()?, number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_adds_missing_brackets_and_ports() {
        let cases = [
            ("203.0.113.5", "has no port", "add a port: \"203.0.113.5:7946\""),
            ("2001:db8::5", "has no port", "add a port: \"[2001:db8::5]:7946\""),
            ("[2001:db8::5]", "has no port", "add a port: \"[2001:db8::5]:7946\""),
            ("2001:db8:1:2:3:4:5:6", "has no port", "add a port: \"[2001:db8:1:2:3:4:5:6]:7946\""),
            ("::1:17946", "without brackets", "write an IPv6 address in brackets: \"[::1]:17946\""),
            ("2001:db8:1:2:3:4:5:6:80", "without brackets", "brackets: \"[2001:db8:1:2:3:4:5:6]:80\""),
            ("::1:80", "without brackets", "\"[::1]:80\", or \"[::1:80]:7946\" if all of it is the address"),
            ("[127.0.0.1]:80", "in brackets", "write it without brackets: \"127.0.0.1:80\""),
        ];
        for (written, what, help) in cases {
            let slip = port_slip(written, 7946).expect(written);
            assert!(slip.what.contains(what) && slip.help.ends_with(help), "{written}: {slip:?}");
        }
        for other in ["", "localhost", "localhost:x", "::1:x", "[::1]:x", "[::1", "1.2.3"] {
            assert_eq!(port_slip(other, 7946), None, "{other}");
        }
    }

    #[test]
    fn the_remedy_adds_missing_brackets_to_a_url() {
        let cases = [
            ("http://2001:db8::5/health?a=1", "brackets: \"http://[2001:db8::5]/health?a=1\""),
            ("https://::1:18443", "brackets: \"https://[::1]:18443\""),
            ("http://::1:8080/", "brackets: \"http://[::1]:8080/\" or \"http://[::1:8080]/\""),
        ];
        for (url, help) in cases {
            assert!(url_help(url).expect(url).ends_with(help), "{url}");
        }
        for other in ["http://localhost:99999/", "http://a:b@host/", "http://[::1/", "http://127.0.0.1/::1", "::1"] {
            assert_eq!(url_help(other), None, "{other}");
        }
    }
}
