//! How the nodes of the simulated network start: names, addresses, settings and handlers.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rand::RngExt;

use super::{EPOCH_MS, Net, Slot};
use crate::config::{
    App, Check, CheckMethod, GovernorRules, Handler, HttpCheck, Observe, Pattern, Profile, RunOn, Seed, Source,
    TcpCheck,
};
use crate::dispatcher::versions::Takeover;
use crate::node::{Input, Node, Reconfiguration, Settings};
use crate::protocol::envelope::ClusterKey;
use crate::types::digest::Digest;
use crate::types::event::EventKind;
use crate::types::name::{AppName, ClusterName, HandlerName, NodeName};
use crate::types::tag::Tags;

/// The handler with this name is a notifier. Its runs end as [`Net::chat_end`] says.
pub(crate) const CHAT: &str = "chat";

pub(crate) fn address(slot: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, slot as u8 + 1], 7946))
}

/// What the node at `address` publishes, and the IPv6 address that it may publish too.
pub(crate) fn published(address: SocketAddr) -> [IpAddr; 2] {
    let IpAddr::V4(ip) = address.ip() else { unreachable!("all are of one kind") };
    let number = ip.octets()[3];
    [IpAddr::from([192, 0, 2, number]), IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, u16::from(number)])]
}

fn observe(observers: u8) -> Observe {
    let check = HttpCheck {
        url: "http://www.example.org/".parse().unwrap(),
        method: CheckMethod::Get,
        headers: Vec::new(),
        expect_status: vec![(200, 399)],
        expect_body: None,
        stream: false,
        tls: None,
        options: Box::default(),
    };
    Observe { observers, check }
}

pub(crate) fn node_name(slot: usize) -> NodeName {
    NodeName::new(&format!("web{}", slot + 1)).unwrap()
}

pub(crate) fn names(slots: impl IntoIterator<Item = usize>) -> Vec<String> {
    slots.into_iter().map(|slot| node_name(slot).to_string()).collect()
}

pub(crate) fn www() -> AppName {
    AppName::new("www").unwrap()
}

impl Net {
    pub(crate) fn settings(&mut self, slot: usize) -> Settings {
        let text = |text: &str| text.to_owned();
        Settings {
            name: node_name(slot),
            cluster: ClusterName::new("test").unwrap(),
            keys: ClusterKey::new([7; 32]).into(),
            boot: EPOCH_MS + self.ms(),
            advertise: address(slot),
            advertise_from: None,
            seeds: vec![Seed::Address(address(0)), Seed::Address(address(1))],
            remembered: self.remembered.get(&slot).cloned().unwrap_or_default(),
            claimed: self.claimed.get(&slot).cloned().unwrap_or_default(),
            receipts: self.receipts.get(&slot).cloned().unwrap_or_default(),
            notified: self.notified.get(&slot).cloned().unwrap_or_default(),
            profile: Profile::Lan,
            expect: 1,
            two_node: self.two_node,
            witness: self.has_witness.then(|| TcpCheck { host: "192.0.2.254".into(), port: 443 }),
            governor: GovernorRules::default(),
            tags: BTreeMap::new(),
            apps: vec![App {
                name: www(),
                publish: vec![SocketAddr::from(([192, 0, 2, slot as u8 + 1], 80)).ip()],
                publish_from: Vec::new(),
                check: Check::Tcp(TcpCheck { host: "127.0.0.1".into(), port: 80 }),
                interval: Duration::from_secs(5),
                timeout: Duration::from_secs(2),
                retry_interval: None,
                rise: 2,
                fall: 3,
                observe: (self.observers > 0).then(|| observe(self.observers)),
                port: None,
                tags: Tags::new(),
                selection: Default::default(),
            }],
            maintained: self.maintained.get(&slot).cloned().unwrap_or_default().into_iter().collect(),
            held: self.held.get(&slot).cloned().unwrap_or_default().into_iter().collect(),
            maintained_by_clock: self.is_new_boot,
            held_by_clock: self.is_new_boot,
            handlers: vec![Handler {
                name: HandlerName::new("dns").unwrap(),
                source: Source::Builtin(text("ok")),
                on: EventKind::ALL.to_vec(),
                apps: vec![Pattern::new("www")],
                run_on: RunOn::One,
                watch: false,
                reconcile_every: Duration::from_secs(300),
                timeout: Duration::from_secs(10),
                config: BTreeMap::new(),
                http: Vec::new(),
                dns: Vec::new(),
                tags: Vec::new(),
                values: Vec::new(),
                files: Vec::new(),
                actions: Vec::new(),
            }],
            restart_note: None,
            values: self.values.get(&slot).cloned().unwrap_or_default(),
            letters: self.letters.get(&slot).into_iter().flat_map(BTreeMap::values).cloned().collect(),
            random: self.rng.random(),
        }
    }

