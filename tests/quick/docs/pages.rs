//! The pages of the docs, taken apart: headings, tables, code. For the tests that hold them to the program.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn page(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Every page of the repository that a reader is sent to.
pub(crate) fn pages() -> Vec<PathBuf> {
    files(&["md"])
}

/// The repository's files with one of these extensions.
pub(crate) fn files(extensions: &[&str]) -> Vec<PathBuf> {
    fn find(folder: &Path, extensions: &[&str], pages: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
            let (path, name) = (entry.path(), entry.file_name());
            let is_built =
                ["target", "node_modules", "vendor", ".venv", ".git", "starters"].iter().any(|built| name == *built);
            match entry.file_type().unwrap() {
                kind if kind.is_dir() && !is_built => find(&path, extensions, pages),
                kind if kind.is_file() && extensions.iter().any(|it| path.extension() == Some(it.as_ref())) => {
                    pages.push(path);
                }
                _ => {}
            }
        }
    }
    let mut pages = Vec::new();
    find(root(), extensions, &mut pages);
    pages.sort();
    pages
}

/// A heading, and the text up to the next heading.
pub(crate) struct Section {
    /// 1 to 6; 0 for what stands before the first heading.
    pub(crate) level: usize,
    pub(crate) title: String,
    pub(crate) text: String,
}

pub(crate) fn sections(text: &str) -> Vec<Section> {
    let (mut sections, mut is_code) = (vec![Section { level: 0, title: String::new(), text: String::new() }], false);
    for line in text.lines() {
        is_code ^= line.trim_start().starts_with("```");
        let level = line.bytes().take_while(|byte| *byte == b'#').count();
        if !is_code && (1..=6).contains(&level) && line[level..].starts_with(' ') {
            sections.push(Section { level, title: line[level + 1..].trim().to_owned(), text: String::new() });
        } else {
            let text = &mut sections.last_mut().unwrap().text;
            text.push_str(line);
            text.push('\n');
        }
    }
    sections
}

/// The blocks of code in one of these languages.
pub(crate) fn blocks<'t>(text: &'t str, languages: &[&str]) -> Vec<&'t str> {
    let parts: Vec<&str> = text.split("```").collect();
    let code = parts.iter().skip(1).step_by(2).filter_map(|part| part.split_once('\n'));
    code.filter(|(language, _)| languages.contains(&language.trim())).map(|(_, code)| code).collect()
}

/// The texts in backticks.
pub(crate) fn spans(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}

/// The cells of each row of each table, without the headers.
pub(crate) fn rows(text: &str) -> Vec<Vec<String>> {
    let lines: Vec<&str> = text.lines().collect();
    let is_rule = |line: &str| line.starts_with("|--");
    let rows = lines.iter().enumerate().filter(|(index, line)| {
        line.starts_with('|') && !is_rule(line) && !lines.get(index + 1).is_some_and(|next| is_rule(next))
    });
    let cells = |line: &str| {
        let line = line.trim().trim_matches('|').replace("\\|", "\u{1}");
        line.split('|').map(|cell| cell.trim().replace('\u{1}', "|")).collect()
    };
    rows.map(|(_, line)| cells(line)).collect()
}

/// What is in backticks in the first cell of each row.
pub(crate) fn first_cells(text: &str) -> BTreeSet<String> {
    rows(text).iter().flat_map(|row| spans(&row[0]).into_iter().map(ToOwned::to_owned).collect::<Vec<_>>()).collect()
}
