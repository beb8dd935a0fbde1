//! The docs say what the code does: every config key, verb, flag, route, event and metric is in its page, no page names
//! one that does not exist, every command can be typed as it stands, and every link leads somewhere.

mod cli;
mod conformance;
mod contract;
mod examples;
mod pages;
mod problems;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;
use std::time::Duration;

use pages::{Section, blocks, first_cells, page, pages, root, rows, sections, spans};
use picored::handler::case::CASE_SECTIONS;
use picored_core::config::{SECTIONS, Spoken, parse_duration};

use crate::surface::{self, config_with};

/// Fails with what is missing on either side.
fn assert_same(page: &str, what: &str, documented: &BTreeSet<String>, real: &BTreeSet<String>) {
    let missing: Vec<_> = real.difference(documented).collect();
    let unknown: Vec<_> = documented.difference(real).collect();
    assert!(missing.is_empty(), "{page} does not have these {what}: {missing:?}");
    assert!(unknown.is_empty(), "{page} has {what} that do not exist: {unknown:?}");
}

/// The rows of each section of the config, by the section's name in the code.
fn config_tables() -> BTreeMap<String, Vec<Vec<String>>> {
    let name = |title: &str| title.replace(['`', '[', ']'], "").replace(".NAME", "");
    sections(&page("docs/config.md")).iter().map(|it| (name(&it.title), rows(&it.text))).collect()
}

#[test]
fn every_config_key_is_in_its_table() {
    let tables = config_tables();
    for (section, keys) in SECTIONS {
        let rows = tables.get(section).unwrap_or_else(|| panic!("docs/config.md has no heading for {section}"));
        let documented = rows.iter().flat_map(|row| spans(&row[0])).map(ToOwned::to_owned).collect();
        let keys = keys.iter().map(ToString::to_string).collect();
        assert_same("docs/config.md", &format!("keys of {section}"), &documented, &keys);
    }
}

#[test]
fn every_key_of_a_case_is_in_its_page() {
    let text = page("docs/cases.md");
    let named: BTreeSet<&str> = text.split(|it: char| !it.is_alphanumeric() && !"-_".contains(it)).collect();
    for (section, keys) in CASE_SECTIONS {
        let missing: Vec<_> = keys.iter().filter(|key| !named.contains(*key)).collect();
        assert!(missing.is_empty(), "docs/cases.md does not have these keys of [{section}]: {missing:?}");
    }
}

/// What is a little less and a little more than `value`, if it is of a type that has an order.
fn neighbours(value: &str) -> Option<(Option<String>, String)> {
    let quoted = |duration: Duration| format!("\"{}\"", Spoken(duration));
    if let Some(duration) = parse_duration(value.trim_matches('"')) {
        let step = Duration::from_millis(1);
        return Some((duration.checked_sub(step).map(quoted), quoted(duration + step)));
    }
    if let Some(number) = value.trim_matches('"').strip_suffix("MiB") {
        let number: i64 = number.parse().ok()?;
        return Some((Some(format!("\"{}MiB\"", number - 1)), format!("\"{}MiB\"", number + 1)));
    }
    if value.contains('.') {
        let number: f64 = value.parse().ok()?;
        return Some((Some(format!("{:?}", number - 0.01)), format!("{:?}", number + 0.01)));
    }
    let number: i64 = value.parse().ok()?;
    Some((Some((number - 1).to_string()), (number + 1).to_string()))
}

#[test]
fn defaults_and_ranges_are_those_of_the_code() {
    let tables = config_tables();
    let (mut defaults, mut ranges) = (0, 0);
    for (section, _) in SECTIONS {
        for row in &tables[section] {
            let [key, _, default, range, ..] = &row[..] else { panic!("{section}: {row:?} lacks a column") };
            let key = spans(key)[0];
            let is_literal = |cell: &str| cell.starts_with('`') && spans(cell).len() == 1 && cell.ends_with('`');
            if is_literal(default) {
                let value = spans(default)[0];
                let (with, without) = (config_with(section, &format!("{key} = {value}")), config_with(section, ""));
                let with = with.unwrap_or_else(|error| panic!("{section}.{key} = {value}: {error}"));
                assert_eq!(with, without.unwrap(), "{section}.{key}: {value} is not the default");
                defaults += 1;
            }
            let Some((from, to)) = range.split_once(" to ").filter(|(from, _)| is_literal(from)) else { continue };
            let (from, to) = (spans(from)[0], spans(to).first().copied().filter(|_| is_literal(to)));
            for value in [Some(from), to].into_iter().flatten() {
                let config = config_with(section, &format!("{key} = {value}"));
                assert!(config.is_ok(), "{section}.{key} does not take {value}: {}", config.unwrap_err());
                ranges += 1;
            }
            let below = neighbours(from).unwrap_or_else(|| panic!("{section}.{key}: {from} has no order")).0;
            let above = to.and_then(neighbours).map(|(_, above)| above);
            for value in below.into_iter().chain(above) {
                assert!(
                    config_with(section, &format!("{key} = {value}")).is_err(),
                    "{section}.{key} takes {value} as well"
                );
            }
        }
    }
    assert!(defaults >= 25 && ranges >= 20, "the tables of docs/config.md were read: {defaults} {ranges}");
}

