//! The names that a template can use, and a record of what a rendering has looked up.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use minijinja::value::Object;
use minijinja::{Error, ErrorKind, Value};

use crate::instances::{self, Details};
use crate::objects::Record;
use crate::snapshot::{Entry, MEMBERS, PUBLISHED, Snapshot};

pub(crate) const VARIABLES: [&str; 4] = ["node", "members", "apps", "serial"];

/// Stands in for a missing tag or value. It is valid as a text and as a number.
pub(crate) const SAMPLE: &str = "42";

/// Something that a template needs, and that the cluster does not have now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    App(String),
    Instances(String),
    AnyApp,
    Value(String),
}

impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::App(app) => write!(f, "application `{app}` has nothing to publish"),
            Self::Instances(app) => write!(f, "this handler sees no server with application `{app}`"),
            Self::AnyApp => f.write_str("no application has anything to publish"),
            Self::Value(key) => write!(f, "value `{key}` is not set"),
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
    /// The missing applications and values that the template has not handled.
    pub(crate) awaited: Vec<Awaited>,
    /// The message for the last missing thing, if that was a tag.
    pub(crate) tag: Option<String>,
    /// The entry whose tags were read last.
    pub(crate) tagged: Option<Arc<Entry>>,
    pub(crate) serial: bool,
    /// The lists of entries that were read.
    pub(crate) lists: BTreeSet<String>,
    /// The keys of the values that were read.
    pub(crate) values: BTreeSet<String>,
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

    /// The template's `endpoints(app)`, and its `servers(app)` if `is_wanted` accepts all.
    pub(crate) fn endpoints(self: &Arc<Self>, app: &str, is_wanted: fn(&Entry) -> bool) -> Value {
        if self.snapshot.apps.iter().chain(&self.snapshot.retained).any(|known| known == app) {
            self.lookups().lists.insert(app.to_string());
            return self.snapshot.list(app).filter(|it| is_wanted(it)).map(|it| Record::endpoint(self, it)).collect();
        }
        let sample = Entry {
            list: app.to_string(),
            server: self.snapshot.node.server.clone(),
            address: "192.0.2.1".to_string(),
            port: 80,
            tags: BTreeMap::new(),
            state: PUBLISHED.to_string(),
            instance: None,
        };
        self.wait(Awaited::App(app.to_string()), Value::from(vec![Record::endpoint(self, &sample)]))
    }

    /// The template's `instances(app)`.
    pub(crate) fn instances(self: &Arc<Self>, app: &str) -> Value {
        let list = instances::list(app);
        if let Some(entries) = self.snapshot.instances(app) {
            self.lookups().lists.insert(list);
            return entries.iter().map(|entry| Record::instance(self, entry)).collect();
        }
        let instance = Some(Details { is_published: true, since: self.snapshot.time.clone() });
        let sample = Entry { list, state: "healthy".to_string(), instance, ..self.snapshot.node.clone() };
        self.wait(Awaited::Instances(app.to_string()), Value::from(vec![Record::instance(self, &sample)]))
    }

    /// The template's `value(key)`.
    pub(crate) fn value(&self, key: &str) -> Result<Value, Error> {
        self.lookups().values.insert(key.to_string());
        match self.snapshot.values.get(key) {
            Some(Some(text)) => Ok(Value::from(text.as_str())),
            Some(None) => Ok(self.wait(Awaited::Value(key.to_string()), Value::from(SAMPLE))),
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
            return self.wait(Awaited::AnyApp, Value::from(vec![SAMPLE]));
        }
        self.snapshot.apps.iter().map(String::as_str).collect()
    }

    fn wait(&self, awaited: Awaited, sample: Value) -> Value {
        if self.missing == Missing::Sample {
            return sample;
        }
        let mut lookups = self.lookups();
        lookups.tag = None;
        lookups.awaited.push(awaited);
        Value::UNDEFINED
    }
}

impl Object for Context {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        Some(match name.as_str()? {
            "node" => Record::member(self, &self.snapshot.node),
            "members" => {
                self.lookups().lists.insert(MEMBERS.to_string());
                self.snapshot.list(MEMBERS).map(|member| Record::member(self, member)).collect()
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
