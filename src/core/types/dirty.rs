//! Which members to look at again: those that changed since the view was last updated.

use std::collections::BTreeSet;

use crate::types::name::NodeName;

/// The members for which the view may be out of date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dirty {
    /// These members.
    These(BTreeSet<NodeName>),
    /// All members.
    All,
}

impl Default for Dirty {
    fn default() -> Self {
        Self::These(BTreeSet::new())
    }
}

impl Dirty {
    /// Whether the whole view is up to date.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::These(names) if names.is_empty())
    }

    /// Whether this member may be out of date.
    pub fn includes(&self, name: &NodeName) -> bool {
        match self {
            Self::These(names) => names.contains(name),
            Self::All => true,
        }
    }

    /// Adds a member.
    pub fn add(&mut self, name: &NodeName) {
        if let Self::These(names) = self {
            names.insert(name.clone());
        }
    }

    /// Adds the members of `other`.
    pub fn join(&mut self, other: Self) {
        match (&mut *self, other) {
            (Self::These(names), Self::These(more)) => names.extend(more),
            (_, Self::All) => *self = Self::All,
            (Self::All, _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_is_more_than_some() {
        let (a, b) = (NodeName::new("a").unwrap(), NodeName::new("b").unwrap());
        let mut dirty = Dirty::default();
        assert!(dirty.is_empty() && !dirty.includes(&a));
        dirty.add(&a);
        assert!(!dirty.is_empty() && dirty.includes(&a) && !dirty.includes(&b));
        dirty.join(Dirty::These([b.clone()].into()));
        assert!(dirty.includes(&a) && dirty.includes(&b));
        dirty.join(Dirty::All);
        dirty.join(Dirty::default());
        dirty.add(&a);
        assert_eq!(dirty, Dirty::All);
        assert!(!dirty.is_empty() && dirty.includes(&b));
    }
}
