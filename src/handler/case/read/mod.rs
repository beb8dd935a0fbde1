//! Reads a file of test cases for a handler with the readers of the config, so that shared settings are written the
//! same way.

mod cluster;
mod data;
mod dns;
mod instances;
mod local;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use picored_core::config::reader::{
    self, Findings, Lists, Reported, Table, Text, all, as_text, document, headers, one_of, pairs, unique,
};
use picored_core::config::{Arguments, MemoryLimit};
use picored_core::permissions::policy::{Grant, Method, Target, quoted};
use picored_core::permissions::wants;
use picored_core::types::digest::Digest;
use picored_core::types::event::{Event, EventKind, RunEnd, StopReason};
use picored_core::types::name::NodeName;
use picored_core::types::time::Wall;

use crate::handler::case::{
    Answer, Case, Cases, DEFAULT_PORT, Exchange, NOON, NetworkError, ReadFile, Reply, default_app, server_name,
};

/// Every section of a file of cases with its keys; the first is the file itself.
pub const CASE_SECTIONS: [(&str, &[&str]); 17] = [
    ("", &ROOT_KEYS),
    ("case", &CASE_KEYS),
    ("case.event", &EVENT_KEYS),
    ("case.http", &HTTP_KEYS),
    ("case.dns", &dns::KEYS),
    ("case.servers", &local::SERVER_KEYS),
    ("case.values", &local::VALUE_KEYS),
    ("case.file", &local::FILE_KEYS),
    ("case.action", &local::ACTION_KEYS),
    ("case.expect", &EXPECT_KEYS),
    ("case.recorded_failure", &FAILURE_KEYS),
    ("case.state", &data::BYTES_KEYS),
    ("case.cluster", &cluster::CLUSTER_KEYS),
    ("case.cluster.members", &cluster::MEMBER_KEYS),
    ("case.cluster.app", &cluster::APP_KEYS),
    ("case.cluster.app.endpoints", &cluster::ENDPOINT_KEYS),
    ("case.cluster.app.instances", &instances::KEYS),
];

const ROOT_KEYS: [&str; 4] = ["args", "config", "unread", "case"];
const CASE_KEYS: [&str; 23] = [
    "name",
    "event",
    "config",
    "wanted",
    "claimed",
    "apps",
    "grants",
    "state",
    "http",
    "dns",
    "expect",
    "port",
    "servers",
    "values",
    "files",
    "actions",
    "file",
    "action",
    "timeout",
    "memory_limit",
    "args",
    "cluster",
    "recorded_failure",
];
const EVENT_KEYS: [&str; 7] = ["kind", "app", "member", "attributes", "id", "time", "attempt"];
const HTTP_KEYS: [&str; 13] = [
    "request",
    "sends",
    "sends_file",
    "sends_headers",
    "auth",
    "status",
    "headers",
    "body",
    "body_file",
    "error",
    "reason",
    "delay",
    "unanswered",
];
/// How a run can end. `stopped` covers all reasons of the host.
const ENDS: [&str; 5] = ["done", "retry", "retry-after", "permanent", "stopped"];
const EXPECT_KEYS: [&str; 8] = ["done", "retry", "retry-after", "permanent", "stopped", "text", "attributes", "state"];
const FAILURE_KEYS: [&str; 6] = ["retry", "retry-after", "permanent", "stopped", "text", "component"];

/// In `request`, this stands for any text. A plain `*` is part of names such as `*.example.org`.
const WILDCARD: &str = "{*}";
/// The message of a stubbed error, unless the case has one.
const DEFAULT_REASON: &str = "as the case has it";
/// The range of `timeout`, as in `[[handler]]`.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(600);
/// The maximum delay of an answer.
const MAX_DELAY: Duration = Duration::from_secs(3600);
/// The maximum that the contract can express.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(u32::MAX as u64);

/// Reads and checks the whole text.
pub(super) fn cases(text: &str, read: &mut ReadFile<'_>, findings: &mut Findings) -> Result<Cases, Reported> {
    let document = document(text, findings)?;
    let root = Table::root("the case file", &document, &ROOT_KEYS, findings);
    let config = pairs(&root, "config", "[config]", Lists::AsJson, findings);
    let unread = root.texts("unread", findings).map(Option::unwrap_or_default);
    let tables = root.tables("case", "[[case]]", &CASE_KEYS, findings)?;
    if tables.is_empty() {
        if !root.all_known() {
            return Err(findings.reported_before());
        }
        let help = "add [[case]] with a name, and expect = { done = \"changed\" }";
        return Err(findings.report(0..0, "there is no [[case]]", help));
    }
    unique("cases", &tables, findings);
    let shared = config.as_ref().cloned().unwrap_or_default();
    let args = arguments(&root, read, findings);
    let shared_args = args.as_ref().cloned().unwrap_or_default();
    let cases = all(tables.iter().map(|table| case(table, (&shared, &shared_args), read, findings)));
    config?;
    args?;
    let unread = unread?.iter().map(|text| (*text.get_ref()).to_owned()).collect();
    Ok(Cases { unread, cases: cases? })
}