#[test]
fn every_choice_of_the_config_is_in_its_row() {
    use picored_core::config::{CheckMethod, Profile, RunOn, SignatureScheme, TwoNode};
    use picored_core::permissions::policy::AuthScheme;
    let tables = config_tables();
    for (section, key, choices) in [
        ("cluster", "profile", Profile::NAMES.map(|(name, _)| name).to_vec()),
        ("cluster", "two_node", TwoNode::NAMES.map(|(name, _)| name).to_vec()),
        ("app.check", "method", CheckMethod::ALL.map(CheckMethod::as_str).to_vec()),
        ("handler", "run_on", RunOn::ALL.map(RunOn::as_str).to_vec()),
        ("handler.http.auth", "scheme", AuthScheme::NAMES.to_vec()),
        ("registry", "require", SignatureScheme::ALL.map(SignatureScheme::as_str).to_vec()),
    ] {
        let row = tables[section].iter().find(|row| spans(&row[0]) == [key]).unwrap();
        let documented = spans(&row[3]).iter().map(|span| span.trim_matches('"').to_owned()).collect();
        let choices = choices.iter().map(ToString::to_string).collect();
        assert_same("docs/config.md", &format!("choices of {section}.{key}"), &documented, &choices);
    }
}

#[test]
fn messages_cite_only_pages_that_the_program_has() {
    let sources = pages::files(&["rs"]).into_iter().filter(|path| path.starts_with(root().join("src")));
    let mut cited = 0;
    // A frozen contract is never edited, and the program does not ship it.
    let others = pages::files(&["wit", "toml", "service"]).into_iter();
    for path in sources.chain(others.filter(|path| !path.starts_with(root().join("wit/frozen")))) {
        let text = fs::read_to_string(&path).unwrap();
        for topic in text.split("`picored help ").skip(1).filter_map(|rest| Some(rest.split_once('`')?.0)) {
            // With a placeholder, it is code that makes such a command.
            if !topic.contains('{') {
                let words = Vec::from_iter(topic.split_whitespace().filter(|word| *word != "\\" && *word != "///"));
                assert_eq!(surface::parse(&format!("picored help {}", words.join(" "))), Ok(()), "{path:?}: {topic}");
                cited += 1;
            }
        }
        // Comments are for those who have the source, and so are tests.
        let shipped = text.split("#[cfg(test)]").next().unwrap();
        let is_message = |line: &&str| !line.trim_start().starts_with("//") && line.contains(" docs/");
        assert!(path.extension().is_none_or(|it| it != "rs") || !shipped.lines().any(|it| is_message(&it)), "{path:?}");
    }
    assert!(cited > 20, "{cited}");
}

#[test]
fn every_documented_command_can_be_typed() {
    use clap::error::ErrorKind::{InvalidSubcommand, UnknownArgument};
    let mut tried = 0;
    for path in pages() {
        let (text, name) = (fs::read_to_string(&path).unwrap(), path.strip_prefix(root()).unwrap().display());
        for block in blocks(&text, &["sh", "console", "bash", ""]) {
            let block = block.replace("\\\n", " ");
            for (at, _) in block.match_indices("picored ") {
                // What stands before it, in the same command, and without the folder that it is in.
                let (before, line) = (&block[..at], block[at..].lines().next().unwrap());
                let before = &before[..before.rfind(char::is_whitespace).map_or(0, |end| end + 1)];
                let before = before.rsplit(['\n', '|', '&', ';']).next().unwrap().trim();
                let is_command = ["", "$", "sudo", "do"].contains(&before.split(' ').next_back().unwrap())
                    || before.ends_with("-u picored");
                if !is_command || line.contains("...") {
                    continue;
                }
                assert_eq!(surface::parse(line), Ok(()), "{name}: `{line}` is refused");
                tried += 1;
            }
        }
        // In running text arguments may be left out, but verbs and flags are real.
        for span in spans(&text.replace("```", "")).into_iter().filter(|span| span.starts_with("picored ")) {
            let parsed = surface::parse(span);
            assert!(!matches!(parsed, Err(InvalidSubcommand | UnknownArgument)), "{name}: `{span}`: {parsed:?}");
        }
    }
    assert!(tried > 50, "the pages show commands: {tried}");
}

#[test]
fn every_route_and_event_is_in_the_page_of_the_api() {
    let cells = first_cells(&page("docs/api.md"));
    let is_route = |cell: &String| cell.starts_with("GET ") || cell.starts_with("POST ");
    let documented = cells.iter().filter(|cell| is_route(cell)).cloned().collect();
    assert_same("docs/api.md", "routes", &documented, &surface::routes());

    let sections = sections(&page("docs/api.md"));
    let events = sections.iter().find(|section| section.title == "Events").expect("it has a section `Events`");
    assert_same("docs/api.md", "events", &first_cells(&events.text), &surface::events());
}

