//! `picored help TOPIC`: the manual inside the program.
//!
//! A topic is a page, such as `dns`. After a dot, it names a part of that page: a section by the words of its heading, as in
//! `dns.how-long-failover-takes`, or the rows of its tables that describe a name, as in `config.drain_wait`. The page can
//! be left out if no other page has a section of that name.
//! The name of a recipe's file, such as `acme.conf`, prints that file unchanged. Any other words are searched for.

mod format;
mod pager;
mod results;
mod search;
mod words;

use std::process::ExitCode;

use picored_core::config::nearest;

use self::format::{BOLD, CODE, CODE_BLOCK, DIM, GAP, HEADING, PAGE, PARAGRAPH, PLAIN, ROW};
use super::common::arguments::UsageError;
use super::common::output;
use super::common::output::MAX_WIDTH;
use crate::terminal::{Layout, Screen, Style, Table, Text, View};

/// All pages, as `embed.rs` has written them.
const MANUAL: &str = include_str!(concat!(env!("OUT_DIR"), "/manual.txt"));
const RECIPE_FILES: &str = include_str!(concat!(env!("OUT_DIR"), "/recipes.txt"));
const QUESTIONS: &str = include_str!("questions.tsv");
/// The one page that has the name of a verb.
pub(super) const CONFIG_PAGE: &str = "config";
const CODE_INDENT: usize = 4;

/// Whether `picored help` can show `topic`.
pub fn has_topic(topic: &str) -> bool {
    recipe_file(topic).is_some() || view(topic).is_ok()
}

pub(super) fn run(topic: &str) -> anyhow::Result<ExitCode> {
    if let Some(text) = recipe_file(topic) {
        output::print(text)?;
        return Ok(ExitCode::SUCCESS);
    }

    let screen = Screen::stdout();
    let layout = screen.layout();
    // Long lines of prose are hard to read, however wide the terminal is.
    let width = if screen.is_live() { layout.width.min(MAX_WIDTH) } else { layout.width };
    let text = answer(topic)?.render(Layout { width, ..layout });
    if !screen.is_live() || !pager::show(&text) {
        output::print(&text)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Each page's topic and lines.
fn pages() -> impl Iterator<Item = (&'static str, &'static str)> {
    MANUAL.split(PAGE).filter_map(|page| page.split_once('\n'))
}

pub(super) fn page_names() -> impl Iterator<Item = &'static str> {
    pages().map(|(name, _)| name)
}

/// The name and the text of each file that belongs to a recipe.
fn recipe_files() -> impl Iterator<Item = (&'static str, &'static str)> {
    RECIPE_FILES.split(PAGE).filter_map(|file| file.split_once('\n'))
}

fn recipe_file(name: &str) -> Option<&'static str> {
    recipe_files().find(|(it, _)| *it == name).map(|(_, text)| text)
}

/// The topic that `query` names, or else what a search for its words finds.
fn answer(query: &str) -> Result<View, UsageError> {
    if let Some(page) = page_names().find(|page| letters(page) == letters(query)) {
        return view(page);
    }

    let named = view(&query.replace(' ', "."));
    if query.split_once(['.', '#']).is_some_and(|(page, _)| named.is_ok() || page_names().any(|it| it == page)) {
        return named;
    }

    let hits = search::search(&Vec::from_iter(pages()), QUESTIONS, query);
    match named {
        Ok(section) => Ok(results::with_others(section, &hits)),
        Err(_) if hits.is_empty() => Err(unknown(query)),
        Err(_) => results::best_or_list(query, &hits),
    }
}

fn view(topic: &str) -> Result<View, UsageError> {
    // The comments of the examples cite a page by its file.
    let topic = &format::topic(topic);
    let (name, part) = topic.split_once(['.', '#']).unwrap_or((topic, ""));
    let Some((_, page)) = pages().find(|(it, _)| *it == name) else {
        return only_section(topic).ok_or_else(|| unknown(topic));
    };

    let lines = Vec::from_iter(page.lines());
    if part.is_empty() {
        return Ok(blocks(&lines));
    }
    let found = section(&lines, part).map(blocks).or_else(|| rows(&lines, part));
    found.ok_or_else(|| UsageError(format!("the page {name} has no key or section {part}. Run `picored help {name}`")))
}

/// The section `name`, if exactly one page has such a section.
fn only_section(name: &str) -> Option<View> {
    let mut found = Vec::new();
    for (_, page) in pages() {
        let lines = Vec::from_iter(page.lines());
        found.extend(section(&lines, name).map(blocks));
    }
    if found.len() == 1 { found.pop() } else { None }
}

/// A name without case and punctuation, so that a heading equals its anchor.
fn letters(name: &str) -> String {
    name.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "")
}

/// The error for words that the manual lacks, with similar verbs, pages and files.
fn unknown(query: &str) -> UsageError {
    let word = query.split_once(['.', '#']).map_or(query, |(word, _)| word);
    let program = super::command();
    let mut names: Vec<&str> = page_names().collect();
    names.extend(program.get_subcommands().filter(|verb| !verb.is_hide_set()).map(clap::Command::get_name));

    let mut guesses = nearest(word, &names);
    for (name, _) in pages().chain(recipe_files()) {
        if !word.is_empty() && name.starts_with(word) && !guesses.contains(&name) {
            guesses.push(name);
        }
    }

    let mut error = format!("the manual has nothing about `{query}`. `picored help manual` lists the pages.");
    if !guesses.is_empty() {
        error += &format!(" You may mean:\n  picored help {}", guesses.join("\n  picored help "));
    }
    UsageError(error)
}