    /// Starts a node, or restarts it.
    pub(crate) fn start(&mut self, slot: usize) {
        let settings = self.settings(slot);
        self.start_as(slot, settings);
    }

    /// Like [`Self::settle`], with settings that `change` has adjusted for each slot.
    pub(crate) fn settle_with(&mut self, count: usize, change: impl Fn(usize, &mut Settings)) {
        (0..count).for_each(|slot| self.start_with(slot, |settings| change(slot, settings)));
        self.run_until("all are joined and up", 30_000, |net| net.all_see_up(count));
        self.run(25_000);
        self.trace.clear();
    }

    pub(crate) fn start_with(&mut self, slot: usize, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.settings(slot);
        change(&mut settings);
        self.start_as(slot, settings);
    }

    /// The config that a node has now.
    pub(crate) fn running_config(&self, slot: usize) -> Reconfiguration {
        let Settings { tags, apps, handlers, seeds, expect, two_node, witness, governor, .. } =
            self.node(slot).known.settings.clone();
        Reconfiguration { tags, apps, handlers, seeds, expect, two_node, witness, governor }
    }

    pub(crate) fn start_as(&mut self, slot: usize, settings: Settings) {
        let address = settings.advertise;
        self.start_at(slot, address, settings);
    }

    /// Starts a node whose real address differs from the one that it advertises.
    pub(crate) fn start_at(&mut self, slot: usize, address: SocketAddr, settings: Settings) {
        let life = self.slots.get(slot).map_or(0, |slot| slot.life) + 1;
        let node = Some(Node::new(self.now(), settings).unwrap());
        let slot_state = Slot { node, life, address, app_good: true, left: false };
        if slot < self.slots.len() {
            self.slots[slot] = slot_state;
        } else {
            assert_eq!(slot, self.slots.len());
            self.slots.push(slot_state);
        }
        self.drain(slot);
        self.load_missing(slot);
    }

    pub(super) fn load_missing(&mut self, slot: usize) {
        for handler in self.node(slot).status().handlers.into_iter().filter(|handler| handler.version.is_none()) {
            self.load(slot, HandlerName::new(&handler.name).unwrap());
        }
    }

    /// Loads a node's handler, or fails to.
    pub(crate) fn load(&mut self, slot: usize, handler: HandlerName) {
        let component = Some(self.components.get(&slot).copied().unwrap_or(1)).filter(|first| *first > 0);
        let first = match component {
            Some(u8::MAX) => return,
            Some(first) => first,
            None => return self.handle(slot, Input::HandlerState { handler, state: "broken".into() }),
        };
        let version = Digest::new([first; 32]);
        let shown = self.node(slot).status().handlers;
        let is_first = shown.iter().any(|it| it.name == handler.as_str() && it.version.is_none());
        let takeover = if is_first { Takeover::Load } else { Takeover::Upgrade };
        let versions = self.versions.entry(slot).or_default();
        if versions.first() != Some(&version) {
            versions.insert(0, version);
        }
        let is_notifier = handler.as_str() == CHAT;
        self.handle(slot, Input::HandlerNotifies { handler: handler.clone(), is_notifier });
        self.handle(slot, Input::HandlerReady { handler, version, takeover });
    }
}
