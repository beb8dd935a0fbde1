//! `picored:handler/cluster`: the members, their health, and the endpoints to publish.
//!
//! All answers come from the snapshot that the run started with. Every handler may call every function. The
//! snapshot has only the tags that the handler is granted.

use std::sync::Arc;

use picored_core::config::Handler;
use picored_core::permissions::incidents::INCIDENTS;
use picored_core::permissions::wants::{self, WantStatus};
use picored_core::types::instance::Instance;
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::role::PUBLISHES;
use picored_core::types::snapshot::{Endpoint, MemberInfo, Snapshot};
use picored_core::types::tag::Tags;
use wasmtime::component::{HasSelf, Linker};

use super::{Capability, Report, Run};
use crate::handler::bindings::picored::handler::cluster;
use crate::handler::guest::store::State;

const FUNCTIONS: [&str; 6] = ["node", "members", "apps", "endpoints", "revision", "instances"];

pub(crate) struct Cluster {
    snapshot: Option<Arc<Snapshot>>,
    has_actions: bool,
    has_read_health: bool,
}

impl Capability for Cluster {
    fn link(linker: &mut Linker<State>) -> wasmtime::Result<()> {
        cluster::add_to_linker::<_, HasSelf<Self>>(linker, |state| &mut state.capabilities.cluster)
    }

    fn permission(kind: &str, value: &str, _: &Handler) -> Option<WantStatus> {
        if [INCIDENTS, PUBLISHES].contains(&(kind, value)) {
            return Some(WantStatus::Granted);
        }
        (kind == "cluster").then(|| wants::function(kind, value, &FUNCTIONS))
    }

    fn start(run: &Run<'_>) -> Self {
        let snapshot = run.authority.as_ref().map(|authority| authority.snapshot.clone());
        let has_actions = run.authority.as_ref().is_some_and(|authority| !authority.section.actions.is_empty());
        Self { snapshot, has_actions, has_read_health: false }
    }

    async fn finish(self, _: bool, report: &mut Report) {
        report.has_read_health = self.has_read_health;
    }
}

impl Cluster {
    fn snapshot(&self) -> wasmtime::Result<&Snapshot> {
        self.snapshot.as_deref().ok_or_else(|| wasmtime::Error::msg("`describe` must not ask for the cluster"))
    }

    /// The instances of all applications, for the input of a plain program. That does not show that it reads them.
    pub(crate) fn all_instances(&self) -> wasmtime::Result<Vec<(String, Vec<cluster::Instance>)>> {
        let snapshot = self.snapshot()?;
        Ok(snapshot
            .instances
            .keys()
            .filter_map(|app| Some((app.to_string(), instances(snapshot, app.as_str())?)))
            .collect())
    }
}

fn instances(snapshot: &Snapshot, app: &str) -> Option<Vec<cluster::Instance>> {
    let instances = snapshot.instances.get(app).filter(|instances| !instances.is_empty())?;
    Some(instances.iter().map(|it| instance(snapshot, it)).collect())
}

fn instance(snapshot: &Snapshot, instance: &Instance) -> cluster::Instance {
    let mut tags = member_tags(snapshot, &instance.member);
    tags.extend(instance.tags.clone());

    let mut pairs = vec![("since".to_owned(), instance.since.rfc3339())];
    pairs.extend(instance.reason.clone().map(|reason| ("reason".to_owned(), reason)));
    pairs.extend(instance.cause.map(|cause| ("cause".to_owned(), cause.as_str().to_owned())));
    pairs.extend(instance.cached_with.iter().map(|member| ("cached-with".to_owned(), member.to_string())));
    pairs.extend(instance.no_companion.map(|reason| ("cached".to_owned(), reason.as_str().to_owned())));
    pairs.extend(attributes(&tags));

    cluster::Instance {
        member: instance.member.to_string(),
        health: instance.health.as_str().to_owned(),
        published: instance.is_published,
        attributes: pairs,
    }
}