/// The level and the title, if `line` is a heading.
fn heading(line: &str) -> Option<(&str, &str)> {
    line.strip_prefix(HEADING)?.split_once('\t')
}

/// The section whose title has the words of `name`, with its subsections.
fn section<'a>(lines: &'a [&'a str], name: &str) -> Option<&'a [&'a str]> {
    let start =
        lines.iter().position(|line| heading(line).is_some_and(|(_, title)| letters(title) == letters(name)))?;
    let ((level, _), rest) = (heading(lines[start])?, &lines[start + 1..]);
    let length = rest.iter().position(|line| heading(line).is_some_and(|(next, _)| next <= level));
    Some(&lines[start..=start + length.unwrap_or(rest.len())])
}

/// The rows whose first cell has `name` as code, each below its section's title. `node.bind` is the key `bind` of `[node]`.
fn rows(lines: &[&str], name: &str) -> Option<View> {
    let (table, key) = name.rsplit_once('.').unwrap_or(("", name));
    let (mut view, mut title, mut header) = (View::default(), "", Vec::new());
    for (before, line) in [&""].into_iter().chain(lines).zip(lines) {
        title = heading(line).map_or(title, |(_, title)| title);
        let Some(cells) = line.strip_prefix(ROW).map(|row| Vec::from_iter(row.split('\t'))) else { continue };
        let is_key = |code: &str| code.split(['{', ' ']).next() == Some(key);
        if !before.starts_with(ROW) {
            header = cells;
        } else if title.contains(table) && cells[0].split('`').skip(1).step_by(2).any(is_key) {
            view.heading(title);
            for (name, cell) in header.iter().zip(cells).filter(|(_, cell)| !cell.is_empty()) {
                view.item(Style::Dim.of(format!("  {name:<12}  ")), text(cell));
            }
        }
    }
    (!view.is_empty()).then_some(view)
}

fn blocks(lines: &[&str]) -> View {
    let mut view = View::default();
    for block in lines.chunk_by(|line, next| line.starts_with(ROW) && next.starts_with(ROW)) {
        let fields = |line: &&str| Vec::from_iter(line[1..].split('\t').map(str::to_owned));
        match (block[0].chars().next(), &fields(&block[0])[..]) {
            (Some(HEADING), [level, title]) => {
                view.heading(format!("{} {title}", "#".repeat(level.parse().unwrap_or(1))));
                view.gap();
            }
            (Some(PARAGRAPH), [label, paragraph]) => view.item(label, text(paragraph)),
            (Some(CODE_BLOCK), [line]) => view.code(CODE_INDENT, &format!("{line}\n")),
            (Some(ROW), header) => {
                let header = header.iter().map(|name| name.replace(char::is_control, ""));
                let rows = block[1..].iter().map(|row| Vec::from_iter(fields(row).iter().map(|cell| text(cell))));
                view.table(Table::with_header(header).rows(rows));
            }
            (kind, _) => {
                debug_assert_eq!(kind, Some(GAP));
                view.gap();
            }
        }
    }
    view
}

/// A text with the styles that its control characters set.
fn text(marked: &str) -> Text {
    let (mut text, mut style) = (Text::default(), Style::Plain);
    for part in marked.split_inclusive([PLAIN, BOLD, CODE, DIM]) {
        text = text + style.of(part.trim_end_matches(char::is_control));
        style = match part.chars().next_back() {
            Some(BOLD) => Style::Bold,
            Some(CODE) => Style::Cyan,
            Some(DIM) => Style::Dim,
            _ => Style::Plain,
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_topic_is_hidden_by_a_verb_or_another_page() {
        let (command, mut seen) = (crate::cli::command(), std::collections::BTreeSet::new());
        for (topic, _) in pages() {
            let is_hidden = command.find_subcommand(topic).is_some() && topic != CONFIG_PAGE;
            assert!(!is_hidden && seen.insert(topic), "{topic}");
        }
        assert!(seen.len() > 30, "{seen:?}");
    }

    #[test]
    fn every_hit_can_be_opened() {
        let pages = Vec::from_iter(pages());
        for query in ["picored", "timeout", "drain_wait"] {
            let hits = search::search(&pages, QUESTIONS, query);
            assert!(!hits.is_empty(), "{query}");
            assert_eq!(hits.iter().map(|hit| &hit.topic).find(|topic| view(topic).is_err()), None);
        }
    }

    #[test]
    fn a_typing_error_gets_a_suggestion() {
        for (typed, meant) in [("stauts", "status"), ("porviders", "providers")] {
            assert!(unknown(typed).0.ends_with(&format!("You may mean:\n  picored help {meant}")), "{typed}");
        }
        assert!(!unknown("zebra").0.contains("You may mean"));
    }

    #[test]
    fn no_page_shows_markup() {
        for (topic, _) in pages() {
            let page = view(topic).unwrap().to_string();
            let is_markup = |line: &&str| ["\\u{", "```", "](", "|--"].iter().any(|it| line.contains(it));
            assert_eq!(page.lines().filter(|line| !line.starts_with("    ")).find(is_markup), None, "{topic}");
        }
    }
}
