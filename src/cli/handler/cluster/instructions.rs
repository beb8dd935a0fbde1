//! What an operator must type and delegate to install a component with `--cluster`, for `handler publish` to print.
//!
//! It follows `draft`, which derives everything else from the description. The description is untrusted, so a text of
//! it reaches a command or a line only if it is a valid name.

use std::collections::BTreeMap;

use picored_core::permissions::wants::{Named, auth_lines};
use picored_core::types::name::HandlerName;
use picored_core::types::quoting::is_bare_key;
use picored_core::types::text::printable;

use crate::handler::{Description, Want};

const HTTP_OUTLINE: &str = "[[operator.http]]\nallow = \"https://api.example.org\" # the server that it is for:";
const DNS_OUTLINE: &str = "[[operator.dns]]\nserver = \"ns1.example.org\"\nzone = \"example.org\"\nnames = [\"www\"]\n\
                           secret = \"NAME\"\n";
const SECRETS_OUTLINE: &str = "[secrets]\nNAME = { file = \"/PATH/TO/FILE\" }\n";

/// The installation of one component on all servers.
pub(in crate::cli::handler) struct Instructions {
    /// The command, with placeholders in capitals.
    pub(in crate::cli::handler) command: String,
    /// What each server's config must delegate first, as TOML with placeholders. It can be empty.
    pub(in crate::cli::handler) delegations: String,
}

impl Instructions {
    /// `source` is the reference with the flags that fetch it. `needs_section` if the handler needs a key that no flag sets.
    pub(in crate::cli::handler) fn new(
        name: &HandlerName,
        source: &str,
        said: &Description,
        needs_section: bool,
    ) -> Self {
        let required = |kind| said.wants.iter().filter(move |want| want.kind == kind && !want.is_optional());
        let settings = required("config").filter(|want| is_bare_key(&want.value));
        let mut flags: Vec<String> = settings.map(|want| format!("--set {}=VALUE", want.value)).collect();
        let mut delegations = String::new();
        for named in [Named::File, Named::Action] {
            let kind = named.as_str();
            let wanted = required(kind).filter_map(|want| named.wanted(&want.value, &BTreeMap::new()).ok());
            let names: Vec<String> = wanted.map(|wanted| wanted.unwrap_or_else(|| name.to_string())).collect();
            flags.extend(names.iter().map(|name| format!("--{kind} {name}")));
            if !names.is_empty() {
                delegations += &format!("{kind}s = {names:?} # each needs its [{kind}.NAME], as above\n");
            }
        }
        if !delegations.is_empty() {
            delegations.insert_str(0, "[operator]\n");
        }
        if required("value").any(|want| Named::Value.wanted(&want.value, &BTreeMap::new()).is_ok_and(|it| it.is_none()))
        {
            flags.push("--value KEY".into());
        }
        let outline =
            |want: &Want| Some(format!("{HTTP_OUTLINE} {}\n{}\n", printable(&want.reason), auth_lines(&want.value)?));
        let keys = required("dns").next().map(|_| DNS_OUTLINE.to_owned());
        let secrets: String = required("secret").filter_map(outline).chain(keys).collect();
        if !secrets.is_empty() {
            flags.push("--secret NAME".into());
            delegations += &(secrets + SECRETS_OUTLINE);
        }
        if needs_section {
            flags = vec![format!("--section {name}.toml")];
        } else if said.wants.is_empty() {
            flags.push("--on EVENT --set KEY=VALUE --allow \"METHOD URL\"".into());
        }
        flags.insert(0, format!("picored handler add {name} {source} --cluster"));
        Self { command: flags.join(" "), delegations }
    }

    /// The instructions as comments, so that they can follow the sections of a config.
    pub(in crate::cli::handler) fn comments(&self) -> String {
        let indented = |text: &str| text.lines().map(|line| format!("#     {line}\n")).collect::<String>();
        let mut text = format!(
            "# With an operator key, the configs need no [[handler]]. This installs it on all servers:\n{}",
            indented(&self.command)
        );
        if self.command.contains(" --section ") {
            text += "# That file has only the completed [[handler]] from above.\n";
        }
        if !self.delegations.is_empty() {
            text += &format!("# Each server's config must first delegate:\n{}", indented(&self.delegations));
        }
        text + "# A URL with a private address needs an [[operator.http]] with its `allow` and `allow_private`.\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instructions(wants: &[(&str, &str, &str)], needs_section: bool) -> Instructions {
        let wants = wants.iter().map(|(kind, value, reason)| Want::new(kind, value, reason)).collect();
        let said = Description { wants, ..Description::default() };
        Instructions::new(&"hook".parse().unwrap(), "oci://a.example/hook:1", &said, needs_section)
    }

    #[test]
    fn command_has_a_flag_for_each_required_want_that_is_not_derived() {
        let wants = [
            ("config", "url", ""),
            ("config", "ttl", "Optional"),
            ("config", "a; reboot", ""),
            ("http", "POST {url}", ""),
            ("secret", "header:X-Key", "The key"),
            ("file", "{file}", ""),
            ("action", "deploy", ""),
            ("value", "release", ""),
        ];
        let Instructions { command, delegations } = instructions(&wants, false);
        let flags = "--cluster --set url=VALUE --file hook --action deploy --secret NAME";
        assert_eq!(command, format!("picored handler add hook oci://a.example/hook:1 {flags}"));
        for line in ["files = [\"hook\"]", "actions = [\"deploy\"]", "header = \"X-Key\"", "[secrets]"] {
            assert!(delegations.contains(line), "{delegations}");
        }
        assert!(instructions(&wants, true).command.ends_with("--cluster --section hook.toml"));
    }

    #[test]
    fn public_requests_need_no_delegation() {
        let described = instructions(&[("http", "POST https://a.example/", "")], false);
        assert!(described.command.ends_with("--cluster") && described.delegations.is_empty());
        assert!(instructions(&[], false).command.contains("--allow"));
    }
}
