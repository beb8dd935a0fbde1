//! The peers that this node knows, and how it tells a live peer from a recorded datagram.
//!
//! A sealed datagram proves that its writer had the cluster's key, but not when it was written. Within one boot of the
//! sender, the window of [`crate::protocol::envelope`] refuses repeated datagrams. A node that has just started has
//! seen none yet. So it keeps the first datagram of each (name, boot) aside and answers with a challenge. The reply
//! proves that the sender is alive. The node then decides whether that boot may have the name, and takes in the kept
//! datagrams.
//!
//! Datagrams of an earlier boot and repeated ones are refused. They may still come from a live node that lost its
//! state, or whose machine went back to a snapshot. So the sender gets a challenge as well. If it replies, it is told
//! to start a new boot.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use crate::protocol::envelope::{BootKey, Cluster, OpenError, Window};
use crate::protocol::route::Route;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// The maximum number of confirmed contacts.
const MAX_CONTACTS: usize = 4096;
/// The maximum number of strangers that have not answered yet.
const MAX_STRANGERS: usize = 256;
/// The maximum number of strangers with one name: the nodes that claim it, and recordings of its earlier boots.
const MAX_NAMESAKES: usize = 4;
/// The maximum number of datagrams that are kept for a stranger until it has answered.
const MAX_KEPT: usize = 4;
/// The maximum number of senders of refused datagrams that are challenged at once.
const MAX_OUTDATED: usize = 64;
/// A challenge may get lost, so after this time the next datagram is answered with another.
const ASK_AGAIN: Duration = Duration::from_millis(200);
/// A stranger that has not answered within this time is dropped when room is needed.
const FORGET_STRANGER: Duration = Duration::from_secs(5);

/// One boot of one node.
pub type Boot = (NodeName, u64);

#[derive(Debug)]
struct Contact {
    boot: u64,
    key: BootKey,
    window: Window,
    /// The source of its last datagram; `None` if it only used TCP so far.
    address: Option<SocketAddr>,
    /// The address that it advertises, if it has done so.
    advertised: Option<SocketAddr>,
    /// The newest version of the protocol that it speaks.
    protocol: u8,
}

#[derive(Debug)]
struct Stranger {
    key: BootKey,
    window: Window,
    nonce: u64,
    asked: Instant,
    /// The time of its last answer.
    answered: Option<Instant>,
    kept: Vec<(Route, Vec<u8>)>,
    protocol: u8,
}

/// A challenge to the sender of a datagram that was refused as stale or as a replay.
#[derive(Debug)]
struct Question {
    /// 0 if no answer counts any more.
    nonce: u64,
    asked: Instant,
    answered: bool,
}

/// A datagram with a valid seal.
#[derive(Debug, PartialEq, Eq)]
pub enum Opened {
    /// From a contact: the node can use it.
    Confirmed(NodeName, Vec<u8>),
    /// From a stranger: the node may only use an answer to its own question.
    Stranger(Boot, Vec<u8>),
}

/// All peers that this node has met since it started.
#[derive(Debug, Default)]
pub struct Contacts {
    known: HashMap<NodeName, Contact>,
    strangers: HashMap<Boot, Stranger>,
    outdated: HashMap<Boot, Question>,
}

