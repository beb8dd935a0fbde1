//! A call of `picored:handler/local` and its reply, as live runs, stubs and recordings share them.

use picored_core::permissions::wants::Named;

use crate::handler::egress::secrets::Secrets;

/// A call as the guest made it.
pub(crate) enum Call {
    Put { file: String, text: String },
    Run { action: String, arguments: Vec<String>, reads_output: bool },
}

impl Call {
    pub(super) fn subject(&self) -> (Named, &str) {
        match self {
            Self::Put { file, .. } => (Named::File, file),
            Self::Run { action, .. } => (Named::Action, action),
        }
    }

    pub(super) const fn reads_output(&self) -> bool {
        matches!(self, Self::Run { reads_output: true, .. })
    }

    /// Removes the secrets from what the call's command has printed, before the guest gets it.
    pub(super) fn redact(&self, secrets: &Secrets, printed: &str) -> String {
        let input = match self {
            Self::Put { text, .. } => vec![text.clone()],
            Self::Run { arguments, .. } => vec![arguments.join(" "), arguments.concat()],
        };
        let input: Vec<&[u8]> = input.iter().map(String::as_bytes).collect();
        secrets.absent_from(&input).scrub_output(printed)
    }

    /// The bytes of memory that the call holds.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Put { file, text } => file.len() + text.len(),
            Self::Run { action, arguments, .. } => {
                action.len() + arguments.iter().map(|word| size_of_val(word) + word.len()).sum::<usize>()
            }
        }
    }
}

/// The result of a call that has succeeded.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Reply {
    Changed,
    /// The file had the text already, or the action was made before.
    Unchanged,
    /// What an action has printed, for a guest that reads it.
    Output(String),
}

impl Reply {
    pub(super) const fn changed_if(is_changed: bool) -> Self {
        if is_changed { Self::Changed } else { Self::Unchanged }
    }

    pub(super) fn output(&self) -> &str {
        if let Self::Output(text) = self { text } else { "" }
    }
}