fn member_tags(snapshot: &Snapshot, member: &NodeName) -> Tags {
    let found = snapshot.members.binary_search_by(|info| info.name.cmp(member));
    found.map(|index| snapshot.members[index].tags.clone()).unwrap_or_default()
}

fn member(info: &MemberInfo) -> cluster::Member {
    let departure = info.departure.map(|departure| ("departure".to_owned(), departure.as_str().to_owned()));
    cluster::Member {
        name: info.name.to_string(),
        status: info.state.to_string(),
        addresses: vec![info.address.to_string()],
        attributes: attributes(&info.tags).into_iter().chain(departure).collect(),
    }
}

/// The tags of a member, overridden by those of the application on it.
fn endpoint_tags(snapshot: &Snapshot, app: &AppName, member: &NodeName) -> Tags {
    let mut tags = member_tags(snapshot, member);
    tags.extend(snapshot.app_tags.get(&(app.clone(), member.clone())).cloned().unwrap_or_default());
    tags
}

fn attributes(tags: &Tags) -> Vec<(String, String)> {
    tags.iter().map(|(key, text)| (format!("tag:{key}"), text.to_string())).collect()
}

impl cluster::Host for Cluster {
    fn node(&mut self) -> wasmtime::Result<cluster::Member> {
        let snapshot = self.snapshot()?;
        let mut node = member(&snapshot.node);
        for (app, instances) in snapshot.instances.iter().filter(|_| self.has_actions) {
            if instances.iter().any(|instance| instance.member == snapshot.node.name) {
                node.attributes.push(("app".to_owned(), app.to_string()));
            }
        }
        Ok(node)
    }

    fn members(&mut self) -> wasmtime::Result<Vec<cluster::Member>> {
        Ok(self.snapshot()?.members.iter().map(member).collect())
    }

    fn apps(&mut self) -> wasmtime::Result<Vec<String>> {
        Ok(self.snapshot()?.apps.keys().map(AppName::to_string).collect())
    }

    fn endpoints(&mut self, app: String) -> wasmtime::Result<Result<cluster::EndpointSet, String>> {
        let snapshot = self.snapshot()?;
        let Some((name, set)) = snapshot.apps.get_key_value(app.as_str()) else {
            return Ok(Err(format!("{app:?} is not an application that this handler may see")));
        };
        if set.endpoints.is_empty() {
            return Ok(Err(format!("{app} has nothing to publish")));
        }
        let endpoint = |endpoint: &Endpoint| cluster::Endpoint {
            member: endpoint.member.to_string(),
            address: endpoint.address.to_string(),
            port: endpoint.port,
            attributes: attributes(&endpoint_tags(snapshot, name, &endpoint.member)),
        };
        let claimed = set.claimed.iter().map(|address| ("claimed".to_owned(), address.to_string()));
        let unpublished = set.unpublished.iter().map(|(Endpoint { member, address, port }, state)| {
            let tags = endpoint_tags(snapshot, name, member);
            let tags: String = tags.iter().map(|(key, text)| format!(" {key}={text}")).collect();
            ("unpublished".to_owned(), format!("{} {member} {address} {port}{tags}", state.as_str()))
        });
        Ok(Ok(cluster::EndpointSet {
            revision: set.revision.clone(),
            endpoints: set.endpoints.iter().map(endpoint).collect(),
            attributes: claimed.chain(unpublished).collect(),
        }))
    }

    fn revision(&mut self) -> wasmtime::Result<String> {
        Ok(self.snapshot()?.revision.clone())
    }

    fn instances(&mut self, app: String) -> wasmtime::Result<Result<Vec<cluster::Instance>, String>> {
        self.has_read_health = true;

        let found = instances(self.snapshot()?, &app);
        Ok(found.ok_or_else(|| format!("{app:?} is not an application that this handler may see, or no server has it")))
    }
}
