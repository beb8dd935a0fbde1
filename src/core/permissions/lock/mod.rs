//! Which component a handler may run: an entry of `picored.lock`, and the rules for components that wait for approval.
//!
//! A new component must come from the same place as the pinned one, and may not import or ask for more. Otherwise it
//! waits for an operator's approval. A component's asks grant nothing, as grants decide what it may do. But no
//! component gains a right unnoticed. The shell reads, writes and loads the files.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use semver::Version;
use serde::{Deserialize, Serialize};

use crate::config::{Handler, Reference, Source};
use crate::permissions::approval;
use crate::permissions::wants::WantStatus;
use crate::types::digest::Digest;
use crate::types::status::{GainStatus, HeldStatus};
use crate::types::time::Wall;

/// Interfaces that toolchains and standard libraries import whether they use them or not. The host gives them no files,
/// environment or sockets. A name that ends with `/` matches all names that start with it.
const IDLE_IMPORTS: [&str; 8] = [
    "wasi:cli/",
    "wasi:clocks/",
    "wasi:filesystem/",
    "wasi:http/types",
    "wasi:io/",
    "wasi:logging/",
    "wasi:random/",
    "wasi:sockets/",
];

/// The name of an imported interface without its version, or `None` if the import gives no rights. An interface that
/// was renamed since an earlier draft has its present name.
pub fn significant_import(name: &str) -> Option<&str> {
    let name = match name.split('@').next().unwrap_or(name) {
        "wasi:config/runtime" => "wasi:config/store",
        name => name,
    };
    let is_idle = |idle: &str| if idle.ends_with('/') { name.starts_with(idle) } else { name == idle };
    (!IDLE_IMPORTS.into_iter().any(is_idle)).then_some(name)
}

/// A component and its rights.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// The component's digest.
    pub sha256: Digest,
    /// Its own name for itself.
    pub name: String,
    /// Its own version.
    pub version: String,
    /// The reference by which it was fetched from a registry, or the file that was sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The signer whose signature was verified, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signer: Option<String>,
    /// The interfaces that it imports, by [`significant_import`].
    pub imports: BTreeSet<String>,
    /// Its asks: kind and value with a space between them.
    pub asks: BTreeSet<String>,
    /// Whether `asks` says if it gets [incidents](super::incidents). Pins of 0.3.0 and before do not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub records_incidents: bool,
    /// The asks from which a short section derives its grants, by [`approval::granted_wants`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub grants: BTreeSet<String>,
    /// The grants that the section has derived from them. Pins of 0.4.0 and before lack this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enforced: Option<Box<approval::Enforced>>,
    /// Whether it says that it maintains DNS records or a floating address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_failover: bool,
}

impl Pin {
    /// A component that says nothing of itself, and has no rights.
    pub fn new(sha256: Digest) -> Self {
        let (name, version, reference, signer, imports, asks, grants) = Default::default();
        Self {
            sha256,
            name,
            version,
            reference,
            signer,
            imports,
            asks,
            records_incidents: true,
            grants,
            enforced: None,
            is_failover: false,
        }
    }

    /// The imports and asks that this component has and `other` does not.
    pub fn gains<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a String> {
        self.imports.difference(&other.imports).chain(self.asks.difference(&other.asks))
    }

    /// Whether this is an older version of `other` according to their own versions. Components with different names or
    /// invalid versions are not compared.
    pub fn is_older_than(&self, other: &Self) -> bool {
        self.name == other.name && is_older(&self.version, &other.version)
    }
}

/// Whether both are semantic versions, and `own` is the older one.
pub fn is_older(own: &str, other: &str) -> bool {
    compare_versions(own, other) == Some(Ordering::Less)
}

/// The order of two semantic versions; `None` if either is something else.
pub fn compare_versions(own: &str, other: &str) -> Option<Ordering> {
    Some(version(own)?.cmp_precedence(&version(other)?))
}

/// The version in a description, unless it has none. A script without one reports `0.0.0`.
pub fn stated_version(text: &str) -> Option<&str> {
    Some(text).filter(|text| !matches!(*text, "" | "0.0.0"))
}

