//! `[[app]]`: an application on this machine, its published addresses, and the timing of its checks. `app_check` reads
//! the check itself. A section with `observe`, and with neither `publish` nor `check`, only observes other machines.

use std::net::IpAddr;
use std::time::Duration;

use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, Text};
use super::super::{AddressSource, App, Check, MAX_PUBLISH_PER_APP, Observe};
use super::secret::Secrets;
use super::selection::{inherit_priority, selection};
use super::tags::TagReader;
use super::value::{count, dialable, duration, name};
use super::{address_source, app_check, at_most};
use crate::protocol::node_state::{AppReport, ROOM_FOR_APPS};

pub(super) const KEYS: [&str; 17] = [
    "name",
    "publish",
    "check",
    "interval",
    "timeout",
    "retry_interval",
    "rise",
    "fall",
    "observers",
    "observe",
    "port",
    "tags",
    "priority",
    "min_up",
    "mode",
    "fallback",
    "fallback_after",
];
/// The keys that describe an application on this machine, besides `publish` and `check`.
const LOCAL_KEYS: [&str; 7] = ["port", "tags", "priority", "min_up", "mode", "fallback", "fallback_after"];
/// The maximum number of observers of an application.
const MAX_OBSERVERS: u32 = 16;
const PUBLISH_EXAMPLE: &str = "[\"ADDRESS\"]";

/// The entries of `publish`: literal addresses, and interfaces or `auto`.
type Published = (Vec<IpAddr>, Vec<AddressSource>);

