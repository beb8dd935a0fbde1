//! Writes a recording as a case file. Every text that comes from the run passes through the redactor.
//!
//! A successful run becomes an ordinary case, which expects the same calls and the same outcome. A failed run becomes a
//! case with `recorded_failure`, whose calls are only answers: a fixed handler may behave differently.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::config::{Content, Spoken};
use picored_core::permissions::policy::{Grant, Method, Target};
use picored_core::types::event::{RunEnd, StopReason};
use picored_core::types::instance::Instance;
use picored_core::types::name::{ActionName, FileName};
use picored_core::types::quoting::toml_key;
use picored_core::types::tag::Tags;

use super::redact::{MARK, Redactor};
use super::toml::{self, comment, list, string, table};
use super::{Recording, pattern};
use crate::handler::egress::Kind;
use crate::handler::egress::dns::error::Error;
use crate::handler::egress::dns::transcript::TracedDns;
use crate::handler::egress::traffic::{TracedAnswer, TracedRequest};
use crate::handler::guest::capabilities::local::{Call, Reply};
use crate::handler::guest::report::TracedCall;

/// A faster answer is written without its delay.
const MIN_DELAY: Duration = Duration::from_millis(500);
/// Error statuses that say nothing about the request, so they also answer a corrected one.
const TRANSIENT: [u16; 5] = [408, 429, 502, 503, 504];
/// Response headers that describe the connection, or a body that redaction may have changed.
const FRAMING: [&str; 4] = ["connection", "content-length", "keep-alive", "transfer-encoding"];

struct Writer<'r> {
    recording: &'r Recording,
    redactor: Redactor,
    is_failure: bool,
    text: String,
}

pub(super) fn case(recording: &Recording) -> String {
    let is_failure = !matches!(recording.end, RunEnd::Done { .. });
    let mut writer = Writer { recording, redactor: Redactor::of(recording), is_failure, text: String::new() };
    writer.head();
    writer.outcome();
    writer.inputs();
    writer.cluster();
    recording.trace.requests.iter().enumerate().for_each(|(index, request)| writer.exchange(index + 1, request));
    recording.trace.dns.iter().for_each(|call| writer.dns(call));
    recording.trace.calls.iter().for_each(|call| writer.call(call));
    writer.text
}

