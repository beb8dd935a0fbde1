//! Persists the cluster-wide values, as JSON. Part of the state directory.

use picored_core::protocol::values::Store;

use super::StateDir;

pub(super) const FILE: &str = "values";
/// The maximum size of the file in bytes: enough for the largest store.
const LIMIT: u64 = 1 << 20;

impl StateDir {
    /// Reads the values persisted by [`Self::persist_values`].
    pub fn values(&self) -> Store {
        self.read_kept(FILE, LIMIT, |text| serde_json::from_str(text).ok()).map(|(store, _)| store).unwrap_or_default()
    }

    /// Persists the values. The write happens in the background and needs a tokio runtime: see [`Self::written`].
    pub fn persist_values(&self, store: &Store) {
        self.writer.write(FILE, serde_json::to_string(store).expect("plain data has a JSON form"));
    }
}
