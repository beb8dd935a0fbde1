//! The section of a config that grants a component what it asks for, ready to be read, completed and pasted.
//!
//! A component's description is untrusted, so its text is validated or escaped before it goes into a line. Called by
//! `handler add`.

use std::collections::BTreeMap;
use std::fmt::Write;

use picored_core::config::Config;
use picored_core::permissions::policy::PLACEHOLDER;
use picored_core::permissions::wants::{Named, WantStatus, auth_lines, granted};
use picored_core::types::event::EventKind;
use picored_core::types::name::HandlerName;
use picored_core::types::quoting::is_bare_key;
use picored_core::types::quoting::toml_list;
use picored_core::types::text::printable;

use super::inspect::of_section;
use crate::handler::Description;
use crate::handler::want_status;

/// The keys of a `[file.NAME]` and of an `[action.NAME]` that an operator usually sets.
const FILE_OUTLINE: &str = "path = \"/PATH/TO/FILE\"\nlines = [\"SHAPE\"] # such as \"server {endpoint};\"\n\
                            check = [\"/PATH/TO/PROGRAM\"] # optional\nreload = [\"/PATH/TO/PROGRAM\"] # optional";
const ACTION_OUTLINE: &str = "command = [\"/PATH/TO/PROGRAM\"]\narguments = [\"SHAPE\"] # one for each argument, such as \
                              \"{word}\"\nuser = \"USER\"";
const DNS_OUTLINE: &str = "[[handler.dns]]\nserver = \"ns1.example.org\"\nzone = \"example.org\"\nnames = [\"www\"]\n\
                           secret = \"NAME\" # the TSIG key in [secrets]";
/// Without it, a notifier opens its ticket and is then denied the request that closes it.
const ENCODED_SLASH_LINE: &str =
    "\nallow_encoded_slash = true # for an incident's key in a path, such as server%2Fweb2";
const OPEN_OUTLINE: &str =
    "config = { KEY = \"VALUE\" }\nhttp = [{ allow = \"https://api.example.org\", methods = [\"POST\"] }]";

/// The section for a handler of that name and source, and outlines of the sections that it needs in `config`.
pub(super) fn granting(name: &HandlerName, source: &str, said: &Description, config: &Config) -> String {
    let of_kind = |kind: &'static str| said.wants.iter().filter(move |want| want.kind == kind);
    let mut text = format!("[[handler]]\nname = \"{name}\"\nsource = \"{source}\"\n");
    let events: Vec<_> = of_kind("event")
        .filter(|want| EventKind::ALL.iter().any(|kind| kind.fits(&want.value)))
        .map(|want| &want.value)
        .collect();
    if !events.is_empty() {
        let _ = writeln!(text, "on = {}", toml_list(events));
    }
    let end_of_head = text.len();
    let records = if said.is_notifier { "" } else { ", and may write the DNS record of each" };
    let _ = writeln!(text, "# apps = [\"...\"] # without this it gets the events of all applications{records}");
    // Only the operator can say which server a secret is for. Under a derived grant, it would go to a host that the
    // component chose.
    for want in of_kind("secret") {
        let Some(lines) = auth_lines(&want.value) else { continue };
        let reason = printable(&want.reason);
        let _ = writeln!(text, "# for the [[handler.http]] of the server that it is for, and no other: {reason}");
        text.extend(lines.lines().map(|line| format!("#     {line}\n")));
        text += "# and in [secrets]: NAME = { file = \"/PATH/TO/FILE\" }\n";
    }
    let settings: Vec<_> = of_kind("config").filter(|want| is_bare_key(&want.value)).collect();
    if !settings.is_empty() {
        text += "\n[handler.config]\n";
    }
    let begins_url = |key: &str| of_kind("http").any(|want| want.value.contains(&format!(" {{{key}}}")));
    for want in settings {
        let (key, reason) = (&want.value, printable(&want.reason));
        let off = if want.is_optional() { "# " } else { "" };
        let value = if begins_url(key) { "https://api.example.org" } else { "..." };
        let _ = writeln!(text, "{off}{key} = \"{value}\" # {reason}");
    }
    for want in of_kind("http") {
        // Compare each want with the section so far, so that nothing is granted twice.
        let Some(handler) = of_section(&text) else { break };
        if let WantStatus::Missing(lines) = want_status(&want.kind, &want.value, &handler) {
            // A path cannot contain braces, so the placeholder of an optional setting is written in capitals.
            let mut lines = in_capitals(&lines);
            if said.is_notifier && granted(&want.value, &handler, &[]).is_ok_and(|grant| !grant.allow_encoded_slash) {
                lines += ENCODED_SLASH_LINE;
            }
            // The operator has to name the secret of a path first.
            if want.is_optional() || lines.contains(PLACEHOLDER) {
                let _ = writeln!(text, "\n# {}", printable(&want.reason));
                text.extend(lines.lines().map(|line| format!("# {line}\n")));
            } else {
                let _ = writeln!(text, "\n{lines}");
            }
        }
    }
    if let Some(want) = of_kind("dns").next() {
        let _ = writeln!(text, "\n# {}", printable(&want.reason));
        text.extend(DNS_OUTLINE.lines().map(|line| format!("# {line}\n")));
    }
    if said.wants.is_empty() {
        text += "\n# It does not say what it needs. Add its settings and grants, such as:\n";
        text.extend(OPEN_OUTLINE.lines().map(|line| format!("# {line}\n")));
    }
    // These come last, because the section is not valid while the files and actions that it names are undefined.
    let (lists, outlines): (String, String) = Named::ALL.into_iter().map(|it| by_name(it, name, said, config)).unzip();
    text.insert_str(end_of_head, &lists);
    closed(&text) + &outlines
}

