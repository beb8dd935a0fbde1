//! The handler `template`: renders a Jinja template from the run's snapshot, and writes the text to a managed file.
//!
//! `picored check` reports permanent failures, and runs the handler on one server without values. So only a mistake
//! that no state of the cluster can mend is permanent.

mod context;
mod lint;
mod objects;
mod render;
mod serial;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use picored_handler::{Description, Event, Failure, Handler, Outcome, config, local};

use crate::context::Snapshot;
use crate::render::Stop;
use crate::serial::Serial;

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
            ("cluster", "endpoints", "The template's `endpoints`"),
            ("keyvalue", "default", "Remembers the template's `serial`"),
            ("config", "template", "The template, in Jinja syntax"),
            ("config", "file", "Needed if the handler has several files: the one to write"),
        ])
        .with_optional("value", &["*"])
        .with_optional("tag", &["*"])
        .with_optional("config", &["file"])
    }

    fn handle(_event: Event) -> Result<Outcome, Failure> {
        let file = local::file("file")?;
        let source = config::required("template")?;
        let snapshot = Arc::new(Snapshot::read());
        let last = Serial::load()?;
        let (text, serial) = match last.render(serial::now(), |serial| render::render(&source, &snapshot, serial)) {
            Ok(rendered) => rendered,
            Err(Stop::Waiting(reason)) => return Ok(Outcome::unchanged(format!("kept file `{file}`: {reason}"))),
            Err(Stop::Undefined(reason)) => return Err(Failure::Retry(format!("template, {reason}"))),
            Err(Stop::Mistake(reason)) => return Err(Failure::Permanent(format!("template, {reason}"))),
        };
        let changed = local::put(&file, &text)?;
        if serial != last {
            serial.store()?;
        }
        Ok(if changed {
            Outcome::changed(format!("wrote file `{file}`"))
        } else {
            Outcome::unchanged(format!("file `{file}` is up to date"))
        })
    }
}
