//! The other sources from which visitors get this server's address: each name server of the zone, and the names that the site
//! redirects to. The resolver's answer for a published name shows neither, so a drill also waits for each of these to change.

use std::collections::BTreeSet;

use picored_core::config::Resolver;

use super::names::{self, Addresses, spoken};
use super::plan::Plan;
use super::report::{Abort, Report};
use super::visitor::Seen;
use crate::net::resolver::authorities;

const PUBLISH_IT: &str = "Add that name to `record` in [[handler]], or make it a CNAME of a published name.";
const UPDATE_IT: &str =
    "That name server does not get the changes. Repair its zone transfers, or remove its NS record.";

/// A lookup whose answer has this server before the drill.
pub(super) struct Source {
    pub(super) resolver: Resolver,
    pub(super) name: String,
    /// What is wrong if its answer does not change.
    pub(super) failure: String,
    pub(super) remedy: &'static str,
}

pub(super) async fn find(resolver: Resolver, plan: &Plan, report: &mut Report) -> Result<Vec<Source>, Abort> {
    let mut sources = other_names(resolver, plan).await?;
    let mut silent = Vec::new();

    for record in &plan.compared {
        for server in authorities(resolver, &names::host(record)).await {
            if silent.contains(&server) {
                continue;
            }
            let Some((resolver, addresses)) = ask_directly(resolver, &server, record).await else {
                report.limit(format!("the name server {server}, which this server cannot ask"));
                silent.push(server);
                continue;
            };

            if plan.has_own(&addresses) {
                let failure = format!("the name server {server} still has this server in {record}");
                sources.push(Source { resolver, name: record.clone(), failure, remedy: UPDATE_IT });
            }
        }
    }
    Ok(sources)
}

/// The address of the name server `server`, and its answer for `record`.
async fn ask_directly(resolver: Resolver, server: &str, record: &str) -> Option<(Resolver, Addresses)> {
    // No visitor's resolver asks a loopback address.
    let address = names::look_up(resolver, server).await?.addresses.into_iter().find(|it| !it.is_loopback())?;
    let direct = Resolver::At((address, Resolver::PORT).into());
    Some((direct, names::look_up(direct, record).await?.addresses))
}

/// The names that visits use although no handler writes them. Refuses one that cannot be a CNAME of a published name.
async fn other_names(resolver: Resolver, plan: &Plan) -> Result<Vec<Source>, Abort> {
    let mut used = BTreeSet::<&str>::new();
    for target in plan.sites.iter().flat_map(|site| &site.watched) {
        used.extend(target.request.hosts.iter().map(String::as_str));
        used.extend(target.usual.samples.iter().filter_map(Seen::other_site));
    }
    used.retain(|name| !plan.compared.iter().any(|record| names::host(record) == *name));

    let mut sources = Vec::new();
    for name in used {
        let Some(answer) = names::look_up(resolver, name).await else { continue };
        if !plan.has_own(&answer.addresses) {
            continue;
        }

        let addresses = spoken(&answer.addresses);
        let failure = format!("visitors also need {name}, which resolves to {addresses} and follows no failover");
        if !is_answer_of_any(resolver, &plan.compared, &answer.addresses).await {
            return Err(Abort::refused(failure, PUBLISH_IT));
        }
        sources.push(Source { resolver, name: name.to_owned(), failure, remedy: PUBLISH_IT });
    }
    Ok(sources)
}

async fn is_answer_of_any(resolver: Resolver, records: &[String], addresses: &Addresses) -> bool {
    for record in records {
        if names::look_up(resolver, record).await.is_some_and(|it| it.addresses == *addresses) {
            return true;
        }
    }
    false
}
