//! Text in columns, as Kafka's tools lay it out with `printf`.

use std::fmt::Display;

use super::{Output, ToolResult};

/// Returns the length in UTF-16 code units, which is what Java pads by.
pub fn width(text: &str) -> usize {
    text.encode_utf16().count()
}

/// Java's `%-Ns`.
pub fn pad(text: &str, min_width: usize) -> String {
    text.to_owned() + &" ".repeat(min_width.saturating_sub(width(text)))
}

/// A table with a line for the titles and one per row, built column by column.
pub struct Columns<'a, Row> {
    rows: &'a [Row],
    lines: Vec<Vec<String>>,
}

impl<'a, Row> Columns<'a, Row> {
    pub fn new(rows: &'a [Row]) -> Self {
        Self { rows, lines: vec![Vec::new(); rows.len() + 1] }
    }

    /// Adds a column of this width. A longer cell pushes the rest of its line to the right.
    pub fn add_fixed<T: Display>(
        &mut self,
        title: &str,
        width: usize,
        cell: impl Fn(&'a Row) -> T,
    ) {
        self.add_fixed_texts(title, width, &|row| cell(row).to_string());
    }

    /// With the type of `cell` erased, all columns of a table share one copy.
    fn add_fixed_texts(&mut self, title: &str, width: usize, cell: &dyn Fn(&'a Row) -> String) {
        self.lines[0].push(pad(title, width));
        for (line, row) in self.lines[1..].iter_mut().zip(self.rows) {
            line.push(pad(&cell(row), width));
        }
    }

    /// Adds a column that is as wide as its longest cell, and at least `min_width`.
    pub fn add_growing<T: Display>(
        &mut self,
        title: &str,
        min_width: usize,
        cell: impl Fn(&'a Row) -> T,
    ) {
        self.add_growing_texts(title, min_width, &|row| cell(row).to_string());
    }

    fn add_growing_texts(
        &mut self,
        title: &str,
        min_width: usize,
        cell: &dyn Fn(&'a Row) -> String,
    ) {
        let widths = self.rows.iter().map(|row| width(&cell(row)));
        self.add_fixed_texts(title, widths.fold(min_width, usize::max), cell);
    }

    /// Adds a column that is as wide as its title or its longest cell.
    pub fn add_fitted<T: Display>(&mut self, title: &str, cell: impl Fn(&'a Row) -> T) {
        self.add_growing(title, width(title), cell);
    }

    /// Prints a space between the cells.
    pub fn print(&self, out: &mut Output) -> ToolResult {
        self.lines.iter().try_for_each(|cells| writeln!(out, "{}", cells.join(" ")))
    }

    /// Prints a tab after each cell.
    pub fn print_with_tabs(&self, out: &mut Output) -> ToolResult {
        self.lines.iter().try_for_each(|cells| writeln!(out, "{}\t", cells.join("\t")))
    }
}
