//! The text of `picored handler inspect`: what the handler could do, then its events and settings, then its build.
//!
//! The description is a stranger's text. Its summary and reasons are therefore quoted on lines of their own, and
//! picored's verdict on an ask comes before the ask.

use picored_core::permissions::incidents::INCIDENTS;
use picored_core::permissions::lock::{significant_import, stated_version};
use picored_core::types::role::PUBLISHES;

use super::{About, Ask, Producer, Report, Script, abilities};
use crate::cli::handler::REMEDY_INDENT;
use crate::diagnostics::explain::plural;
use crate::terminal::{Style, Text, View};

const PREVIEW_1: &str = "wasi_snapshot_preview1#";

impl Report {
    pub(in crate::cli::handler) fn view(&self) -> View {
        let mut view = View::default();
        if self.description.is_some() {
            self.add_abilities(&mut view);
        }

        let of_kind = |kind: &str| self.asks.iter().filter(|ask| ask.kind == kind).collect::<Vec<_>>();
        add_asks(&mut view, "It asks for these events:", &of_kind("event"));
        add_asks(&mut view, "It has these settings:", &of_kind("config"));

        view.gap();
        self.warnings.iter().for_each(|warning| view.item(Style::Yellow.of("warning: "), warning));

        if let Some(grants) = self.grants.as_ref().filter(|grants| !grants.is_empty()) {
            view.heading("The grants of its section in full:");
            grants.iter().for_each(|grant| view.code(2, grant));
        }

        view.gap();
        for (name, value) in self.facts() {
            view.item(Style::Dim.of(format!("{name:<10}  ")), value);
        }
        view
    }

    fn add_abilities(&self, view: &mut View) {
        let mut asks: Vec<_> = self.asks.iter().filter(|ask| ask.ability.is_some()).collect();
        asks.sort_by_key(|ask| abilities::rank(&ask.kind));

        match self.allowed.as_deref() {
            None if asks.is_empty() => {
                view.heading("This handler asks for no rights. It gets what its section grants.");
            }
            None => add_asks(view, "If you grant what it asks for, this handler can:", &asks),
            Some([]) => view.heading("This handler's section grants it nothing."),
            Some(allowed) => {
                view.heading("With its section, this handler can:");
                allowed.iter().for_each(|ability| view.item("- ", ability));
            }
        }
        view.gap();
        if asks.iter().any(|ask| ask.kind == "http") {
            view.paragraph("Each URL includes all paths below it.");
        }
        view.paragraph(abilities::OF_EVERY_HANDLER);

        if self.allowed.is_some() {
            add_asks(view, "It asks to:", &asks);
        }
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let mut rows = vec![("source", self.source.clone())];
        if let Some(About { name, version, summary }) = &self.description {
            let version = stated_version(version).map(|version| format!(" {version}")).unwrap_or_default();
            rows.push(("says it is", format!("{name}{version}")));
            rows.extend((!summary.is_empty()).then(|| ("", format!("\"{summary}\""))));
        }
        rows.extend(self.signer.iter().map(|signer| ("signed by", signer.clone())));
        rows.extend(self.basis.map(|basis| ("in force", basis.explanation().to_owned())));
        rows.extend([("size", format!("{} bytes", self.size)), ("sha256", self.sha256.clone())]);

        if let Some(Script { size, engine, engine_sha256 }) = &self.script {
            rows.push(("script", format!("{size} bytes of JavaScript, on the {engine} engine {engine_sha256:.12}")));
        }
        if !self.args.is_empty() {
            let size: usize = self.args.iter().map(String::len).sum();
            rows.push(("script", format!("{size} bytes of default arguments, which --script shows")));
        }

        // The structure of picored's own engine says nothing about a script file.
        if self.script.as_ref().is_some_and(|script| script.engine == "builtin") {
            return rows;
        }

        let maker = |maker: &Producer| format!("{} {}", maker.name, maker.version).trim_end().to_owned();
        let makers: Vec<_> = self.producers.iter().map(maker).collect();
        rows.push(("made by", if makers.is_empty() { "unknown".into() } else { listed(&makers) }));
        rows.push(("exports", listed(&self.exports)));

        let is_standard = |name: &String| name.starts_with(PREVIEW_1) || significant_import(name).is_none();
        let (standard, others): (Vec<_>, Vec<_>) = self.imports.iter().cloned().partition(is_standard);
        if !others.is_empty() || standard.is_empty() {
            rows.push(("imports", listed(&others)));
        }
        if !standard.is_empty() {
            let count = plural(standard.len(), "standard import");
            rows.push(("WASI", format!("{count}, with no access to files or the network")));
        }
        rows
    }
}

fn add_asks(view: &mut View, heading: &str, asks: &[&Ask]) {
    if asks.is_empty() {
        return;
    }

    view.heading(heading);
    for Ask { kind, value, reason, standing, remedy, ability } in asks {
        let standing = match *standing {
            None => Text::default(),
            Some(word @ "granted") => Style::Green.of(word) + ": ",
            Some(word @ "unset") => Style::Plain.of(word) + ": ",
            Some(word) => Style::Yellow.of(word) + ": ",
        };
        view.item("- ", standing + ability.as_ref().unwrap_or(value));

        // picored has written the reasons for these two, and the line above says the same.
        let is_implied = [INCIDENTS, PUBLISHES].contains(&(kind.as_str(), value.as_str()));
        if !reason.is_empty() && !is_implied {
            view.item("    ", Style::Dim.of(format!("\"{reason}\"")));
        }
        view.code(REMEDY_INDENT, remedy);
    }
}

fn listed(names: &[String]) -> String {
    if names.is_empty() { "nothing".into() } else { names.join(", ") }
}