impl Writer<'_> {
    fn section(&mut self, header: &str) {
        self.text += &format!("\n{header}\n");
    }

    fn set(&mut self, key: &str, value: impl AsRef<str>) {
        self.text += &format!("{} = {}\n", toml_key(key), value.as_ref());
    }

    fn comment(&mut self, text: &str) {
        self.text += &comment(text);
    }

    fn string(&self, text: impl ToString) -> String {
        string(&self.redactor.text(&text.to_string()))
    }

    fn strings(&self, texts: impl IntoIterator<Item: ToString>) -> String {
        list(texts.into_iter().map(|text| self.string(text)))
    }

    fn named(&self, name: &str, value: &str) -> String {
        string(&String::from_utf8_lossy(&self.redactor.named(name, value.as_bytes())))
    }

    /// A list of pairs, which keeps their order and repeated names.
    fn pairs<'p>(&self, pairs: impl IntoIterator<Item = &'p (String, String)>) -> String {
        list(pairs.into_iter().map(|(name, value)| format!("[{}, {}]", self.string(name), self.named(name, value))))
    }

    fn pattern(&self, text: &str) -> String {
        pattern::text(&self.redactor.text(text), self.recording.ended_at)
    }

    fn tags(&self, tags: &Tags) -> String {
        table(
            tags.iter().map(|(key, text)| (self.redactor.text(key.as_str()), self.named(key.as_str(), text.as_str()))),
        )
    }

    /// The canonical form of a request after redaction; `None` if it has none.
    fn target(&self, request: &TracedRequest) -> Option<(Method, Target)> {
        let method = request.method.parse().ok().filter(|_| self.redactor.text(&request.method) == request.method)?;
        Some((method, Target::canonical(&self.redactor.text(&request.url)).ok()?))
    }

    fn head(&mut self) {
        let Recording { section, component, event, attempt, snapshot, is_dry_run, ended_at, trace, .. } =
            self.recording;
        let (name, node, time) = (&section.name, &snapshot.node.name, ended_at.rfc3339());
        let run = if *is_dry_run { "A dry run" } else { "A run" };
        self.comment(&format!(
            "{run} of the component {component}, recorded by picored {}.",
            env!("CARGO_PKG_VERSION")
        ));
        self.comment(
            "Secrets are replaced with `redacted`. The file has your servers' answers: read it before you share it.",
        );
        if trace.is_truncated {
            self.comment("The run was too large to record: some of its requests, files or actions are missing.");
        }
        self.section("[[case]]");
        let verb = if self.is_failure { "failed" } else { "ran" };
        self.set("name", self.string(format!("{name} {verb} on {node} at {time}")));
        self.set("timeout", string(&Spoken(section.timeout).to_string()));
        if let Some(limit) = section.memory_limit {
            self.set("memory_limit", string(&limit.to_string()));
        }
        if !section.args.is_empty() {
            self.set("args", self.strings(section.args.texts()));
        }
        for (key, names) in [
            ("grants", self.grants()),
            ("files", section.files.iter().map(|name| self.string(name)).collect()),
            ("actions", section.actions.iter().map(|name| self.string(name)).collect()),
        ] {
            if !names.is_empty() {
                self.set(key, list(names));
            }
        }
        self.section("[case.event]");
        self.set("kind", string(event.kind.as_str()));
        if let Some(app) = &event.app {
            self.set("app", self.string(app));
        }
        if let Some(member) = &event.member {
            self.set("member", self.string(member));
        }
        self.set("id", self.string(&event.id));
        self.set("time", string(&event.time.rfc3339()));
        self.set("attempt", attempt.to_string());
        if !event.attributes.is_empty() {
            self.set("attributes", self.pairs(&event.attributes));
        }
    }

    /// The section's grants. A case cannot grant `*.example.org`, so it grants the requests that were sent there.
    fn grants(&self) -> BTreeSet<String> {
        let mut grants: Vec<(Method, Target)> = Vec::new();
        for grant in &self.recording.section.http {
            let urls = grant.paths.iter().map(|path| self.redactor.text(&format!("{}{}", grant.origin, path.as_str())));
            for target in urls.filter(|url| !url.contains('*')).filter_map(|url| Target::canonical(&url).ok()) {
                grants.extend(grant.methods.iter().map(|method| (method.clone(), target.clone())));
            }
        }
        let requests = self.recording.trace.requests.iter();
        let sent = requests.filter(|request| !matches!(request.answer, TracedAnswer::Error(Kind::Denied, _)));
        for (method, target) in sent.filter_map(|request| self.target(request)) {
            if !grants.iter().any(|(own, url)| Grant::for_request(own.clone(), url).allows(&method, &target)) {
                grants.push((method, target));
            }
        }
        // A handler that has the token built in still sends it, so a grant ends before the segment with the marker.
        let line = |(method, target): &(Method, Target)| {
            let path = target.path();
            let end = path.find(MARK).and_then(|mark| path[..mark].rfind('/')).map_or(path.len(), |slash| slash.max(1));
            string(&request_line(method, target, &path[..end]))
        };
        let dns = self.recording.section.dns.iter().map(|grant| self.string(format!("dns {}", grant.to_want())));
        grants.iter().map(line).chain(dns).collect()
    }

    fn outcome(&mut self) {
        let end = &self.recording.end;
        let text = string(&pattern::outcome(&self.redactor.message(end.text()), self.recording.ended_at));
        self.section(if self.is_failure { "[case.recorded_failure]" } else { "[case.expect]" });
        if self.is_failure {
            self.comment(
                "The case fails until the handler gets past this. To require a certain end, add [case.expect].",
            );
            // The fix of a script leaves its interpreter unchanged.
            if self.recording.section.args.is_empty() {
                self.set("component", string(&self.recording.component.to_string()));
            }
        }
        match end {
            RunEnd::Retry(_) | RunEnd::Permanent(_) => return self.set(end.word(), text),
            RunEnd::RetryAfter(wait, _) => self.set("retry-after", string(&Spoken(*wait).to_string())),
            RunEnd::Stopped(reason, _) => self.set("stopped", string(reason.as_str())),
            RunEnd::Done { changed, attributes, .. } => {
                self.set("done", string(if *changed { "changed" } else { "unchanged" }));
                let mut values: BTreeMap<String, Vec<String>> = BTreeMap::new();
                for (key, value) in attributes {
                    values.entry(self.redactor.text(key)).or_default().push(string(&self.pattern(value)));
                }
                if !values.is_empty() {
                    self.set("attributes", table(values.into_iter().map(|(key, values)| (key, list(values)))));
                }
            }
        }
        self.set("text", text);
    }

    /// The config, the values and the stored data.
    fn inputs(&mut self) {
        let Recording { section, snapshot, trace, .. } = self.recording;
        let redact = |key: &str| self.redactor.text(key);
        let config = section.config.iter().map(|(key, value)| {
            (redact(key), toml::block(&String::from_utf8_lossy(&self.redactor.named(key, value.as_bytes()))))
        });
        let values = section.values.iter().map(|key| {
            let value = snapshot.values.get(key).map(|value| {
                let text = self.named(key.as_str(), value.text.as_str());
                table([("text", text), ("revision", self.string(&value.revision))])
            });
            (redact(key.as_str()), value.unwrap_or_else(|| string("")))
        });
        let state = trace.state.iter().map(|(key, value)| (redact(key), toml::bytes(&self.redactor.named(key, value))));
        let sections: [(&str, BTreeMap<String, String>); 3] = [
            ("[case.config]", config.collect()),
            ("[case.values]", values.collect()),
            ("[case.state]", state.collect()),
        ];
        for (header, entries) in sections.into_iter().filter(|(_, entries)| !entries.is_empty()) {
            self.section(header);
            entries.into_iter().for_each(|(key, value)| self.set(&key, value));
        }
    }

    fn cluster(&mut self) {
        let snapshot = &self.recording.snapshot;
        self.section("[case.cluster]");
        self.set("node", self.string(&snapshot.node.name));
        self.set("revision", self.string(&snapshot.revision));
        let members = snapshot.members.iter().map(|member| {
            let (status, address) = (string(member.state.as_str()), string(&member.address.to_string()));
            let entries = [("name", self.string(&member.name)), ("status", status), ("address", address)];
            let departure = member.departure.map(|departure| ("departure", string(departure.as_str())));
            let tags = (!member.tags.is_empty()).then(|| ("tags", self.tags(&member.tags)));
            table(entries.into_iter().chain(departure).chain(tags))
        });
        self.set("members", list(members));
        for (app, set) in &snapshot.apps {
            self.section("[[case.cluster.app]]");
            self.set("name", self.string(app));
            self.set("revision", self.string(&set.revision));
            let endpoints = set.all().map(|endpoint| {
                let tags = snapshot.app_tags.get(&(app.clone(), endpoint.member.clone()));
                let tags = tags.filter(|tags| !tags.is_empty()).map(|tags| ("tags", self.tags(tags)));
                let (address, port) = (string(&endpoint.address.to_string()), endpoint.port.to_string());
                let entries = [("member", self.string(&endpoint.member)), ("address", address), ("port", port)];
                let state = set.unpublished.get(endpoint).map(|state| ("state", string(state.as_str())));
                table(entries.into_iter().chain(state).chain(tags))
            });
            self.set("endpoints", list(endpoints));
            self.set("claimed", list(set.claimed.iter().map(|address| string(&address.to_string()))));
            self.instances(snapshot.instances.get(app).map_or(&[], Vec::as_slice));
        }
        for (app, instances) in snapshot.instances.iter().filter(|(app, _)| !snapshot.apps.contains_key(*app)) {
            self.section("[[case.cluster.app]]");
            self.set("name", self.string(app));
            self.instances(instances);
        }
    }

    fn instances(&mut self, instances: &[Instance]) {
        let mut tables = Vec::new();
        for Instance { member, health, is_published, since, reason, cause, cached_with, no_companion, tags } in
            instances
        {
            let mut entries = vec![
                ("member", self.string(member)),
                ("health", string(health.as_str())),
                ("published", is_published.to_string()),
                ("since", string(&since.rfc3339())),
            ];
            entries.extend(reason.as_ref().map(|reason| ("reason", self.string(reason))));
            entries.extend(cause.map(|cause| ("cause", string(cause.as_str()))));
            if !cached_with.is_empty() {
                entries.push(("cached_with", list(cached_with.iter().map(|member| self.string(member)))));
            }
            entries.extend(no_companion.map(|reason| ("cached", string(reason.as_str()))));
            if !tags.is_empty() {
                entries.push(("tags", self.tags(tags)));
            }
            tables.push(table(entries));
        }
        self.set("instances", list(tables));
    }

    fn exchange(&mut self, number: usize, request: &TracedRequest) {
        let is_invalid = matches!(request.answer, TracedAnswer::Error(Kind::Invalid, _));
        let Some((method, target)) = self.target(request).filter(|_| !is_invalid) else {
            // A replay refuses it for the same reason, so it needs no answer.
            let line = self.redactor.text(&format!("{} {}", request.method, request.url));
            self.text.push('\n');
            return self.comment(&format!("Request {number} was invalid: {line}"));
        };
        self.section("[[case.http]]");
        let path = pattern::path_and_query(target.path_and_query(), self.recording.ended_at);
        self.set("request", string(&request_line(&method, &target, &path)));
        self.sent(request, number == self.recording.trace.requests.len());
        let is_pending = matches!(request.answer, TracedAnswer::Pending);
        let has_timed_out = matches!(self.recording.end, RunEnd::Stopped(StopReason::Timeout, _));
        if is_pending && self.is_failure && !has_timed_out {
            self.comment("The run failed before the answer came. To supply it, replace `unanswered`.");
            // It ends after the answers that the handler did get.
            self.set("delay", string(&Spoken(request.took + MIN_DELAY).to_string()));
            return self.set("unanswered", "true");
        }
        if is_pending || (has_timed_out && matches!(request.answer, TracedAnswer::Error(Kind::Timeout, _))) {
            self.comment("The run ended before the answer came.");
            self.set("delay", string(&Spoken(self.recording.section.timeout).to_string()));
            return self.set("error", string("timeout"));
        }
        if request.took >= MIN_DELAY {
            self.set("delay", string(&Spoken(request.took).to_string()));
        }
        match &request.answer {
            TracedAnswer::Pending => {}
            TracedAnswer::Error(kind, reason) => {
                self.set("error", string(kind.as_str()));
                self.set("reason", self.string(reason));
            }
            TracedAnswer::Response { status, headers, body } => {
                if !request.is_sent {
                    self.comment("Not sent: a dry run answers each write like this.");
                }
                self.set("status", status.to_string());
                let headers: Vec<_> = headers.iter().filter(|(name, _)| !FRAMING.contains(&name.as_str())).collect();
                if !headers.is_empty() {
                    self.set("headers", self.pairs(headers));
                }
                match body {
                    Some(body) if body.is_empty() => {}
                    Some(body) => self.set("body", toml::bytes(&self.redactor.bytes(body))),
                    None => {
                        self.comment("The recording had no room for this body. Save it in this file:");
                        self.set("body_file", string(&format!("answer-{number}-was-too-large-to-record")));
                    }
                }
            }
        }
    }

    /// What a request must contain. After a failure that is only set for a request that the server rejected, so that
    /// a corrected request does not get the rejection.
    fn sent(&mut self, request: &TracedRequest, is_last: bool) {
        let Some(body) = &request.body else { return };
        let body = pattern::body(&String::from_utf8_lossy(&self.redactor.bytes(body)), self.recording.ended_at);
        let is_rejected = match &request.answer {
            TracedAnswer::Response { status: status @ 400.., .. } => !TRANSIENT.contains(status),
            // Some APIs report a rejection in the body of a 200.
            TracedAnswer::Response { body: answer, .. } => {
                is_last && !body.is_empty() && answer.as_ref().is_some_and(|answer| !answer.is_empty())
            }
            TracedAnswer::Error(kind, _) => *kind == Kind::TooLarge,
            TracedAnswer::Pending => false,
        };
        if self.is_failure && is_rejected {
            self.set("sends", toml::block(&body));
            let header = |(name, value): &(String, String)| {
                let name = self.redactor.text(name).to_ascii_lowercase();
                let value = pattern::header(&name, &self.redactor.text(value), self.recording.ended_at);
                (name, value)
            };
            let headers: BTreeMap<String, String> = request.headers.iter().map(header).collect();
            let pair = |(name, value): (&String, &String)| format!("[{}, {}]", string(name), string(value));
            self.set("sends_headers", list(headers.iter().map(pair)));
            return;
        }
        // A case grants only the `Host` headers that it expects.
        if let Some((_, host)) = request.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("host")) {
            self.set("sends_headers", format!("{{ host = {} }}", self.string(host)));
        }
        if !body.is_empty() {
            match self.is_failure {
                true => self.comment(&format!("It sent: {body}")),
                false => self.set("sends", toml::block(&body)),
            }
        }
    }

    fn dns(&mut self, call: &TracedDns) {
        self.section("[[case.dns]]");
        self.set("request", self.string(&call.request));
        if call.is_update() {
            self.set("changes", self.strings(&call.changes));
        }
        let has_timed_out = matches!(self.recording.end, RunEnd::Stopped(StopReason::Timeout, _));
        let is_cut_off =
            |answer: &&Result<_, _>| has_timed_out && matches!(answer, Err(Error { kind, .. }) if kind == "timeout");
        let Some(answer) = call.answer.as_ref().filter(|answer| !is_cut_off(answer)) else {
            self.comment("The run ended before the answer came.");
            self.set("delay", string(&Spoken(self.recording.section.timeout).to_string()));
            return self.set("error", string("timeout"));
        };
        if call.took >= MIN_DELAY {
            self.set("delay", string(&Spoken(call.took).to_string()));
        }
        match answer {
            Ok(_) if call.is_update() => {}
            Ok(records) => self.set("records", self.strings(records)),
            Err(Error { kind, reason }) => {
                self.set("error", string(kind));
                self.set("reason", self.string(reason));
            }
        }
    }

    fn call(&mut self, TracedCall { call, result }: &TracedCall) {
        let managed = self.recording.trace.managed.as_deref();
        match call {
            Call::Put { file, text } => {
                let Ok(name) = FileName::new(file) else { return };
                self.section("[[case.file]]");
                self.set("name", self.string(&name));
                self.set("text", toml::block(&self.pattern(text)));
                if let Some(rules) = managed.and_then(|managed| managed.files.get(&name)) {
                    if let Content::Lines(lines) = &rules.content {
                        self.set("lines", self.strings(lines));
                    }
                    self.set("allow_empty", rules.allow_empty.to_string());
                }
                if *result == Ok(Reply::Unchanged) {
                    self.set("changed", "false");
                }
            }
            Call::Run { action, arguments, .. } => {
                let Ok(name) = ActionName::new(action) else { return };
                self.section("[[case.action]]");
                self.set("name", self.string(&name));
                self.set("arguments", list(arguments.iter().map(|argument| string(&self.pattern(argument)))));
                if let Some(rules) = managed.and_then(|managed| managed.actions.get(&name)) {
                    let shapes = rules.arguments.iter().map(|shapes| match &shapes[..] {
                        [only] => self.string(only),
                        several => self.strings(several),
                    });
                    self.set("shapes", list(shapes));
                }
                if let Ok(Reply::Output(text)) = result {
                    self.set("output", self.string(text));
                }
            }
        }
        if let Err((kind, reason)) = result {
            self.set("error", string(kind));
            self.set("reason", self.string(reason));
        }
    }
}

fn request_line(method: &Method, target: &Target, path: &str) -> String {
    format!("{method} {}://{}{path}", target.scheme(), target.authority())
}
