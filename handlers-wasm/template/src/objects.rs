//! Servers, endpoints, instances and their tags, as templates see them.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use minijinja::value::{DynObject, Enumerator, Object, ObjectRepr};
use minijinja::{Error, ErrorKind, Value};

use crate::context::{Context, Missing, SAMPLE};
use crate::instances::Details;
use crate::snapshot::Entry;

/// What a record describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Member,
    Endpoint,
    Instance,
}

impl Kind {
    /// The position of a field in a record of this kind, or a message that lists the fields.
    pub(crate) fn field(self, name: &str) -> Result<usize, String> {
        let (what, fields): (&str, &[&str]) = match self {
            Self::Member => ("a server", &["name", "status", "address", "family", "tags", "stopped"]),
            Self::Endpoint => ("an endpoint", &["member", "port", "address", "family", "tags", "state"]),
            Self::Instance => ("an instance", &["member", "health", "published", "since", "tags"]),
        };
        let position = fields.iter().position(|field| *field == name);
        position.ok_or_else(|| format!("{what} has no `{name}`; it has {}", fields.join(", ")))
    }
}

/// A server, an endpoint or an instance. It prints and compares as its `text`.
#[derive(Debug)]
pub(crate) struct Record {
    kind: Kind,
    text: String,
    /// In the order of [`Kind::field`].
    fields: Vec<Value>,
}

impl Record {
    pub(crate) fn member(context: &Arc<Context>, entry: &Entry) -> Value {
        let Entry { server, address, state, .. } = entry;
        // Templates may rely on `status` having only two values.
        let is_stopped = state == "stopped";
        let status = if is_stopped { "down" } else { state };
        let tags = Tags::of(context, entry);
        let fields = vec![server.into(), status.into(), address.into(), family(address), tags, is_stopped.into()];
        Value::from_object(Self { kind: Kind::Member, text: server.clone(), fields })
    }

    pub(crate) fn endpoint(context: &Arc<Context>, entry: &Entry) -> Value {
        let Entry { server, address, port, state, .. } = entry;
        let tags = Tags::of(context, entry);
        let fields = vec![server.into(), Value::from(*port), address.into(), family(address), tags, state.into()];
        let text = if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") };
        Value::from_object(Self { kind: Kind::Endpoint, text, fields })
    }

    pub(crate) fn instance(context: &Arc<Context>, entry: &Entry) -> Value {
        let Entry { server, state, .. } = entry;
        let Details { is_published, since } = entry.instance.clone().unwrap_or_default();
        let fields = vec![server.into(), state.into(), is_published.into(), since.into(), Tags::of(context, entry)];
        Value::from_object(Self { kind: Kind::Instance, text: server.clone(), fields })
    }
}

fn family(address: &str) -> Value {
    Value::from(if address.contains(':') { 6 } else { 4 })
}

impl Object for Record {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    /// A misspelt field is an error rather than undefined, so that neither `default` nor `selectattr` hides it.
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        Some(match self.kind.field(name.as_str()?) {
            Ok(position) => self.fields[position].clone(),
            Err(message) => Value::from(Error::new(ErrorKind::InvalidOperation, message)),
        })
    }

    fn custom_cmp(self: &Arc<Self>, other: &DynObject) -> Option<Ordering> {
        Some(self.text.cmp(&other.downcast_ref::<Self>()?.text))
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A map of tags that records whose tags were read, and which server lacked one.
#[derive(Debug)]
struct Tags {
    context: Arc<Context>,
    entry: Arc<Entry>,
}

impl Tags {
    fn of(context: &Arc<Context>, entry: &Entry) -> Value {
        Value::from_object(Self { context: context.clone(), entry: Arc::new(entry.clone()) })
    }
}

impl Object for Tags {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let key = key.as_str()?;
        self.context.lookups().tagged = Some(self.entry.clone());
        match (self.entry.tags.get(key), self.context.missing) {
            (Some(text), _) => Some(text.into()),
            (None, Missing::Sample) => Some(Value::from(SAMPLE)),
            (None, Missing::Undefined) => {
                self.context.lookups().tag = Some(format!(
                    "{} has no tag `{key}`, or the handler's `tags` does not grant it; `| default(...)` makes it optional",
                    self.entry.server
                ));
                None
            }
        }
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.entry.tags.keys().map(|key| Value::from(key.as_str())).collect())
    }
}
