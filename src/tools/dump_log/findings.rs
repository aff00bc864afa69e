//! Inconsistencies in the dumped files. As in Kafka, they go to stderr at the end and do not affect
//! the exit code.

use std::path::Path;

use indexmap::IndexMap;

use crate::Output;

/// A compacted log may have a gap after each of millions of records.
const LINES_MAX: usize = 10_000;

#[derive(Default)]
pub struct Findings {
    lines_by_heading: IndexMap<String, Vec<String>>,
    count: usize,
}

impl Findings {
    pub fn add(&mut self, heading: &str, path: &Path, line: String) {
        self.count += 1;
        if self.count <= LINES_MAX {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
            let heading = format!("{heading}{}", path.display());
            self.lines_by_heading.entry(heading).or_default().push(line);
        }
    }

    pub fn print(&self, out: &mut Output) {
        for (heading, lines) in &self.lines_by_heading {
            out.warn(format!("{heading}\n{}", lines.join("\n")));
        }
        if self.count > LINES_MAX {
            out.warn(format!("{} more findings are not shown.", self.count - LINES_MAX));
        }
    }
}
