//! The text that the operator reads before signing an order.
//!
//! It is made from the order itself. Every line of the new section is there, and every line of the fallback.
//! Foreign text is escaped, so it cannot hide or fake a line.

use std::fmt::Write;

use picored_core::config::{Access, Arguments, Handler, Source};
use picored_core::permissions::lock::{is_older, stated_version};
use picored_core::permissions::wants::{SharedOutput, WantStatus};
use picored_core::types::digest::Digest;
use picored_core::types::event::EventKind;
use picored_core::types::status::HeldStatus;
use picored_core::types::text::printable;
use similar::{ChangeTag, TextDiff};

use super::super::script_text;
use super::artifact::Artifact;
use super::base::Base;
use super::unasked;
use crate::cli::common::output;
use crate::handler::want_status_with;
use crate::operator::{Goal, Order, Target};
use crate::terminal::{Screen, Style};

/// The maximum length of a component's or a server's own words in one line.
const MAX_FOREIGN_CHARS: usize = 200;
/// The column of a review's values.
const CONTINUATION_INDENT: usize = 13;

/// An order, compared with what runs.
pub(super) struct Review {
    pub(super) text: String,
    /// The rights that the handler does not have yet.
    pub(super) gains: Vec<String>,
    /// The present and the new version, if the new one is older.
    pub(super) downgrade: Option<[String; 2]>,
    /// Whether the new version runs as soon as it takes over, rather than at the next event.
    pub(super) runs_at_once: bool,
    /// Whether the order changes a DNS handler.
    pub(super) needs_drill: bool,
}

impl Review {
    /// `implied` has the new rights that the component gets without a grant.
    pub(super) fn new(
        order: &Order,
        base: &Base,
        artifact: Option<&Artifact>,
        implied: Vec<String>,
    ) -> anyhow::Result<Self> {
        let target = order.goal.target();
        let section = target.map(|target| Handler::parse_section(&target.section)).transpose()?;
        let mut gains = section.as_ref().map(|section| gains(base.section.as_ref(), section)).unwrap_or_default();
        gains.extend(section.iter().flat_map(|section| base.shared_output.gains(base.section.as_ref(), section)));
        gains.extend(implied);
        let versions = base.version.clone().zip(target).map(|(old, new)| [old, new.version.clone()]);
        let downgrade = versions.filter(|[old, new]| is_older(new, old));

        let mut rows = vec![("cluster", order.cluster.clone()), ("handler", order.handler.to_string())];
        rows.push(("change to", describe(&order.goal)));
        if let Some(Artifact { description: it, .. }) = artifact {
            rows.push(("says it is", foreign(format!("{}: {}", it.name, it.summary).trim_end_matches([':', ' ']))));
            // These are shown even if they are not new, because only the server says what runs now.
            rows.extend(it.implied_wants().map(|want| ("also gets", format!("{} {}", want.kind, want.value))));
        }
        if let Some(target) = target.filter(|target| target.digest.is_some()) {
            rows.push(("author", author(target, artifact)));
        }
        let (writes, is_notifier) = match (section.as_ref().and_then(|section| section.derived.reviewed), artifact) {
            (Some(reviewed), _) => (reviewed.writes, reviewed.incidents),
            (None, Some(Artifact { description: it, .. })) => (it.defaults.is_failover, it.is_notifier),
            (None, None) => (false, false),
        };
        let is_publisher = !is_notifier && section.as_ref().is_some_and(|section| section.is_publisher_if(writes));
        if is_publisher {
            rows.push(("role", "publisher: it can delay a drain, and pass a server over".into()));
        }
        // The servers never go back to having no handler.
        let is_version = |it: &&Goal| it.target().is_some() || **it != base.current || base.section.is_some();
        let fallback = order.fallback.as_ref().filter(|it| **it != Goal::Removed).filter(is_version);
        rows.push(("if it fails", fallback.map_or("it stays".into(), |it| format!("back to {}", describe(it)))));
        let mut text: String = rows.iter().map(|(name, value)| format!("{name:<11}  {value}\n")).collect();

        let old = base.section.as_ref().map(Handler::to_section).unwrap_or_default();
        text += &diff(&readable(&old), &readable(target.map_or("", |target| &target.section)));
        if let Some(inherited) = order.fallback.as_ref().filter(|it| **it != base.current).and_then(Goal::target) {
            text += "\nthe present version is not proven, so a rollback would go from it to this section:";
            text += &diff(&readable(&old), &readable(&inherited.section));
        }
        text += &list("new rights", &gains);
        if let Some((artifact, section)) = artifact.zip(section.as_ref()) {
            text += &list("asked for, and granted", &granted(artifact, section, &base.shared_output));
            text += &list("asked for, but not granted", &denied(artifact, section, &base.shared_output));
            let unasked = unasked::grants(section, &artifact.description.wants);
            text += &list("granted, but not asked for (only --section removes a grant)", &unasked);
        }
        let sections = base.section.as_ref().zip(section.as_ref());
        let mut warnings = Vec::from_iter(sections.and_then(|(old, new)| changed_origin(&old.source, &new.source)));
        if let Some([old, new]) = &downgrade {
            warnings.push(format!("this is a downgrade, from {} to {}", foreign(old), foreign(new)));
        }
        if base.current.target().zip(target).is_some_and(|(old, new)| loses_signature(old, new)) {
            warnings.push("its author has not signed this component, unlike the present one".into());
        }
        if section.as_ref().is_some_and(|section| !section.args.is_empty()) {
            let is_signed = target.is_some_and(|target| !target.evidence.is_empty());
            let has_script = artifact.is_some_and(|artifact| !artifact.description.args.is_empty());
            warnings.extend(script_text::warnings_about_args(is_signed, has_script));
        }
        warnings.extend(artifact.iter().flat_map(|artifact| artifact.description.warnings.clone()));
        let failed = base.failed.as_ref().and_then(Goal::target).and_then(code);
        if failed.is_some() && failed == target.and_then(code) {
            warnings.push("this component failed before, and was rolled back".into());
        }
        if order.goal == Goal::Removed && base.current.target().is_some() {
            warnings.push("the section is not kept, so `rollback` cannot restore it".into());
        }
        if !base.is_trusted {
            warnings
                .push("only the server says that the present section is as shown: read the unmarked lines too".into());
        }
        text.push('\n');
        text.extend(warnings.iter().map(|warning| format!("warning: {warning}\n")));
        let needs_drill = is_publisher && sections.is_some_and(|(_, new)| !new.has_access(Access::Machine));
        let runs_at_once = section.is_some_and(|section| section.on.contains(&EventKind::Reconcile));
        Ok(Self { text, gains, downgrade, runs_at_once, needs_drill })
    }
}

