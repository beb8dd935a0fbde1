//! The handler `template`: renders a Jinja template from the run's snapshot, and writes the text to a managed file.
//!
//! `picored check` reports permanent failures, and runs the handler on one server without values. So only a mistake
//! that no state of the cluster can mend is permanent.

mod context;
mod history;
mod instances;
mod lint;
mod objects;
mod render;
mod serial;
mod snapshot;
mod storage;
#[cfg(test)]
mod tests;
mod update;
mod write;

use picored_handler::{Description, Event, Failure, Handler, Outcome, config, local};

use crate::history::History;
use crate::serial::Serial;
use crate::snapshot::Snapshot;
use crate::update::State;

struct Template;

picored_handler::export!(Template);

impl Handler for Template {
    fn describe() -> Description {
        picored_handler::describe!([
            ("event", "reconcile", "Renders the file at start, and when the cluster changes"),
            ("file", "{file}", "Gets the rendered text"),
            ("value", "*", "Optional: the values that the template reads"),
            ("tag", "*", "Optional: the tags that the template reads"),
            ("cluster", "members", "The template's `members`"),
            ("cluster", "endpoints", "The template's `endpoints` and `servers`"),
            ("keyvalue", "default", "Remembers the template's `serial`, and the servers of the last write"),
            ("config", "template", "The template, in Jinja syntax"),
            ("config", "file", "Needed if the handler has several files: the one to write"),
        ])
        .with_optional("value", &["*"])
        .with_optional("tag", &["*"])
        .with_optional("config", &["file"])
    }

    fn handle(event: Event) -> Result<Outcome, Failure> {
        let file = local::file("file")?;
        let source = config::required("template")?;
        let snapshot = Snapshot::read(event.time);
        let stored = State { serial: Serial::load()?, history: History::load()? };
        let (mut state, mut put) = (stored.clone(), |text: &str| local::put(&file, text));
        let outcome = update::update((&file, &source), &snapshot, &mut state, serial::now(), &mut put)?;
        if state.serial != stored.serial {
            state.serial.store()?;
        }
        if state.history != stored.history {
            state.history.store()?;
        }
        Ok(outcome)
    }
}
