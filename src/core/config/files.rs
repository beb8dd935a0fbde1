//! A config that consists of several files: the main one, and drop-ins that add to it.
//!
//! The files are parsed one by one and merged into one TOML document, which is then validated as a whole. Places in it
//! count through all files, so that each error finds its own file again. The rules make the order of the drop-ins
//! irrelevant for every value:
//!
//! - Tables are merged. `[[app]]`, `[[handler]]` and `[[registry]]` sections are appended, except that an `[[app]]` with
//!   the name of one in an earlier file is merged with it.
//! - Any other value of a drop-in, including a list, replaces that of the main file.
//! - Two drop-ins must not set the same key, so a forgotten copy cannot change anything silently.
//! - `local.toml` overrides all other files, also with a whole `[[handler]]`. So a server can differ, whatever a push brings.

use std::ops::Range;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeArray, DeTable, DeValue};

use super::error::{Findings, Reported, all};
use super::raw::document_at;
use super::shared::LOCAL_DROP_IN;
use super::stock::default_name;
use crate::permissions::policy::quoted;

/// One file of a config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigFile {
    /// Its name in messages.
    pub name: String,
    /// Its content.
    pub text: String,
}

impl ConfigFile {
    /// The value of `admin_socket` in a text that may be invalid elsewhere. Each line is read by itself.
    pub fn admin_socket(&self) -> Option<std::path::PathBuf> {
        self.text.lines().find_map(|line| {
            let table = DeTable::parse(line.trim_start().trim_start_matches("node.")).ok()?.into_inner();
            let (_, value) = table.iter().find(|(key, _)| key.get_ref() == "admin_socket")?;
            value.get_ref().as_str().map(Into::into)
        })
    }

    /// The paths of the keys that the file sets, such as `["node", "bind"]`. A section in double brackets is known by its
    /// name, as in `["app", "www", "publish"]`, and those come in the order of the text. Sections without a name are
    /// left out.
    pub fn keys(&self) -> Vec<Vec<String>> {
        self.values().into_iter().map(|(key, _)| key).collect()
    }

    /// Each of the [keys](Self::keys), with the place of its value in the text.
    pub fn values(&self) -> Vec<(Vec<String>, Range<usize>)> {
        fn collect(path: Vec<String>, value: &Spanned<DeValue<'_>>, found: &mut Vec<(Vec<String>, Range<usize>)>) {
            let below = |name: &str| [&path[..], &[name.to_owned()]].concat();
            match value.get_ref() {
                DeValue::Table(table) => {
                    table.iter().for_each(|(key, value)| collect(below(key.get_ref()), value, found));
                }
                DeValue::Array(sections) if path.len() == 1 => {
                    let named = sections.iter().filter_map(|section| Some((name_of(section)?, section)));
                    named.for_each(|(name, section)| collect(below(name), section, found));
                }
                _ => found.push((path, value.span())),
            }
        }

        let document = DeValue::Table(DeTable::parse_recoverable(&self.text).0.into_inner());
        let mut found = Vec::new();
        collect(Vec::new(), &Spanned::new(0..0, document), &mut found);
        found
    }

    /// The place of the section of the handler `name`, from its header to the end of the last setting in it or its tables.
    pub fn handler_span(&self, name: &str) -> Option<Range<usize>> {
        fn end_of(value: &Spanned<DeValue<'_>>) -> usize {
            let last = match value.get_ref() {
                DeValue::Table(table) => table.values().map(end_of).max(),
                DeValue::Array(items) => items.iter().map(end_of).max(),
                _ => None,
            };
            value.span().end.max(last.unwrap_or_default())
        }

        let document = DeTable::parse(&self.text).ok()?;
        let sections = document.get_ref().get("handler")?.get_ref().as_array()?;
        let section = sections.iter().find(|section| name_of(section) == Some(name))?;
        Some(section.span().start..end_of(section))
    }
}

/// Each file with the place at which it starts. The gap of one byte keeps the end of a file apart from the next start.
pub(super) fn with_offsets(files: &[ConfigFile]) -> impl Iterator<Item = (usize, &ConfigFile)> {
    files.iter().scan(0, |next, file| Some((std::mem::replace(next, *next + file.text.len() + 1), file)))
}