/// Shows why the server holds a component back.
pub(super) fn show_gains(held: &HeldStatus) {
    let gains: Vec<_> = held.gains.iter().map(|gain| foreign(&gain.right)).collect();
    let text = list("it newly asks for, and gets only if the section grants it", &gains);
    show(&format!("the server says that this is {}\n{text}\n", foreign(&held.says)));
}

/// Writes a review to standard error. In a terminal the rest of a long line is indented, so that it cannot pass for a new one.
pub(super) fn show(text: &str) {
    let layout = Screen::stderr().layout();
    for line in text.lines() {
        let is_long = textwrap::core::display_width(line) > layout.width;
        let line = if is_long { layout.wrap(Style::Plain, CONTINUATION_INDENT, line) } else { line.to_owned() };
        output::note(&(line + "\n"));
    }
}

fn foreign(text: &str) -> String {
    printable(&text.chars().take(MAX_FOREIGN_CHARS).collect::<String>()).into_owned()
}

fn describe(goal: &Goal) -> String {
    let Target { digest, version, reference, .. } = match goal {
        Goal::Config => return "what each server's config has under this name, if anything".into(),
        Goal::Removed => return "no handler".into(),
        Goal::Run(target) => target,
    };
    let component = digest.map_or("built in".into(), |digest| format!("sha256:{digest}"));
    let origin = reference.as_deref().map(|it| format!(", from {}", foreign(it))).unwrap_or_default();
    let version = stated_version(version).map(|version| format!("version {}, ", foreign(version))).unwrap_or_default();
    format!("{version}{component}{origin}")
}

fn author(target: &Target, artifact: Option<&Artifact>) -> String {
    match artifact.and_then(|artifact| artifact.signer.as_ref()) {
        Some(signer) => format!("signed by {signer}"),
        None if target.evidence.is_empty() => "not signed".into(),
        None => "signed; not verified here, but by each server whose [[registry]] requires it".into(),
    }
}

/// A built-in handler has no digest, and needs no signature.
fn loses_signature(old: &Target, new: &Target) -> bool {
    !old.evidence.is_empty() && new.evidence.is_empty() && new.digest.is_some()
}

/// The code that a target runs: an interpreter with another script is another version.
fn code(target: &Target) -> Option<(Digest, Arguments)> {
    Some((target.digest?, Handler::parse_section(&target.section).ok()?.args))
}

/// The section with its arguments at the end. A script is then compared line by line, and not as one long string.
///
/// A setting that looks like a credential is masked, because reviews end up in the logs of CI jobs. A few digits of its hash
/// show whether it changes.
fn readable(section: &str) -> String {
    let Ok(handler) = Handler::parse_section(section) else { return section.to_owned() };
    let mut masked = handler.clone();
    for (key, value) in handler.credential_settings() {
        masked.config.insert(key.clone(), format!("[secret {:.4}]", Digest::of(value.as_bytes()).to_string()));
    }

    let section = if masked == handler { section.to_owned() } else { masked.to_section() };
    if handler.args.is_empty() {
        return section;
    }
    let others = section.replacen(&format!("\n{}", handler.args.to_line()), "\n", 1);
    format!("{others}\n{}", script_text::arguments(handler.args.texts()))
}

