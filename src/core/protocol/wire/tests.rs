#![allow(clippy::unwrap_used, reason = "a test's own values")]

use data_encoding::HEXLOWER;

use super::*;
use crate::config::{MAX_APPS, MAX_HANDLERS, Mode, Selection};
use crate::protocol::config_digests::{ConfigDigests, SectionDigests};
use crate::protocol::drill::{BlindCheck, DrillNews};
use crate::protocol::identity::Identity;
use crate::protocol::job::{JobChoice, JobRelay};
use crate::protocol::keys::{ClusterKey, Fingerprints, Keyring};
use crate::protocol::message::{Digest, DigestLine, Entry, Message, Part, Rest, Standing};
use crate::protocol::name_state::NameState;
use crate::protocol::node_state::tests::node_state;
use crate::protocol::node_state::{
    AppState, HandlerTag, LocalHealth, MAX_BROADCAST, MAX_HOLDING, MAX_NODE_STATE, NodeState, RESERVED_FAILING,
    RESERVED_SEES_DOWN, ROOM_FOR_APPS, Release,
};
use crate::protocol::reasons::Reasons;
use crate::protocol::receipt::Members;
use crate::protocol::reports::{
    HandlerInfo, MAX_HANDLER_INFOS, MAX_OPEN_INCIDENTS, MAX_REASON, MAX_UNUSABLE, Notified, Reported, RunFailure,
    RunReport, StateOfNames,
};
use crate::protocol::turn::{MAX_ABSENT, MAX_TURNS, OpenTurn, Turn, TurnResponse};
use crate::protocol::vote::{
    Agreed, Ballot, LATEST, LeaderUpdate, MAX_AGREED, MAX_OUT, MAX_VOTERS, Out, Phase, State, VoteRequest,
    VoteResponse, Voters,
};
use crate::types::dns_report::DnsReport;
use crate::types::snapshot::Departure;
use crate::types::status::{TurnPhase, TurnWork};

/// One message of each kind, in the order of the format.
fn one_of_each() -> Vec<Message> {
    let name = |text: &str| NodeName::new(text).unwrap();
    let address = "203.0.113.5:7946".parse().unwrap();
    let identity = Identity { name: name("web1"), generation: 1_700_000_000_000, address };
    let standing = Standing { generation: 1_700_000_000_000, down: false, incarnation: 3, suspect: true };
    let line = DigestLine { node: name("web1"), standing: Some(standing), node_state: Some((1_700_000_000_000, 7)) };
    let (from, to) = (Some(name("web1")), None);
    let release = Release { major: 0, minor: 1, patch: 0 };
    let node_state = NodeState { release, ..node_state("web1", 1_700_000_000_000, 7, AppState::Up) };
    let ballot = Ballot { time: 1_700_000_000_000, node: name("web1"), boot: 1_700_000_000_000 };
    let tag = ShortDigest::new(&[7; 32]);
    let state = State {
        ballot: Some(ballot.clone()),
        step: 7,
        voters: Voters::These([name("web1"), name("web2")].into()),
        before: Some(Voters::Any(3)),
        out: vec![Out { app: tag, member: tag, since: 1_700_000_000, weight: 16 }],
        agreed: vec![Agreed { member: tag, voters: vec![tag] }],
    };
    vec![
        Message::Gossip(vec![1, 2, 3]),
        Message::Hello { nonce: 7, identity: identity.clone() },
        Message::Welcome { nonce: 7, identity: identity.clone() },
        Message::Challenge { nonce: u64::MAX },
        Message::Response { nonce: 0 },
        Message::Digest(Digest { from, to, reply: true, joined: false, lines: vec![line] }),
        Message::Entries(vec![Entry {
            member: Some((identity.clone(), standing)),
            node_state: Some(Report::from(&node_state)),
        }]),
        Message::Suspected { identity, incarnation: 3 },
        Message::Summary(vec![Part { to: Some(name("web1")), hash: 1 }, Part { to: None, hash: u64::MAX }]),
        Message::Differing(vec![(None, Some(name("web1"))), (Some(name("web2")), None)]),
        Message::Receipts {
            told: vec![crate::protocol::receipt::tests::receipt("web1", 1_700_000_000_000)],
            rest: Some(Rest { known: 1, unseen: vec![(name("web2"), address)] }),
        },
        Message::Claims(vec![(AppName::new("www").unwrap(), "203.0.113.5".parse().unwrap())]),
        Message::Unreached { address },
        Message::Outdated { latest: 1_700_000_000_000, scatter: 7 },
        Message::NameContested { nonce: Some(7), holder: address, claimant: "192.0.2.9:7946".parse().unwrap() },
        Message::Namesake { majority_for: 86_400_000, address },
        Message::VoteRequest(VoteRequest {
            ballot: ballot.clone(),
            sent: Duration::from_secs(9),
            lease: Duration::from_millis(3500),
            leads: true,
            owed_for: Duration::from_millis(900),
            phase: Phase::Lease(7, Some(state.clone())),
        }),
        Message::VoteResponse(VoteResponse {
            ballot: ballot.clone(),
            sent: Duration::from_secs(9),
            granted: false,
            step: 0,
            promised: Some(ballot.clone()),
            newer: Some(state.stamp()),
            state: None,
            silent: vec![ShortDigest::new(&[7; 32])],
        }),
        Message::Follow { known: (None, 0), sent: Duration::from_secs(9) },
        Message::LeaderUpdate(LeaderUpdate {
            sent: Duration::from_secs(9),
            leads_for: Duration::from_millis(2400),
            owed_for: Duration::ZERO,
            stamp: state.stamp(),
            is_accepted: true,
            state: Some(state),
        }),
        Message::RunReport(Box::new(RunReport {
            handler: tag,
            app: AppName::new("www").unwrap(),
            epoch: 7,
            dns: DnsReport {
                names: vec![("a".into(), 0)],
                ttl: Some(Duration::from_millis(9)),
                ..DnsReport::default()
            },
            failure: Some(RunFailure {
                age: Duration::from_millis(8),
                is_delay: true,
                reason: "b".into(),
                is_unreached: false,
                is_permanent: false,
            }),
            unusable: Vec::new(),
            states: Vec::new(),
            component: None,
            late_for: None,
            cached_for: None,
        })),
        Message::DescribeHandlers(vec![tag]),
        Message::Handlers(vec![HandlerInfo {
            name: HandlerName::new("a").unwrap(),
            is_notifier: true,
            section: None,
            publishes: None,
        }]),
        Message::Notified(Notified {
            handler: tag,
            epoch: 7,
            open: vec![(tag, Reported { is_in_dns: true, ..Reported::default() })],
        }),
    ]
}