/// The file that has `place`, and the offset of that file.
pub(super) fn file_at(files: &[ConfigFile], place: usize) -> Option<(usize, &ConfigFile)> {
    with_offsets(files).take_while(|(offset, _)| *offset <= place).last()
}

/// Parses and merges `files`. The first is the main config.
pub(super) fn merged<'t>(files: &'t [ConfigFile], findings: &mut Findings) -> Result<Spanned<DeTable<'t>>, Reported> {
    let documents = with_offsets(files).map(|(offset, file)| Ok((offset, document_at(&file.text, offset, findings)?)));
    let mut documents = all(documents)?.into_iter();
    let mut whole = documents.next().map(|(_, main)| main.into_inner()).unwrap_or_default();
    let mut merger = Merger { files, findings };
    for (offset, document) in documents {
        merger.tables(&mut whole, shift_table(document.into_inner(), offset), "");
    }
    Ok(Spanned::new(0..0, whole))
}

struct Merger<'m> {
    files: &'m [ConfigFile],
    findings: &'m mut Findings,
}

impl Merger<'_> {
    /// Merges the table at `path` of a drop-in into that of the earlier files.
    fn tables<'t>(&mut self, earlier: &mut DeTable<'t>, drop_in: DeTable<'t>, path: &str) {
        for (key, value) in drop_in {
            let name: &str = key.get_ref();
            let Some(existing) = earlier.get_mut(name) else {
                earlier.insert(key, value);
                continue;
            };
            let (first, span) = (existing.span(), value.span());
            match (existing.get_mut(), value.into_inner()) {
                (DeValue::Table(earlier), DeValue::Table(table)) => {
                    self.tables(earlier, table, &format!("{path}{name}."));
                }
                (DeValue::Array(earlier), DeValue::Array(apps)) if path.is_empty() && name == "app" => {
                    self.apps(earlier, apps);
                }
                (DeValue::Array(earlier), DeValue::Array(handlers)) if path.is_empty() && name == "handler" => {
                    self.handlers(earlier, handlers);
                }
                (DeValue::Array(earlier), DeValue::Array(sections)) if path.is_empty() => {
                    sections.into_iter().for_each(|section| earlier.push(section));
                }
                (_, value) => match file_at(self.files, first.start) {
                    Some(_) if self.is_local(first.start) => {}
                    Some((offset @ 1.., file)) if !self.is_local(span.start) => {
                        let line = file.text[..first.start - offset].matches('\n').count() + 1;
                        let key_path = quoted(&format!("{path}{name}"));
                        let message = format!("`{key_path}` is already set in {}, line {line}", file.name);
                        self.findings.report(key.span(), message, "keep it in only one of the two drop-in files");
                    }
                    _ => *existing = Spanned::new(span, value),
                },
            }
        }
    }

    fn handlers<'t>(&self, earlier: &mut DeArray<'t>, drop_in: DeArray<'t>) {
        for handler in drop_in {
            let is_local = self.is_local(handler.span().start);
            let is_rival = |other: &Spanned<DeValue<'_>>| {
                let has_same_name = name_of(other).is_some() && name_of(other) == name_of(&handler);
                has_same_name && self.is_local(other.span().start) != is_local
            };
            match earlier.iter().position(is_rival) {
                Some(at) if is_local => earlier.as_mut()[at] = handler,
                Some(_) => {}
                None => earlier.push(handler),
            }
        }
    }

    /// Whether `place` is in the drop-in `local.toml`.
    fn is_local(&self, place: usize) -> bool {
        file_at(self.files, place)
            .is_some_and(|(offset, file)| offset > 0 && Path::new(&file.name).ends_with(LOCAL_DROP_IN))
    }

    /// Each earlier application is merged at most once, so a name that one file has twice is still an error.
    fn apps<'t>(&mut self, earlier: &mut DeArray<'t>, drop_in: DeArray<'t>) {
        let mut unmerged: Vec<usize> = (0..earlier.len()).collect();
        for app in drop_in {
            let name = name_of(&app).map(str::to_owned);
            let same = unmerged.iter().position(|at| name.is_some() && name_of(&earlier[*at]) == name.as_deref());
            let (Some(same), Some(name)) = (same, name) else {
                earlier.push(app);
                continue;
            };
            if let (DeValue::Table(earlier), DeValue::Table(mut app)) =
                (earlier.as_mut()[unmerged.remove(same)].get_mut(), app.into_inner())
            {
                app.remove("name");
                self.tables(earlier, app, &format!("app.{name}."));
            }
        }
    }
}

