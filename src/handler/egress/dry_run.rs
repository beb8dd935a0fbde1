//! The strict dry run, which sends only declared reads and so is safe without an operator who watches it.
//!
//! [`Handler::with_declared_reads_only`] has the rule. An ordinary dry run also sends the `GET` requests of grants
//! without `access`, unless those are a publisher's only way to write.

use std::borrow::Cow;
use std::sync::Arc;

use picored_core::config::Handler;
use picored_core::types::event::{Event, RunEnd};
use picored_core::types::snapshot::Snapshot;

use super::stub::Mode;
use crate::handler::{Loaded, Recorded};

impl Loaded {
    /// Whether a [strict dry run](Self::strict_dry_run) can send anything.
    pub fn has_declared_reads(&self) -> bool {
        self.handler().has_declared_reads()
    }

    /// Like [`Self::dry_run`], but sends only declared reads. All other requests are recorded, and answered with 204.
    pub async fn strict_dry_run(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> (RunEnd, Recorded) {
        let section = Arc::new(self.handler().with_declared_reads_only());
        let (end, report) = self.run_in(Mode::DryRun, section, event, 1, snapshot).await;
        (end, report.into())
    }
}

impl Mode {
    /// The section whose HTTP grants apply in this mode.
    pub(crate) fn http_section<'s>(&self, section: &'s Handler) -> Cow<'s, Handler> {
        if matches!(self, Self::DryRun | Self::Replay(_)) && section.is_publisher() && section.can_write_only_by_get() {
            return Cow::Owned(section.with_declared_reads_only());
        }
        Cow::Borrowed(section)
    }
}
