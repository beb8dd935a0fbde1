//! Interfaces and `auto` in `publish` and `advertise`.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use super::super::AddressSource;
use super::super::error::{Findings, Reported};
use super::super::raw::Text;
use crate::permissions::policy::quoted;
use crate::types::address::Family;

/// Reads `written`, a part of `text` at `key`. `None` if it must be read as an address.
pub(super) fn source(
    key: &str,
    text: &Text<'_>,
    written: &str,
    findings: &mut Findings,
) -> Option<Result<AddressSource, Reported>> {
    Some(AddressSource::parse(written)?.map_err(|option| {
        let message = format!("`{key}` cannot have the option `/{}` here", quoted(option));
        findings.report(text.span(), message, "write /ipv4 or /ipv6 for one family, and /private for a private address")
    }))
}

/// Reads `advertise` as a source with an optional port, which defaults to that of `bind`. `None` if it must be read as an
/// address.
pub(super) fn advertise(
    text: &Text<'_>,
    bind: Result<SocketAddr, Reported>,
    findings: &mut Findings,
) -> Option<Result<(AddressSource, u16), Reported>> {
    let written = *text.get_ref();
    let (written, port) = match written.split_once(':') {
        Some((source, port)) => (source, Some(port.parse::<u16>().ok().filter(|port| *port > 0)?)),
        None => (written, None),
    };
    let source = source("advertise", text, written, findings)?;
    Some(source.and_then(|source| {
        let bind = bind?;
        // `[::]` also accepts IPv4.
        let listens = (bind.ip() != IpAddr::V6(Ipv6Addr::UNSPECIFIED)).then(|| Family::of(bind.ip()));
        let is_other_family = source.family.zip(listens).is_some_and(|(wanted, listens)| wanted != listens);
        if is_other_family || bind.ip().is_loopback() || (source.interface.is_some() && !bind.ip().is_unspecified()) {
            let message = format!("`advertise` follows {source}, but `bind` ({bind}) does not listen there");
            let any = if is_other_family || bind.is_ipv6() { "[::]" } else { "0.0.0.0" };
            let help = format!("write bind = \"{any}:{}\"", super::usual_port(bind));
            return Err(findings.report(text.span(), message, help));
        }
        // Members often gossip over a private network.
        let source = AddressSource { family: source.family.or(listens), allows_private: true, ..source };
        Ok((source, port.unwrap_or(bind.port())))
    }))
}