#[test]
fn every_metric_is_in_its_page_and_alerts_use_no_other() {
    let text = page("docs/metrics.md");
    let is_metric = |cell: &String| cell.starts_with("picored_") || cell.starts_with("process_");
    let documented: BTreeSet<_> = first_cells(&text).into_iter().filter(is_metric).collect();
    let real = surface::metrics();
    assert_same("docs/metrics.md", "metrics", &documented, &real);

    let names: BTreeSet<&str> = real.iter().map(|metric| metric.split('{').next().unwrap()).collect();
    let is_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let rules = blocks(&text, &["yaml"]).concat();
    let used: Vec<_> = rules.split(|letter| !is_word(letter)).filter(|word| word.starts_with("picored_")).collect();
    assert!(used.len() >= 5, "docs/metrics.md has rules for alerts");
    for word in used {
        let name = ["_bucket", "_sum", "_count"].iter().find_map(|end| word.strip_suffix(end)).unwrap_or(word);
        assert!(names.contains(name), "an alert in docs/metrics.md asks for {word}, which does not exist");
    }
}

/// As GitHub names the place of a heading.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut seen = BTreeMap::new();
    let anchor = |section: Section| {
        let kept = section.title.to_lowercase();
        let kept = kept.chars().filter(|it| it.is_alphanumeric() || [' ', '-', '_'].contains(it));
        let name: String = kept.map(|it| if it == ' ' { '-' } else { it }).collect();
        let count = seen.entry(name.clone()).and_modify(|count| *count += 1).or_insert(0);
        if *count == 0 { name } else { format!("{name}-{count}") }
    };
    sections(text).into_iter().filter(|section| section.level > 0).map(anchor).collect()
}

#[test]
fn the_index_leads_to_every_page() {
    assert!(page("README.md").contains("(docs/README.md)"), "README.md has no link to the index");
    let index = page("docs/README.md");
    let mut lost = Vec::new();
    for folder in ["", "recipes/", "languages/"] {
        for file in fs::read_dir(root().join("docs").join(folder)).unwrap() {
            let name = format!("{folder}{}", file.unwrap().file_name().to_str().unwrap());
            if name.ends_with(".md") && name != "README.md" && !index.contains(&format!("({name})")) {
                lost.push(name);
            }
        }
    }
    assert!(lost.is_empty(), "docs/README.md has no link to these pages: {lost:?}");
}

/// The `install` of Ubuntu 25.10 and later cannot replace a file from a pipe, so such a command would work only once.
#[test]
fn no_page_installs_a_file_from_a_pipe() {
    for path in pages() {
        let text = fs::read_to_string(&path).unwrap();
        for line in blocks(&text, &["sh", "console"]).into_iter().flat_map(str::lines) {
            assert!(!(line.contains("install ") && line.contains("/dev/stdin")), "{}: {line}", path.display());
        }
    }
}

#[test]
fn every_link_leads_somewhere() {
    let mut tried = 0;
    for path in pages() {
        let text = fs::read_to_string(&path).unwrap();
        let prose: String = text.split("```").step_by(2).collect();
        for link in prose.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(link, _)| link) {
            if link.contains("://") || link.starts_with("mailto:") {
                continue;
            }
            let (file, anchor) = link.split_once('#').map_or((link, None), |(file, anchor)| (file, Some(anchor)));
            let target = if file.is_empty() { path.clone() } else { path.parent().unwrap().join(file) };
            assert!(target.exists(), "{}: there is no {link}", path.display());
            if let Some(anchor) = anchor {
                let anchors = anchors(&fs::read_to_string(&target).unwrap());
                assert!(anchors.contains(anchor), "{}: {link} has no such heading: {anchors:?}", path.display());
            }
            tried += 1;
        }
    }
    assert!(tried > 30, "the pages have links: {tried}");
}

#[test]
fn every_link_that_the_program_shows_is_a_topic() {
    let index = Command::new(env!("CARGO_BIN_EXE_picored")).args(["help", "manual"]).output().unwrap().stdout;
    let topics = |page: &[u8]| -> BTreeSet<String> {
        let page = String::from_utf8_lossy(page);
        page.split("[help\u{a0}").skip(1).map(|rest| rest.split(']').next().unwrap().to_owned()).collect()
    };
    let pages = topics(&index);
    assert!(pages.len() > 40, "{pages:?}");
    for page in pages {
        let text = Command::new(env!("CARGO_BIN_EXE_picored")).args(["help", &page]).output().unwrap().stdout;
        assert_eq!(topics(&text).iter().find(|topic| !picored::cli::manual::has_topic(topic)), None, "{page}");
    }
}
