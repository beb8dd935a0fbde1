//! A daemon that is none: an admin socket whose status is made by hand. It tells the verbs always the same, so that
//! what they print can be compared whole; what a real daemon answers is tested with clusters.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread::JoinHandle;

use picored_core::cluster::app_health::AppCondition;
use picored_core::governor::Gate;
use picored_core::node::Notice;
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::status::{
    AccuserStatus, AppStatus, Evidence, FailingStatus, ForeignStatus, GainStatus, HandlerStatus, HeldStatus,
    HoldStatus, LastRun, LastUpgrade, LockStatus, MemberStatus, MismatchStatus, MissingAsk, OperatorHoldStatus,
    PinStatus, ProblemStatus, Status,
};
use picored_core::types::time::Wall;
use tokio::sync::oneshot;

/// An admin socket that answers with [`status`].
pub struct Node {
    /// Its path.
    pub socket: String,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Node {
    /// Listens at `socket` until it is dropped.
    pub fn start(socket: PathBuf) -> Self {
        Self::answering(socket, status())
    }

    /// One that answers with `status` instead.
    pub fn answering(socket: PathBuf, status: Status) -> Self {
        let (stop, stopped) = oneshot::channel();
        let (ready, bound) = mpsc::channel();
        let path = socket.clone();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let server = picored::admin::Server::bind(&path).unwrap();
                let (commands, _taken) = picored::admin::Commands::channel(path.with_extension("uploads"), 0);
                ready.send(()).unwrap();
                let events = picored::telemetry::events::Events::default();
                for app in ["www", "api"] {
                    let (app, member) = (AppName::new(app).unwrap(), NodeName::new("web1").unwrap());
                    let standing = AppCondition::CheckFailed;
                    let held = Notice::Held { app, member, reason: Gate::NeverEmpty, standing };
                    events.note(&held, Wall(1_769_860_800_000));
                }
                let (reader, mut asked) = picored::telemetry::status::StatusReader::channel();
                let answer = async {
                    while let Some(reply) = asked.recv().await {
                        let _ = reply.send(status.clone());
                    }
                };
                tokio::select! {
                    () = server.serve(reader, Default::default(), events, commands) => {}
                    () = answer => {}
                    _ = stopped => {}
                }
            });
        });
        bound.recv().unwrap();
        Self { socket: socket.to_str().unwrap().to_owned(), stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.stop.take());
        self.thread.take().unwrap().join().unwrap();
    }
}

/// What it always answers.
pub fn status() -> Status {
    let member = |name: &str, state: &str, generation, apps| MemberStatus {
        name: name.into(),
        address: format!("[2001:db8::{generation}]:7946"),
        state: state.into(),
        generation,
        apps,
        ..MemberStatus::default()
    };
    let publish = vec!["203.0.113.5".parse().unwrap(), "2001:db8::5".parse().unwrap()];
    let last = LastRun {
        warning: None,
        event: "app-down".into(),
        scope: "www".into(),
        outcome: "done".into(),
        text: "published 1 address\nforged  line".into(),
        time: "2026-01-31T12:00:00.000Z".into(),
        attempt: 2,
        run_ms: 12.34,
    };
    let accuser = |name: &str, probe: &str, asked| AccuserStatus {
        name: name.into(),
        since: "2026-01-31T12:00:00.000Z".into(),
        probe: probe.into(),
        asked,
    };
    let evidence = Evidence {
        suspected_since: Some("2026-01-31T12:00:00.000Z".into()),
        accusers: vec![accuser("web1", "direct", 0), accuser("web3", "indirect", 2)],
        down_since: Some("2026-01-31T12:00:04.120Z".into()),
        suspected_ms: Some(4120),
        verdict: Some("own".into()),
    };
    Status {
        node: "web1".into(),
        cluster: "example".into(),
        state: "joined".into(),
        members: vec![
            member(
                "web1",
                "alive",
                7,
                vec![AppStatus { name: "www".into(), state: "up".into(), publish, ..AppStatus::default() }],
            ),
            MemberStatus { evidence: Some(evidence), ..member("web2", "down", 8, Vec::new()) },
        ],
        handlers: vec![HandlerStatus {
            role: Default::default(),
            name: "dns".into(),
            notifier: false,
            signed: None,
            succeeded: Default::default(),
            source: "builtin:dns-powerdns".into(),
            state: "ready".into(),
            version: Some("0123456789abcdef".repeat(4)),
            watched: true,
            pin: "unpinned".into(),
            lock: LockStatus { semver: Some("1.2\n".into()), ..LockStatus::default() },
            pinned: Some(PinStatus { reference: Some("file:/a\nb".into()), signer: Some("somebody".into()) }),
            held: Some(HeldStatus {
                version: "fedcba9876543210".repeat(4),
                says: "dns 0.9.0\nforged".into(),
                reason: "it asks for more than the one that runs".into(),
                is_older: true,
                gains: vec![GainStatus {
                    right: "event member-*".into(),
                    standing: Some("missing".into()),
                    remedy: "on = [\"member-*\"]".into(),
                }],
            }),
            upgrade: Some(LastUpgrade {
                outcome: "rolled-back".into(),
                reason: "trap: unreachable".into(),
                time: "2026-01-31T11:00:00.000Z".into(),
            }),
            run_on: "one".into(),
            mismatches: vec![MismatchStatus { node: "web2".into(), differs: "config".into(), ..Default::default() }],
            failing: vec![FailingStatus { node: "web2".into(), scope: Some("www".into()) }],
            pending: 1,
            dead: 2,
            dead_dropped: 0,
            outcomes: BTreeMap::from([("done".into(), 3), ("retry".into(), 1)]),
            missing: vec![MissingAsk {
                ask: "http PATCH {api}/zones".into(),
                remedy: "[[handler.http]]\nallow = \"http://127.0.0.1:8081\"".into(),
            }],
            last: Some(last),
        }],
        quorum: true,
        deliveries: Vec::new(),
        dead: Vec::new(),
        known_size: 3,
        witness: None,
        receipts: Vec::new(),
        problems: vec![ProblemStatus {
            kind: "seed".into(),
            since: "2026-01-31T12:00:00.000Z".into(),
            text: "the seed 192.0.2.1:7946 does not answer over UDP".into(),
            remedy: "Check it.".into(),
            ..ProblemStatus::default()
        }],
        foreign: vec![ForeignStatus {
            app: "www".into(),
            record: None,
            node: "web1".into(),
            time: "2026-01-31T12:00:00.000Z".into(),
            addresses: vec!["198.51.100.9".parse().unwrap(), "2001:db8::9".parse().unwrap()],
            record_type: None,
        }],
        operator_holds: vec![OperatorHoldStatus { name: "www".into(), node: "web1".into(), until: None }],
        holds: vec![HoldStatus { app: "www".into(), member: "web2".into(), reason: "budget".into() }],
        datagrams: BTreeMap::from([("accepted".into(), 10), ("sent".into(), 12)]),
        ..Status::default()
    }
}