#[test]
fn largest_reports_fit_into_a_datagram() {
    let (longest, handler) = ("x".repeat(63), ShortDigest::new(&[7; 32]));
    let found = DnsReport {
        foreign: vec![[1; 16].into(); 99],
        names: vec![("x".repeat(50), 2); 99],
        disabled: vec![[1; 16].into(); 99],
        ttl: Some(Duration::MAX),
        warning: Some("x".repeat(999)),
        proxied: vec!["x".repeat(50)],
        foreign_record: Some(("x".repeat(50), "X".repeat(10))),
    };
    let (app, dns) = (AppName::new(&longest).unwrap(), found.validated());
    let failure = Some(RunFailure {
        age: Duration::MAX,
        is_delay: false,
        reason: "x".repeat(MAX_REASON),
        is_unreached: true,
        is_permanent: true,
    });
    let names = DnsReport { names: dns.names.clone(), warning: dns.warning.clone(), ..DnsReport::default() };
    let success = RunReport {
        handler,
        app,
        epoch: u64::MAX,
        dns,
        failure: None,
        unusable: vec![handler; MAX_UNUSABLE],
        states: Vec::new(),
        component: Some(handler),
        late_for: None,
        cached_for: None,
    };
    let state = |epoch| NameState { epoch, published: Some(Members::These(vec![handler; 32])), ..NameState::UNKNOWN };
    let states = StateOfNames::group((0..8).map(state));
    let sender = NodeName::new(&longest).unwrap();
    let info = HandlerInfo {
        name: HandlerName::new(&longest).unwrap(),
        is_notifier: true,
        section: None,
        publishes: Some(true),
    };
    let open = vec![(handler, Reported::default()); MAX_OPEN_INCIDENTS];
    let overhead = crate::protocol::envelope::overhead(&sender);
    for message in [
        Message::RunReport(Box::new(RunReport { dns: names, failure, states, ..success.clone() }.fit(&sender))),
        Message::RunReport(Box::new(success.fit(&sender))),
        Message::Handlers(vec![info; MAX_HANDLER_INFOS]),
        Message::Notified(Notified { handler, epoch: u64::MAX, open }),
    ] {
        assert!(message.encode().len() + overhead <= crate::protocol::envelope::MAX_DATAGRAM, "{message:?}");
    }
}