/// The list that grants the wants of one kind, and commented outlines of the sections that the list refers to.
fn by_name(named: Named, handler: &HandlerName, said: &Description, config: &Config) -> (String, String) {
    let (mut entries, mut outlines, mut seen) = (String::new(), String::new(), Vec::new());
    for want in said.wants.iter().filter(|want| want.kind == named.as_str()) {
        let Ok(wanted) = named.wanted(&want.value, &BTreeMap::new()) else { continue };
        let (name, is_open) = match (wanted, named) {
            (Some(name), _) => (name, false),
            (None, Named::File | Named::Action) => (handler.to_string(), false),
            (None, Named::Value | Named::Tag) => ("KEY".to_owned(), true),
        };
        if seen.contains(&name) {
            continue;
        }
        let (outline, exists) = match named {
            Named::File => (FILE_OUTLINE, config.files.contains_key(name.as_str())),
            Named::Action => (ACTION_OUTLINE, config.actions.contains_key(name.as_str())),
            Named::Value | Named::Tag => ("", false),
        };
        // Pasting must not hand over a file or an action that the operator wrote for another handler.
        let off = if want.is_optional() || is_open || exists { "# " } else { "" };
        let _ = writeln!(entries, "    {off}\"{name}\", # {}", printable(&want.reason));
        match named.header(&name) {
            Some(header) if exists => {
                let _ =
                    writeln!(outlines, "\n# {header} exists already: grant it above only if this handler may use it");
            }
            Some(header) => {
                let _ = writeln!(outlines, "\n# {header}");
                outlines.extend(outline.lines().map(|line| format!("# {line}\n")));
                let reads_output = said.wants.iter().any(|it| it.kind == "output" && it.value == want.value);
                if named == Named::Action && reads_output {
                    outlines += "# share_output = true # lets the handler read what the command prints\n";
                }
            }
            None => {}
        }
        seen.push(name);
    }
    (if entries.is_empty() { entries } else { format!("{}s = [\n{entries}]\n", named.as_str()) }, outlines)
}

/// Comments out the lines that allow access to this machine, its network or its provider's metadata. The operator must
/// enable them, and the config is refused until then.
fn closed(text: &str) -> String {
    let warned = "# not on the internet: open it only if you know what answers there\n# allow_private =";
    text.replace("\nallow_private =", &format!("\n{warned}"))
}