/// The `args` of `table`, with the texts of their files.
fn arguments(table: &Table<'_>, read: &mut ReadFile<'_>, findings: &mut Findings) -> Result<Arguments, Reported> {
    let mut args = Arguments::parse(table, findings)?;
    let filled = args.read_files(|path| {
        let text = String::from_utf8(read(&path.to_string_lossy())?);
        let text = text.map_err(|_| format!("{} is not text in UTF-8", path.display()))?;
        // As the reader of a config does.
        Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
    });
    let help = "an argument's `file` is a text of up to 16 KiB, and its path starts at the folder of the case file";
    filled.map(|()| args).map_err(|message| findings.report(table.place_of("args"), message, help))
}

fn case(
    table: &Table<'_>,
    (shared, shared_args): (&BTreeMap<String, String>, &Arguments),
    read: &mut ReadFile<'_>,
    findings: &mut Findings,
) -> Result<Case, Reported> {
    let name = table.required("name", "\"a server that is down leaves the record\"", findings);
    let event = event(table, findings);
    let mut config = shared.clone();
    let own = pairs(table, "config", "[case.config]", Lists::AsJson, findings).map(|own| config.extend(own));
    let wanted = addresses(table, "wanted", findings);
    let claimed = addresses(table, "claimed", findings);
    let apps = local::names(table, "apps", findings);
    let (port, values) = (local::port(table, DEFAULT_PORT, findings), local::values(table, findings));
    let granted_files = local::names(table, "files", findings);
    let granted_actions = local::names(table, "actions", findings);
    let files = table.tables("file", "[[case.file]]", &local::FILE_KEYS, findings);
    let files = files.and_then(|tables| all(tables.iter().map(|table| local::file(table, findings))));
    let actions = table.tables("action", "[[case.action]]", &local::ACTION_KEYS, findings);
    let actions = actions.and_then(|tables| all(tables.iter().map(|table| local::action(table, findings))));
    let grants = table.phrases("grants", findings).map(Option::unwrap_or_default).and_then(|texts| {
        let grant = |(method, target): (Method, Target)| Grant::for_request(method, &target);
        let (of_dns, of_http): (Vec<_>, Vec<_>) = texts.iter().partition(|it| it.get_ref().starts_with(dns::GRANT));
        let http = all(of_http.into_iter().map(|text| request_line("grants", text, &config, findings).map(grant)));
        let dns = all(of_dns.into_iter().map(|text| dns::grant(text, &config, findings)));
        Ok((http?, dns?))
    });
    let state = data::state(table, findings);
    let http = table.tables("http", "[[case.http]]", &HTTP_KEYS, findings);
    let http = http.and_then(|tables| all(tables.iter().map(|table| exchange(table, &config, read, findings))));
    let dns = table.tables("dns", "[[case.dns]]", &dns::KEYS, findings);
    let dns = dns.and_then(|tables| all(tables.iter().map(|table| dns::exchange(table, &config, findings))));
    let recorded_failure = recorded_failure(table, findings);
    let expect = match table.table("expect", "[case.expect]", Some(&EXPECT_KEYS), findings) {
        Ok(Some(expect)) => expected(&expect, findings),
        Ok(None) if table.get("recorded_failure").is_some() => Ok(Expected::default()),
        Ok(None) => Err(table.missing("expect", "{ done = \"changed\" }", findings)),
        Err(reported) => Err(reported),
    };
    let cluster = cluster::cluster(table, findings);
    let timeout =
        table.get("timeout").map(|_| reader::required_duration(table, "timeout", *TIMEOUTS.end(), TIMEOUTS, findings));
    let memory_limit = MemoryLimit::read(table, findings);
    let args = table.get("args").map_or_else(|| Ok(shared_args.clone()), |_| arguments(table, read, findings));
    own?;
    let (event, attempt) = event?;
    let (wanted, mut claimed) = (wanted?, claimed?);
    claimed.retain(|address| !wanted.contains(address));
    let names: Vec<NodeName> = (0..(wanted.len() + claimed.len()).max(1)).map(server_name).collect();
    let names: Vec<&str> = names.iter().chain(&event.member).map(NodeName::as_str).collect();
    let port = port?;
    let servers = local::servers(table, &names, port, findings)?;
    let (end, attributes, state_after) = expect?;
    let (recorded_failure, failed_component) = recorded_failure?;
    let (grants, dns_grants) = grants?;
    Ok(Case {
        name: (*name?.get_ref()).to_owned(),
        event,
        attempt,
        timeout: timeout.transpose()?,
        memory_limit: memory_limit?,
        args: args?,
        cluster: cluster?,
        config,
        wanted,
        claimed,
        apps: apps?,
        port,
        servers,
        values: values?,
        grants,
        dns_grants,
        granted_files: granted_files?,
        granted_actions: granted_actions?,
        state: state?,
        http: http?,
        dns: dns?,
        files: files?,
        actions: actions?,
        recorded_failure,
        failed_component,
        end,
        attributes,
        state_after,
    })
}

