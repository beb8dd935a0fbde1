//! Single sections as TOML text, for signed changes: the `[[handler]]` that an operator signs, and the delegations of
//! `[operator]` that help to write it.
//!
//! The text has no comment but that of [`Reviewed`], and no character that could hide something on a terminal. It leaves
//! out the keys that only make sense on one machine: `watch`, `ca_file`, `proxy` and `proxy_auth`.

use std::fmt::{Display, Write};
use std::time::Duration;

use super::error::Findings;
use super::grants::Syntax;
use super::{ConfigErrors, EventsFrom, Handler, Operator, Reviewed, Source, validate};
use crate::types::event::EventKind;
use crate::types::quoting::is_bare_key;

impl Handler {
    /// Reads a text with exactly one `[[handler]]`. The secrets, files and actions that it names are not looked up.
    ///
    /// # Errors
    /// Every mistake in the text.
    pub fn parse_section(text: &str) -> Result<Self, ConfigErrors> {
        Ok(Self::parse(text, false)?.with_reviewed(Reviewed::of_section(text)))
    }

    /// Like [`Self::parse_section`], for the text from which an operator makes a signed section. Its arguments may name
    /// files of the operator's machine.
    ///
    /// # Errors
    /// Every mistake in the text.
    pub fn parse_draft(text: &str) -> Result<Self, ConfigErrors> {
        Self::parse(text, true)
    }

    fn parse(text: &str, is_draft: bool) -> Result<Self, ConfigErrors> {
        let mut findings = Findings::default();
        let handler = validate::handler_section(text, is_draft, &mut findings);
        findings.finish(text, handler)
    }

    /// The handler's section.
    pub fn to_section(&self) -> String {
        let Self { name, source, watch: _, on, apps, run_on, reconcile_every, timeout, config, .. } = self;
        let reviewed = self.derived.reviewed.map(Reviewed::to_line).unwrap_or_default();
        let mut text = format!("{reviewed}[[handler]]\nname = {}\nsource = {}\n", string(name), string(source));
        // Without the key, any other component than a stock one chooses its events.
        let is_written = self.derived.events_from == EventsFrom::Section && !matches!(source, Source::Builtin(_));
        if on[..] != EventKind::ALL || is_written {
            text += &list("on", on);
        }
        text += &list("apps", apps);
        let _ = writeln!(text, "run_on = {}", string(run_on.as_str()));
        let _ = writeln!(text, "reconcile_every = {}", duration(*reconcile_every));
        // The default of any other source is only known with its component.
        if !self.derived.has_default_timeout || matches!(source, Source::Builtin(_)) {
            let _ = writeln!(text, "timeout = {}", duration(*timeout));
        }
        if let Some(limit) = self.memory_limit {
            let _ = writeln!(text, "memory_limit = {}", string(limit));
        }
        text += &self.args.to_line();
        if let Some(publishes) = self.publishes {
            let _ = writeln!(text, "publishes = {publishes}");
        }
        if self.dry_run {
            text += "dry_run = true\n";
        }
        if !self.notify_after.is_zero() {
            let _ = writeln!(text, "notify_after = {}", duration(self.notify_after));
        }
        text += &list("notify_ignore", &self.notify_ignore);
        text += &self.print_grants(Syntax::List);
        if !config.is_empty() {
            text += "\n[handler.config]\n";
        }
        for (key, value) in config {
            let key = if is_bare_key(key) { key.clone() } else { string(key) };
            let _ = writeln!(text, "{key} = {}", string(value));
        }
        text + &self.print_grants(Syntax::Tables)
    }

    /// The sections of the handler's grants, as [`Self::to_section`] writes them.
    pub fn grant_sections(&self) -> Vec<String> {
        // No value spans lines, so an empty line always comes before a header.
        let text = self.to_section();
        text.split("\n\n")
            .filter(|part| part.starts_with("[[handler."))
            .map(|part| part.trim_end().to_owned())
            .collect()
    }
}

impl Operator {
    /// Reads the text of [`Self::to_section`].
    ///
    /// # Errors
    /// Every mistake in the text.
    pub fn parse_section(text: &str) -> Result<Self, ConfigErrors> {
        let mut findings = Findings::default();
        let operator = validate::operator_section(text, &mut findings);
        findings.finish(text, operator)
    }