/// A semantic version, or the start of one: `1.0` is `1.0.0`.
fn version(text: &str) -> Option<Version> {
    let text = stated_version(text)?;
    let (numbers, rest) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let missing = 2_usize.checked_sub(numbers.matches('.').count())?;
    Version::parse(&format!("{numbers}{}{rest}", ".0".repeat(missing))).ok()
}

/// How far an operator has approved a new component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// Not at all: its source just has a new component.
    None,
    /// As [`Self::SameRights`], unless it is an older version: the operator is to hear of that first.
    NoDowngrade,
    /// An operator installed it without seeing its rights.
    SameRights,
    /// An operator has seen its rights and approved it.
    Full,
}

/// The entry of one handler. For a built-in component it only has the rights, and for a watched file nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locked {
    /// The source, as the config writes it.
    pub source: String,
    /// The digest of the source's file at the last look. Another digest is news.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_sha256: Option<Digest>,
    /// The component that runs; `None` if it is the built-in one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<Pin>,
    /// The component that ran before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Pin>,
    /// The last resort, if no run has proven the component that ran before. Only a failure goes back this far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<Box<Earlier>>,
    /// The component that waits for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Pin>,
    /// The component that ran with an earlier source, or the built-in one that runs. While nothing is pinned, new
    /// components are compared with its rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced: Option<Pin>,
    /// The component that was rolled back last, unless it was installed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<RolledBack>,
    /// Whether the pinned component is unknown because the lock file was damaged. Then every component needs approval.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
    /// Set while the component that runs is on probation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probation: Option<LockedProbation>,
}

/// The fallback of a fallback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earlier {
    /// `None` if it is the built-in component.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin: Option<Pin>,
}

/// What a restart must not lose of a probation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedProbation {
    /// When it began.
    pub since: Wall,
    /// The SHA-256 of the handler's section.
    pub section: Digest,
    /// Whether the component before was seen to work.
    pub has_way_back: bool,
}

/// A component that was rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledBack {
    /// Its digest.
    pub sha256: Digest,
    /// Whether its runs failed; otherwise an operator rolled it back.
    pub has_failed: bool,
}

impl Locked {
    /// An empty entry for the handler's source.
    pub fn new(handler: &Handler) -> Self {
        Self { source: handler.source.to_string(), ..Self::default() }
    }

    /// The entry for the handler as the config has it now.
    pub fn of_now(known: Option<Self>, handler: &Handler) -> Self {
        match known {
            // The config may now name the fetched component in another way.
            Some(known) if known.is_of(handler) => Self { source: handler.source.to_string(), ..known },
            known => Self {
                is_lost: known.as_ref().is_some_and(|known| known.is_lost),
                rolled_back: known.as_ref().and_then(|known| known.rolled_back),
                replaced: known.and_then(|known| known.pinned.or(known.replaced)),
                ..Self::new(handler)
            },
        }
    }

    /// Whether the entry is for this handler's source. It is also if the config now names another artifact that was
    /// already fetched.
    pub fn is_of(&self, handler: &Handler) -> bool {
        !handler.watch && (self.is_fetched_from(&handler.source) || self.source == handler.source.to_string())
    }

    /// Whether the pinned component was fetched by a reference that `source` names.
    fn is_fetched_from(&self, source: &Source) -> bool {
        let fetched = || self.pinned.as_ref()?.reference.as_ref()?.parse().ok();
        matches!(source, Source::Oci(wanted) if fetched().is_some_and(|fetched| wanted.names(&fetched)))
    }

    /// Whether another component is pinned than `source` names. For a file, its content at the last look counts.
    pub fn differs_from(&self, source: &Source) -> bool {
        self.pinned.as_ref().is_some_and(|pinned| match source {
            Source::Builtin(_) => true,
            Source::File(_) => self.source_sha256 != Some(pinned.sha256),
            Source::Oci(_) => !self.is_fetched_from(source),
        })
    }

    /// Whether the entry is empty.
    pub fn is_empty(&self) -> bool {
        self.components().chain(&self.replaced).next().is_none() && self.rolled_back.is_none() && !self.is_lost
    }

    /// All components of the entry.
    pub fn components(&self) -> impl Iterator<Item = &Pin> {
        [&self.pinned, &self.before, &self.held].into_iter().flatten().chain(self.earlier_pin())
    }

