//! Servers, endpoints and their tags, as templates see them.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use minijinja::value::{DynObject, Enumerator, Object, ObjectRepr};
use minijinja::{Error, ErrorKind, Value};
use picored_handler::cluster::{Endpoint, Member};

use crate::context::{Context, Missing, SAMPLE};

/// What a record describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Member,
    Endpoint,
}

impl Kind {
    /// The position of a field in a record of this kind, or a message that lists the fields.
    pub(crate) fn field(self, name: &str) -> Result<usize, String> {
        let (what, fields) = match self {
            Self::Member => ("a server", ["name", "status", "address", "family", "tags"]),
            Self::Endpoint => ("an endpoint", ["member", "port", "address", "family", "tags"]),
        };
        let position = fields.iter().position(|field| *field == name);
        position.ok_or_else(|| format!("{what} has no `{name}`; it has {}", fields.join(", ")))
    }
}

/// A server or an endpoint. It prints and compares as its `text`.
#[derive(Debug)]
pub(crate) struct Record {
    kind: Kind,
    text: String,
    /// In the order of [`Kind::field`].
    fields: [Value; 5],
}

impl Record {
    pub(crate) fn member(context: &Arc<Context>, member: &Member) -> Value {
        let Member { name, status, addresses, .. } = member;
        let address = addresses.first().map_or("", String::as_str);
        let tags = Tags::of(context, name, member.tags());
        let fields = [name.as_str().into(), status.as_str().into(), address.into(), family(address), tags];
        Value::from_object(Self { kind: Kind::Member, text: name.clone(), fields })
    }

    pub(crate) fn endpoint(context: &Arc<Context>, endpoint: &Endpoint) -> Value {
        let Endpoint { member, address, port, .. } = endpoint;
        let tags = Tags::of(context, member, endpoint.tags());
        let fields = [member.as_str().into(), Value::from(*port), address.as_str().into(), family(address), tags];
        Value::from_object(Self { kind: Kind::Endpoint, text: endpoint.socket(), fields })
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

/// A map of tags that records which server lacked a tag.
#[derive(Debug)]
struct Tags {
    context: Arc<Context>,
    server: String,
    tags: BTreeMap<String, Value>,
}

impl Tags {
    fn of<'a>(context: &Arc<Context>, server: &str, tags: impl Iterator<Item = (&'a str, &'a str)>) -> Value {
        let tags = tags.map(|(key, text)| (key.to_string(), Value::from(text))).collect();
        Value::from_object(Self { context: context.clone(), server: server.to_string(), tags })
    }
}

impl Object for Tags {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let key = key.as_str()?;
        match (self.tags.get(key), self.context.missing) {
            (Some(text), _) => Some(text.clone()),
            (None, Missing::Sample) => Some(Value::from(SAMPLE)),
            (None, Missing::Undefined) => {
                self.context.lookups().tag = Some(format!(
                    "{} has no tag `{key}`, or the handler's `tags` does not grant it; `| default(...)` makes it optional",
                    self.server
                ));
                None
            }
        }
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.tags.keys().map(|key| Value::from(key.as_str())).collect())
    }
}
