//! The kinds of warnings that reach the chat when they last. A node gossips only a bit for each, so each has a fixed sentence.

/// The name and the sentence of each kind. Its position is its bit in a node state, so new kinds go to the end.
const KINDS: [(&str, &str); 33] = [
    ("seed", "a seed does not answer, so new servers may be unable to join"),
    ("foreign", "a published name has an address that picored does not control, and would not remove in a failure"),
    ("unreachable-address", "a test visit fails at a published address, or observers cannot reach one"),
    ("disk", "picored cannot save its state, because the disk is full or broken"),
    ("config", "picored would not start again with the config on disk"),
    ("hold", "`picored hold` is still in force, so a server that fails may stay published"),
    ("drill", "a drill has failed"),
    ("witness", "the witness does not answer"),
    ("udp", "gossip does not arrive over UDP"),
    ("tcp", "gossip does not arrive over TCP"),
    ("address", "an address to publish is missing, may be outdated, or belongs to two servers"),
    ("wrong-check", "a check may not test the server's own site"),
    ("shared-record", "two handlers write the same record"),
    ("strangers", "only servers of another cluster are in contact"),
    ("name-conflict", "two running machines have the same server name"),
    ("overflow", "a list is too long for its gossip message"),
    ("secret", "the file of a secret cannot be read, so picored would not start again"),
    ("key", "the key file does not have the cluster keys that are in use"),
    ("key-rotation", "the rotation of the cluster key is not finished"),
    ("handler-certificate", "a handler calls a host whose certificate expires soon"),
    ("selection", "the priorities, the mode or the fallback of an application cannot work as configured"),
    ("release", "the servers of an application have different releases, and no deploy is under way"),
    ("handler-not-ready", "a handler cannot run"),
    ("handler-memory", "a handler is waiting for memory"),
    ("handler-mismatch", "a handler differs between the servers, so some of them do not run it"),
    ("handler-warning", "a handler reports a warning"),
    ("failed-run", "a handler's run has failed, and no later run has made up for it"),
    ("grants", "a handler asks for something that the config does not grant"),
    ("component", "a handler does not run the component that the config names"),
    ("version", "a handler's new version fails, and there is none to go back to"),
    ("order", "a signed order does not apply on some servers"),
    ("old-server", "a server runs a release of picored that is too old to run beside the others"),
    ("drift", "the shared config or a secret was changed on other servers only, or an edit was not reloaded"),
];

/// A kind of warning: a kind of problem, or `foreign`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning(usize);

impl Warning {
    pub(crate) const SEED: Self = Self(0);
    pub(crate) const FOREIGN: Self = Self(1);
    pub(crate) const UNREACHABLE_ADDRESS: Self = Self(2);
    pub(crate) const DRIFT: Self = Self(32);

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..KINDS.len()).map(Self)
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::all().find(|warning| warning.name() == name)
    }

    /// Its spelling in incidents and in `notify_ignore`.
    pub(crate) const fn name(self) -> &'static str {
        KINDS[self.0].0
    }

    pub(crate) const fn sentence(self) -> &'static str {
        KINDS[self.0].1
    }

    /// The lowest bit is [`Warnings::NO_SEEDS`].
    const fn bit(self) -> u64 {
        2 << self.0
    }
}

/// The warnings that a node has. The bits of later releases are passed on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Warnings {
    pub(crate) bits: u64,
}

impl Warnings {
    /// The urgent form of the warning `seed`: all seeds of a fleet are gone.
    pub(crate) const NO_SEEDS: Self = Self { bits: 1 | Warning::SEED.bit() };

    pub(crate) const fn is_empty(self) -> bool {
        self.bits == 0
    }

    pub(crate) const fn contains(self, warning: Warning) -> bool {
        self.bits & warning.bit() != 0
    }

    pub(crate) const fn has_no_seeds(self) -> bool {
        self.bits & 1 != 0
    }

    pub(crate) const fn insert(&mut self, warning: Warning) {
        self.bits |= warning.bit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::status::{Chat, ProblemKind};

    #[test]
    fn each_problem_that_warns_has_a_bit() {
        for kind in ProblemKind::KNOWN {
            let warns = kind.chat() == Chat::Warns || *kind == ProblemKind::UnreachableAddress;
            assert_eq!(Warning::named(kind).is_some(), warns, "{kind}");
        }
    }

    #[test]
    fn released_bits_keep_their_meaning() {
        let released = "seed foreign unreachable-address disk config hold drill witness udp tcp address wrong-check \
            shared-record strangers name-conflict overflow secret key key-rotation handler-certificate selection release \
            handler-not-ready handler-memory handler-mismatch handler-warning failed-run grants component version order";
        for (position, name) in released.split(' ').enumerate() {
            assert_eq!(Warning::named(name).map(Warning::bit), Some(2 << position), "{name}");
        }
    }
}