impl Contacts {
    /// Checks the seal of a datagram or frame of at most `at_most` bytes, and says whether its sender is known.
    pub fn open(
        &mut self,
        cluster: &Cluster,
        now: Instant,
        from: Route,
        sealed: &[u8],
        at_most: usize,
    ) -> Result<Opened, OpenError> {
        let envelope = cluster.read_within(sealed, at_most)?;
        let (name, boot, counter) = (envelope.sender.clone(), envelope.boot, envelope.counter);
        if let Some(contact) = self.known.get_mut(&name) {
            if boot < contact.boot {
                return Err(OpenError::Stale);
            }
            if boot == contact.boot {
                if !contact.window.is_new(counter) {
                    return Err(OpenError::Replay);
                }
                let payload = envelope.open_cached(&mut contact.key)?;
                if contact.window.is_newest(counter)
                    && !self.outdated.is_empty()
                    && let Some(question) = self.outdated.get_mut(&(name.clone(), boot))
                {
                    // The refused datagram was a copy: the sender's own counter is where this node expects it. The time
                    // of the question still counts, because the network may copy every datagram.
                    (question.nonce, question.answered) = (0, false);
                }
                contact.window.mark(counter);
                if let Route::Datagram(address) = from {
                    contact.address = Some(address);
                }
                return Ok(Opened::Confirmed(name, payload));
            }
        }
        let id = (name, boot);
        if let Some(stranger) = self.strangers.get_mut(&id) {
            if !stranger.window.is_new(counter) {
                return Err(OpenError::Replay);
            }
            let payload = envelope.open_cached(&mut stranger.key)?;
            stranger.window.mark(counter);
            return Ok(Opened::Stranger(id, payload));
        }
        let key = envelope.boot_key();
        let payload = envelope.open(&key)?;
        if !self.has_room(now, &id) {
            return Err(OpenError::Crowded);
        }
        let mut window = Window::default();
        window.mark(counter);
        // `asked` is in the past, so that the first datagram is answered with a challenge.
        let (asked, answered) = (Instant::default(), None);
        let stranger =
            Stranger { key, window, nonce: 0, asked, answered, kept: Vec::new(), protocol: envelope.version };
        self.strangers.insert(id.clone(), stranger);
        Ok(Opened::Stranger(id, payload))
    }

    /// Whether there is room for one more stranger. Strangers that did not answer are dropped first. Of one name, the
    /// earliest boot is dropped: recordings of earlier boots must not keep a live node out.
    fn has_room(&mut self, now: Instant, (name, boot): &Boot) -> bool {
        if self.strangers.len() >= MAX_STRANGERS {
            self.strangers.retain(|_, stranger| now.since(stranger.asked) < FORGET_STRANGER);
        }
        let namesakes: Vec<u64> = self.strangers.keys().filter(|(it, _)| it == name).map(|(_, boot)| *boot).collect();
        if namesakes.len() >= MAX_NAMESAKES
            && let Some(earliest) = namesakes.into_iter().min()
        {
            return earliest < *boot && self.strangers.remove(&(name.clone(), earliest)).is_some();
        }
        self.strangers.len() < MAX_STRANGERS
    }

    /// Keeps a stranger's payload until it has answered. Returns the nonce of the challenge to send now, if one is due.
    pub fn keep(
        &mut self,
        now: Instant,
        id: &Boot,
        from: Route,
        payload: Vec<u8>,
        rng: &mut impl RngExt,
    ) -> Option<u64> {
        let stranger = self.strangers.get_mut(id)?;
        if stranger.kept.len() < MAX_KEPT {
            stranger.kept.push((from, payload));
        }
        let first = stranger.nonce == 0;
        // Each connection gets its own challenge, because it may be the only way that works.
        if !first && from.connection().is_none() && now.since(stranger.asked) < ASK_AGAIN {
            return None;
        }
        if first {
            stranger.nonce = rng.random_range(1..=u64::MAX);
        }
        stranger.asked = now;
        Some(stranger.nonce)
    }

    /// Whether `nonce` answers the challenge to this stranger, which proves that it is alive.
    pub fn answer(&mut self, now: Instant, id: &Boot, nonce: u64) -> bool {
        let stranger = self.strangers.get_mut(id).filter(|stranger| stranger.nonce != 0 && stranger.nonce == nonce);
        stranger.map(|stranger| stranger.answered = Some(now)).is_some()
    }

