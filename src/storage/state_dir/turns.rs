//! Persists the turns, as JSON. Part of the state directory.

use picored_core::protocol::turn::StoredTurns;

use super::StateDir;

pub(super) const FILE: &str = "turns";
/// The maximum size of the file in bytes: enough for a claim of every member.
const LIMIT: u64 = 1 << 20;

impl StateDir {
    /// Reads the turns persisted by [`Self::persist_turns`].
    pub fn turns(&self) -> StoredTurns {
        self.read_kept(FILE, LIMIT, |text| serde_json::from_str(text).ok()).map(|(turns, _)| turns).unwrap_or_default()
    }

    /// Persists the turns. The write happens in the background and needs a tokio runtime: see [`Self::written`].
    pub fn persist_turns(&self, turns: &StoredTurns) {
        self.writer.write(FILE, serde_json::to_string(turns).expect("plain data has a JSON form"));
    }
}