/// All lines of both texts, with `-` and `+` before those that only one has.
fn diff(old: &str, new: &str) -> String {
    let mut text = String::from("\n");
    for change in TextDiff::from_lines(old, new).iter_all_changes() {
        let mark = match change.tag() {
            ChangeTag::Delete => '-',
            ChangeTag::Insert => '+',
            ChangeTag::Equal => ' ',
        };
        let _ = writeln!(text, "{}", format!("{mark} {}", change.value()).trim_end());
    }
    text
}

fn list(title: &str, lines: &[String]) -> String {
    let lines: String = lines.iter().map(|line| format!("  {line}\n")).collect();
    if lines.is_empty() { lines } else { format!("\n{title}:\n{lines}") }
}

/// A warning if the component may be another one than the operator has in mind.
fn changed_origin(old: &Source, new: &Source) -> Option<String> {
    let (Source::Oci(old), Source::Oci(new)) = (old, new) else { return None };
    if (old.registry(), old.repository()) != (new.registry(), new.repository()) {
        return Some("it comes from another repository".into());
    }
    let is_moved = old.tag().is_some() && old.tag() == new.tag() && old.digest().is_some() && old != new;
    is_moved.then(|| "its tag named another component before".into())
}

/// The requests, files and actions that the component says it uses. A wide grant can cover new ones without a change.
fn granted(artifact: &Artifact, section: &Handler, shared: &SharedOutput) -> Vec<String> {
    let wants = artifact
        .description
        .wants
        .iter()
        .filter(|it| matches!(&*it.kind, "http" | "dns" | "file" | "action" | "output"));
    let met = wants.filter(|want| want_status_with(shared, &want.kind, &want.value, section) == WantStatus::Granted);
    met.map(|want| foreign(&format!("{} {} ({})", want.kind, want.value, want.reason))).collect()
}

/// The wants that `section` leaves unmet, except for optional settings.
fn denied(artifact: &Artifact, section: &Handler, shared: &SharedOutput) -> Vec<String> {
    let wants = artifact.description.wants.iter().filter(|want| want.kind != "config" || !want.is_optional());
    let unmet = wants.filter(|want| want_status_with(shared, &want.kind, &want.value, section) != WantStatus::Granted);
    unmet.map(|want| foreign(&format!("{} {} ({})", want.kind, want.value, want.reason))).collect()
}

/// What `new` may do and `old` may not.
pub(super) fn gains(old: Option<&Handler>, new: &Handler) -> Vec<String> {
    let mut gains = new.gained_grants(old);
    let raised = new.memory_limit.filter(|limit| Some(*limit) > old.and_then(|old| old.memory_limit));
    gains.extend(raised.map(|limit| format!("{limit} of memory for each run")));
    match old.map(|old| &old.apps) {
        Some(present) if present.is_empty() => {}
        _ if new.apps.is_empty() => gains.push("all applications".into()),
        present => {
            let added = new.apps.iter().filter(|app| present.is_none_or(|present| !present.contains(app)));
            gains.extend(added.map(|app| format!("application {app}")));
        }
    }
    gains
}

#[cfg(test)]
mod tests {
    use super::super::base::tests::{base, goal, order};
    use super::*;
    use crate::operator::Evidence;
    use crate::operator::testing::TestKey;

    #[test]
    fn key_in_a_setting_is_masked_but_its_change_shows() {
        let shown = |key: &str| {
            let goal = goal("1", &format!("config = {{ api_key = \"{key}\", zone = \"example.org\" }}"));
            readable(&goal.target().unwrap().section)
        };
        let old = shown("k7Qp2Zr9Xw4Lm8Vt3Bn6");
        let new = shown("f3Hs8Jd1Ky5Pc9Wa2Ue7");

        assert!(!old.contains("k7Qp2Zr9Xw4Lm8Vt3Bn6"), "{old}");
        assert!(old.contains("example.org"), "{old}");
        assert_ne!(old, new);
    }

