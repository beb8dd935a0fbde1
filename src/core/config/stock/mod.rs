//! The short form of a `[[handler]]` for stock handlers: `provider`, the handler's settings, and a token.
//!
//! `expand` rewrites such a section into the long form before the config is validated, so that every rule for grants and
//! secrets applies to it and no other code knows the difference. `grants` derives the grants from the handler's wants.
//!
//! Reading a config must not compile a component, so `wants.txt` has a copy of the wants of the stock handlers.
//! `tests/handlers/short.rs` compares that file with the components, and can rewrite it.

mod expand;
mod grants;
mod section;

use std::collections::BTreeMap;

pub(super) use self::expand::{expand, refuse_short_keys};
use crate::permissions::wants::{Condition, Need};

/// A line for each want: the handler's name, the kind, the value and the reason, with tabs between them.
pub const WANTS: &str = include_str!("wants.txt");

/// The name of the secret that is the token of a short section.
pub fn token_name(handler: &str) -> String {
    format!("{handler}-token")
}

/// What `provider` can name: a stock handler, or one of the services of a handler that has several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Provider {
    /// The value of `provider`.
    pub name: &'static str,
    /// The name of the stock handler.
    pub builtin: &'static str,
    /// The setting that selects this service, if the handler has several.
    selector: Option<&'static str>,
}

/// One line of [`WANTS`].
#[derive(Clone, Copy, Debug)]
struct Want {
    builtin: &'static str,
    kind: &'static str,
    value: &'static str,
    reason: &'static str,
}

impl Want {
    fn all() -> impl Iterator<Item = Self> {
        WANTS.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
            let mut fields = line.split('\t');
            Some(Self { builtin: fields.next()?, kind: fields.next()?, value: fields.next()?, reason: fields.next()? })
        })
    }

    /// The reason without the words that say when it is needed.
    fn explanation(self) -> &'static str {
        let unconditional = || self.reason.strip_prefix("Optional: ").unwrap_or(self.reason);
        Condition::of(self.reason).map_or_else(unconditional, |condition| condition.explanation)
    }
}

impl Provider {
    /// All providers, in the order of their handlers' names.
    pub fn all() -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for Want { builtin, reason, .. } in Want::all().filter(|want| !matches!(want.kind, "config" | "secret")) {
            let found = match Condition::of(reason) {
                Some(it) => it.values().map(|name| Self { name, builtin, selector: Some(it.key) }).collect(),
                None => vec![Self { name: builtin.strip_prefix("dns-").unwrap_or(builtin), builtin, selector: None }],
            };
            for provider in found {
                if !all.contains(&provider) {
                    all.push(provider);
                }
            }
        }
        all
    }

    /// The provider with this name.
    pub fn find(name: &str) -> Option<Self> {
        Self::all().into_iter().find(|provider| provider.name == name)
    }

    /// The name of a handler whose section sets none: `dns`, `floating`, `notify` or `webhook`.
    pub(super) fn default_name(self) -> &'static str {
        self.builtin.split('-').next().unwrap_or(self.builtin)
    }

    /// The wants of one kind that this provider uses, each with whether it is required.
    fn wants(self, kind: &'static str) -> impl Iterator<Item = (Want, bool)> {
        let config: BTreeMap<_, _> =
            self.selector.iter().map(|key| ((*key).to_owned(), self.name.to_owned())).collect();
        let own = Want::all().filter(move |want| want.builtin == self.builtin && want.kind == kind);
        own.filter_map(move |want| match Need::of(want.reason, &config) {
            Need::Unused => None,
            need => Some((want, need == Need::Required)),
        })
    }

    /// The settings that a section can have.
    fn settings(self) -> impl Iterator<Item = (Want, bool)> {
        self.wants("config").filter(move |(want, _)| Some(want.value) != self.selector)
    }
}
