//! Sends a change that takes several requests.
//!
//! Part of such a change may succeed before the rest is refused. The [smaller change](crate::write) that follows is
//! computed from the state before the run, so it repeats requests. Those are skipped here.

use crate::http::Failed;

/// The requests of one name so far.
#[derive(Debug)]
pub struct Sequence<W> {
    /// The accepted requests.
    pub done: Vec<W>,
    refused: Vec<(W, Failed)>,
    is_same_place: fn(&W, &W) -> bool,
}

impl<W: PartialEq> Sequence<W> {
    /// `is_same_place` tells whether two requests write the same thing, so that the first makes the second unnecessary.
    pub fn new(is_same_place: fn(&W, &W) -> bool) -> Self {
        Self { done: Vec::new(), refused: Vec::new(), is_same_place }
    }

    /// Sends the requests in order, and stops at the first that fails or has failed before.
    pub fn send(
        &mut self,
        writes: impl IntoIterator<Item = W>,
        mut send: impl FnMut(&W) -> Result<(), Failed>,
    ) -> Result<(), Failed> {
        for write in writes {
            if self.done.iter().any(|done| (self.is_same_place)(done, &write)) {
                continue;
            }
            if let Some((_, failed)) = self.refused.iter().find(|(refused, _)| *refused == write) {
                return Err(failed.clone());
            }
            if let Err(failed) = send(&write) {
                self.refused.push((write, failed.clone()));
                return Err(failed);
            }
            self.done.push(write);
        }
        Ok(())
    }
}
