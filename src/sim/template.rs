//! How the machines of a simulation are configured: one config for all, as on a real site.
//!
//! What must differ from machine to machine (name, address, published addresses) is derived from the machine's number.
//! The first machines are the seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use picored_core::config::{
    App, Check, Config, GovernorRules, Handler, Pattern, Profile, RunOn, Seed, Selection, Source, TcpCheck, TurnRules,
    TwoNode,
};
use picored_core::governor::FALLBACK;
use picored_core::permissions::policy::{Grant, Target};
use picored_core::protocol::envelope::ClusterKey;
use picored_core::types::address::{InterfaceAddress, Lifetime};
use picored_core::types::event::EventKind;
use picored_core::types::name::{AppName, ClusterName, HandlerName, NodeName};

use crate::handlers::Role;
use crate::provider::RUN_TIMEOUT;

/// The config that all machines have in common.
#[derive(Clone, Debug)]
pub struct Template {
    /// The cluster's name.
    pub cluster: ClusterName,
    /// The cluster's key.
    pub key: ClusterKey,
    /// How fast the gossip is.
    pub profile: Profile,
    /// How many members the cluster has at least.
    pub expect: usize,
    /// The rule for the survivor when one of two nodes is missing.
    pub two_node: TwoNode,
    /// An address that tells one of two nodes whether its own network works. Cuts do not affect it.
    pub witness: Option<TcpCheck>,
    /// How careful removals are.
    pub governor: GovernorRules,
    /// The rules for turns.
    pub turns: TurnRules,
    /// The applications. Each machine publishes its own addresses for them.
    pub apps: Vec<App>,
    /// The `priority` of the first machines. All others have that of the application.
    pub priorities: Vec<u8>,
    /// The handlers.
    pub handlers: Vec<Handler>,
    /// Whether the config names an operator's key, so that the nodes take part in rollouts.
    pub has_operator_key: bool,
    /// How many of the first machines are seeds.
    pub seeds: usize,
    /// A name that has the addresses of the running machines, and is the only seed.
    pub seed_name: Option<String>,
    /// Whether the machines are not expected back.
    pub leave_on_stop: bool,
}

/// The name of a machine, numbered from 0: `web1` is the first.
pub fn node_name(machine: usize) -> NodeName {
    NodeName::new(&format!("web{}", machine + 1)).expect("letters and digits")
}

/// The name that stands for the fallback's addresses in a DNS record.
pub fn fallback_name() -> NodeName {
    NodeName::new(FALLBACK).expect("letters")
}

/// The address where a machine gossips after this many moves.
pub fn address(machine: usize, moves: u8) -> SocketAddr {
    SocketAddr::from(([10, moves, (machine / 250) as u8, (machine % 250) as u8 + 1], 7946))
}

/// The first published address, from the range for measurements between networks (RFC 2544).
const FIRST_PUBLISHED: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
/// The first IPv4 address of an interface. It follows that range, because nodes take no reserved address from there.
const FIRST_LEASED: Ipv4Addr = Ipv4Addr::new(198, 20, 0, 0);
/// The first published IPv6 address, from the range for documentation.
const FIRST_PUBLISHED_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0);

const fn number(machine: usize, index: usize) -> u32 {
    (machine * 8 + index % 8) as u32
}

/// One of the eight IPv4 addresses that a machine can publish, and the IPv6 address that goes with it.
pub fn published(machine: usize, index: usize) -> [IpAddr; 2] {
    let number = number(machine, index);
    [
        Ipv4Addr::from_bits(FIRST_PUBLISHED.to_bits() + number).into(),
        Ipv6Addr::from_bits(FIRST_PUBLISHED_V6.to_bits() + u128::from(number)).into(),
    ]
}

impl Template {
    /// A website: one application, and one handler that keeps its DNS record.
    pub fn website() -> Self {
        let app = App {
            publish: vec![published(0, 0)[0]],
            ..App::new(AppName::new("www").expect("a name"), Check::Tcp(TcpCheck::new("127.0.0.1", 80)))
        };
        let api = Target::canonical("https://dns.example.org/zones").expect("a URL");
        let handler = Handler {
            apps: vec![Pattern::new("www")],
            timeout: RUN_TIMEOUT,
            config: BTreeMap::from([("record".into(), "www.example.org".into())]),
            http: vec![Grant::for_request("PATCH".parse().expect("a method"), &api)],
            ..Handler::new(HandlerName::new("dns").expect("a name"), Source::Builtin("dns-powerdns".into()))
        };
        Self {
            cluster: ClusterName::new("simulated").expect("a name"),
            key: ClusterKey::new([7; 32]),
            profile: Profile::Lan,
            expect: 1,
            two_node: TwoNode::Undecided,
            witness: None,
            governor: GovernorRules::default(),
            turns: TurnRules::default(),
            apps: vec![app],
            priorities: Vec::new(),
            handlers: vec![handler],
            has_operator_key: false,
            seeds: 2,
            seed_name: None,
            leave_on_stop: false,
        }
    }

