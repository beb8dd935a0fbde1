//! Ranks the sections of the manual for the words of `picored help`.
//!
//! The score is BM25 with a bonus for headings: rare words count more, and so do words in a short section. The index
//! decides between similar sections, since it lists the guides first, and the reference and the changelog last.
//!
//! Each question in `questions.tsv` counts as another heading of its answer. That leads an asker's words to a section
//! whose own heading has other ones.

use std::collections::BTreeSet;

use super::format::{CODE_BLOCK, DIM, PARAGRAPH, PLAIN, ROW};
use super::words::{Term, split};
use super::{heading, letters};

/// The topic of the manual's index.
const INDEX: &str = "manual";
/// Each group of pages in the index counts this much of the group before it.
const GROUP_WEIGHT: f64 = 0.86;
/// The number of words in a typical section.
const TYPICAL_LENGTH: f64 = 150.0;
/// A word that more than this share of the sections have, such as "the", need not be in a hit.
const COMMON_SHARE: f64 = 0.3;

// What a term scores in these places. In the text, it scores less than 1.
const IN_TITLE: f64 = 1.0;
const WHOLE_TITLE: f64 = 0.4;
const IN_SUMMARY: f64 = 0.6;
const AS_KEY: f64 = 0.9;
/// With an underscore, the query can mean nothing but the key.
const AS_IDENTIFIER: f64 = 10.0;
/// Code repeats its words without explaining them, so each counts only this much.
const CODE_WEIGHT: f64 = 0.2;

/// A part of the manual that has the words.
pub(super) struct Hit {
    /// What opens it after `picored help`.
    pub(super) topic: String,
    /// Its first paragraph, or the row of the key that was asked for.
    pub(super) excerpt: String,
    pub(super) score: f64,
}

/// The text between two headings.
#[derive(Default)]
struct Section<'a> {
    page: &'a str,
    topic: String,
    weight: f64,
    title: Vec<String>,
    /// The words of the questions that it answers.
    questions: Vec<String>,
    /// For a page's first section: the page's name, and what the index says about it.
    summary: Vec<String>,
    lines: Vec<&'a str>,
    prose: Vec<String>,
    code: Vec<String>,
}

/// The hits for `query` in these pages, the best first. `questions` has the format of `questions.tsv`.
pub(super) fn search(pages: &[(&str, &str)], questions: &str, query: &str) -> Vec<Hit> {
    let index = pages.iter().find(|(name, _)| *name == INDEX).map_or("", |(_, lines)| lines);
    let others = pages.iter().filter(|(name, _)| *name != INDEX);
    let mut sections = Vec::from_iter(others.flat_map(|(name, lines)| sections(name, lines, index)));
    for (question, answer) in questions.lines().filter_map(|line| line.split_once('\t')) {
        if let Some(section) = sections.iter_mut().find(|section| section.topic == answer) {
            section.questions.extend(split(question));
        }
    }

    let mut terms = Vec::from_iter(query.split([' ', '-']).filter_map(Term::new));
    if terms.len() > 1 {
        terms.extend(Term::new(query));
    }

    let key = query.to_lowercase().replace(' ', "_");
    let as_key = if query.contains('_') { AS_IDENTIFIER } else { AS_KEY };
    let mut hits = Vec::new();
    for (section, score) in sections.iter().zip(scores(&sections, &terms)).filter(|(_, score)| *score > 0.0) {
        if let Some(row) = section.row_of_key(&key) {
            let topic = format!("{}.{key}", section.page);
            hits.push(Hit { topic, excerpt: plain(row), score: score.max(as_key) * section.weight });
            continue;
        }

        let mut excerpt = section.first_paragraph();
        if excerpt.is_empty() {
            (_, excerpt) = index_entry(section.page, index);
        }
        hits.push(Hit { topic: section.topic.clone(), excerpt, score: score * section.weight });
    }

    hits.sort_by(|a, b| b.score.total_cmp(&a.score));
    let mut seen = BTreeSet::new();
    hits.retain(|hit| seen.insert(hit.topic.clone()));
    hits
}

