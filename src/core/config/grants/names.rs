//! The grants that are lists of names: `tags`, `values`, `files` and `actions`.
//!
//! They print, compare and delegate alike, so each only implements `Names`.

use std::fmt::Display;
use std::str::FromStr;

use super::{Access, Field, Kind, Parent, Syntax, Writes, field};
use crate::config::advice::did_you_mean;
use crate::config::error::{Findings, Reported};
use crate::config::raw::Table;
use crate::config::validate::handler::{Defined, list, pattern};
use crate::config::validate::value::parse_name;
use crate::config::{Handler, NotDelegated, Operator, Pattern, section};
use crate::permissions::wants::{Named, WantStatus};
use crate::types::name::{ActionName, FileName, NameError, ValueKey};
use crate::types::quoting::toml_key;

/// The maximum number of entries in each list.
const MAX_GRANTED: usize = 32;

/// The parts of [`Kind`] in which lists of names differ.
pub(super) trait Names {
    type Name: Clone + PartialEq + Display + AsRef<str>;

    const LIST: &str;
    const NAMED: Named;
    const GIVES: Access;
    const WRITES: Writes;
    const IN_HANDLER: Field<Handler, Self::Name>;
    const IN_OPERATOR: Option<Field<Operator, Self::Name>> = None;

    fn read(table: &Table<'_>, defined: &Defined<'_>, findings: &mut Findings) -> Result<Vec<Self::Name>, Reported>;

    /// The error for a name that `[operator]` does not list, if it has to.
    fn not_delegated(_name: &Self::Name) -> Option<NotDelegated> {
        None
    }
}

impl<N: Names> Kind for N {
    type Grant = N::Name;

    const KEY: &str = N::LIST;
    const WANT: &str = N::NAMED.as_str();
    const ACCESS: Access = N::GIVES;
    const SYNTAX: Syntax = Syntax::List;
    const GRANTED: Field<Handler, N::Name> = N::IN_HANDLER;
    const DELEGATED: Option<Field<Operator, N::Name>> = N::IN_OPERATOR;

    fn parse(
        table: &Table<'_>,
        _: Parent,
        defined: &Defined<'_>,
        findings: &mut Findings,
    ) -> Result<Vec<N::Name>, Reported> {
        N::read(table, defined, findings)
    }

    fn print(names: &[N::Name], _: Parent) -> String {
        section::list(N::LIST, names)
    }

    fn gains(old: &[N::Name], new: &[N::Name]) -> Vec<String> {
        let mut added: Vec<_> = new.iter().filter(|name| !old.contains(name)).map(ToString::to_string).collect();
        added.sort();
        added
    }

    fn shared_entries(names: &[N::Name]) -> Vec<&str> {
        names.iter().map(AsRef::as_ref).collect()
    }

    fn admit(name: &N::Name, delegated: &[N::Name]) -> Result<N::Name, NotDelegated> {
        match N::not_delegated(name) {
            Some(error) if !delegated.contains(name) => Err(error),
            _ => Ok(name.clone()),
        }
    }

    fn want_status(kind: &str, value: &str, section: &Handler) -> Option<WantStatus> {
        N::NAMED.permission(kind, value, section)
    }

    fn writes(_: &N::Name) -> Writes {
        N::WRITES
    }
}

pub(super) struct Tags;

impl Names for Tags {
    type Name = Pattern;

    const LIST: &str = "tags";
    const NAMED: Named = Named::Tag;
    const GIVES: Access = Access::Members;
    const WRITES: Writes = Writes::No;
    const IN_HANDLER: Field<Handler, Pattern> = field!(tags);

    fn read(table: &Table<'_>, _: &Defined<'_>, findings: &mut Findings) -> Result<Vec<Pattern>, Reported> {
        list(table, Self::LIST, MAX_GRANTED, findings, |text, findings| pattern(Self::LIST, text, findings))
    }
}

pub(super) struct Values;

impl Names for Values {
    type Name = ValueKey;

    const LIST: &str = "values";
    const NAMED: Named = Named::Value;
    const GIVES: Access = Access::ClusterState;
    const WRITES: Writes = Writes::No;
    const IN_HANDLER: Field<Handler, ValueKey> = field!(values);

    fn read(table: &Table<'_>, _: &Defined<'_>, findings: &mut Findings) -> Result<Vec<ValueKey>, Reported> {
        list(table, Self::LIST, MAX_GRANTED, findings, |text, findings| parse_name(Self::LIST, text, findings))
    }
}

pub(super) struct Files;

impl Names for Files {
    type Name = FileName;

    const LIST: &str = "files";
    const NAMED: Named = Named::File;
    const GIVES: Access = Access::Machine;
    const WRITES: Writes = Writes::Yes;
    const IN_HANDLER: Field<Handler, FileName> = field!(files);
    const IN_OPERATOR: Option<Field<Operator, FileName>> = Some(field!(files));

    fn read(table: &Table<'_>, defined: &Defined<'_>, findings: &mut Findings) -> Result<Vec<FileName>, Reported> {
        references(table, Self::NAMED.as_str(), defined.files, findings)
    }

    fn not_delegated(name: &FileName) -> Option<NotDelegated> {
        Some(NotDelegated::File(name.clone()))
    }
}

pub(super) struct Actions;

impl Names for Actions {
    type Name = ActionName;

    const LIST: &str = "actions";
    const NAMED: Named = Named::Action;
    const GIVES: Access = Access::Machine;
    const WRITES: Writes = Writes::Yes;
    const IN_HANDLER: Field<Handler, ActionName> = field!(actions);
    const IN_OPERATOR: Option<Field<Operator, ActionName>> = Some(field!(actions));

    fn read(table: &Table<'_>, defined: &Defined<'_>, findings: &mut Findings) -> Result<Vec<ActionName>, Reported> {
        references(table, Self::NAMED.as_str(), defined.actions, findings)
    }

    fn not_delegated(name: &ActionName) -> Option<NotDelegated> {
        Some(NotDelegated::Action(name.clone()))
    }
}

/// The files or actions, depending on `kind`. Each must be one of the sections that are `defined`.
fn references<N: FromStr<Err = NameError>>(
    table: &Table<'_>,
    kind: &str,
    defined: Option<&[&str]>,
    findings: &mut Findings,
) -> Result<Vec<N>, Reported> {
    let key = format!("{kind}s");
    list(table, &key, MAX_GRANTED, findings, |text, findings| {
        let written = *text.get_ref();
        if written.contains('/') {
            let help = format!("put the path into a section [{kind}.NAME], and write that NAME here");
            return Err(findings.report(text.span(), format!("`{key}` takes names, not paths"), help));
        }
        let name = parse_name(&key, text, findings)?;
        let Some(defined) = defined.filter(|defined| !defined.contains(&written)) else { return Ok(name) };
        let header = format!("[{kind}.{}]", toml_key(written));
        let help = match defined {
            [] => format!("add a section {header}"),
            _ => format!("add a section {header}, or {}", did_you_mean(written, defined)),
        };
        Err(findings.report(text.span(), format!("there is no {kind} `{written}`"), help))
    })
}