#[test]
fn new_fields_of_a_run_report_follow_the_released_bytes() {
    let released = one_of_each().into_iter().find(|it| matches!(it, Message::RunReport(_))).unwrap();
    let Message::RunReport(mut report) = released.clone() else { unreachable!() };
    report.unusable = vec![report.handler];
    report.states = StateOfNames::group([NameState::UNWRITTEN].into_iter());
    report.component = Some(report.handler);
    report.cached_for = Some(Duration::from_secs(3600));
    let grown = Message::RunReport(report);
    assert!(grown.encode().starts_with(&released.encode()));
    assert_eq!(Message::decode(&grown.encode()), Some(grown));
}

#[test]
fn a_later_version_still_reads_these() {
    let messages = one_of_each();
    assert!(messages.iter().all(|message| Message::decode(&message.encode()).as_ref() == Some(message)));

    let golden = include_str!("../golden/messages-6.hex").lines().map(|line| HEXLOWER.decode(line.as_bytes()).unwrap());
    let (retired, current): (Vec<_>, Vec<_>) = golden.partition(|bytes| Message::is_retired(bytes));
    // If this changes, the envelope's version byte must.
    assert_eq!(Vec::from_iter(messages.iter().map(Message::encode)), current);
    assert_eq!(Vec::from_iter(retired.iter().map(|bytes| Message::decode(bytes))), [None, None]);
}

#[test]
fn the_largest_decisions_fit_into_a_message() {
    let voter = |number: usize| NodeName::new(&format!("{number:x>63}")).unwrap();
    let ballot = Ballot { time: LATEST, node: voter(1), boot: u64::MAX };
    let tag = ShortDigest::new(&[7; 32]);
    let state = State {
        ballot: Some(ballot.clone()),
        step: u64::MAX,
        voters: Voters::These((0..MAX_VOTERS).map(voter).collect()),
        before: Some(Voters::These((100..100 + MAX_VOTERS).map(voter).collect())),
        out: vec![Out { app: tag, member: tag, since: 4_000_000_000, weight: u8::MAX }; MAX_OUT],
        agreed: vec![Agreed { member: tag, voters: vec![tag; MAX_VOTERS] }; MAX_AGREED],
    };
    // A message has some more fields, and is sealed.
    assert!(size(&state) + 400 < crate::protocol::envelope::MAX_FRAME, "{}", size(&state));
}

#[test]
fn a_message_that_is_cut_off_is_refused_and_bytes_of_a_later_release_are_skipped() {
    let identity = Identity {
        name: NodeName::new("web1").unwrap(),
        generation: 9,
        address: "[2001:db8::1]:7946".parse().unwrap(),
    };
    let message = Message::Hello { nonce: 7, identity };
    let mut bytes = message.encode();
    for length in 0..bytes.len() {
        assert_eq!(Message::decode(&bytes[..length]), None, "cut to {length}");
    }
    bytes.extend(b"a later field");
    assert_eq!(Message::decode(&bytes), Some(message));
    assert!(!Message::is_later(&bytes) && Message::is_later(&[50]) && !Message::is_later(&[]));
}

#[test]
fn there_is_always_a_higher_ballot() {
    let ballot = |time| bytes(&Ballot { time, node: NodeName::new("web1").unwrap(), boot: 1 });
    let read = |time| Ballot::read(&mut &ballot(time)[..]).map(|ballot| ballot.time);
    assert_eq!((read(LATEST), read(LATEST + 1), read(u64::MAX)), (Some(LATEST), None, None));
}

#[test]
fn a_wrong_length_allocates_nothing() {
    const HUGE: [u8; 9] = [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10];
    // Of bytes, and of items that could each be empty.
    for kind in [0, 10] {
        assert_eq!(Message::decode(&[&[kind][..], &HUGE].concat()), None);
    }
}

/// The state of a node with `apps` applications and a few handlers.
fn large(apps: usize) -> NodeState {
    let mut large = node_state("web1", 1, 7, AppState::Up);
    large.apps = vec![large.apps[0].clone(); apps];
    let tag = ShortDigest::new(&[1; 32]);
    large.handlers = vec![HandlerTag { name: tag, config: tag, component: Some(tag) }; 5];
    large
}