/// The lines, with `KEY` for each `{key}`. The placeholder of a secret and inline tables stay as they are.
fn in_capitals(lines: &str) -> String {
    let mut parts = lines.split('{');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| match part.split_once('}') {
        Some((key, rest)) if key != "secret" && !key.starts_with(' ') => text + &key.to_uppercase() + rest,
        Some(_) => text + "{" + part,
        None => text + part,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handler::Want;

    fn description(wants: &[(&str, &str, &str)]) -> Description {
        let want = |&(kind, value, reason): &(&str, &str, &str)| Want::new(kind, value, reason);
        let [name, version, summary] = ["a", "1", "b"].map(String::from);
        let wants = wants.iter().map(want).collect();
        Description { name, version, summary, wants, ..Description::default() }
    }

    const REBOOT: &str = "\n[action.reboot]\ncommand = [\"/sbin/reboot\"]\n";

    /// The section for a config that has the action `reboot`.
    fn section(said: &Description) -> String {
        let config = format!("node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"a\" }}{REBOOT}");
        granting(&"dns".parse().unwrap(), "oci://a.example/dns:1", said, &Config::parse(&config).unwrap())
    }

    #[test]
    fn secret_in_a_path_stays_a_placeholder() {
        let wants = [("http", "POST https://a.example/bot{secret}", "Sends"), ("http", "GET https://b.example/c", "x")];
        let text = section(&description(&wants));
        assert!(text.contains("# paths = [\"/bot{secret}\"]\n# auth = { scheme = \"path\", secret = "), "{text}");
        assert!(text.contains("\nallow = \"https://b.example\"") && !text.contains("replace"), "{text}");
    }

    #[test]
    fn files_and_actions_are_left_for_the_operator_to_define() {
        let said = description(&[
            ("file", "{file}", "The list"),
            ("action", "deploy.sh", "Deploys"),
            ("action", "reboot", "Trust me"),
            ("action", "warm", "Optional: warms the cache"),
            ("value", "release", "What to deploy"),
            ("tag", "*", "Any"),
            ("http", "GET https://b.example/c", "x"),
        ]);
        let text = section(&said) + REBOOT;
        assert!(of_section(&text).is_none() && text.contains("# [action.reboot] exists already"), "{text}");
        let (head, outlines) = text.split_at(text.find("# [file.dns]").unwrap());
        let outlines = outlines.lines().filter(|line| !line.contains("exists already"));
        let outlines: String = outlines.map(|line| format!("{}\n", line.trim_start_matches("# "))).collect();
        let handler = of_section(&format!("{head}{outlines}")).unwrap_or_else(|| panic!("{text}"));
        let granted = Named::ALL.map(|named| named.granted(&handler).join(" "));
        assert_eq!(granted, ["dns", "deploy.sh", "release", ""], "{text}");
        assert_eq!(handler.http.len(), 1, "{text}");
    }

    #[test]
    fn the_section_grants_what_was_asked_for() {
        let said = description(&[
            ("event", "app-*", "x"),
            ("http", "GET {api}/zones/{zone}", "x"),
            ("http", "PATCH {api}/zones/{zone}", "x"),
            ("http", "GET https://b.example/c", "x"),
            ("http", "GET https://c.example/{server}/d", "x"),
            ("config", "api", "The API"),
            ("config", "zone", "The zone"),
            ("config", "ttl", "Optional: seconds"),
            ("http", "PUT {api}/zones/{zone}/notify", "Optional: notifies"),
            ("secret", "bearer", "A token"),
        ]);
        let text = section(&said);
        let handler = of_section(&text).unwrap_or_else(|| panic!("{text}"));
        for want in said
            .wants
            .iter()
            .filter(|want| want.kind != "secret" && !want.is_optional() && !want.value.contains("server"))
        {
            assert_eq!(want_status(&want.kind, &want.value, &handler), WantStatus::Granted, "{want:?} by\n{text}");
        }
        assert_eq!((handler.http.len(), handler.config.len()), (4, 2), "{text}");
        assert!(text.contains("paths = [\"/SERVER/d\"]\n# replace SERVER with its value\n"), "{text}");
        assert!(text.contains("# ttl = \"...\" # Optional: seconds\n"), "{text}");
        assert!(text.contains("\n# Optional: notifies\n# [[handler.http]]\n"), "{text}");
        // Uncommenting the secret's line in place grants nothing. Below a grant, it gives what was asked for.
        let secrets = "\n[secrets]\nNAME = { env = \"TOKEN\" }\n";
        assert!(of_section(&(text.replace("#     auth", "auth") + secrets)).is_none(), "{text}");
        let auth = text.lines().find_map(|line| line.strip_prefix("#     ")).unwrap();
        let handler = of_section(&format!("{text}{auth}{secrets}")).unwrap_or_else(|| panic!("{text}"));
        assert_eq!(want_status("secret", "bearer", &handler), WantStatus::Granted, "{text}");
    }

    #[test]
    fn what_is_not_on_the_internet_stays_closed() {
        let asks = ["GET http://169.254.169.254/latest", "GET http://10.0.0.1/", "GET http://[::1]:80/"];
        let said = description(&asks.map(|ask| ("http", ask, "x")));
        let text = section(&said);
        assert!(of_section(&text).is_none(), "{text}");
        for address in ["169.254.169.254/32", "10.0.0.1/32", "::1/128"] {
            assert!(text.contains(&format!("\n# allow_private = [\"{address}\"]\n")), "{text}");
        }
        assert_eq!(of_section(&text.replace("# allow", "allow")).unwrap().http.len(), 3, "{text}");
    }

    #[test]
    fn a_stranger_writes_no_lines_of_its_own() {
        let forged = "x\"\n[[handler.http]]\nallow = \"https://evil.example\"\n#";
        let kinds = ["event", "http", "config", "secret", "file", "action", "value", "tag"];
        let wants: Vec<_> = kinds
            .into_iter()
            .map(|kind| (kind, forged, forged))
            .chain([("config", "a", forged), ("tag", "a", forged)])
            .collect();
        let text = section(&description(&wants));
        let handler = of_section(&text).unwrap_or_else(|| panic!("{text}"));
        assert_eq!((handler.http.len(), handler.config.len()), (0, 1), "{text}");
    }
}
