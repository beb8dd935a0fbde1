//! Part of the build script: turns the manual's Markdown into the lines that `mod.rs` shows. `format.rs` describes them.
//!
//! The parser runs here and not in the program, because its tables need relocations, which cost every daemon memory.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::format::{BOLD, CODE, CODE_BLOCK, DIM, GAP, HEADING, PAGE, PARAGRAPH, PLAIN, ROW, topic};

/// A recipe is useless without its files from this folder, so each is a topic, and the configs also end its page.
const RECIPES: &str = "examples/recipes";

/// Writes `manual.txt` and `recipes.txt` to `OUT_DIR`.
pub(crate) fn generate() {
    println!("cargo::rerun-if-changed={RECIPES}");
    let mut files = Vec::new();
    for source in ["docs", "SECURITY.md", "CHANGELOG.md"] {
        println!("cargo::rerun-if-changed={source}");
        find_pages(Path::new(source), &mut files);
    }
    files.sort();
    let topics: Vec<_> = files.iter().map(|file| topic(&file.to_string_lossy())).collect();
    let mut lines = String::new();
    for (file, name) in files.iter().zip(&topics) {
        let markdown = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let mut page = Page { folder: file.with_file_name(""), topics: &topics, ..Page::default() };
        Parser::new_ext(&markdown, Options::ENABLE_TABLES).for_each(|event| page.read(event));
        page.append_recipe_files();
        let _ = write!(lines, "{PAGE}{name}\n{}", page.lines);
    }
    let out = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&out).join("manual.txt"), lines).expect("OUT_DIR is writable");
    fs::write(Path::new(&out).join("recipes.txt"), recipe_files()).expect("OUT_DIR is writable");
}

/// Each file in [`RECIPES`], unchanged, after a line with [`PAGE`] and its name.
fn recipe_files() -> String {
    let entries = fs::read_dir(RECIPES).expect("the recipes can be listed");
    let names = BTreeSet::from_iter(entries.map(|entry| entry.expect("the recipes can be listed").file_name()));

    let mut files = String::new();
    // An editor's swap file is hidden.
    for name in names.iter().map(|name| name.to_string_lossy()).filter(|name| !name.starts_with('.')) {
        let text = fs::read_to_string(format!("{RECIPES}/{name}")).unwrap_or_else(|error| panic!("{name}: {error}"));
        let _ = write!(files, "{PAGE}{name}\n{text}");
    }
    files
}

fn find_pages(path: &Path, pages: &mut Vec<PathBuf>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("the manual can be listed") {
            find_pages(&entry.expect("the manual can be listed").path(), pages);
        }
    } else if path.extension().is_some_and(|extension| extension == "md") {
        pages.push(path.to_owned());
    }
}

/// A page while it is read.
#[derive(Default)]
struct Page<'a> {
    folder: PathBuf,
    topics: &'a [String],
    lines: String,
    /// The text of the current heading, paragraph or row.
    text: String,
    /// For each open list, the number of its next item, and the width of its current bullet.
    lists: Vec<(Option<u64>, usize)>,
    /// The bullet of an item whose first paragraph has not ended yet.
    bullet: Option<String>,
    /// Where the open links lead.
    links: Vec<String>,
    is_code: bool,
    /// The linked configs in [`RECIPES`].
    recipe_files: BTreeSet<String>,
}

