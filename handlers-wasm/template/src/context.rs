//! The names that a template can use, and a record of the missing ones that a rendering has looked up.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use minijinja::value::Object;
use minijinja::{Error, ErrorKind, Value};
use picored_handler::cluster::{self, Endpoint, Member};
use picored_handler::values;

use crate::objects::Record;

pub(crate) const VARIABLES: [&str; 4] = ["node", "members", "apps", "serial"];

/// Stands in for a missing tag or value. It is valid as a text and as a number.
pub(crate) const SAMPLE: &str = "42";

/// Everything that the handler may see.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) node: Member,
    pub(crate) members: Vec<Member>,
    /// The applications that have something to publish.
    pub(crate) apps: BTreeMap<String, Vec<Endpoint>>,
    /// Each granted key, with its text if it is set.
    pub(crate) values: BTreeMap<String, Option<String>>,
}

impl Snapshot {
    pub(crate) fn read() -> Self {
        let app = |name: String| cluster::endpoints(&name).ok().map(|set| (name, set.endpoints));
        Self {
            node: cluster::node(),
            members: cluster::members(),
            apps: cluster::apps().into_iter().filter_map(app).collect(),
            values: values::keys().into_iter().map(|key| (key.clone(), values::text(&key))).collect(),
        }
    }
}

/// What a missing application, tag or value yields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Missing {
    Undefined,
    /// Made-up data, so that rendering reaches the mistakes behind it. The text is never written.
    Sample,
}

/// The lookups of one rendering.
#[derive(Debug, Default)]
pub(crate) struct Lookups {
    /// The missing applications and values that the template has not handled, each as a message.
    pub(crate) awaited: Vec<String>,
    /// The message for the last missing thing, if that was a tag.
    pub(crate) tag: Option<String>,
    pub(crate) serial: bool,
}

/// The root object of one rendering.
#[derive(Debug)]
pub(crate) struct Context {
    snapshot: Arc<Snapshot>,
    serial: u32,
    pub(crate) missing: Missing,
    lookups: Mutex<Lookups>,
}

impl Context {
    pub(crate) fn new(snapshot: &Arc<Snapshot>, serial: u32, missing: Missing) -> Arc<Self> {
        Arc::new(Self { snapshot: snapshot.clone(), serial, missing, lookups: Mutex::default() })
    }

    pub(crate) fn lookups(&self) -> MutexGuard<'_, Lookups> {
        self.lookups.lock().expect("a panic ends the run")
    }

    /// The template's `endpoints(app)`.
    pub(crate) fn endpoints(self: &Arc<Self>, app: &str) -> Value {
        match self.snapshot.apps.get(app) {
            Some(endpoints) => endpoints.iter().map(|endpoint| Record::endpoint(self, endpoint)).collect(),
            None => {
                let (member, address) = (self.snapshot.node.name.clone(), "192.0.2.1".to_string());
                let sample = Record::endpoint(self, &Endpoint { member, address, port: 80, attributes: Vec::new() });
                self.wait(format!("application `{app}` has nothing to publish"), Value::from(vec![sample]))
            }
        }
    }

    /// The template's `value(key)`.
    pub(crate) fn value(&self, key: &str) -> Result<Value, Error> {
        match self.snapshot.values.get(key) {
            Some(Some(text)) => Ok(Value::from(text.as_str())),
            Some(None) => Ok(self.wait(format!("value `{key}` is not set"), Value::from(SAMPLE))),
            // The key may be computed from a sample.
            None if self.missing == Missing::Sample && key.contains(SAMPLE) => Ok(Value::from(SAMPLE)),
            None => Err(Error::new(
                ErrorKind::InvalidOperation,
                format!("this handler may not read value `{key}`: add it to `values` in the handler's section"),
            )),
        }
    }

    /// Records that the template has tested `value` or given it a default. If it is undefined, it is taken for the last
    /// missing thing, because undefined values have no identity.
    pub(crate) fn handle(&self, value: &Value) {
        let mut lookups = self.lookups();
        if value.is_undefined() && lookups.tag.take().is_none() {
            lookups.awaited.pop();
        }
    }

    fn apps(&self) -> Value {
        if self.snapshot.apps.is_empty() {
            return self.wait("no application has anything to publish".to_string(), Value::from(vec![SAMPLE]));
        }
        self.snapshot.apps.keys().map(String::as_str).collect()
    }

    fn wait(&self, reason: String, sample: Value) -> Value {
        if self.missing == Missing::Sample {
            return sample;
        }
        let mut lookups = self.lookups();
        lookups.tag = None;
        lookups.awaited.push(reason);
        Value::UNDEFINED
    }
}

impl Object for Context {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        Some(match name.as_str()? {
            "node" => Record::member(self, &self.snapshot.node),
            "members" => {
                let members = self.snapshot.members.iter().filter(|member| member.status != "left");
                members.map(|member| Record::member(self, member)).collect()
            }
            "apps" => self.apps(),
            "serial" => {
                self.lookups().serial = true;
                Value::from(self.serial)
            }
            _ => return None,
        })
    }
}