    /// Adds a notifier, a managed file, a deploy of the value `release`, and an operator's key to a website.
    #[must_use]
    pub fn with_all_handlers(mut self) -> Self {
        let like_dns = self.handlers[0].clone();
        let stock = |name: &str, source: &str, run_on| Handler {
            name: name.parse().expect("a name"),
            source: Source::Builtin(source.into()),
            run_on,
            apps: Vec::new(),
            config: Default::default(),
            ..like_dns.clone().without_grants()
        };
        self.handlers.extend([
            stock("chat", "notify", RunOn::One),
            Handler { files: vec!["backends".parse().expect("a name")], ..stock("backends", "template", RunOn::Every) },
            Handler {
                actions: vec!["deploy".parse().expect("a name")],
                values: vec!["release".parse().expect("a name")],
                ..stock("deploy", "on-change", RunOn::Every)
            },
        ]);
        // Nodes compare the versions of this one.
        self.handlers[0].source = Source::File("dns.wasm".into());
        Self { has_operator_key: true, ..self }
    }

    /// Adds the handler `hook`, which posts these events to a receiver.
    #[must_use]
    pub fn with_hook(mut self, on: &[EventKind]) -> Self {
        self.handlers.push(Handler {
            name: "hook".parse().expect("a name"),
            source: Source::File("hook.js".into()),
            on: on.to_vec(),
            apps: Vec::new(),
            config: BTreeMap::new(),
            publishes: Some(false),
            ..Self::website().handlers.remove(0)
        });
        self
    }

    /// Adds the handler `refuse`, as `init --refuse-connections` does.
    #[must_use]
    pub fn with_refusal(mut self) -> Self {
        let mut handler = Handler {
            name: "refuse".parse().expect("a name"),
            source: Source::Builtin("refuse".into()),
            run_on: RunOn::Every,
            apps: Vec::new(),
            reconcile_every: Duration::from_secs(86_400),
            config: BTreeMap::from([("reads".into(), "instances".into())]),
            ..Self::website().handlers.remove(0).without_grants()
        };
        handler.actions = vec!["refuse".parse().expect("a name")];

        self.handlers.push(handler);
        self
    }

    pub(crate) fn refuses_connections(&self) -> bool {
        self.handlers.iter().any(|handler| Role::of(handler) == Role::Refusal)
    }

    /// Machines without applications and handlers: membership only.
    pub fn membership() -> Self {
        Self { apps: Vec::new(), handlers: Vec::new(), ..Self::website() }
    }

    /// A template from a config, as far as it matters here.
    pub fn of(config: &Config) -> Self {
        Self {
            cluster: config.cluster.name.clone(),
            profile: config.cluster.profile,
            expect: config.cluster.expect,
            two_node: config.cluster.two_node,
            witness: config.cluster.witness.clone(),
            governor: config.governor,
            turns: config.turn_rules(),
            apps: config.apps.clone(),
            handlers: config.handlers.clone(),
            ..Self::website()
        }
    }

    /// Whether one of two servers may act alone.
    pub(crate) fn trusts_survivor(&self) -> bool {
        self.two_node == TwoNode::TrustSurvivor || self.witness.is_some()
    }

    pub(crate) fn app(&self, name: &AppName) -> Option<&App> {
        self.apps.iter().find(|app| app.name == *name)
    }

    /// The priority of an application on a machine.
    pub fn priority(&self, app: &App, machine: usize) -> u8 {
        self.priorities.get(machine).copied().unwrap_or(app.selection.priority)
    }

    pub(crate) fn apps_of(&self, machine: usize) -> Vec<App> {
        let own = |app: &App| {
            let own = |(index, address): (usize, &IpAddr)| published(machine, index)[usize::from(address.is_ipv6())];
            let publish = app.publish.iter().enumerate().map(own).collect();
            let selection = Selection { priority: self.priority(app, machine), ..app.selection.clone() };
            App { publish, selection, ..app.clone() }
        };
        self.apps.iter().map(own).collect()
    }

    /// The applications with observers, as a machine has them that only observes.
    pub(crate) fn observed(&self) -> Vec<App> {
        let observed = |app: &App| {
            let check = Check::Http(app.observe.clone()?.check);
            Some(App { publish: Vec::new(), publish_from: Vec::new(), check, ..app.clone() })
        };
        self.apps.iter().filter_map(observed).collect()
    }

    /// The interfaces that the applications publish, after this many changes of their addresses.
    pub(crate) fn interfaces_of(&self, machine: usize, renumberings: u8) -> Vec<InterfaceAddress> {
        let sources = self.apps.iter().flat_map(|app| &app.publish_from);
        let names: BTreeSet<_> = sources.filter_map(|source| source.interface.as_ref()).collect();
        let addresses = names.into_iter().flat_map(|interface| {
            let own = |address| InterfaceAddress { interface: interface.clone(), address, lifetime: Lifetime::Leased };
            let [_, ipv6] = published(machine, renumberings.into());
            let ipv4 = Ipv4Addr::from_bits(FIRST_LEASED.to_bits() + number(machine, renumberings.into()));
            [ipv4.into(), ipv6].map(own)
        });
        addresses.collect()
    }

    pub(crate) fn seeds(&self) -> Vec<Seed> {
        if let Some(name) = &self.seed_name {
            return vec![Seed::Name(name.clone(), address(0, 0).port())];
        }

        (0..self.seeds).map(|machine| Seed::Address(address(machine, 0))).collect()
    }
}
