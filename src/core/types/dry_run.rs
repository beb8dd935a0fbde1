//! What a handler's dry run reports: its requests, and the files and actions that it would have written and run.

use serde::{Deserialize, Serialize};

/// One request of a handler's dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedRequest {
    /// The method, as the handler wrote it. As in all texts here, `[secret]` stands where a secret was.
    pub method: String,
    /// The URL, as the handler wrote it.
    pub url: String,
    /// The body, or its beginning.
    pub body: String,
    /// The body's whole length, in bytes.
    pub body_bytes: usize,
    /// Whether it was sent.
    pub sent: bool,
    /// The status that the handler was given, or why it was given none.
    pub answer: String,
}

impl RecordedRequest {
    /// The answer to a DNS update that succeeds. For DNS, `method` is `QUERY` or `UPDATE`, `url` has the server, the zone
    /// and the name, and `body` has the changes.
    pub const DNS_SUCCESS: &str = "NOERROR";

    /// Whether the handler was given a status rather than an error.
    pub fn has_status(&self) -> bool {
        self.answer.parse::<u16>().is_ok() || self.answer == Self::DNS_SUCCESS
    }
}

/// One write of a file or one action of a handler's dry run. Neither is made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedCall {
    /// `file` or `action`.
    pub kind: String,
    /// The name, as the handler wrote it.
    pub name: String,
    /// For a file: the change as a unified diff, or its beginning. Empty if the file already has the text.
    pub diff: String,
    /// For an action: the handler's arguments.
    pub arguments: Vec<String>,
    /// Why the call would be refused.
    pub error: Option<String>,
}