/// The event, and the attempt.
fn event(case: &Table<'_>, findings: &mut Findings) -> Result<(Event, u32), Reported> {
    let default = Event::new("event-1".into(), EventKind::Reconcile, Some(default_app()), None, NOON);
    let Some(table) = case.table("event", "`event`", Some(&EVENT_KEYS), findings)? else { return Ok((default, 1)) };
    let kinds = EventKind::ALL.map(|kind| (kind.as_str(), kind));
    let kind = table.required("kind", "\"app-down\"", findings);
    let kind = kind.and_then(|text| one_of("kind", &text, &kinds, findings));
    let app = optional_name(&table, "app", findings);
    let member = optional_name(&table, "member", findings);
    let attributes = data::pair_list(&table, "attributes", findings)
        .unwrap_or_else(|| pairs(&table, "attributes", "`attributes`", Lists::Refused, findings).map(Vec::from_iter));
    let id = table.text("id", findings).map(|id| id.map_or(default.id, |id| id.into_inner().to_owned()));
    let time = time(&table, "time", findings);
    let attempt = reader::count(&table, "attempt", 1, 1..=u32::MAX, findings);
    Ok((Event { attributes: attributes?, ..Event::new(id?, kind?, app?, member?, time?) }, attempt?))
}

fn time(table: &Table<'_>, key: &str, findings: &mut Findings) -> Result<Wall, Reported> {
    let Some(text) = table.text(key, findings)? else { return Ok(NOON) };
    Wall::from_rfc3339(text.get_ref()).ok_or_else(|| {
        let help = format!("write it in UTC: \"{}\"", NOON.rfc3339());
        findings.report(text.span(), format!("`{key}` is not a time"), help)
    })
}

fn optional_name<T: std::str::FromStr<Err = picored_core::types::name::NameError>>(
    table: &Table<'_>,
    key: &str,
    findings: &mut Findings,
) -> Result<Option<T>, Reported> {
    table.text(key, findings)?.map(|text| reader::parse_name(key, &text, findings)).transpose()
}

fn addresses(table: &Table<'_>, key: &str, findings: &mut Findings) -> Result<Vec<IpAddr>, Reported> {
    let texts = table.texts(key, findings)?.unwrap_or_default();
    let addresses: Vec<IpAddr> = all(texts.iter().map(|text| {
        text.get_ref().parse().map_err(|_| {
            let message = format!("`{key}` has no IP address in \"{}\"", quoted(text.get_ref()));
            findings.report(text.span(), message, "write addresses such as \"192.0.2.1\" or \"2001:db8::1\"")
        })
    }))?;
    for (index, address) in addresses.iter().enumerate() {
        if addresses[..index].contains(address) {
            findings.report(texts[index].span(), format!("`{key}` has {address} twice"), "leave one of them out");
        }
    }
    Ok(addresses)
}

