//! A component's self-description: its name and version, the permissions that it wants, and usual config values.
//!
//! `describe` is called once, at load time, with nothing granted. Its result is untrusted: it grants nothing, and only
//! a bounded part is stored. Called by `loaded`.

mod asks;
pub(crate) mod section;
mod spelling;

use std::sync::Arc;

use picored_core::config::{Defaults, Handler};
use picored_core::permissions::wants::Want;
use picored_core::types::event::StopReason;
use picored_core::types::quoting::is_bare_key;

use crate::handler::bindings::exports::picored::handler::guest;
use crate::handler::compile::error::LoadError;
use crate::handler::egress::Egress;
use crate::handler::egress::fence::Fence;
use crate::handler::egress::silence::Silence;
use crate::handler::egress::stub::Mode;
use crate::handler::guest::store::{State, new_store};
use crate::handler::run::call::{Bounds, Guest, Stop, call};
use crate::handler::run::script::Script;
use crate::handler::run::shared::Shared;
use crate::handler::text::{SHORT, clean};

/// The maximum size of a component's description and import names together.
const MAX_DESCRIPTION_BYTES: usize = 32 << 10;
/// At most this many asks are kept.
const MAX_WANTS: usize = 256;
/// At most this many attributes are read for needs and defaults.
const MAX_ATTRIBUTES: usize = 2 * MAX_WANTS;
/// At most this many keys are kept with their usual numbers, and as many ranges of each.
const MAX_USUAL: usize = 16;
/// A longer key is not kept, in bytes.
const MAX_KEY_BYTES: usize = 128;
/// The attributes that name the usual values of a config key begin with this.
const USUAL: &str = "usual:";

/// A component's self-description. It is untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// Its name.
    pub name: String,
    /// Its version.
    pub version: String,
    /// One line.
    pub summary: String,
    /// What it asks to be granted.
    pub wants: Vec<Want>,
    /// What it says about every section of it.
    pub defaults: Defaults,
    /// The numbers that keys of its config usually have.
    pub usual: Vec<Usual>,
    /// Whether it asks for incidents instead of events, to notify people.
    pub is_notifier: bool,
    /// The imported interfaces that confer rights, without versions. These are read from the component, not from
    /// `describe`.
    pub imports: Vec<String>,
    /// The arguments of a plain program whose section has none. One of them is usually a script.
    pub args: Vec<String>,
    /// Whether it is a script whose text calls `endpoints` or `addresses`. This is only good for advice.
    pub calls_endpoints: bool,
    /// The parts of the description that picored ignores.
    pub warnings: Vec<String>,
}

/// The numbers that a key of the config usually has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Usual {
    /// The key.
    pub key: String,
    /// The first and the last number of each range; at least one.
    pub ranges: Vec<(u32, u32)>,
}

impl Usual {
    /// Reads an attribute of a description: `usual:KEY`, and numbers or ranges such as `1,60-86400`.
    fn read(name: &str, value: &str) -> Option<Self> {
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some((first.trim().parse().ok()?, last.trim().parse().ok()?))
        };
        let key = name.strip_prefix(USUAL).filter(|key| is_bare_key(key) && key.len() <= MAX_KEY_BYTES)?;
        let ranges = value.split(',').take(MAX_USUAL).map(range).collect::<Option<_>>()?;
        Some(Self { key: key.to_owned(), ranges })
    }

    /// Whether `value` is a number outside of the ranges. Any other text is for the component to refuse.
    pub fn is_unusual(&self, value: &str) -> bool {
        let is_in = |number: u32| self.ranges.iter().any(|(first, last)| (*first..=*last).contains(&number));
        value.trim().parse().is_ok_and(|number| !is_in(number))
    }

    /// The ranges in words: `1, or 60 to 86400`.
    pub fn in_words(&self) -> String {
        let range = |(first, last): &(u32, u32)| {
            if first == last { first.to_string() } else { format!("{first} to {last}") }
        };
        self.ranges.iter().map(range).collect::<Vec<_>>().join(", or ")
    }
}