/// Reads all apps, and checks that the node can tell the others about them.
pub(super) fn apps(
    tables: &[Table<'_>],
    tags: &mut TagReader,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<Vec<App>, Reported> {
    let named: Vec<_> = tables.iter().map(|table| publish(table, findings)).collect();
    let mut apps = Vec::new();
    for (table, own) in tables.iter().zip(&named) {
        let published = match own.clone().transpose() {
            Some(own) => own,
            None if only_observes(table) => Ok(Published::default()),
            None => common_publish(table, &named, findings),
        };
        apps.push(app(table, published, tags, secrets, findings));
    }
    let mut apps = all(apps.into_iter())?;
    inherit_priority(&mut apps, tables);

    let mut total = 0;
    for (app, table) in apps.iter().zip(tables) {
        total += AppReport::new(app).size() + app.publish_from.len() * AddressSource::MAX_SIZE;
        if total > ROOM_FOR_APPS {
            let message = format!(
                "the apps up to this one take {total} bytes of what a server can tell the others, and {ROOM_FOR_APPS} are \
                 possible; a name takes its length, an address 5 bytes (IPv4) or 17 (IPv6)"
            );
            return Err(findings.report(table.place_of("publish"), message, "leave some out, or use shorter names"));
        }
    }
    Ok(apps)
}

fn only_observes(table: &Table<'_>) -> bool {
    let has = |key: &str| table.get(key).is_some();
    (has("observe") || has("observers")) && !has("publish") && !has("check")
}

fn app(
    table: &Table<'_>,
    publish: Result<Published, Reported>,
    tags: &mut TagReader,
    secrets: &Secrets<'_>,
    findings: &mut Findings,
) -> Result<App, Reported> {
    let seconds = Duration::from_secs;
    let millis = Duration::from_millis;
    let name = name(table, "name", "\"www\"", findings);
    let check = (!only_observes(table)).then(|| app_check::check(table, secrets, findings));
    let interval = duration(table, "interval", App::INTERVAL, millis(100)..=seconds(3600), findings);
    // The timeout may be longer than the interval: checks of one app never overlap, so the next one then starts late.
    let timeout = duration(table, "timeout", App::TIMEOUT, millis(50)..=seconds(60), findings);
    let retry_interval = match (table.get("retry_interval"), &interval, &timeout) {
        (Some(_), Ok(interval), Ok(timeout)) => {
            let range = millis(50)..=*interval;
            duration(table, "retry_interval", *interval.min(timeout), range, findings).map(Some)
        }
        _ => Ok(None),
    };
    let speaks_itself = matches!(check, Some(Ok(Check::Ttl(_))));
    // A single beat counts, because the next one may be far off.
    let rise = count(table, "rise", if speaks_itself { 1 } else { App::RISE }, 1..=100, findings);
    let fall = count(table, "fall", App::FALL, 1..=100, findings);
    let observe = observe(table, matches!(&check, Some(Ok(Check::Http(check))) if check.stream), findings);
    let port = port(table, findings);
    let own_tags = tags.read(table, findings);
    let selection = selection(table, findings);
    let keys = ["interval", "timeout", "retry_interval", "fall"];
    for key in keys.into_iter().filter(|key| speaks_itself && table.get(key).is_some()) {
        let help = "leave it out: the application is down as soon as a beat is late or reports a failure";
        findings.report(table.place_of(key), format!("`{key}` has no effect on a ttl check"), help);
    }
    let check = check.unwrap_or_else(|| observer_check(table, &observe, tags, findings));
    let (publish, publish_from) = publish?;
    Ok(App {
        name: name?,
        publish,
        publish_from,
        check: check?,
        interval: interval?,
        timeout: timeout?,
        retry_interval: retry_interval?,
        rise: rise?,
        fall: fall?,
        observe: observe?,
        port: port?,
        tags: own_tags?,
        selection: selection?,
    })
}

/// The check of a section that only observes, after the rules for such a section.
fn observer_check(
    table: &Table<'_>,
    observe: &Result<Option<Observe>, Reported>,
    tags: &mut TagReader,
    findings: &mut Findings,
) -> Result<Check, Reported> {
    for key in LOCAL_KEYS.into_iter().filter(|key| table.get(key).is_some()) {
        let message =
            format!("`{key}` has no effect: without `publish` and `check`, this server only observes the app");
        findings.report(
            table.place_of(key),
            message,
            "leave it out, or add `publish` and `check` if the app runs here",
        );
    }
    tags.reserve_for_observed(table, findings);
    match observe.clone()? {
        Some(observe) => Ok(Check::Http(observe.check)),
        None => Err(table.missing("observe", "\"https://www.example.org/health\"", findings)),
    }
}

fn port(table: &Table<'_>, findings: &mut Findings) -> Result<Option<u16>, Reported> {
    let Some(number) = table.integer("port", findings)? else { return Ok(None) };
    u16::try_from(*number.get_ref()).ok().filter(|port| *port > 0).map(Some).ok_or_else(|| {
        let help = "use 1 to 65535, or leave it out for the port of the check";
        findings.report(number.span(), format!("`port` is out of range: {}", number.get_ref()), help)
    })
}

/// `stream` is that of the application's own check: observers get the same answer.
fn observe(table: &Table<'_>, stream: bool, findings: &mut Findings) -> Result<Option<Observe>, Reported> {
    let observers = count(table, "observers", 0, 0..=MAX_OBSERVERS, findings);
    let check = match table.text("observe", findings)? {
        Some(text) => Some((app_check::observe(&text, stream, findings)?, text)),
        None => None,
    };
    match (u8::try_from(observers?).expect("a few"), check) {
        (0, None) => Ok(None),
        (0, Some((_, text))) => {
            let help = "add observers = 3 to let three other servers check it, or leave it out";
            Err(findings.report(text.span(), "`observe` has no effect without `observers`", help))
        }
        (_, None) => Err(table.missing("observe", "\"https://www.example.org/health\"", findings)),
        (observers, Some((check, _))) => Ok(Some(Observe { observers, check })),
    }
}

/// The default for `publish`: the entries that the other sections have `named`, if they agree. So the section of a further
/// site can be the same on all servers.
fn common_publish(
    table: &Table<'_>,
    named: &[Result<Option<Published>, Reported>],
    findings: &mut Findings,
) -> Result<Published, Reported> {
    let mut lists = all(named.iter().cloned())?.into_iter().flatten();
    let Some(first) = lists.next() else { return Err(table.missing("publish", PUBLISH_EXAMPLE, findings)) };

    if lists.any(|other| other != first) {
        let message = "[[app]] has no `publish`, and the other applications have different ones";
        return Err(findings.report(table.place(), message, format!("add publish = {PUBLISH_EXAMPLE}")));
    }
    Ok(first)
}

fn publish(table: &Table<'_>, findings: &mut Findings) -> Result<Option<Published>, Reported> {
    let Some(texts) = table.texts("publish", findings)? else {
        return Ok(None);
    };
    if texts.is_empty() {
        let help = format!("name the public addresses of this server: publish = {PUBLISH_EXAMPLE}");
        return Err(findings.report(table.place_of("publish"), "`publish` has no address", help));
    }
    at_most(MAX_PUBLISH_PER_APP, "addresses in `publish`", texts.iter().map(Text::span), findings)?;
    let (mut addresses, mut sources) = (Vec::new(), Vec::new());
    all(texts.iter().map(|text| {
        let repeated = match address_source::source("publish", text, text.get_ref(), findings) {
            Some(source) => push_new(&mut sources, source?),
            None => push_new(&mut addresses, dialable("publish", text, None, findings)?),
        };
        if let Some(entry) = repeated {
            findings.report(text.span(), format!("`publish` has {entry} twice"), "leave one of them out");
        }
        Ok(())
    }))?;
    Ok(Some((addresses, sources)))
}

/// Appends `entry`, or returns its text if `list` already has it.
fn push_new<T: PartialEq + ToString>(list: &mut Vec<T>, entry: T) -> Option<String> {
    if list.contains(&entry) {
        return Some(entry.to_string());
    }
    list.push(entry);
    None
}