/// An expected request and its answer.
fn exchange(
    table: &Table<'_>,
    config: &BTreeMap<String, String>,
    read: &mut ReadFile<'_>,
    findings: &mut Findings,
) -> Result<Exchange, Reported> {
    let request = table.required("request", "\"GET https://api.example.org/zones\"", findings);
    let is_pattern = request.as_ref().is_ok_and(|text| text.get_ref().contains(WILDCARD));
    let request = request.and_then(|text| {
        let line = text.get_ref().replace(WILDCARD, "*");
        request_line("request", &Text::new(text.span(), &line), config, findings)
    });
    let sends = data::body(table, ["sends", "sends_file"], read, findings).and_then(|bytes| {
        bytes.map(String::from_utf8).transpose().map_err(|_| {
            let key = if table.get("sends").is_some() { "sends" } else { "sends_file" };
            let help = "only text can be compared: leave it out to accept any body";
            findings.report(table.place_of(key), format!("`{key}` is not UTF-8 text"), help)
        })
    });
    let sends_headers = any_headers(table, "sends_headers", findings);
    let auth = reader::made_up_auth(table, findings);
    let has_all_headers = table.get("sends_headers").is_some_and(|value| value.get_ref().is_array());
    let reason = table.text("reason", findings).and_then(|reason| match reason {
        Some(reason) if table.get("error").is_none() => {
            Err(findings.report(reason.span(), "`reason` has no effect without `error`", "add error = \"connect\""))
        }
        reason => Ok(reason.map_or(DEFAULT_REASON, Text::into_inner).to_owned()),
    });
    let delay = reader::duration(table, "delay", Duration::ZERO, Duration::ZERO..=MAX_DELAY, findings);
    let status = reader::count(table, "status", 200, 200..=599, findings);
    let headers = any_headers(table, "headers", findings);
    let body = data::body(table, ["body", "body_file"], read, findings);
    let error = table.text("error", findings).and_then(|text| match text {
        Some(text) => one_of("error", &text, &NetworkError::NAMES, findings).map(Some),
        None => Ok(None),
    });
    if let Some(key) = ["status", "headers", "body", "body_file"].into_iter().find(|key| table.get(key).is_some())
        && table.get("error").is_some()
    {
        let message = format!("`error` replaces the answer, so `{key}` cannot be set as well");
        findings.report(table.place_of("error"), message, "leave one of them out");
    }
    let is_unanswered = table.truth("unanswered", findings)?.unwrap_or(false);
    if let Some(key) =
        ["status", "headers", "body", "body_file", "error"].into_iter().find(|key| table.get(key).is_some())
        && is_unanswered
    {
        let message = format!("`{key}` has no effect on a request that is `unanswered`");
        findings.report(table.place_of("unanswered"), message, "remove `unanswered`");
    }
    let (method, target) = request?;
    let status = u16::try_from(status?).expect("it is in range");
    let reply = Reply { status, headers: headers?, body: body?.unwrap_or_default() };
    let answer = Answer { delay: delay?, reply: error?.map_or(Ok(reply), Err), reason: reason? };
    Ok(Exchange {
        method,
        target,
        is_pattern,
        headers: sends_headers?,
        has_all_headers,
        body: sends?,
        auth: auth?,
        is_unanswered,
        answer,
    })
}

/// Headers as a table, or as a list of pairs, which may have anything that a server has sent.
fn any_headers(table: &Table<'_>, key: &str, findings: &mut Findings) -> Result<Vec<(String, String)>, Reported> {
    let Some(pairs) = data::pair_list(table, key, findings) else { return headers(table, key, findings) };
    Ok(pairs?.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), value)).collect())
}

/// `METHOD URL`, found at `key`. In the URL, `{key}` stands for a value of the config, as in a component's own requests
/// for grants.
fn request_line(
    key: &str,
    text: &Text<'_>,
    config: &BTreeMap<String, String>,
    findings: &mut Findings,
) -> Result<(Method, Target), Reported> {
    const FORM: &str = "write a method and a whole URL, such as \"GET https://api.example.org/zones?name=a\"";
    let written = *text.get_ref();
    let Some((method, url)) = written.split_once(' ') else {
        let message = format!("`{key}` is not METHOD URL: \"{}\"", quoted(written));
        return Err(findings.report(text.span(), message, FORM));
    };
    let method = method.parse().map_err(|error: picored_core::permissions::policy::GrantError| {
        findings.report(text.span(), error.message, error.help)
    });
    let url = wants::filled(url, config);
    if let Some(missing) = wants::unfilled(&url) {
        let message = format!("`{key}` has {{{}}}, for which the config has no value", quoted(missing));
        return Err(findings.report(text.span(), message, "write the value itself, or add it to [config]"));
    }
    let target = Target::canonical(&url).map_err(|refusal| findings.report(text.span(), refusal.reason, FORM));
    Ok((method?, target?))
}

