//! The kinds of grants, behind one interface: what a `[[handler]]` may be granted, and what `[operator]` may delegate.
//!
//! Each kind is one type that implements `Kind`, and is named once in `each_kind!`. Code that concerns all grants calls
//! the functions of this module instead of listing the fields of [`Handler`]. The handler host enforces the grants.

mod advice;
mod dns;
mod fields;
mod http;
mod names;

pub(super) use self::dns::KEYS as DNS_KEYS;
pub(super) use self::http::KEYS as HTTP_KEYS;
use super::error::{Findings, Reported, all};
use super::raw::Table;
use super::validate::handler::Defined;
use super::{Handler, NotDelegated, Operator};
use crate::permissions::wants::WantStatus;

/// Evaluates an expression for each kind, in the order in which a section lists them, and returns the array of results.
/// The digest of a handler depends on this order, so new kinds go last.
macro_rules! each_kind {
    ($kind:ident => $body:expr) => {
        each_kind!($kind => $body; names::Tags, names::Values, names::Files, names::Actions, http::Http, dns::Dns)
    };
    ($kind:ident => $body:expr; $($type:ty),+) => {
        [$({
            type $kind = $type;
            $body
        }),+]
    };
}

/// One kind of grant.
trait Kind {
    /// One entry of its list.
    type Grant: Clone + PartialEq;

    /// Its key in `[[handler]]` and `[operator]`.
    const KEY: &str;
    /// The `kind` of the wants that ask for it.
    const WANT: &str;
    const ACCESS: Access;
    const SYNTAX: Syntax;
    const GRANTED: Field<Handler, Self::Grant>;
    /// `None` if a signed section needs no delegation for it.
    const DELEGATED: Option<Field<Operator, Self::Grant>>;

    /// Reads the entries at [`Self::KEY`] in the table of `parent`.
    fn parse(
        table: &Table<'_>,
        parent: Parent,
        defined: &Defined<'_>,
        findings: &mut Findings,
    ) -> Result<Vec<Self::Grant>, Reported>;

    /// The TOML that [`Self::parse`] reads, without the keys that only make sense on one machine.
    fn print(grants: &[Self::Grant], parent: Parent) -> String;

    /// What `new` allows and `old` does not, in lines for the operator.
    fn gains(old: &[Self::Grant], new: &[Self::Grant]) -> Vec<String>;

    /// The entries on which all nodes must agree. Grants that may differ between machines have none.
    fn shared_entries(_grants: &[Self::Grant]) -> Vec<&str> {
        Vec::new()
    }

    /// The grant of a signed section as it applies on a node with these delegations.
    fn admit(grant: &Self::Grant, delegated: &[Self::Grant]) -> Result<Self::Grant, NotDelegated>;

    /// Whether `section` grants a want. `None` if the want is not about this kind.
    fn want_status(kind: &str, value: &str, section: &Handler) -> Option<WantStatus>;

    /// Whether the grant lets a handler change anything outside the daemon.
    fn writes(grant: &Self::Grant) -> Writes;

    /// Whether a secret or a certificate must be read before the grant can be used.
    fn needs_credentials(_grant: &Self::Grant) -> bool {
        false
    }
}

/// What a kind of grant gives access to, from the most to the least sensitive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// Other hosts, which all nodes share.
    Network,
    /// Files and commands of the node's own machine.
    Machine,
    /// State that operators set for the whole cluster.
    ClusterState,
    /// More details about the members.
    Members,
}

/// Whether grants let a handler change anything outside the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Writes {
    /// They do not.
    No,
    /// They only allow requests that are meant to read, but some APIs write on a `GET`.
    Possibly,
    /// They are meant for writing.
    Yes,
}

/// How the config writes a kind of grant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    /// `KEY = [...]`, which must precede the tables of the section.
    List,
    /// `[[PARENT.KEY]]`
    Tables,
}

/// The section that has the grants.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Parent {
    Handler,
    Operator,
}

impl Parent {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Handler => "handler",
            Self::Operator => "operator",
        }
    }
}

/// The field of the section `S` that has the grants of one kind.
struct Field<S, G> {
    get: fn(&S) -> &[G],
    set: fn(&mut S, Vec<G>),
}

macro_rules! field {
    ($name:ident) => {
        $crate::config::grants::Field { get: |section| &section.$name, set: |section, grants| section.$name = grants }
    };
}
use field;

fn granted<K: Kind>(handler: &Handler) -> &[K::Grant] {
    (K::GRANTED.get)(handler)
}

fn delegated<K: Kind>(operator: &Operator) -> &[K::Grant] {
    K::DELEGATED.map_or(&[], |field| (field.get)(operator))
}

impl Handler {
    /// Whether it has a grant that gives this access.
    pub fn has_access(&self, access: Access) -> bool {
        each_kind!(K => K::ACCESS == access && !granted::<K>(self).is_empty()).contains(&true)
    }