    /// The last resort, unless there is none or it is built in.
    pub fn earlier_pin(&self) -> Option<&Pin> {
        self.earlier.as_ref()?.pin.as_ref()
    }

    /// Whether a failure has brought back a component that no run had proven, so that only the last resort is left.
    pub const fn is_restored(&self) -> bool {
        self.before.is_none() && self.earlier.is_some()
    }

    /// Removes the component that takes over if the pinned one fails.
    pub(crate) fn take_fallback(&mut self) -> Option<Pin> {
        self.before.take().or_else(|| self.earlier.take()?.pin)
    }

    /// Whether a source file with this digest has a new component.
    pub fn is_news(&self, now: &Digest) -> bool {
        self.source_sha256.as_ref() != Some(now) && self.pinned.as_ref().is_none_or(|pinned| pinned.sha256 != *now)
    }

    /// Checks whether `new`, which the config has just begun to name, may be pinned without an operator's command.
    ///
    /// # Errors
    /// If it was rolled back, or asks for more than the component before.
    pub fn admit(&self, new: &Pin, own: Option<&Pin>, Handler { name, source, .. }: &Handler) -> Result<(), String> {
        if self.rolled_back.is_some_and(|it| it.sha256 == new.sha256) {
            return Err(format!(
                "{source} was rolled back. To try it again, type `picored handler upgrade {name} {source}`"
            ));
        }
        let gains: Vec<_> = self.measure(own).into_iter().flat_map(|own| new.gains(own)).map(String::as_str).collect();
        if gains.is_empty() {
            return Ok(());
        }
        let file = if let Source::File(path) = source { path.display().to_string() } else { source.to_string() };
        Err(format!(
            "{source} asks for more than the component before: {}. If it is for another provider, give the section a new \
             `name`, so that it never gets the old token. Otherwise type `picored handler upgrade {name} {file}` and \
             approve it",
            gains.join(", ")
        ))
    }

    /// Pins `new` and returns true, or lets it wait for approval. `own` is the component that runs if none is pinned.
    pub fn offer(&mut self, new: Pin, consent: Consent, own: Option<&Pin>) -> bool {
        let is_pinned = self.pinned.as_ref().is_some_and(|pinned| pinned.sha256 == new.sha256);
        if consent == Consent::None {
            // The file's earlier component no longer waits: an operator would not find it there any more.
            let known = self.source_sha256.replace(new.sha256);
            self.held.take_if(|held| Some(held.sha256) == known);
            if !is_pinned {
                self.held = Some(new);
            }
            return is_pinned;
        }
        let is_odd = |own: &Pin| new.gains(own).next().is_some() || self.oddity(&new, own).is_some();
        let has_new_role = |own: &Pin| own.check_incidents(&new).is_err() || new.is_failover && !own.is_failover;
        let needs_approval = |own: &Pin| if is_pinned { has_new_role(own) } else { is_odd(own) };
        if consent != Consent::Full && self.measure(own).is_some_and(needs_approval) {
            self.held = Some(new);
            return false;
        }
        (self.held, self.replaced, self.is_lost) = (None, None, false);
        self.rolled_back.take_if(|it| it.sha256 == new.sha256);
        let before = self.pinned.replace(new);
        if !is_pinned {
            self.before = before;
        }
        true
    }