    /// Makes a live stranger a contact, which replaces an earlier boot. Returns its kept datagrams, which can be used
    /// now.
    pub fn confirm(&mut self, id: &Boot, from: Route) -> Option<Vec<(Route, Vec<u8>)>> {
        let (name, boot) = id;
        if self.known.len() >= MAX_CONTACTS && !self.known.contains_key(name) {
            return None;
        }
        let Stranger { key, window, kept, protocol, .. } = self.strangers.remove(id)?;
        let address = if let Route::Datagram(address) = from { Some(address) } else { None };
        self.known.insert(name.clone(), Contact { boot: *boot, key, window, address, advertised: None, protocol });
        self.strangers.retain(|(other, earlier), _| other != name || earlier > boot);
        Some(kept)
    }

    /// Forgets all strangers, because their kept datagrams may be sealed with a key that is no longer accepted. A live
    /// one is challenged again.
    pub fn forget_strangers(&mut self) {
        self.strangers.clear();
    }

    /// Makes room for new contacts if there are many: those that are no members any more are forgotten.
    pub fn forget_others(&mut self, is_member: impl Fn(&NodeName) -> bool) {
        if self.known.len() > MAX_CONTACTS / 2 {
            self.known.retain(|name, _| is_member(name));
        }
    }

    /// The known boot of `name`, and the source of its datagrams.
    pub fn known(&self, name: &NodeName) -> Option<(u64, Option<SocketAddr>)> {
        self.known.get(name).map(|contact| (contact.boot, contact.address))
    }

    /// The newest version of the protocol that the contact with this name speaks.
    pub fn protocol(&self, name: &NodeName) -> Option<u8> {
        self.known.get(name).map(|contact| contact.protocol)
    }

    /// Notes the address that a contact advertises.
    pub fn record_advertised(&mut self, name: &NodeName, address: SocketAddr) {
        if let Some(contact) = self.known.get_mut(name) {
            contact.advertised = Some(address);
        }
    }

    /// The address that the contact with this name advertises.
    pub fn advertised(&self, name: &NodeName) -> Option<SocketAddr> {
        self.known.get(name).and_then(|contact| contact.advertised)
    }

    /// The strangers of this name that have answered since `since`.
    pub fn claimants(&self, name: &NodeName, since: Instant) -> Vec<Boot> {
        let has_answered = |stranger: &Stranger| stranger.answered.is_some_and(|answered| answered >= since);
        let namesakes = self.strangers.iter().filter(|((it, _), _)| it == name);
        namesakes.filter(|(_, stranger)| has_answered(stranger)).map(|(id, _)| id.clone()).collect()
    }

    /// Drops and returns a stranger's kept datagrams, because it may not have the name that it claims.
    pub fn turn_away(&mut self, id: &Boot) -> Vec<(Route, Vec<u8>)> {
        let stranger = self.strangers.get_mut(id);
        stranger.map(|stranger| std::mem::take(&mut stranger.kept)).unwrap_or_default()
    }

    /// Checks the seal of a datagram or frame that [`Self::open`] refused as stale or repeated: its sender may be
    /// alive.
    pub fn open_outdated(&self, cluster: &Cluster, sealed: &[u8], at_most: usize) -> Option<(Boot, Vec<u8>)> {
        let envelope = cluster.read_within(sealed, at_most).ok()?;
        let contact = self.known.get(&envelope.sender).filter(|contact| envelope.boot <= contact.boot)?;
        let payload = if envelope.boot == contact.boot && envelope.has_source_of(&contact.key) {
            envelope.open(&contact.key)
        } else {
            envelope.open(&envelope.boot_key())
        };
        Some(((envelope.sender.clone(), envelope.boot), payload.ok()?))
    }

    /// The nonce of the challenge to the sender of a refused datagram, if a challenge is due.
    pub fn question_outdated(&mut self, now: Instant, id: &Boot, rng: &mut impl RngExt) -> Option<u64> {
        if let Some(question) = self.outdated.get_mut(id) {
            if now.since(question.asked) < ASK_AGAIN {
                return None;
            }
            question.asked = now;
            if question.nonce == 0 {
                question.nonce = rng.random_range(1..=u64::MAX);
            }
            return Some(question.nonce);
        }
        self.outdated.retain(|_, question| now.since(question.asked) < FORGET_STRANGER);
        if self.outdated.len() >= MAX_OUTDATED {
            return None;
        }
        let nonce = rng.random_range(1..=u64::MAX);
        self.outdated.insert(id.clone(), Question { nonce, asked: now, answered: false });
        Some(nonce)
    }