/// The score of each section: the mean over the terms, weighted by their rarity. The last term is the whole query.
fn scores(sections: &[Section<'_>], terms: &[Term]) -> Vec<f64> {
    let mut sums = vec![0.0; sections.len()];
    let mut missing = vec![0; sections.len()];
    let mut rarities = f64::MIN_POSITIVE;

    for (number, term) in (1..).zip(terms) {
        let scores = Vec::from_iter(sections.iter().map(|section| section.score(term)));
        let share = scores.iter().filter(|score| **score > 0.0).count() as f64 / sections.len() as f64;
        let rarity = if share > 0.0 { (1.1 / share).ln() } else { 0.0 };
        rarities += rarity;

        for (index, score) in scores.into_iter().enumerate() {
            sums[index] += rarity * score;
            if number == terms.len() && score > 0.0 {
                missing[index] = 0;
            } else if number < terms.len() && score == 0.0 && share < COMMON_SHARE {
                missing[index] += 1;
            }
        }
    }

    // Each missing word halves the score.
    sums.into_iter().zip(missing).map(|(sum, missing)| sum / rarities * 0.5_f64.powi(missing)).collect()
}

fn sections<'a>(page: &'a str, lines: &'a str, index: &str) -> Vec<Section<'a>> {
    let (weight, entry) = index_entry(page, index);
    let mut summary = split(&format!("{page} {entry}"));
    let mut sections: Vec<Section<'a>> = Vec::new();

    for line in lines.lines() {
        if let Some((_, title)) = heading(line) {
            // A repeated heading has no topic of its own.
            let name = letters(title);
            let has_topic = !sections.is_empty() && sections.iter().all(|earlier| earlier.title.concat() != name);
            let anchor = split(&title.replace('\'', "")).join("-");
            let topic = if has_topic { format!("{page}.{anchor}") } else { page.to_owned() };

            let summary = std::mem::take(&mut summary);
            sections.push(Section { page, topic, weight, title: split(title), summary, ..Section::default() });
        } else if let Some(section) = sections.last_mut() {
            let words = if line.starts_with(CODE_BLOCK) { &mut section.code } else { &mut section.prose };
            words.extend(split(&plain(line)));
            section.lines.push(line);
        }
    }
    sections
}

/// The weight of a page, and its line in the index.
fn index_entry(page: &str, index: &str) -> (f64, String) {
    let link = format!("[help\u{a0}{page}]");
    let mut weight = 1.0;
    for line in index.lines() {
        if line.contains(&link) {
            return (weight, plain(line));
        }
        if heading(line).is_some() {
            weight *= GROUP_WEIGHT;
        }
    }
    (weight, String::new())
}

/// The text of a line, without styles and the targets of links.
fn plain(line: &str) -> String {
    let fields = &line[1..];
    let marked = if line.starts_with(ROW) { fields } else { fields.split_once('\t').map_or(fields, |(_, text)| text) };

    let mut parts = marked.split(DIM);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        text.truncate(text.trim_end().len());
        text += part.split_once(PLAIN).map_or("", |(_, rest)| rest);
    }
    text.trim().replace('\t', " | ").replace(char::is_control, "")
}

impl Section<'_> {
    fn score(&self, term: &Term) -> f64 {
        let count = term.count(&self.prose) + CODE_WEIGHT * term.count(&self.code);
        let in_text = count / (count + 1.0 + (self.prose.len() + self.code.len()) as f64 / TYPICAL_LENGTH);

        let in_title = IN_TITLE * (term.count(&self.title) + term.count(&self.questions)).min(1.0);
        let in_summary = IN_SUMMARY * term.count(&self.summary).min(1.0);
        let whole = if term.equals(&self.title) { WHOLE_TITLE } else { 0.0 };
        in_text + in_title + in_summary + whole
    }

    /// The row of a table that begins with `key` as code. The table's header does not count.
    fn row_of_key(&self, key: &str) -> Option<&str> {
        if key.contains('.') {
            return None;
        }

        let code = format!("`{key}`");
        let pairs = self.lines.windows(2).filter(|pair| pair.iter().all(|line| line.starts_with(ROW)));
        pairs.map(|pair| pair[1]).find(|row| row.split('\t').next().is_some_and(|cell| cell.contains(&code)))
    }

    /// Empty if the section has only tables, code or subsections.
    fn first_paragraph(&self) -> String {
        self.lines.iter().find(|line| line.starts_with(PARAGRAPH)).map(|line| plain(line)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGES: [(&str, &str); 3] = [
        ("keys", "#1\tKeys\n#2\tTable\nP\tFeed the cat daily.\n#2\tRows\n|key\tmeaning\n|`bowl_size`\tIn litres"),
        ("manual", "#2\tGuides\nP\tAnimals \u{4}[help\u{a0}pets]\u{1}\n#2\tReference\nP\t\u{4}[help\u{a0}keys]\u{1}"),
        (
            "pets",
            "#1\tPets\n#2\tFood\nP\tFeed the cat daily.\n#2\tA dog's day\nP\tIt sleeps. A walk is long.\n\
             #2\tOutside\nP\tA dog likes a long walk \u{4}[help\u{a0}zoo]\u{1} with other dogs.",
        ),
    ];
    const QUESTIONS: &str = "# A comment\nWhen is dinner?\tpets.food\n";

    #[test]
    fn headings_guides_and_phrases_come_first() {
        for (query, expected) in [
            ("Dogs", "pets.a-dogs-day pets.outside"),
            ("cat", "pets.food keys.table"),
            ("long-walks", "pets.outside pets.a-dogs-day"),
            ("bowl size", "keys.bowl_size"),
            ("animal", "pets"),
            ("dinner", "pets.food"),
            ("zoo", ""),
            ("?", ""),
        ] {
            let topics = Vec::from_iter(search(&PAGES, QUESTIONS, query).into_iter().map(|hit| hit.topic));
            assert_eq!(topics.join(" "), expected, "{query}");
        }
    }

    #[test]
    fn the_excerpt_is_the_first_paragraph_or_the_row_of_the_key() {
        let excerpts = Vec::from_iter(search(&PAGES, "", "walk").into_iter().map(|hit| hit.excerpt));
        assert_eq!(excerpts, ["It sleeps. A walk is long.", "A dog likes a long walk with other dogs."]);
        assert_eq!(search(&PAGES, "", "bowl_size")[0].excerpt, "`bowl_size` | In litres");
        assert_eq!(search(&PAGES, "", "animal")[0].excerpt, "Animals");
    }

    #[test]
    fn every_question_leads_to_a_section() {
        let mut topics: BTreeSet<String> = BTreeSet::new();
        for (page, lines) in super::super::pages() {
            topics.extend(sections(page, lines, "").into_iter().map(|section| section.topic));
        }

        for line in super::super::QUESTIONS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            assert!(line.split_once('\t').is_some_and(|(_, answer)| topics.contains(answer)), "{line}");
        }
    }
}
