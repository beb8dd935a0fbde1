//! Asks the name servers of a zone directly, where the answer of this server's resolver may not be the one that visitors get.
//!
//! A resolver can have an entry from `/etc/hosts`, a view of its own for a private network, or a cached denial of a new name.
//! None of these is a fault of the zone.

use std::net::IpAddr;

use picored_core::config::{Reach, Resolver};
use picored_core::types::status::Status;

use super::names::{self, Addresses, Answer, spoken};
use crate::net::resolver::authorities;

pub(super) const SET_RESOLVER: &str = "Set `resolver` in [cluster] to one that answers as your visitors' resolvers do.";

/// The address of the name server `server`, and its answer for `record`.
pub(super) async fn ask_server(resolver: Resolver, server: &str, record: &str) -> Option<(Resolver, Answer)> {
    // No visitor's resolver asks a loopback address.
    let address = names::look_up(resolver, server).await?.addresses.into_iter().find(|it| !it.is_loopback())?;
    let direct = Resolver::At((address, Resolver::PORT).into());
    Some((direct, names::look_up(direct, record).await?))
}

/// The same for the first name server of the zone that has addresses for `record`.
pub(super) async fn ask(resolver: Resolver, record: &str) -> Option<(Resolver, Answer)> {
    for server in authorities(resolver, &names::host(record)).await {
        let answered = ask_server(resolver, &server, record).await;
        if answered.as_ref().is_some_and(|(_, answer)| !answer.addresses.is_empty()) {
            return answered;
        }
    }
    None
}

/// Where `name` leads the visitors of a site that has the addresses `site`, and who says so. `None` if nobody can tell.
pub(super) async fn destination(resolver: Resolver, name: &str, site: &Addresses) -> Option<(Resolver, Addresses)> {
    if let Some(address) = as_address(name) {
        return Some((resolver, Addresses::from([address])));
    }

    match names::look_up(resolver, name).await {
        Some(answer) if !is_inside_view(&answer.addresses, site) => Some((resolver, answer.addresses)),
        _ => ask(resolver, name).await.map(|(server, answer)| (server, answer.addresses)),
    }
}

/// The address, if the host of a URL is one.
pub(super) fn as_address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// Whether no address in `answer` is public, although all those of the `site` are.
pub(super) fn is_inside_view(answer: &Addresses, site: &Addresses) -> bool {
    let is_public = |address: &IpAddr| Reach::of(*address) == Some(Reach::Public);
    !answer.is_empty() && !answer.iter().any(is_public) && site.iter().all(is_public)
}

/// The remedy for a wrong answer of the resolver, if the zone itself serves all `records` as they were written.
pub(super) async fn resolver_remedy(resolver: Resolver, records: &[String], status: &Status) -> Option<String> {
    let mut served = Addresses::new();
    for record in records {
        let (_, answer) = ask(resolver, record).await?;
        if !answer.matches(&names::written(status, record)) {
            return None;
        }
        served.extend(answer.addresses);
    }

    Some(format!(
        "The zone's name server has {}, as it should. This server's resolver has its own entry for the name, or has cached \
         an old answer, such as the denial of a new name. {SET_RESOLVER} Or wait until its cache expires.",
        spoken(&served)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_answer_is_an_inside_view_only_of_a_public_site() {
        let set = |text: &str| text.split_whitespace().map(|it| it.parse().unwrap()).collect::<Addresses>();
        for (answer, site, expected) in [
            ("192.168.1.2", "192.0.2.1", true),
            ("127.0.1.1", "192.0.2.1", true),
            ("192.168.1.2", "192.168.1.1", false),
            ("192.168.1.2 192.0.2.1", "192.0.2.1", false),
            ("", "192.0.2.1", false),
        ] {
            assert_eq!(is_inside_view(&set(answer), &set(site)), expected, "{answer} for {site}");
        }
    }
}
