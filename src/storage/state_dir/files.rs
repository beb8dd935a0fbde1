//! The table of the daemon's state files. A new file needs a constant here, and its place in [`ALL`].

use super::FILE_LIMIT;

/// One file of the state directory.
#[derive(Debug)]
pub(crate) struct StateFile {
    pub(super) name: &'static str,
    /// How many bytes are read at most.
    pub(super) limit: u64,
    /// The content with which a start creates it. Without one, its first write does that.
    pub(super) initial: Option<&'static str>,
    /// Whether it may be missing unless the inventory has it, because an older release or its first use may come first.
    pub(super) is_optional: bool,
    /// The consequence of losing it.
    pub(super) loss: &'static str,
}

/// A file that its own module creates, reads and writes.
const fn self_managed(name: &'static str, loss: &'static str) -> StateFile {
    StateFile { name, limit: 0, initial: None, is_optional: false, loss }
}

/// In the order in which a start checks and creates them.
pub(super) const ALL: [StateFile; 18] = [
    self_managed(
        "generation",
        "the clock decides on this server's generation. If peers refuse this server, its clock is behind: set it right and \
         start again",
    ),
    self_managed(super::key::NODE_KEY, "handlers are compiled again, and the journal cannot be read without it"),
    self_managed("journal", "retries, dead letters and what handlers keep are lost"),
    self_managed(super::HISTORY, "`picored events --since` shows nothing from before this start"),
    MEMBERS,
    FORGOTTEN,
    MAINTENANCE,
    MAINTENANCE_NOTES,
    HOLDS,
    CLAIMED,
    RECEIPTS,
    FILE_INPUTS,
    INCIDENTS,
    FEEDS,
    VALUES,
    TURNS,
    ROLLOUTS,
    self_managed(
        super::components::LOCK,
        "the components of handlers are pinned again as at their first use; what came from registries has \
         to be installed again",
    ),
];

/// The members' addresses, one on each line.
pub(super) const MEMBERS: StateFile = StateFile {
    name: "members",
    limit: 16 << 10,
    initial: Some(""),
    is_optional: false,
    loss: "the server looks for its cluster at the seeds alone",
};

/// The addresses of the servers that have left or were forgotten.
pub(crate) const FORGOTTEN: StateFile = StateFile {
    name: "forgotten",
    limit: 1 << 20,
    initial: None,
    is_optional: true,
    loss: "a forgotten server may count again if `seeds` or `expect` still includes it",
};

/// The applications in maintenance.
pub(super) const MAINTENANCE: StateFile = StateFile {
    name: "maintenance",
    limit: FILE_LIMIT,
    initial: Some(""),
    is_optional: false,
    loss: "no application here is in maintenance any more: see `picored maintenance on`",
};

/// Has room for the longest name and note of each application.
pub(super) const MAINTENANCE_NOTES: StateFile = StateFile {
    name: "maintenance-notes",
    limit: 32 << 10,
    initial: Some(""),
    is_optional: true,
    loss: "maintenance goes on without its note",
};

/// The holds of operators.
pub(super) const HOLDS: StateFile = StateFile {
    name: "holds",
    limit: FILE_LIMIT,
    initial: Some(""),
    is_optional: false,
    loss: "nothing is held here any more: see `picored hold`",
};

/// The published addresses. Has room for several hundred servers with several addresses each.
pub(super) const CLAIMED: StateFile = StateFile {
    name: "claimed",
    limit: 1 << 20,
    initial: Some(""),
    is_optional: false,
    loss: "if a server does not come back, nobody may know that its address was published: see `picored why`, and take it \
         out of the record by hand",
};

/// Has room for the maximum number of receipts, each of maximum length.
pub(crate) const RECEIPTS: StateFile = StateFile {
    name: "receipts",
    limit: 16 << 20,
    initial: Some("[]"),
    is_optional: false,
    loss: "what was published last is learned from the other servers",
};

/// The servers, tags and values from which the managed files were written.
pub(crate) const FILE_INPUTS: StateFile = StateFile {
    name: "file-inputs",
    limit: 16 << 20,
    initial: None,
    is_optional: true,
    loss: "a server that leaves cannot be taken out of a managed file until its handler has succeeded again",
};

/// The incidents that notifiers have reported and not resolved yet.
pub(crate) const INCIDENTS: StateFile = StateFile {
    name: "incidents",
    limit: 16 << 20,
    initial: None,
    is_optional: true,
    loss: "the open incidents are learned from the other servers, or else reported again",
};

/// What handlers have been told, and the events that they are owed.
pub(crate) const FEEDS: StateFile = StateFile {
    name: "feeds",
    limit: 16 << 20,
    initial: None,
    is_optional: true,
    loss: "what handlers have been told is learned from the other servers, or else they hear the present state again",
};

/// The cluster-wide values. Has room for the largest store.
pub(crate) const VALUES: StateFile = StateFile {
    name: "values",
    limit: 1 << 20,
    initial: Some("{}"),
    is_optional: true,
    loss: "the cluster-wide values are fetched from the other servers, if one of them has them",
};

/// Has room for a claim of every member.
pub(crate) const TURNS: StateFile = StateFile {
    name: "turns",
    limit: 1 << 20,
    initial: Some("{}"),
    is_optional: true,
    loss: "this server has no turn any more, and learns those of other servers from them",
};

/// The list of signed orders.
pub(super) const ROLLOUTS: StateFile = StateFile {
    name: "rollouts",
    limit: 1 << 20,
    initial: None,
    is_optional: true,
    loss: "the config's handlers run until the signed orders are fetched from the other servers",
};
