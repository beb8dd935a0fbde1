//! A table without borders, whose columns are two spaces apart.
//!
//! Columns that do not fit the terminal are not squeezed. Their cells move below their row instead, each to a line of its own.

use super::view::paragraph;
use super::{Layout, Style, Text};

const COLUMN_GAP: usize = 2;
/// Cells below a row start under the second column, unless the first one is wider than this.
const MAX_NARROW_COLUMN: usize = 10;

/// Rows of cells. A row may have fewer cells than others.
#[derive(Debug, Default)]
pub(crate) struct Table {
    indent: usize,
    /// Empty for a table without a header.
    header: Vec<String>,
    rows: Vec<Vec<Text>>,
}

impl Table {
    pub(crate) fn with_header<T: Into<String>>(header: impl IntoIterator<Item = T>) -> Self {
        Self { header: header.into_iter().map(Into::into).collect(), ..Self::default() }
    }

    /// A table without a header, which belongs to the line above it.
    pub(crate) fn indented() -> Self {
        Self { indent: 2, ..Self::default() }
    }

    pub(crate) fn rows<R: IntoIterator<Item: Into<Text>>>(mut self, rows: impl IntoIterator<Item = R>) -> Self {
        self.rows.extend(rows.into_iter().map(|row| row.into_iter().map(Into::into).collect()));
        self
    }

    pub(super) fn render(&self, layout: Layout) -> String {
        let header: Vec<_> = self.header.iter().map(|name| Style::Bold.of(name)).collect();
        let all_rows = || [&header].into_iter().chain(&self.rows);
        let width = |column: usize| all_rows().filter_map(|row| row.get(column)).map(Text::width).max();
        let widths: Vec<_> = (0..).map_while(width).collect();
        let ends = widths.iter().scan(self.indent, |start, width| {
            *start += width + COLUMN_GAP;
            Some(*start - COLUMN_GAP)
        });
        let fitting = ends.take_while(|end| *end <= layout.width).count().max(1);
        let narrow = widths.first().filter(|width| **width <= MAX_NARROW_COLUMN);
        let indent_below = self.indent + narrow.unwrap_or(&COLUMN_GAP) + COLUMN_GAP;

        let line = |row: &[Text]| {
            let padded =
                |(cell, width): (&Text, &usize)| cell.paint(layout) + &" ".repeat(width - cell.width() + COLUMN_GAP);
            let cells: String = row.iter().zip(&widths).take(fitting).map(padded).collect();
            layout.wrap(Style::Plain, 0, format!("{:1$}{cells}", "", self.indent).trim_end()) + "\n"
        };
        let mut text = if header.iter().all(Text::is_empty) { String::new() } else { line(&header) };
        if let [_, second] = &header[..]
            && fitting == 1
            && !second.is_empty()
        {
            text += &paragraph(layout, &" ".repeat(indent_below).into(), second, 0);
        }
        for row in &self.rows {
            text += &line(row);
            for (column, cell) in row.iter().enumerate().skip(fitting).filter(|(_, cell)| !cell.is_empty()) {
                // With two columns, the header alone says what the cells below the rows are.
                let name = self.header.get(column).filter(|name| !name.is_empty() && self.header.len() > 2);
                let name = Style::Dim.of(name.map(|name| name.to_lowercase() + ": ").unwrap_or_default());
                text += &paragraph(layout, &" ".repeat(indent_below).into(), &(name + cell.clone()), 0);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_foreign_text_stays_in_its_cell() {
        let table = Table::with_header(["NAME", "STATE"]).rows([["交換", "alive"], ["w\n2\x1b[2J", ""]]);
        assert_eq!(table.render(Layout::PIPE), "NAME           STATE\n交換           alive\nw\\n2\\u{1b}[2J\n");
    }

    #[test]
    fn the_second_of_two_columns_is_named_only_in_the_header() {
        let table = Table::with_header(["Step", "Result"]).rows([["look", "it has visited"]]);
        assert_eq!(
            table.render(Layout { width: 19, has_colours: false }),
            "Step\n      Result\nlook\n      it has\n      visited\n"
        );
    }

    #[test]
    fn columns_that_do_not_fit_move_below_their_row() {
        let table = Table::with_header(["NAME", "STATE", "LAST RUN"]);
        let table = table.rows([["dns", "ready", "it wrote two addresses"], ["chat", "ready", ""]]);
        let render = |width| table.render(Layout { width, has_colours: false });
        assert_eq!(render(35), "NAME  STATE  LAST RUN\ndns   ready  it wrote two addresses\nchat  ready\n");
        assert_eq!(
            render(34),
            "NAME  STATE\ndns   ready\n      last run: it wrote two\n      addresses\nchat  ready\n"
        );
    }
}