    /// What this node delegates: files, actions and grants.
    pub fn to_section(&self) -> String {
        format!("[operator]\n{}{}", self.print_delegations(Syntax::List), self.print_delegations(Syntax::Tables))
    }
}

/// The line for a list; nothing if it is empty.
pub(super) fn list(key: &str, items: &[impl Display]) -> String {
    let items: Vec<String> = items.iter().map(string).collect();
    if items.is_empty() { String::new() } else { format!("{key} = [{}]\n", items.join(", ")) }
}

fn duration(time: Duration) -> String {
    match time.subsec_millis() {
        0 => format!("\"{}s\"", time.as_secs()),
        _ => format!("\"{}ms\"", time.as_millis()),
    }
}

/// A TOML string in printable ASCII.
pub(super) fn string(value: impl Display) -> String {
    let escaped = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".to_owned(),
        ' '..='~' => c.to_string(),
        '\0'..='\u{ffff}' => format!("\\u{:04X}", u32::from(c)),
        _ => format!("\\U{:08X}", u32::from(c)),
    };
    format!("\"{}\"", value.to_string().chars().map(escaped).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn section_reads_back_as_the_same_handler() {
        let text = r#"
            [[handler]]
            name = "dns"
            source = "oci://ghcr.io/acme/dns:1"
            on = ["app-*"]
            apps = ["www*"]
            timeout = "1500ms"
            memory_limit = "80MiB"
            args = ["-c", "a\n\n[[handler.http]]", ""]
            tags = ["zone"]
            values = ["release"]
            files = ["list"]
            actions = ["deploy"]
            run_on = "one"
            publishes = false
            dry_run = true
            notify_after = "5m"
            notify_ignore = ["hold", "reminder"]
            config = { "a.b" = "x\"\n[[handler.http]]\\ \u001b[2K \u202e \U0001F600", ttl = 60 }
            dns = [{ server = "10.0.0.1:54", zone = "bücher.example", names = ["www", "@", "*"], secret = "s", allow_private = ["10.0.0.0/8"] }]
            http = [
                { allow = "https://*.example.org", methods = ["PUT", "GET"], paths = ["/a", "/bücher.example"] },
                { allow = "http://10.0.0.1:81", allow_private = ["10.0.0.0/8"], auth = { scheme = "basic", user = "u", secret = "s", allow_plaintext = true } },
                { allow = "https://a.example", paths = ["/bot{secret}"], auth = { scheme = "path", secret = "s" } },
                { allow = "https://d.example", auth = { scheme = "query", parameter = "Key", secret = "s" } },
                { allow = "https://e.example", auth = { scheme = "json", field = "Key", secret = "s" } },
                { allow = "https://g.example", paths = ["/a%2Fb"], allow_encoded_slash = true, host_headers = ["a.example:80", "[::1]"] },
                { allow = "https://h.example", auth = { scheme = "oauth2", token_url = "http://i.example/t?a=b", client_id = "c", client_auth = "form", secret = "s", allow_plaintext = true } },
                { allow = "https://h.example", auth = { scheme = "oauth2-jwt", token_url = "https://i.example/t", scope = "a b", secret = "s" } },
                { allow = "https://f.example", auth = { scheme = "ovh", secret = "s" } },
                { allow = "https://b.example", auth = { scheme = "hmac-sha256-header", header = "X-Sig", secret = "s" } },
                { allow = "https://c.example", auth = { scheme = "sigv4", access_key_id = "A", region = "r", service = "v", secret = "s" } },
            ]
        "#;
        let handler = Handler::parse_section(text).unwrap();
        let section = handler.to_section();
        assert_eq!(Handler::parse_section(&section).unwrap(), handler, "{section}");
        assert!(section.chars().all(|c| matches!(c, '\n' | ' '..='~')), "{section}");
    }

    #[test]
    fn section_holds_one_handler_and_nothing_else() {
        let one = "[[handler]]\nname = \"a\"\nsource = \"builtin:a\"\n";
        for text in [String::new(), one.repeat(2), format!("{one}[secrets]\ns = {{ file = \"/etc/shadow\" }}")] {
            assert!(Handler::parse_section(&text).is_err(), "{text}");
        }
    }
}
