//! Finds the name of a project in its manifest. The component is named after it.

/// The name in `manifest`, without a package's scope or a module's path.
pub(super) fn in_manifest(manifest: &str) -> Option<String> {
    let name = match serde_json::from_str::<serde_json::Value>(manifest) {
        Ok(package) => package["name"].as_str()?.to_owned(),
        Err(_) => manifest.lines().find_map(in_line)?.to_owned(),
    };
    name.rsplit('/').next().filter(|name| !name.is_empty()).map(str::to_owned)
}

/// The name in a line such as `name = "x"`, `NAME ?= x` or `module x`.
fn in_line(line: &str) -> Option<&str> {
    if let Some(module) = line.strip_prefix("module ") {
        return module.split_whitespace().next().map(|path| path.trim_matches('"'));
    }
    let (key, value) = line.split_once(['=', ':'])?;
    let is_name = key.trim_matches(['"', '?', ' ']).eq_ignore_ascii_case("name");
    is_name.then(|| value.trim_matches(['"', ',', ' ', '=']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_read_from_every_kind_of_manifest() {
        for manifest in [
            "[package]\nname = \"hook\"\n[dependencies]\nname = \"other\"",
            "CC = zig\nNAME ?= hook",
            "NAME := hook",
            "module hook\n\ngo 1.24",
            "module example.org/me/hook // a comment",
            r#"{"author":{"name":"me"},"name":"hook"}"#,
            "{\n  \"name\": \"@acme/hook\"\n}",
        ] {
            assert_eq!(in_manifest(manifest).as_deref(), Some("hook"), "{manifest}");
        }
        for manifest in ["", "all:\n\tcc", r#"{"author":{"name":"me"}}"#, "name = \"\""] {
            assert_eq!(in_manifest(manifest), None, "{manifest}");
        }
    }
}