/// Calls `describe` with nothing granted, otherwise within the limits of a run.
pub(crate) async fn describe(
    host: &Shared,
    handler: &Handler,
    guest: Guest<'_>,
    instance_bytes: usize,
    imports: Vec<String>,
) -> Result<Description, LoadError> {
    let (limits, secrets) = (&host.limits, host.secrets());
    let fence = Fence::new(limits.describe, host.right.clone());
    let egress = Egress::new(Mode::Describe, fence, secrets, Arc::default(), Silence::default());
    let share = host.memory.share(handler, instance_bytes, egress.clone());
    let mut store = new_store(host.new_run(&handler.name, None, egress, share), None);
    let bounds = Bounds { wall: limits.describe, cpu: limits.cpu };
    let ask = async |store: &mut wasmtime::Store<State>, instance: &crate::handler::bindings::Sandbox, _| {
        instance.picored_handler_guest().call_describe(store).await
    };
    let said = call(guest, &mut store, &host.ticker, bounds, ask).await.map_err(|Stop { reason, text }| {
        let source_text = handler.source.to_string();
        match (guest.script, reason) {
            (None, _) => LoadError::Describe { source_text, reason, why: text },
            (Some(_), StopReason::Trap | StopReason::Load) => LoadError::Script { source_text, why: text },
            (Some(_), _) => LoadError::Script { source_text, why: format!("its top-level code was stopped: {text}") },
        }
    })?;

    let calls_endpoints = guest.script.is_some_and(Script::calls_endpoints);
    Ok(Description { calls_endpoints, ..accept(host, handler, &said, imports)? })
}

/// The description of a component or a plain program that has `said` this, or why it cannot be loaded.
pub(crate) fn accept(
    host: &Shared,
    handler: &Handler,
    said: &guest::Description,
    imports: Vec<String>,
) -> Result<Description, LoadError> {
    let secrets = host.secrets();
    Description::checked(said, imports, |text| secrets.scrub(text).to_string()).map_err(|Stop { reason, text }| {
        LoadError::Describe { source_text: handler.source.to_string(), reason, why: text }
    })
}

impl Description {
    /// Checks and bounds what a handler has `said`. `scrub` redacts the secrets in a text.
    pub(crate) fn checked(
        said: &guest::Description,
        imports: Vec<String>,
        scrub: impl Fn(&str) -> String,
    ) -> Result<Self, Stop> {
        // Each pin stores it, in one lock file for all handlers.
        let wants = said.wants.iter().flat_map(|want| [&want.kind, &want.value, &want.reason]);
        let needs = said.attributes.iter().filter(|(key, _)| key.starts_with("need:")).map(|(_, need)| need);
        let texts = [&said.name, &said.version, &said.summary].into_iter().chain(wants).chain(needs).chain(&imports);
        let size: usize = texts.map(String::len).sum();
        if size > MAX_DESCRIPTION_BYTES {
            let why = format!(
                "what it is, imports and asks for takes {size} bytes, at most {MAX_DESCRIPTION_BYTES} are kept"
            );
            return Err(Stop::new(StopReason::Limit, why));
        }
        let line = |text: &str| clean(&scrub(text), SHORT);
        let want = |want: &guest::Want| Want::new(&line(&want.kind), &line(&want.value), &line(&want.reason));
        let mut wants: Vec<Want> = said.wants.iter().take(MAX_WANTS).map(want).collect();
        let attributes: Vec<_> =
            said.attributes.iter().take(MAX_ATTRIBUTES).map(|(key, it)| (line(key), line(it))).collect();
        let invalid = |why: String| Stop::new(StopReason::Load, why);
        Want::declare_needs(&mut wants, &attributes).map_err(invalid)?;
        let defaults = Defaults::read(&attributes).map_err(invalid)?;
        let usual = said.attributes.iter().filter_map(|(name, value)| Usual::read(name, value));

        let mut warnings = spelling::warnings(&wants, &attributes);
        if said.wants.len() > MAX_WANTS {
            let count = said.wants.len();
            warnings.push(format!("it has {count} wants, but only the first {MAX_WANTS} are read and shown"));
        }

        Ok(Self {
            calls_endpoints: false,
            name: line(&said.name),
            version: line(&said.version),
            summary: line(&said.summary),
            wants,
            defaults,
            usual: usual.take(MAX_USUAL).collect(),
            is_notifier: said.attributes.iter().any(|(name, value)| name == "incidents" && value == "true"),
            imports,
            args: Vec::new(),
            warnings,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusual_numbers_are_noticed() {
        let usual = Usual::read("usual:ttl", "1,60-86400").unwrap();
        assert_eq!((usual.key.as_str(), usual.in_words().as_str()), ("ttl", "1, or 60 to 86400"));
        for (value, is_unusual) in
            [("1", false), ("60", false), (" 86400 ", false), ("2", true), ("86401", true), ("5m", false), ("", false)]
        {
            assert_eq!(usual.is_unusual(value), is_unusual, "{value:?}");
        }
    }

    #[test]
    fn other_attributes_say_nothing() {
        for (name, value) in
            [("ttl", "1-2"), ("usual:ttl", ""), ("usual:ttl", "1-"), ("usual:ttl", "1-2-3"), ("usual:a b", "1")]
        {
            assert_eq!(Usual::read(name, value), None, "{name} {value}");
        }
    }
}