#[test]
fn what_a_later_release_says_is_passed_on() {
    let mut said = large(2);
    (said.later, said.apps[1].later) = (Later::new(b"of the node"), Later::new(b"of an application"));
    let mut bytes = bytes(&Report::from(&said));
    let heard = Report::read(&mut &bytes[..]).and_then(|report| report.complete(None));
    assert_eq!(heard.as_ref(), Some(&said));
    // The length in front shows where it ends.
    bytes.push(0);
    assert_eq!(Report::read(&mut &bytes[..]), Some(Report::from(&said)));
}

#[test]
fn a_large_state_travels_without_what_its_receiver_has() {
    let before = large(MAX_APPS);
    let mut now = NodeState { sequence: 8, ..before.clone() };
    now.apps[3].state = AppState::Down;
    let report = Report::from(&now);
    assert!(size(&report) > MAX_BROADCAST && report.clone().within(MAX_NODE_STATE) == report);
    let short = report.within(MAX_BROADCAST);
    assert!(size(&short) <= MAX_BROADCAST);
    assert_eq!(short.clone().complete(Some(&before)), Some(now));
    assert_eq!(short.clone().complete(None), None);
    assert_eq!(short.complete(Some(&large(MAX_APPS - 1))), None, "it had another list");
}

#[test]
fn the_largest_config_fits() {
    let longest = "x".repeat(crate::types::name::MAX_LEN);
    let mut largest = NodeState { sequence: 1 << 28, leaving: Some(1 << 48), boot: 1 << 48, ..large(MAX_APPS) };
    largest.node = NodeName::new(&longest).unwrap();
    largest.keys = Some(two_keys());
    largest.splits = u8::MAX;
    (largest.has_files, largest.local_health, largest.turn) = (true, LocalHealth::Failing, Some(largest_turn()));
    (largest.departure, largest.is_transient) = (Some(Departure::Forgotten), true);
    let tag = ShortDigest::new(&[1; 32]);
    largest.handlers = vec![largest.handlers[0]; MAX_HANDLERS];
    (largest.failing, largest.holding, largest.sees_down) =
        (vec![tag; RESERVED_FAILING], vec![tag; MAX_HOLDING], vec![tag; RESERVED_SEES_DOWN]);
    let mut taken = 0;
    for app in &mut largest.apps {
        app.name = AppName::new(&longest).unwrap();
        (app.port, app.changed) = (u16::MAX, (1 << 28) - 1);
        app.publish = vec!["2001:db8::1".parse().unwrap(); 8];
        taken += app.size();
    }
    assert!(taken <= ROOM_FOR_APPS, "{taken}");
    let report = Report::from(&largest);
    let (whole, short) = (size(&report), size(&report.within(MAX_BROADCAST)));
    assert!(whole <= MAX_NODE_STATE && short < MAX_BROADCAST, "{whole}, {short}");

    // A drill has failed for each application.
    let blind_check = Some(BlindCheck { check: tag, time: crate::types::time::Wall(1 << 41) });
    largest.drills = vec![DrillNews { app: tag, has_failure: true, blind_check }; MAX_APPS];
    let fitted = largest.clone().fitted();
    assert!(!fitted.drills.is_empty() && size(&Report::from(&fitted).within(MAX_BROADCAST - 1)) < MAX_BROADCAST);

    // Each handler fails and has a rejected version, and ten servers are unreachable.
    (largest.failing, largest.sees_down) = (vec![tag; 2 * MAX_HANDLERS], vec![tag; 10 * MAX_APPS]);
    let fitted = largest.fitted();
    assert_eq!(fitted.failing.len(), 2 * MAX_HANDLERS);
    assert!(fitted.has_overflow() && fitted.sees_down.len() > RESERVED_SEES_DOWN, "{:?}", fitted.sees_down);
    let report = Report::from(&fitted);
    assert!(size(&report) <= MAX_NODE_STATE && size(&report.within(MAX_BROADCAST - 1)) < MAX_BROADCAST);
}

/// The digests of a config with this many sections and secrets.
fn config_digests(sections: usize, secrets: usize) -> Option<Box<ConfigDigests>> {
    let digest = |number: usize| ShortDigest::of_held(&number.to_string());
    let section = SectionDigests { shared: Some(digest(0)), declared: Some(digest(1)) };
    Some(Box::new(ConfigDigests {
        sections: (0..sections).map(|number| (digest(number), section)).collect(),
        secrets: (0..secrets).map(|number| (digest(number), digest(0))).collect(),
        behind: [digest(2)].into(),
        needs_reload: true,
        is_cut: false,
    }))
}