/// The expected end of the run, its attributes, and the data after it.
type Expected = (Option<RunEnd>, BTreeMap<String, Vec<String>>, Option<BTreeMap<String, String>>);

fn expected(table: &Table<'_>, findings: &mut Findings) -> Result<Expected, Reported> {
    let state = table.get("state").map(|_| pairs(table, "state", "`state`", Lists::Refused, findings)).transpose();
    let end = end(table, findings);
    let attributes = attributes(table, findings);
    Ok((Some(end?), attributes?, state?))
}

/// How the recorded run ended, and its component.
fn recorded_failure(case: &Table<'_>, findings: &mut Findings) -> Result<(Option<RunEnd>, Option<Digest>), Reported> {
    let table = case.table("recorded_failure", "[case.recorded_failure]", Some(&FAILURE_KEYS), findings)?;
    let Some(table) = table else { return Ok((None, None)) };
    let end = end(&table, findings);
    let component = table.text("component", findings)?.map(|text| {
        let help = "write 64 hexadecimal digits, or remove it";
        text.get_ref().parse::<Digest>().map_err(|_| findings.report(text.span(), "`component` is not a SHA-256", help))
    });
    Ok((Some(end?), component.transpose()?))
}

/// Each key has one value, or a list of values.
fn attributes(expect: &Table<'_>, findings: &mut Findings) -> Result<BTreeMap<String, Vec<String>>, Reported> {
    let Some(table) = expect.table("attributes", "`attributes`", None, findings)? else { return Ok(BTreeMap::new()) };
    if expect.get("done").is_none() {
        let help = "remove `attributes`, or expect done = \"changed\" or done = \"unchanged\"";
        return Err(findings.report(expect.place_of("attributes"), "only a successful run has attributes", help));
    }
    all(table.entries().map(|(key, value)| {
        let key = key.into_inner();
        let values = value.get_ref().as_array().map_or(std::slice::from_ref(value), |list| list);
        let values = all(values.iter().map(|value| Ok(as_text(key, value, findings)?.into_inner().to_owned())))?;
        Ok((key.to_owned(), values))
    }))
    .map(BTreeMap::from_iter)
}

fn end(table: &Table<'_>, findings: &mut Findings) -> Result<RunEnd, Reported> {
    let text = table.text("text", findings).map(|text| text.map_or("*", |text| text.into_inner()).to_owned());
    let said: Vec<&str> = ENDS.into_iter().filter(|key| table.get(key).is_some()).collect();
    match said[..] {
        ["done"] => {
            let changed = word(table, "done", &[("changed", true), ("unchanged", false)], findings);
            Ok(RunEnd::Done { changed: changed?, text: text?, attributes: Vec::new() })
        }
        ["retry-after"] => {
            let range = Duration::ZERO..=MAX_RETRY_DELAY;
            let wait = reader::required_duration(table, "retry-after", Duration::from_secs(30), range, findings);
            Ok(RunEnd::RetryAfter(wait?, text?))
        }
        ["stopped"] => {
            let reasons = StopReason::OF_GUESTS.map(|reason| (reason.as_str(), reason));
            Ok(RunEnd::Stopped(word(table, "stopped", &reasons, findings)?, text?))
        }
        // `retry` and `permanent` have no text besides their reason.
        [end] if table.get("text").is_some() => {
            let message = format!("`{end}` already has the text");
            Err(findings.report(table.place_of("text"), message, format!("write {end} = \"REASON\" alone")))
        }
        [end] => {
            let reason = table.required(end, "\"REASON\"", findings)?.into_inner().to_owned();
            Ok(if end == "retry" { RunEnd::Retry(reason) } else { RunEnd::Permanent(reason) })
        }
        _ => {
            let message = match said[..] {
                [one, other, ..] => format!("{} has `{one}` and `{other}`, but a run ends once", table.title()),
                _ => format!("{} does not say how the run ends", table.title()),
            };
            let help = "write one of done = \"changed\", done = \"unchanged\", retry = \"REASON\", retry-after = \"30s\", \
                        permanent = \"REASON\", stopped = \"trap\"; a `*` in a text stands for anything";
            Err(findings.report(table.place(), message, help))
        }
    }
}

/// The value of `names` that is at `key`.
fn word<T: Copy, const N: usize>(
    table: &Table<'_>,
    key: &str,
    names: &[(&str, T); N],
    findings: &mut Findings,
) -> Result<T, Reported> {
    let text = table.required(key, &format!("\"{}\"", names[0].0), findings)?;
    one_of(key, &text, names, findings)
}
