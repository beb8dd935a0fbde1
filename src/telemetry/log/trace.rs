//! Logs a guest's line at the level `trace`.
//!
//! The build removes all `trace!` calls, because the metadata of the thousand in its libraries is private memory of
//! each daemon. So this one event is made without the macro.

use tracing::callsite::{DefaultCallsite, Identifier};
use tracing::field::{FieldSet, Value};
use tracing::metadata::Kind;
use tracing::{Event, Level, Metadata};

const FIELDS: [&str; 3] = ["message", "handler", "topic"];

static CALLSITE: DefaultCallsite = DefaultCallsite::new(&METADATA);
static METADATA: Metadata<'static> = Metadata::new(
    "guest",
    "picored::guest",
    Level::TRACE,
    None,
    None,
    None,
    FieldSet::new(&FIELDS, Identifier(&CALLSITE)),
    Kind::EVENT,
);

pub(crate) fn is_enabled() -> bool {
    tracing::dispatcher::get_default(|subscriber| subscriber.enabled(&METADATA))
}

pub(crate) fn log(handler: &str, topic: &str, message: &str) {
    let fields = METADATA.fields();
    let keys = FIELDS.map(|name| fields.field(name).expect("the set has these names"));
    let values: [&dyn Value; 3] = [&tracing::field::display(message), &handler, &topic];
    Event::dispatch(&METADATA, &fields.value_set(&[0, 1, 2].map(|index| (&keys[index], Some(values[index])))));
}