#[test]
fn digests_of_a_config_take_no_room_from_a_full_datagram() {
    let mut full = NodeState { sees_down: vec![ShortDigest::new(&[1; 32]); 200], ..large(MAX_APPS) }.fitted();
    // The mark goes, which also leaves room for the digest of the list, whose length varies by a byte.
    full.sees_down.pop();
    let compared = NodeState { config: config_digests(150, 64), ..full };

    assert!(compared.clone().fitted() == compared && !compared.has_overflow());
    let bytes = bytes(&Report::from(&compared));
    assert_eq!(Report::read(&mut &bytes[..]).unwrap().complete(None), Some(compared));
}

#[test]
fn digests_of_a_config_give_way_with_a_mark() {
    let observer = NodeState { sees_down: vec![ShortDigest::new(&[1; 32]); 100], ..large(0) };
    let small = NodeState { config: config_digests(0, 4), ..observer.clone() };
    let bytes = bytes(&Report::from(&small.clone().fitted()));
    assert_eq!(Report::read(&mut &bytes[..]).unwrap().complete(None), Some(small));

    for (state, config) in [(observer, config_digests(0, 64)), (large(MAX_APPS), config_digests(1200, 0))] {
        let fitted = NodeState { config, ..state.clone() }.fitted();
        let mark = ConfigDigests { needs_reload: true, is_cut: true, ..ConfigDigests::default() };
        assert!(fitted.has_overflow());
        assert_eq!(fitted, NodeState { config: Some(mark.into()), ..state });
    }
}

#[test]
fn optional_fields_follow_the_released_bytes() {
    let plain = node_state("web1", 1, 7, AppState::Down);
    let reasons =
        Reasons::new([(ShortDigest::of_sight(&plain.apps[0].name, &plain.node), "status 502")].into_iter(), &[]);
    let said = NodeState { reasons, ..plain.clone() };
    let (released, bytes) = (bytes(&Report::from(&plain)), bytes(&Report::from(&said)));
    // The first byte is the length.
    assert!(bytes[1..].starts_with(&released[1..]) && bytes.len() > released.len());
    assert_eq!(Report::read(&mut &bytes[..]).unwrap().complete(None), Some(said));
}

#[test]
fn observed_applications_follow_the_released_bytes_and_fit_beside_tags() {
    let plain = NodeState::nothing("x".repeat(63).parse().unwrap(), 1 << 48);
    let mut said = NodeState { observes: vec![ShortDigest::new(&[1; 32])], ..plain.clone() };
    let (released, sent) = (bytes(&Report::from(&plain)), bytes(&Report::from(&said)));
    assert!(sent[1..].starts_with(&released[1..]) && sent.ends_with(&[0, 1, 1, 1, 1, 1]), "{sent:?}");
    assert_eq!(Report::read(&mut &sent[..]).unwrap().complete(None).as_ref(), Some(&said));

    said.observes = vec![said.observes[0]; MAX_APPS];
    let rest = crate::types::tag::MAX_TAG_BYTES - MAX_APPS * size_of::<ShortDigest>();
    said.tags = [("k".parse().unwrap(), Text::new(&"x".repeat(rest - 1)).unwrap())].into();
    assert!(size(&Report::from(&said)) < MAX_BROADCAST);
}

#[test]
fn departure_follows_the_released_bytes() {
    let plain = NodeState { leaving: Some(1), keeps_vote: true, ..node_state("web1", 1, 7, AppState::Up) };
    for departure in Departure::ALL {
        let said =
            NodeState { departure: Some(departure), is_transient: departure == Departure::Forgotten, ..plain.clone() };
        let (released, bytes) = (bytes(&Report::from(&plain)), bytes(&Report::from(&said)));
        assert!(bytes[1..].starts_with(&released[1..]));
        assert_eq!(Report::read(&mut &bytes[..]).unwrap().complete(None), Some(said));
    }
}