    /// What else an operator must know before a component from a registry gets the rights of the one before. Its asks
    /// do not prove who wrote it.
    fn oddity(&self, new: &Pin, own: &Pin) -> Option<&'static str> {
        let reference = |text: &str| text.parse::<Reference>().ok();
        let new = reference(new.reference.as_ref()?)?;
        let (own, source) = (own.reference.as_deref().and_then(reference), reference(&self.source));
        let place = |it: &Reference| (it.registry().to_owned(), it.repository().to_owned());
        if source.as_ref().is_some_and(|source| source.digest().is_some() && source.names(&new)) {
            return None;
        }
        if ![&own, &source].into_iter().flatten().any(|known| place(known) == place(&new)) {
            return Some("it comes from another repository");
        }
        let is_moved = |own: &Reference| place(own) == place(&new) && own.tag() == new.tag() && own != &new;
        let before = self.before.as_ref().and_then(|before| reference(before.reference.as_ref()?));
        let known = [own, before].into_iter().flatten().any(|known| known.tag().is_some() && is_moved(&known));
        known.then_some("its tag named another component before")
    }

    /// The component whose rights a new one may have without approval; `None` if there was none yet.
    pub fn measure<'a>(&'a self, own: Option<&'a Pin>) -> Option<&'a Pin> {
        self.pinned.as_ref().or(own).or(self.replaced.as_ref())
    }

    /// Pins the component that was pinned before. If there was none, the built-in one runs.
    pub fn go_back(&mut self, has_failed: bool) {
        if !has_failed {
            // A version that the operator restores stays.
            self.earlier = None;
        }

        let fallback = self.take_fallback();
        let left = std::mem::replace(&mut self.pinned, fallback);
        self.probation = None;
        self.rolled_back = left.map(|pin| RolledBack { sha256: pin.sha256, has_failed }).or(self.rolled_back);
    }

    /// Lets the built-in component run instead of the pinned one.
    pub fn unpin(&mut self) {
        self.before = self.pinned.take().or(self.before.take());
        self.held = None;
    }

    /// The component that waits for approval, and the rights that it would gain. `own` is the component that runs if
    /// none is pinned, and `status` says whether the config grants a want of a kind and value.
    pub fn held_status(&self, own: Option<&Pin>, status: impl Fn(&str, &str) -> WantStatus) -> Option<HeldStatus> {
        let held = self.held.as_ref()?;
        let new_grants = self.new_grants(held, own);
        let own = self.measure(own);
        let imports = held.imports.iter().filter(|import| own.is_none_or(|own| !own.imports.contains(*import)));
        let imports = imports.map(|import| GainStatus { right: format!("import {import}"), ..GainStatus::default() });
        let asks = held.asks.iter().filter(|ask| own.is_none_or(|own| !own.asks.contains(*ask)));
        // In a short section, the approval itself grants these.
        let is_derived =
            |ask: &str| !held.grants.is_empty() && approval::KINDS.iter().any(|kind| ask.starts_with(kind));
        let asks = asks.filter(|ask| !is_derived(ask)).map(|right| {
            let (kind, value) = right.split_once(' ').unwrap_or((right, ""));
            let standing = status(kind, value);
            let (standing, remedy) = (Some(standing.as_str().to_owned()), standing.remedy().to_owned());
            GainStatus { right: right.clone(), standing, remedy }
        });
        let grant = |grant| GainStatus { right: format!("grant {grant}"), ..GainStatus::default() };
        let gains: Vec<_> = imports.chain(asks).chain(new_grants.iter().map(grant)).collect();
        let oddity = own.and_then(|own| self.oddity(held, own));
        let reason = match (Some(held.sha256) == self.source_sha256, gains.is_empty()) {
            _ if self.is_lost => "picored.lock was damaged, so it is not known what may run",
            _ if !new_grants.is_empty() => "its section would grant what it asks for",
            (_, true) if own.is_some_and(|own| !held.grants.is_subset(&own.grants)) => {
                "it asks for more, which adds nothing with the section's present settings"
            }
            (true, true) => "its file has a new component",
            (true, false) => "its file has a new component, which asks for more",
            (false, true) => oddity.unwrap_or("another component was running when it was installed"),
            (false, false) => "it asks for more than the one that runs",
        };
        let reason = match oddity.filter(|oddity| reason != *oddity) {
            Some(oddity) => format!("{reason}, and {oddity}"),
            None => reason.to_owned(),
        };
        Some(HeldStatus {
            version: held.sha256.to_string(),
            says: format!("{} {}", held.name, held.version),
            reason,
            is_older: own.is_some_and(|own| held.is_older_than(own)),
            gains,
        })
    }
}

/// Whether the component of a handler must be pinned before it runs. A built-in one is replaced with the program. A
/// watched file is for development, so any component in it runs.
pub fn needs_pin(handler: &Handler) -> bool {
    !handler.watch && !matches!(handler.source, Source::Builtin(_))
}

#[cfg(test)]
mod tests;
