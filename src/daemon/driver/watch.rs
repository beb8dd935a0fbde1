//! Watches a handler's file, and reports when it has changed and is no longer being written. It does not read the file.
//!
//! For `watch = true`, during the development of a handler. It polls, because that works on every file system and with
//! every way of saving. The handler's life cycle decides what a change means.

use std::path::PathBuf;
use std::time::Duration;

use picored_core::types::name::HandlerName;
use tokio::sync::mpsc;

use super::Report;
use crate::sys::file_stamp::Stamp;

/// The polling interval. A file that is unchanged between two polls counts as complete, so a save is reported after at
/// most twice this time.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Which state of the file was reported last, and which one was seen last.
#[derive(Debug)]
struct Watch {
    told: Option<Stamp>,
    seen: Option<Stamp>,
}

impl Watch {
    /// Whether to report the file as it is `now`.
    fn look(&mut self, now: Option<Stamp>) -> bool {
        let rests = std::mem::replace(&mut self.seen, now) == now;
        // A file that is briefly missing is being replaced.
        now.is_some() && rests && now != self.told
    }
}

/// Watches until the receiver is gone. The state at the call is already known.
pub(super) fn watch(
    path: PathBuf,
    handler: HandlerName,
    reports: mpsc::Sender<Report>,
) -> impl Future<Output = ()> + Send {
    let known = Stamp::at(&path);
    let mut watch = Watch { told: known, seen: known };
    async move {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let now = Stamp::at(&path);
            if watch.look(now) {
                watch.told = now;
                if reports.send(Report::FileChanged(handler.clone())).await.is_err() {
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_told_of_when_it_is_another_and_rests() {
        let state = |size| Some(Stamp::of_size(size));
        let mut watch = Watch { told: state(1), seen: state(1) };
        for (now, is_told) in [
            (state(1), false),
            // Being written.
            (state(2), false),
            (state(3), false),
            (state(3), true),
            // Replaced.
            (None, false),
            (None, false),
            (state(4), false),
            (state(4), true),
            (state(4), false),
            // Changed back before the change was reported.
            (state(5), false),
            (state(4), false),
            (state(4), false),
        ] {
            assert_eq!(watch.look(now), is_told, "{now:?}");
            if is_told {
                watch.told = now;
            }
        }
    }

    #[test]
    fn a_file_that_is_written_over_or_replaced_has_another_stamp() {
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join("a"), dir.path().join("b"));
        assert_eq!(Stamp::at(&path), None);
        std::fs::write(&path, "one").unwrap();
        let first = Stamp::at(&path);
        std::fs::write(&other, "two").unwrap();
        std::fs::rename(&other, &path).unwrap();
        let second = Stamp::at(&path);
        std::fs::write(&path, "three").unwrap();
        assert!(first.is_some() && first != second && second != Stamp::at(&path));
    }
}
