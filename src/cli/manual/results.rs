//! Shows what a search of the manual has found: the best section, or the best five with their first lines.

use super::letters;
use super::search::Hit;
use crate::cli::common::arguments::UsageError;
use crate::terminal::{Style, View};

/// A hit is opened if it scores this many times as much as the next.
const CLEAR_LEAD: f64 = 3.0;
/// These fit 24 rows, with two rows for each excerpt.
const MAX_LISTED: usize = 5;
const MAX_EXCERPT: usize = 125;
/// The most hits that are named below an opened section.
const MAX_OTHERS: usize = 4;

pub(super) fn best_or_list(query: &str, hits: &[Hit]) -> Result<View, UsageError> {
    if let [best, others @ ..] = hits
        && others.iter().all(|other| best.score >= CLEAR_LEAD * other.score)
    {
        let mut view = View::default();
        view.paragraph(Style::Dim.of(command(best)));
        view.gap();
        view.append(super::view(&best.topic)?);
        return Ok(with_others(view, others));
    }

    let mut view = View::default();
    view.heading("The best matches in the manual:");
    view.gap();
    for hit in hits.iter().take(MAX_LISTED) {
        view.paragraph(Style::Cyan.of(command(hit)));
        view.item("    ", shortened(&hit.excerpt));
    }

    // Many pages have a section such as "Limits", and the reader may mean any of them.
    let has_title = |hit: &&Hit| hit.topic.split_once('.').is_some_and(|(_, title)| letters(title) == letters(query));
    for hit in hits.iter().skip(MAX_LISTED).filter(has_title) {
        view.paragraph(Style::Cyan.of(command(hit)));
    }
    Ok(view)
}

/// `section`, followed by the best hits that it does not contain.
pub(super) fn with_others(mut section: View, hits: &[Hit]) -> View {
    let shown = section.to_string();
    let is_new = |hit: &&Hit| super::view(&hit.topic).is_ok_and(|other| !shown.contains(&other.to_string()));
    let others = Vec::from_iter(hits.iter().filter(is_new).take(MAX_OTHERS));

    if !others.is_empty() {
        section.heading("See also:");
    }
    for hit in others {
        section.item("  ", Style::Cyan.of(command(hit)));
    }
    section
}

fn command(hit: &Hit) -> String {
    format!("picored help {}", hit.topic)
}

fn shortened(paragraph: &str) -> String {
    if paragraph.len() <= MAX_EXCERPT {
        return paragraph.to_owned();
    }

    let start = &paragraph[..paragraph.floor_char_boundary(MAX_EXCERPT)];
    format!("{} ...", start.rsplit_once(' ').map_or(start, |(words, _)| words))
}