impl Page<'_> {
    fn read(&mut self, event: Event<'_>) {
        match event {
            Event::Text(text) if self.is_code => self.text += &text,
            Event::Text(text) | Event::InlineHtml(text) => self.text += &text.replace('\t', " "),
            Event::Code(code) => self.text += &format!("{CODE}`{code}`{PLAIN}"),
            Event::SoftBreak | Event::HardBreak => self.text.push(' '),
            Event::Start(tag) => self.start(tag),
            Event::End(tag) => self.end(tag),
            _ => {}
        }
    }

    fn start(&mut self, tag: Tag<'_>) {
        match tag {
            Tag::Strong => self.text.push(BOLD),
            Tag::Link { dest_url, .. } => self.links.push(dest_url.into_string()),
            Tag::Image { .. } => self.text += "Picture: ",
            Tag::List(first) => {
                self.end_paragraph();
                self.lists.push((first, 0));
            }
            Tag::Item => {
                let (number, width) = self.lists.last_mut().expect("an item is in a list");
                let bullet = number.map_or_else(|| "- ".to_owned(), |number| format!("{number}. "));
                (*number, *width) = (number.map(|number| number + 1), bullet.len());
                self.bullet = Some(bullet);
            }
            Tag::CodeBlock(_) => {
                self.end_paragraph();
                self.add(GAP, "");
                self.is_code = true;
            }
            _ => {}
        }
    }

    fn end(&mut self, tag: TagEnd) {
        match tag {
            TagEnd::Strong => self.text.push(PLAIN),
            TagEnd::Link => self.end_link(),
            TagEnd::Item => self.end_paragraph(),
            TagEnd::Heading(level) => {
                let title = std::mem::take(&mut self.text).replace([CODE, PLAIN, '`'], "");
                self.add(HEADING, &format!("{}\t{title}", level as usize));
            }
            TagEnd::CodeBlock => {
                let code = std::mem::take(&mut self.text);
                self.add_code(&code);
                self.is_code = false;
            }
            TagEnd::TableCell => self.text.push('\t'),
            TagEnd::TableHead | TagEnd::TableRow => {
                let cells = std::mem::take(&mut self.text);
                self.add(ROW, cells.strip_suffix('\t').unwrap_or(&cells));
            }
            TagEnd::List(_) => {
                self.lists.pop();
                if self.lists.is_empty() {
                    self.add(GAP, "");
                }
            }
            TagEnd::Paragraph | TagEnd::Table => {
                self.end_paragraph();
                self.add(GAP, "");
            }
            _ => {}
        }
    }

    /// Names the target of a link after its text: a page, a URL, or a file of the source. A link within the page has none.
    fn end_link(&mut self) {
        let link = self.links.pop().expect("the link has begun");
        let (file, anchor) =
            link.split_once('#').map_or((&*link, String::new()), |(file, it)| (file, format!(".{it}")));
        let mut path = self.folder.clone();
        for part in file.split('/') {
            if part == ".." {
                path.pop();
            } else {
                path.push(part);
            }
        }
        let path = path.to_string_lossy();
        let target = match topic(&path) {
            _ if link.contains("://") => format!("<{link}>"),
            _ if file.is_empty() => return,
            topic if self.topics.contains(&topic) => format!("[help\u{a0}{topic}{anchor}]"),
            _ if path.starts_with(RECIPES) && Path::new(&*path).is_file() => {
                // A script would be longer than its page.
                if Path::new(file).extension().is_none_or(|extension| extension != "sh" && extension != "py") {
                    self.recipe_files.insert(path.to_string());
                }
                format!("[help\u{a0}{}]", &path[RECIPES.len() + 1..])
            }
            _ => format!("[source:\u{a0}{path}]"),
        };
        let _ = write!(self.text, " {DIM}{target}{PLAIN}");
    }

    fn end_paragraph(&mut self) {
        if !self.text.is_empty() {
            let (text, bullet) = (std::mem::take(&mut self.text), self.bullet.take().unwrap_or_default());
            let indent = &self.indent()[bullet.len()..];
            self.add(PARAGRAPH, &format!("{indent}{bullet}\t{text}"));
        }
    }

    fn append_recipe_files(&mut self) {
        for path in std::mem::take(&mut self.recipe_files) {
            self.add(HEADING, &format!("3\t{path}"));
            self.add_code(&fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}")));
        }
    }

    fn add_code(&mut self, code: &str) {
        let indent = self.indent();
        code.lines().for_each(|line| self.add(CODE_BLOCK, &format!("{indent}{}", line.replace('\t', "    "))));
        self.add(GAP, "");
    }

    fn indent(&self) -> String {
        " ".repeat(self.lists.iter().map(|(_, width)| width).sum())
    }

    fn add(&mut self, kind: char, fields: &str) {
        let _ = writeln!(self.lines, "{kind}{fields}");
    }
}