#[test]
fn primary_mode_travels_as_the_single_mode_and_a_flag() {
    let with = |mode| {
        let mut state = node_state("web1", 1, 7, AppState::Down);
        state.apps[0].selection = Some(Box::new(Selection { mode, ..Selection::default() }));
        state
    };
    let sent = bytes(&Report::from(&with(Mode::Primary)));
    assert_eq!(Report::read(&mut &sent[..]).unwrap().complete(None), Some(with(Mode::Primary)));
    // The selection has the bytes of the single mode. After it come an empty `maintenance` and `certificate`, and the flag.
    let single = bytes(&Report::from(&with(Mode::Single)));
    let selection = bytes(&with(Mode::Single).apps[0].selection);
    assert!(sent.windows(selection.len() + 3).any(|it| it == [&selection[..], &[0, 0, 1]].concat()), "{sent:?}");
    assert_eq!(selection[..4], [1, 1, 1, 1], "present, priority, min_up and mode, as released");
    assert_eq!(sent.len() - single.len(), with(Mode::Primary).apps[0].size() - with(Mode::Single).apps[0].size());
}

#[test]
fn certificate_follows_the_released_fields_of_an_application() {
    use crate::types::certificate::Certificate;

    let expiring = Certificate::Expiring { host: "www.example.org".into(), until: crate::types::time::Wall(1 << 40) };
    for certificate in [Certificate::Unchecked, expiring] {
        let mut said = node_state("web1", 1, 7, AppState::Up);
        // No observers, and four empty optional fields. Older releases pass on whatever follows them.
        let tail = [bytes(&said.apps[0].publish), vec![0; 5], bytes(&certificate)];
        said.apps[0].certificate = certificate.clone();
        let (sent, tail) = (bytes(&Report::from(&said)), tail.concat());
        assert!(sent.windows(tail.len()).any(|window| window == tail), "{sent:?}");
        assert_eq!(Report::read(&mut &sent[..]).unwrap().complete(None), Some(said));
    }
}

fn largest_turn() -> Turn {
    let job = ShortDigest::new(&[255; 32]);
    Turn { work: TurnWork::Reboot, job, phase: TurnPhase::Failed, ticket: u16::MAX, has_failed: true }
}

#[test]
fn files_local_health_and_turn_follow_the_released_bytes() {
    let plain = NodeState { keys: Some(two_keys()), keeps_vote: true, ..node_state("web1", 1, 7, AppState::Up) };
    let with_files = NodeState { has_files: true, ..plain.clone() };
    let with_fault = NodeState { local_health: LocalHealth::Failing, ..with_files.clone() };
    let with_all = NodeState { turn: Some(largest_turn()), ..with_fault.clone() };
    let with_turn = NodeState { turn: Some(largest_turn()), ..plain.clone() };
    for said in [with_files, with_fault, with_turn, with_all] {
        let (released, bytes) = (bytes(&Report::from(&plain)), bytes(&Report::from(&said)));
        assert!(bytes[1..].starts_with(&released[1..]) && bytes.len() > released.len());
        assert_eq!(Report::read(&mut &bytes[..]).unwrap().complete(None), Some(said));
    }
}

#[test]
fn the_largest_messages_about_turns_fit_into_a_datagram() {
    let (name, job) = (NodeName::new(&"x".repeat(63)).unwrap(), largest_turn().job);
    let turn =
        OpenTurn { version: (u64::MAX, u64::MAX), work: TurnWork::Reboot, job, has_failed: true, is_reported: true };
    let response =
        TurnResponse { round: u64::MAX, is_granted: true, open: vec![job; MAX_TURNS + 1], is_recorded: true };
    let room = crate::protocol::envelope::MAX_DATAGRAM - crate::protocol::envelope::overhead(&name);
    for message in [Message::TurnResponse(response), Message::AbsentTurns(vec![(name, turn); MAX_ABSENT])] {
        assert!(size(&message) <= room, "{}", size(&message));
    }
}

#[test]
fn messages_about_jobs_keep_their_bytes() {
    let response = |choice| Message::JobResponse { id: 7, choice };
    let relay = |choice| {
        Message::JobRelay(JobRelay { id: 7, app: "www".parse().unwrap(), asker: "web1".parse().unwrap(), choice })
    };
    for (message, expected) in [
        (Message::JobRequest { id: 7, app: "www".parse().unwrap() }, &b"\x2b\x07\x03www"[..]),
        (response(JobChoice::Node("web1".parse().unwrap())), b"\x2c\x07\x00\x04web1"),
        (response(JobChoice::Changing), b"\x2c\x07\x01"),
        (response(JobChoice::NoCandidate), b"\x2c\x07\x02"),
        (relay(None), b"\x2e\x07\x03www\x04web1\x00"),
        (relay(Some(JobChoice::Changing)), b"\x2e\x07\x03www\x04web1\x01\x01"),
    ] {
        assert_eq!((message.encode(), Message::decode(expected)), (expected.to_vec(), Some(message)));
    }
}

