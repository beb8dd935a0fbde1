//! Sets up the template engine, renders, and sorts its errors by whether the template or the cluster is the cause.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::{fmt, mem};

use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Rest, ValueOrKwargs};
use minijinja::{Environment, Error, ErrorKind, State, UndefinedBehavior, Value, filters};

use crate::context::{Awaited, Context, Missing};
use crate::snapshot::{Entry, Snapshot};
use crate::{instances, lint};

/// The text of a file.
#[derive(Debug)]
pub(crate) struct Rendered {
    pub(crate) text: String,
    pub(crate) uses_serial: bool,
    /// The lists of entries, and the keys of the values, that the template has read.
    pub(crate) lists: BTreeSet<String>,
    pub(crate) values: BTreeSet<String>,
}

/// Why there is no text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// An application or a value is not there yet.
    Waiting(Awaited),
    /// The cluster lacks a tag or an item that the template expects.
    Undefined(String),
    /// The template is wrong.
    Mistake(String),
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Waiting(awaited) => awaited.fmt(f),
            Self::Undefined(reason) | Self::Mistake(reason) => write!(f, "template, {reason}"),
        }
    }
}

/// A rendering without a text.
#[derive(Clone, Debug)]
pub(crate) struct Stopped {
    pub(crate) stop: Stop,
    /// The entry whose tags the template read last.
    pub(crate) suspect: Option<Box<Entry>>,
    /// The lists of entries that the template would read.
    pub(crate) lists: BTreeSet<String>,
}

pub(crate) fn render(source: &str, snapshot: &Arc<Snapshot>, serial: u32) -> Result<Rendered, Stopped> {
    let source = keep_line_ends(source);
    let stopped = |stop, context: &Context| {
        let lookups = mem::take(&mut *context.lookups());
        Stopped { stop, suspect: lookups.tagged.map(|entry| Box::new((*entry).clone())), lists: lookups.lists }
    };
    let context = Context::new(snapshot, serial, Missing::Undefined);
    lint::check(&source, &environment(&source, &context)).map_err(|reason| stopped(Stop::Mistake(reason), &context))?;
    let first = match evaluate(&source, &context) {
        Ok(text) => {
            let lookups = mem::take(&mut *context.lookups());
            return Ok(Rendered { text, uses_serial: lookups.serial, lists: lookups.lists, values: lookups.values });
        }
        Err(mistake @ Stop::Mistake(_)) => return Err(stopped(mistake, &context)),
        Err(stop) => stopped(stop, &context),
    };
    // Missing data has cut the rendering short, and may hide a mistake further on.
    let context = Context::new(snapshot, serial, Missing::Sample);
    match evaluate(&source, &context) {
        Err(mistake @ Stop::Mistake(_)) => Err(stopped(mistake, &context)),
        _ => Err(Stopped { lists: mem::take(&mut context.lookups().lists), ..first }),
    }
}

fn evaluate(source: &str, context: &Arc<Context>) -> Result<String, Stop> {
    let result = environment(source, context).render_str(source, Value::from_dyn_object(context.clone()));
    let mut lookups = context.lookups();
    // Also after a success, because some filters turn an undefined value into an empty text.
    if let Some(awaited) = lookups.awaited.pop() {
        return Err(Stop::Waiting(awaited));
    }
    result.map_err(|error| match (error.kind(), lookups.tag.take()) {
        (ErrorKind::UndefinedError, Some(tag)) => Stop::Undefined(format!("line {}: {tag}", error.line().unwrap_or(1))),
        (_, Some(tag)) => Stop::Undefined(format!("{}; {tag}", describe(&error))),
        (ErrorKind::UndefinedError | ErrorKind::CannotUnpack, None) => Stop::Undefined(describe(&error)),
        _ => Stop::Mistake(describe(&error)),
    })
}

/// The line and the reason of an error of the engine.
pub(crate) fn describe(error: &Error) -> String {
    let reason = error.detail().map_or_else(|| error.kind().to_string(), str::to_string);
    format!("line {}: {reason}", error.line().unwrap_or(1))
}

fn environment(source: &str, context: &Arc<Context>) -> Environment<'static> {
    let mut environment = Environment::new();
    let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).keep_trailing_newline(true).build();
    environment.set_syntax(syntax.expect("the delimiters are the default ones"));
    environment.set_undefined_behavior(UndefinedBehavior::Strict);

    let it = context.clone();
    environment.add_function("endpoints", move |app: &str| it.endpoints(app, Entry::is_in_use));
    let it = context.clone();
    environment.add_function("servers", move |app: &str| it.endpoints(app, |_| true));
    let it = context.clone();
    environment.add_function("value", move |key: &str| it.value(key));
    if instances::is_called(source) {
        let it = context.clone();
        environment.add_function("instances", move |app: &str| it.instances(app));
    }
    for name in ["default", "d"] {
        let it = context.clone();
        environment.add_filter(name, move |state: &State<'_, '_>, value: &Value, arguments: Rest<Value>| {
            it.handle(value);
            filters::default(state, value, arguments)
        });
    }
    for (name, if_undefined) in [("defined", false), ("undefined", true)] {
        let it = context.clone();
        environment.add_test(name, move |value: &Value| {
            it.handle(value);
            value.is_undefined() == if_undefined
        });
    }
    // These two would print an undefined item as nothing, or as `null`.
    for (name, filter) in
        [("join", Value::from_function(filters::join)), ("tojson", Value::from_function(filters::tojson))]
    {
        environment.add_filter(name, move |state: &mut State<'_, '_>, arguments: Rest<ValueOrKwargs>| {
            let arguments = arguments.into_values();
            if arguments.iter().any(has_undefined) {
                return Err(Error::from(ErrorKind::UndefinedError));
            }
            filter.call(state, &arguments)
        });
    }
    environment
}

fn has_undefined(value: &Value) -> bool {
    let mut items = value.as_object().and_then(|object| object.try_iter_pairs()).into_iter().flatten();
    value.is_undefined() || items.any(|(_, item)| has_undefined(&item))
}

/// The engine drops the newline after each `%}` and `#}`, so that a line of statements leaves no empty line. That would
/// also join `server a{% if x %} backup{% endif %}` with the next line. A `+` in such a tag keeps the newline.
fn keep_line_ends(source: &str) -> String {
    let keep = |line: &str| {
        let content = line.trim_end_matches(['\r', '\n']);
        let line_end = &line[content.len()..];
        // A blank after the last tag would keep the engine from dropping the newline.
        if !prints(content) && content.trim_end().ends_with('}') {
            return format!("{}{line_end}", content.trim_end());
        }
        match content.strip_suffix("%}").or_else(|| content.strip_suffix("#}")) {
            Some(start) if !start.ends_with(['-', '+']) => format!("{start}+{}", &line[start.len()..]),
            _ => line.to_string(),
        }
    };
    source.split_inclusive('\n').map(keep).collect()
}

/// Whether a line has anything besides statements and comments.
fn prints(line: &str) -> bool {
    let mut rest = line.trim();
    while let Some(end) =
        [("{%", "%}"), ("{#", "#}")].iter().find_map(|(open, end)| rest.starts_with(open).then_some(end))
    {
        rest = rest.split_once(end).map_or("", |(_, after)| after.trim_start());
    }
    !rest.is_empty()
}