pub(super) fn name_of<'v>(section: &'v Spanned<DeValue<'_>>) -> Option<&'v str> {
    let text = |key: &str| section.get_ref().as_table()?.get(key)?.get_ref().as_str();
    text("name").or_else(|| text("provider").map(default_name))
}

/// Moves all places in `table` by `offset`.
fn shift_table(table: DeTable<'_>, offset: usize) -> DeTable<'_> {
    let shift = |(key, value): (Spanned<_>, _)| {
        (Spanned::new(shifted(key.span(), offset), key.into_inner()), shift_value(value, offset))
    };
    table.into_iter().map(shift).collect()
}

fn shift_value(value: Spanned<DeValue<'_>>, offset: usize) -> Spanned<DeValue<'_>> {
    let span = shifted(value.span(), offset);
    let value = match value.into_inner() {
        DeValue::Table(table) => DeValue::Table(shift_table(table, offset)),
        DeValue::Array(items) => DeValue::Array(items.into_iter().map(|item| shift_value(item, offset)).collect()),
        scalar => scalar,
    };
    Spanned::new(span, value)
}

pub(super) fn shifted(place: Range<usize>, offset: usize) -> Range<usize> {
    place.start + offset..place.end + offset
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, MAX_TEXT_LEN};

    const MAIN: &str = "\
[node]
bind = \"127.0.0.1:1\"
tags = { zone = \"fra\" }
[cluster]
name = \"site\"
seeds = [\"127.0.0.1:2\"]
[[app]]
name = \"www\"
check = { tcp = \"127.0.0.1:80\" }
[[handler]]
name = \"dns\"
source = \"builtin:dns-powerdns\"
";
    const PUBLISH: &str = "[[app]]\nname = \"www\"\npublish = [\"192.0.2.1\"]\n";

    fn files(drop_ins: &[&str]) -> Vec<ConfigFile> {
        let file = |(text, name): (&&str, &str)| ConfigFile { name: name.into(), text: (*text).into() };
        [MAIN].iter().chain(drop_ins).zip(["main", "a", "b", "c"]).map(file).collect()
    }

    /// The first line of each error.
    fn errors(drop_ins: &[&str]) -> Vec<String> {
        let errors = Config::from_files(&files(drop_ins), "web1").unwrap_err();
        errors.iter().map(|error| error.to_string().lines().next().unwrap().to_owned()).collect()
    }

    #[test]
    fn drop_ins_mean_the_same_as_one_file_in_any_order() {
        let more = "[node.tags]\nrack = 4\n[cluster]\nseeds = [\"127.0.0.1:3\"]\n[[app]]\nname = \"www\"\nfall = 5\n\
                    [[handler]]\nname = \"hook\"\nsource = \"builtin:webhook\"";
        let whole = MAIN
            .replace("[node]", "[node]\nname = \"web1\"")
            .replace("\"fra\"", "\"fra\", rack = 4")
            .replace(":2\"", ":3\"")
            .replace("check =", "publish = [\"192.0.2.1\"]\nfall = 5\ncheck =")
            + "[[handler]]\nname = \"hook\"\nsource = \"builtin:webhook\"";
        for drop_ins in [[PUBLISH, "", more], [more, PUBLISH, "# nothing"]] {
            assert_eq!(Config::from_files(&files(&drop_ins), "web1.example.org"), Ok(Config::parse(&whole).unwrap()));
        }
    }

    #[test]
    fn local_drop_in_overrides_all_files_in_any_order() {
        let file = |name: &str, text: &str| ConfigFile { name: format!("/etc/picored.d/{name}"), text: text.into() };
        let section =
            |name: &str, source: &str| format!("[[handler]]\nname = \"{name}\"\nsource = \"builtin:{source}\"\n");
        let shared = file("shop.toml", &format!("{PUBLISH}fall = 4\n{}", section("hook", "webhook")));
        let own = format!("[[app]]\nname = \"www\"\nfall = 5\n{}{}", section("hook", "own"), section("dns", "own"));
        let local = file("local.toml", &own);

        for drop_ins in [[shared.clone(), local.clone()], [local, shared]] {
            let config = Config::from_files(&[&files(&[])[..], &drop_ins].concat(), "web1").unwrap();
            assert_eq!(config.apps[0].fall, 5);
            assert_eq!(Vec::from_iter(config.handlers.iter().map(|it| it.source.to_string())), ["builtin:own"; 2]);
        }

        let twice = file("local.toml", &format!("{PUBLISH}{}", section("dns", "own").repeat(2)));
        assert!(Config::from_files(&[files(&[]).remove(0), twice], "web1").is_err());
    }

    #[test]
    fn errors_name_their_own_file_and_line() {
        for (drop_ins, expected) in [
            (&[""][..], "main, line 7, column 1: [[app]] has no `publish`"),
            (&[PUBLISH, "bnid = 1"], "b, line 1, column 1: `bnid` is not a key of the config"),
            (&[PUBLISH, "# é\n[node]\nbind = 5"], "b, line 3, column 8: `bind` takes text, not a whole number"),
            (&["[[app]]\nname = \"www\"\npublish = [\n\"192.0.2.999\"]"], "a, line 4, column 1: "),
            (&["[node", PUBLISH], "a, line 1, column 6: "),
            (&[PUBLISH, PUBLISH], "b, line 3, column 1: `app.www.publish` is already set in a, line 3"),
            (
                &[PUBLISH, "\n[cluster]\nname = \"x\"", "cluster.name = \"x\""],
                "c, line 1, column 9: `cluster.name` is already set in b, line 3",
            ),
            (
                &[PUBLISH, "[[handler]]\nname = \"dns\"\nsource = \"builtin:webhook\""],
                "b, line 2, column 8: two handlers have the name `dns`",
            ),
            (&[PUBLISH, "[handler.config]\nttl = 5"], "b, line 1, column "),
        ] {
            let errors = errors(drop_ins);
            assert!(errors.len() == 1 && errors[0].starts_with(expected), "{drop_ins:?}: {errors:?}");
        }
        assert!(
            errors(&[&PUBLISH.repeat(2)]).contains(&"a, line 5, column 8: two apps have the name `www`".to_owned())
        );
        assert!(errors(&[PUBLISH, &"#".repeat(MAX_TEXT_LEN)])[0].contains("the limit is"));
    }

    #[test]
    fn host_name_is_the_default_name_unless_it_is_unusable() {
        let name = |drop_in: &str, host: &str| match Config::from_files(&files(&[PUBLISH, drop_in]), host) {
            Ok(config) => config.node.name.to_string(),
            Err(errors) => errors.to_string(),
        };
        assert_eq!(name("", "web7.fra.example.org"), "web7");
        for host in ["localhost", "localhost.localdomain", "(none)", ""] {
            assert!(name("", host).contains("[node] has no `name`, and the host name"), "{host}");
            assert_eq!(name("node.name = \"own\"", host), "own");
        }
    }

    #[test]
    fn crlf_line_ends_do_not_reach_multi_line_strings() {
        let section = "[[handler]]\nname = \"t\"\nsource = \"builtin:template\"\n\
                       config.basic = \"\"\"\na\nb\\r\\nc\n\"\"\"\nconfig.literal = '''\na\nb'''\n";
        let config = Config::from_files(&files(&[PUBLISH, &section.replace('\n', "\r\n")]), "web1").unwrap();
        assert_eq!(config.handlers[1].config.values().collect::<Vec<_>>(), ["a\nb\r\nc\n", "a\nb"]);
    }

    #[test]
    fn signed_section_cannot_name_a_template_file() {
        let section = "[[handler]]\nname = \"t\"\nsource = \"builtin:template\"\ntemplate_file = \"/etc/shadow\"";
        let errors = crate::config::Handler::parse_section(section).unwrap_err().to_string();
        assert!(errors.contains("a signed section cannot name a file"), "{errors}");
    }

    #[test]
    fn keys_are_listed_with_the_names_of_their_sections() {
        let keys: Vec<_> = files(&[]).remove(0).keys().iter().map(|path| path.join(" ")).collect();
        for key in ["node tags zone", "cluster seeds", "app www check tcp", "handler dns name"] {
            assert!(keys.iter().any(|found| found == key), "{key} in {keys:?}");
        }
    }
}