    /// Whether `nonce` answers the challenge to the sender of a refused datagram, which proves that it is alive.
    pub fn answer_outdated(&mut self, id: &Boot, nonce: u64) -> bool {
        let question = self.outdated.get_mut(id).filter(|question| question.nonce != 0 && question.nonce == nonce);
        question.map(|question| question.answered = true).is_some()
    }

    /// Whether a sender of refused datagrams has answered a challenge lately.
    pub fn outdated_lives(&self, now: Instant, id: &Boot) -> bool {
        let lives = |question: &Question| question.answered && now.since(question.asked) < FORGET_STRANGER;
        self.outdated.get(id).is_some_and(lives)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::envelope::{ClusterKey, MAX_DATAGRAM, Sealer};
    use crate::protocol::keys::Keyring;
    use crate::types::name::ClusterName;
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    struct Scene {
        cluster: Cluster,
        contacts: Contacts,
        rng: StdRng,
        now: Instant,
    }

    fn scene() -> Scene {
        Scene {
            cluster: Cluster::new(ClusterName::new("c").unwrap(), ClusterKey::new([1; 32])),
            contacts: Contacts::default(),
            rng: StdRng::seed_from_u64(1),
            now: Instant::from_origin(Duration::from_secs(9)),
        }
    }

    impl Scene {
        fn sealer(&self, boot: u64) -> Sealer {
            Sealer::new(&self.cluster, &name(), boot)
        }
        fn open(&mut self, datagram: &[u8]) -> Result<Opened, OpenError> {
            self.contacts.open(&self.cluster, self.now, from(), datagram, MAX_DATAGRAM)
        }
        fn keep(&mut self, boot: u64, payload: &[u8]) -> Option<u64> {
            self.contacts.keep(self.now, &(name(), boot), from(), payload.to_vec(), &mut self.rng)
        }
        fn answer(&mut self, boot: u64, nonce: u64) -> bool {
            self.contacts.answer(self.now, &(name(), boot), nonce)
        }
        /// Meets `boot` and confirms it.
        fn meet(&mut self, boot: u64) -> Sealer {
            let mut sealer = self.sealer(boot);
            let datagram = sealer.seal(b"first");
            assert_eq!(self.open(&datagram), Ok(Opened::Stranger((name(), boot), b"first".to_vec())));
            let nonce = self.keep(boot, b"first").unwrap();
            assert!(self.answer(boot, nonce));
            let kept = self.contacts.confirm(&(name(), boot), from());
            assert_eq!(kept, Some(vec![(from(), b"first".to_vec())]));
            sealer
        }
    }

    fn name() -> NodeName {
        NodeName::new("web1").unwrap()
    }
    fn from() -> Route {
        Route::Datagram("127.0.0.1:9".parse().unwrap())
    }

    #[test]
    fn a_stranger_becomes_a_contact_by_answering() {
        let mut scene = scene();
        let mut sealer = scene.meet(5);
        let datagram = sealer.seal(b"x");
        assert_eq!(scene.open(&datagram), Ok(Opened::Confirmed(name(), b"x".to_vec())));
        assert_eq!(scene.open(&datagram), Err(OpenError::Replay));
        assert_eq!(scene.contacts.known(&name()), Some((5, from().dialable())));
    }

    #[test]
    fn one_window_covers_both_keys_and_a_removed_key_is_refused() {
        let mut scene = scene();
        let mut sealer = scene.meet(5);
        let (old, new) = (ClusterKey::new([1; 32]), ClusterKey::new([2; 32]));
        let with = |keys: Keyring| Cluster::new(ClusterName::new("c").unwrap(), keys);
        let [seen, delayed, too_late] = [(); 3].map(|()| sealer.seal(b"old"));
        scene.open(&seen).unwrap();
        sealer.rekey(&with(new.clone().into()));
        let fresh = sealer.seal(b"new");
        assert_eq!(scene.open(&fresh), Err(OpenError::Key));

        scene.cluster = with(Keyring::pair(old, new.clone()).unwrap());
        assert_eq!(scene.open(&fresh), Ok(Opened::Confirmed(name(), b"new".to_vec())));
        assert_eq!(scene.open(&delayed), Ok(Opened::Confirmed(name(), b"old".to_vec())));
        for replayed in [&seen, &fresh, &delayed] {
            assert_eq!(scene.open(replayed), Err(OpenError::Replay));
            assert!(scene.contacts.open_outdated(&scene.cluster, replayed, MAX_DATAGRAM).is_some());
        }

        // The contact's cached key is the old one at this point.
        scene.cluster = with(new.into());
        assert_eq!(scene.open(&too_late), Err(OpenError::Key));
        assert!(scene.contacts.open_outdated(&scene.cluster, &seen, MAX_DATAGRAM).is_none());
        assert_eq!(scene.open(&fresh), Err(OpenError::Replay));
        assert!(scene.open(&sealer.seal(b"new")).is_ok());
    }

    #[test]
    fn a_wrong_answer_proves_nothing() {
        let mut scene = scene();
        let datagram = scene.sealer(5).seal(b"x");
        scene.open(&datagram).unwrap();
        assert!(!scene.answer(5, 0), "before any challenge");
        let nonce = scene.keep(5, b"x").unwrap();
        assert!(!scene.answer(5, nonce.wrapping_add(1)));
        assert!(!scene.answer(4, nonce));
        assert!(scene.answer(5, nonce));
    }

    #[test]
    fn recordings_of_an_earlier_boot_are_refused() {
        let mut scene = scene();
        let recording = scene.sealer(4).seal(b"old");
        scene.meet(5);
        assert_eq!(scene.open(&recording), Err(OpenError::Stale));
    }

    #[test]
    fn recordings_do_not_keep_a_live_node_out() {
        let mut scene = scene();
        // These boots are over, so none of them can answer, however often their datagrams are repeated.
        for boot in (0..9).chain(0..9) {
            let recording = scene.sealer(boot).seal(b"old");
            let _ = scene.open(&recording);
            scene.keep(boot, b"old");
        }
        let mut sealer = scene.meet(15);
        let datagram = sealer.seal(b"x");
        assert!(matches!(scene.open(&datagram), Ok(Opened::Confirmed(..))));
    }

    #[test]
    fn a_recording_does_not_disturb_a_challenge() {
        let mut scene = scene();
        let recording = scene.sealer(4).seal(b"old");
        let datagram = scene.sealer(5).seal(b"x");
        scene.open(&datagram).unwrap();
        let nonce = scene.keep(5, b"x").unwrap();
        scene.open(&recording).unwrap();
        scene.keep(4, b"old");
        assert!(scene.answer(5, nonce));
    }

    #[test]
    fn an_old_boot_counts_until_the_new_one_has_answered() {
        let mut scene = scene();
        let mut old = scene.meet(5);
        let datagram = scene.sealer(6).seal(b"x");
        assert!(matches!(scene.open(&datagram), Ok(Opened::Stranger(..))));
        let still = old.seal(b"y");
        assert!(matches!(scene.open(&still), Ok(Opened::Confirmed(..))));
        let nonce = scene.keep(6, b"x").unwrap();
        assert!(scene.answer(6, nonce));
        scene.contacts.confirm(&(name(), 6), from()).unwrap();
        let late = old.seal(b"z");
        assert_eq!(scene.open(&late), Err(OpenError::Stale));
    }

    #[test]
    fn challenges_and_kept_datagrams_are_limited() {
        let mut scene = scene();
        let mut sealer = scene.sealer(5);
        let mut challenges = 0;
        for _ in 0..100 {
            let datagram = sealer.seal(b"x");
            scene.open(&datagram).unwrap();
            challenges += u32::from(scene.keep(5, b"x").is_some());
        }
        assert_eq!(challenges, 1);
        scene.now = scene.now + ASK_AGAIN;
        scene.keep(5, b"x").expect("the first challenge may be lost");
        assert_eq!(scene.contacts.confirm(&(name(), 5), from()).unwrap().len(), MAX_KEPT);
    }

    #[test]
    fn the_number_of_strangers_is_limited() {
        let mut scene = scene();
        let stranger = |scene: &mut Scene, i: usize| {
            let who = NodeName::new(&format!("n{i}")).unwrap();
            let datagram = Sealer::new(&scene.cluster, &who, 1).seal(b"x");
            let opened = scene.open(&datagram);
            if opened.is_ok() {
                scene.contacts.keep(scene.now, &(who, 1), from(), vec![], &mut scene.rng);
            }
            opened
        };
        for i in 0..MAX_STRANGERS {
            stranger(&mut scene, i).unwrap();
        }
        assert_eq!(stranger(&mut scene, 9999), Err(OpenError::Crowded));
        scene.now = scene.now + FORGET_STRANGER;
        assert!(stranger(&mut scene, 9999).is_ok());
    }

    #[test]
    fn only_a_live_sender_can_answer_for_old_counters() {
        let mut scene = scene();
        let mut sealer = scene.meet(5);
        let copied = sealer.seal(b"x");
        scene.open(&copied).unwrap();
        let question = |scene: &mut Scene, sealed: &[u8]| {
            assert_eq!(scene.open(sealed), Err(OpenError::Replay));
            let (id, _) = scene.contacts.open_outdated(&scene.cluster, sealed, MAX_DATAGRAM).unwrap();
            scene.contacts.question_outdated(scene.now, &id, &mut scene.rng).unwrap()
        };
        let nonce = question(&mut scene, &copied);
        // The sender is still running. Its answer is newer than all before, and the network may copy that as well.
        let answer = sealer.seal(b"answer");
        scene.open(&answer).unwrap();
        assert!(!scene.contacts.answer_outdated(&(name(), 5), nonce));
        let id = (name(), 5);
        assert_eq!(scene.contacts.question_outdated(scene.now, &id, &mut scene.rng), None, "it was just asked");
        scene.now = scene.now + ASK_AGAIN;
        // The same boot with its counter set back.
        let again = scene.sealer(5).seal(b"first");
        let nonce = question(&mut scene, &again);
        assert!(scene.contacts.answer_outdated(&(name(), 5), nonce));
        assert!(scene.contacts.outdated_lives(scene.now, &(name(), 5)));
    }

    #[test]
    fn full_table_takes_a_new_contact_only_after_former_members_are_forgotten() {
        let mut scene = scene();
        let meet = |scene: &mut Scene, number: usize| {
            let id = (NodeName::new(&format!("web{number}")).unwrap(), 5);
            let datagram = Sealer::new(&scene.cluster, &id.0, id.1).seal(b"first");
            scene.open(&datagram).unwrap();
            scene.contacts.confirm(&id, from()).is_some()
        };
        assert!((0..MAX_CONTACTS).all(|number| meet(&mut scene, number)));
        assert!(!meet(&mut scene, MAX_CONTACTS));

        scene.contacts.forget_others(|member| *member == name());
        assert!(meet(&mut scene, MAX_CONTACTS + 1));
        assert!(scene.contacts.known(&name()).is_some());
    }

    #[test]
    fn only_a_limited_number_of_outdated_senders_is_challenged_at_a_time() {
        let Scene { mut contacts, mut rng, now, .. } = scene();
        let mut is_challenged =
            |now, boot: usize| contacts.question_outdated(now, &(name(), boot as u64), &mut rng).is_some();
        assert!((0..MAX_OUTDATED).all(|boot| is_challenged(now, boot)));

        assert!(!is_challenged(now, MAX_OUTDATED));
        assert!(is_challenged(now + FORGET_STRANGER, MAX_OUTDATED));
    }
}