    /// Whether its grants let it change anything outside the daemon.
    pub fn writes(&self) -> Writes {
        let of_kinds = each_kind!(K => granted::<K>(self).iter().map(K::writes).max());
        of_kinds.into_iter().flatten().max().unwrap_or(Writes::No)
    }

    /// Whether a secret or a certificate must be read before it can run.
    pub fn needs_credentials(&self) -> bool {
        each_kind!(K => granted::<K>(self).iter().any(K::needs_credentials)).contains(&true)
    }

    /// The same section without any grant.
    #[must_use]
    pub fn without_grants(mut self) -> Self {
        each_kind!(K => (K::GRANTED.set)(&mut self, Vec::new()));
        self
    }

    /// The same section with everything that `operator` delegates instead of its own grants.
    #[must_use]
    pub fn with_delegations(mut self, operator: &Operator) -> Self {
        each_kind!(K => (K::GRANTED.set)(&mut self, delegated::<K>(operator).to_vec()));
        self
    }

    /// What its grants allow and those of `old` do not, one right in each line, with the most sensitive first.
    pub fn gained_grants(&self, old: Option<&Self>) -> Vec<String> {
        let mut kinds =
            each_kind!(K => (K::ACCESS, K::WANT, K::gains(old.map_or(&[], granted::<K>), granted::<K>(self))));
        kinds.sort_by_key(|(access, ..)| *access);
        kinds.iter().flat_map(|(_, want, gains)| gains.iter().map(move |gain| format!("{want} {gain}"))).collect()
    }

    /// Whether its grants meet a want, and if not, which lines would. `None` if the want is not about a grant.
    pub fn grant_status(&self, kind: &str, value: &str) -> Option<WantStatus> {
        // Several kinds can send a `secret`, each with its own schemes.
        let answers = each_kind!(K => K::want_status(kind, value, self));
        answers.into_iter().flatten().min_by_key(|status| matches!(status, WantStatus::Unknown(_)))
    }

    /// Reads the grants in a `[[handler]]` into `self`.
    pub(super) fn parse_grants(
        mut self,
        table: &Table<'_>,
        defined: &Defined<'_>,
        findings: &mut Findings,
    ) -> Result<Self, Reported> {
        let results = each_kind!(K => {
            K::parse(table, Parent::Handler, defined, findings).map(|grants| (K::GRANTED.set)(&mut self, grants))
        });
        all(results.into_iter()).map(|_| self)
    }

    /// Its grants of one syntax, in TOML.
    pub(super) fn print_grants(&self, syntax: Syntax) -> String {
        let texts = each_kind!(K => (K::SYNTAX == syntax).then(|| K::print(granted::<K>(self), Parent::Handler)));
        texts.into_iter().flatten().collect()
    }

    /// The keys of the grants that `other` has differently.
    pub(super) fn differing_grants(&self, other: &Self) -> impl Iterator<Item = &'static str> {
        each_kind!(K => (granted::<K>(self) != granted::<K>(other)).then_some(K::KEY)).into_iter().flatten()
    }

    /// The key of each kind, with the entries on which all nodes must agree.
    pub(super) fn shared_grants(&self) -> impl Iterator<Item = (&'static str, Vec<&str>)> {
        each_kind!(K => (K::KEY, K::shared_entries(granted::<K>(self)))).into_iter()
    }
}

impl Operator {
    /// Reads only the delegations in `[operator]`.
    pub(super) fn parse_delegations(
        table: &Table<'_>,
        defined: &Defined<'_>,
        findings: &mut Findings,
    ) -> Result<Self, Reported> {
        let mut operator = Self::default();
        let results = each_kind!(K => K::DELEGATED.map(|field| {
            K::parse(table, Parent::Operator, defined, findings).map(|grants| (field.set)(&mut operator, grants))
        }));
        all(results.into_iter().flatten()).map(|_| operator)
    }

    /// Its delegations of one syntax, in TOML.
    pub(super) fn print_delegations(&self, syntax: Syntax) -> String {
        let texts = each_kind!(K => (K::SYNTAX == syntax).then(|| K::print(delegated::<K>(self), Parent::Operator)));
        texts.into_iter().flatten().collect()
    }

    /// The keys of the delegations that `other` has differently.
    pub(super) fn differing_delegations(&self, other: &Self) -> impl Iterator<Item = &'static str> {
        each_kind!(K => (delegated::<K>(self) != delegated::<K>(other)).then_some(K::KEY)).into_iter().flatten()
    }

    /// A signed section with its grants as they apply on this node, or the first grant that is not delegated.
    pub(super) fn admit_grants(&self, mut signed: Handler) -> Result<Handler, NotDelegated> {
        each_kind!(K => {
            let admitted = granted::<K>(&signed).iter().map(|grant| K::admit(grant, delegated::<K>(self)));
            let admitted = admitted.collect::<Result<_, _>>()?;
            (K::GRANTED.set)(&mut signed, admitted);
        });
        Ok(signed)
    }
}

#[cfg(test)]
mod tests;