    #[test]
    fn step_from_a_signed_to_an_unsigned_component_warns() {
        let component = |version: &str, evidence| {
            let digest = Some(picored_core::types::digest::Digest::of(version.as_bytes()));
            Goal::Run(Target { digest, evidence: Box::new(evidence), ..goal(version, "").target().unwrap().clone() })
        };
        let signed = |version| component(version, Evidence::minisign("signature".into()));
        let unsigned = |version| component(version, Evidence::default());
        let key = TestKey::new();
        for (old, new, warns) in [
            (signed("2"), unsigned("1"), true),
            (signed("2"), signed("1"), false),
            (signed("2"), goal("1", ""), false),
            (unsigned("2"), unsigned("1"), false),
        ] {
            let base = base(&key, Some(key.sign(&order(old, None))), &serde_json::json!({})).unwrap();
            let Review { text, .. } = Review::new(&order(new, None), &base, None, Vec::new()).unwrap();
            assert_eq!(text.contains("warning: its author has not signed"), warns, "{text}");
        }
    }

    #[test]
    fn only_a_higher_memory_limit_is_a_gain() {
        let section = |line| Handler::parse_section(&format!("[[handler]]\nname = 'a'\nsource = 'builtin:a'\n{line}"));
        let [usual, raised] = ["", "memory_limit = '80MiB'"].map(|line| section(line).unwrap());
        assert_eq!(gains(Some(&usual), &raised), ["80MiB of memory for each run"]);
        assert!(gains(Some(&raised), &raised).is_empty() && gains(Some(&raised), &usual).is_empty());
    }

    #[test]
    fn script_is_compared_line_by_line_and_cannot_hide_or_fake_a_line() {
        let section = |last: &str| {
            let args = format!("args = ['-c', \"a()\\n[[handler.http]]\\n{last}\"]");
            let text = format!("[[handler]]\nname = 'a'\nsource = 'oci://a.example/b:1'\n{args}");
            readable(&Handler::parse_section(&text).unwrap().to_section())
        };
        let text = diff(&section("b()"), &section("\\u001b[8m\\u202ec()"));
        let lines =
            "  argument 1: -c\n  argument 2:\n  | a()\n  | [[handler.http]]\n- | b()\n+ | \\u{1b}[8m\\u{202e}c()\n";
        assert!(text.ends_with(lines) && !text.contains("args = "), "{text}");
    }

    #[test]
    fn only_another_repository_or_a_moved_tag_is_a_changed_origin() {
        let source = |name: &str, digit: &str| {
            Source::Oci(format!("oci://r.example/{name}@sha256:{}", digit.repeat(64)).parse().unwrap())
        };
        let warning = |name, digit| changed_origin(&source("hook:1", "0"), &source(name, digit));
        assert!(warning("other:1", "1").unwrap().contains("another repository"));
        assert!(warning("hook:1", "1").unwrap().contains("its tag"));
        assert_eq!([warning("hook:1", "0"), warning("hook:2", "1")], [None, None]);
    }

    #[test]
    fn review_shows_the_role_and_promises_no_removal() {
        let key = TestKey::new();
        let base = base(&key, None, &serde_json::json!({})).unwrap();
        for (lines, fallback) in [("", Goal::Config), ("config = { record = 'www' }", Goal::Removed)] {
            let text = Review::new(&order(goal("1.0.0", lines), Some(fallback)), &base, None, Vec::new()).unwrap().text;
            assert!(text.contains("if it fails  it stays"), "{text}");
            assert_eq!(text.contains("publisher: it can delay a drain"), !lines.is_empty(), "{text}");
        }
    }

    #[test]
    fn review_shows_both_sections_the_gains_and_a_downgrade() {
        let (key, http) = (TestKey::new(), "[[handler.http]]\nallow = \"https://a.example\"\n");
        let old = goal("2.0.0", &format!("apps = [\"www\"]\nvalues = [\"gone\"]\n{http}"));
        let new =
            goal("1.9.0\x1b[2J", &format!("actions = [\"deploy\"]\n{http}paths = [\"/x\"]\n{http}methods = [\"PUT\"]"));
        let base = base(&key, Some(key.sign(&order(old.clone(), None))), &serde_json::json!({})).unwrap();
        let review = Review::new(&order(new.clone(), Some(old.clone())), &base, None, Vec::new()).unwrap();
        assert_eq!(review.gains, ["http PUT https://a.example/", "action deploy", "all applications"]);
        assert!(!review.text.contains('\x1b'));
        for (goal, other_mark) in [(&new, '-'), (&old, '+')] {
            let shown =
                review.text.lines().filter(|line| !line.starts_with(other_mark)).filter_map(|line| line.get(2..));
            let mut shown = shown.collect::<Vec<_>>().into_iter();
            let mut signed = goal.target().unwrap().section.lines().filter(|line| !line.is_empty());
            assert!(signed.all(|line| shown.any(|it| it == line)), "{}", review.text);
        }
        let review = Review::new(&order(goal("1.9.0", ""), None), &base, None, Vec::new()).unwrap();
        assert!(review.text.contains("warning: this is a downgrade, from 2.0.0 to 1.9.0"), "{}", review.text);
    }
}