#[test]
fn feed_keeps_its_bytes_and_is_cut_to_its_room() {
    use crate::protocol::feed::{Belief, Body, Feed, FeedMessage, MAX_FEED, Owed, Stamp, Term, Told};
    use crate::types::event::{Event, EventKind};
    use crate::types::time::Wall;
    let digest = ShortDigest::new(&[9; 32]);
    let term = Term { time: 5, node: digest };
    let event = Event::new("x".into(), EventKind::MemberDown, None, Some("a".parse().unwrap()), Wall(7));
    let delivered = vec![Told { subject: digest, belief: Belief::Up, up_id: 3, ..Told::default() }];
    let owed = vec![Owed::new(&event, 2).unwrap()];
    let feed = Feed { scope: digest, stamp: Stamp { term, step: 6 }, delivered, owed, ..Feed::default() };
    let message = Message::Feed(Box::new(FeedMessage { scope: digest, term, body: Body::Update(feed.copy(100)) }));
    let expected =
        b"\x31\x38\x09\x09\x09\x09\x05\x09\x09\x09\x09\x02\x05\x09\x09\x09\x09\x06\x01\x01\x25\x09\x09\x09\x09\x00\
        \x05\x09\x09\x09\x09\x06\x01\x09\x09\x09\x09\x01\x00\x00\x03\x00\x01\x0b\x01x\x01\x00\x01a\x07\x00\x00\x02\x07\x00\x00\x00";
    assert_eq!(Message::decode(&message.encode()).as_ref(), Some(&message));
    assert_eq!(message.encode(), expected);
    let long = Feed { owed: vec![feed.owed[0].clone(); 5000], ..feed };
    for room in [45, 1000, MAX_FEED] {
        let cut = long.copy(room).feed.unwrap();
        assert!((room - 17..=room).contains(&size(&cut)), "{room}");
    }
    assert_eq!(long.copy(30).feed, None);
}

#[test]
fn proof_of_a_write_keeps_its_bytes() {
    let message = Message::WrittenWith { handler: ShortDigest::new(&[9; 32]), token: 7 };
    assert_eq!(message.encode(), b"\x30\x09\x09\x09\x09\x07");
    assert_eq!(Message::decode(&message.encode()), Some(message));
}

fn two_keys() -> Fingerprints {
    Keyring::pair(ClusterKey::new([1; 32]), ClusterKey::new([2; 32])).unwrap().fingerprints()
}

#[test]
fn fingerprints_follow_the_released_bytes() {
    let plain = node_state("web1", 1, 7, AppState::Up);
    for keys in [two_keys(), Fingerprints { secondary: None, ..two_keys() }] {
        let said = NodeState { keys: Some(keys), ..plain.clone() };
        let (released, bytes) = (bytes(&Report::from(&plain)), bytes(&Report::from(&said)));
        assert!(bytes[1..].starts_with(&released[1..]));
        assert_eq!(Report::read(&mut &bytes[..]).unwrap().complete(None), Some(said));
    }
}

#[test]
fn the_most_tags_fit_into_a_datagram_with_or_without_applications() {
    use crate::types::tag::{MAX_TAG_BYTES, MAX_TAGS};
    let text = Text::new(&"x".repeat(MAX_TAG_BYTES / MAX_TAGS - 2)).unwrap();
    for apps in [0, 1, MAX_APPS] {
        let mut state = NodeState { node: NodeName::new(&"x".repeat(63)).unwrap(), ..large(apps) };
        state.tags = (10..10 + MAX_TAGS).map(|key| (key.to_string().parse().unwrap(), text.clone())).collect();
        for app in &mut state.apps {
            (app.changed, app.tags) = (1 << 27, [("weight".parse().unwrap(), "5".parse().unwrap())].into());
        }
        let travel = |report: Report| Report::read(&mut &bytes(&report)[..]).unwrap();
        assert_eq!(travel(Report::from(&state)).complete(None).as_ref(), Some(&state));
        let short = travel(Report::from(&state).within(MAX_BROADCAST - 1));
        assert!(size(&short) < MAX_BROADCAST, "{apps}: {}", size(&short));
        assert_eq!(short.complete(Some(&state)), Some(state));
    }
}
