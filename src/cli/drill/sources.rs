//! The other sources from which visitors get this server's address: each name server of the zone, and the names that the site
//! redirects to. The resolver's answer for a published name shows neither, so a drill also waits for each of these to change.

use std::collections::BTreeMap;

use picored_core::config::Resolver;

use super::Drill;
use super::evidence::Fault;
use super::names::{self, Addresses, spoken};
use super::plan::Plan;
use super::report::{Abort, Report};
use super::visitor::Seen;
use super::zone::{self, SET_RESOLVER};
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

pub(super) async fn find(drill: &Drill, plan: &Plan, report: &mut Report) -> Result<Vec<Source>, Abort> {
    let resolver = drill.config.cluster.resolver;
    let mut sources = other_names(drill, plan, report).await?;
    let mut silent = Vec::new();

    for record in &plan.compared {
        for server in authorities(resolver, &names::host(record)).await {
            if silent.contains(&server) {
                continue;
            }
            let Some((resolver, answer)) = zone::ask_server(resolver, &server, record).await else {
                report.limit(format!("the name server {server}, which this server cannot ask"));
                silent.push(server);
                continue;
            };

            if plan.has_own(&answer.addresses) {
                let failure = format!("the name server {server} still has this server in {record}");
                sources.push(Source { resolver, name: record.clone(), failure, remedy: UPDATE_IT });
            }
        }
    }
    Ok(sources)
}

/// The names that visits use although no handler writes them. Refuses one that cannot be a CNAME of a published name.
async fn other_names(drill: &Drill, plan: &Plan, report: &mut Report) -> Result<Vec<Source>, Abort> {
    let resolver = drill.config.cluster.resolver;
    if resolver == Resolver::Off {
        return Ok(Vec::new());
    }

    let mut used = BTreeMap::new();
    for site in &plan.sites {
        for target in &site.watched {
            let passed = target.request.hosts.iter().map(String::as_str);
            for name in passed.chain(target.usual.samples.iter().filter_map(Seen::other_site)) {
                used.insert(name, &site.app.name);
            }
        }
    }
    used.retain(|name, _| !plan.compared.iter().any(|record| names::host(record) == *name));

    let published = Addresses::from_iter(plan.sites.iter().flat_map(|site| &site.published).copied());
    let mut sources = Vec::new();
    for (name, app) in used {
        let Some((asked, addresses)) = zone::destination(resolver, name, &published).await else {
            if drill.commands.is_some() && !plan.only_looks {
                let text = format!("visitors also need {name}, but the resolver does not tell where it leads them");
                let remedy =
                    format!("An entry in /etc/hosts can hide that. {SET_RESOLVER} Or leave out --stop and --start.");
                return Err(Abort::refused(text, remedy));
            }
            report.gap(None, format!("whether {name} follows the failover: the resolver does not tell where it leads"));
            continue;
        };
        if !plan.has_own(&addresses) {
            continue;
        }

        let failure =
            format!("visitors also need {name}, which resolves to {} and follows no failover", spoken(&addresses));
        if zone::as_address(name).is_some() {
            return Err(Abort::found(app, Fault::FixedName, failure, "Let the site redirect to one of its names."));
        }
        if !is_answer_of_any(asked, &plan.compared, &addresses).await {
            return Err(Abort::found(app, Fault::FixedName, failure, PUBLISH_IT));
        }
        sources.push(Source { resolver: asked, name: name.to_owned(), failure, remedy: PUBLISH_IT });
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
