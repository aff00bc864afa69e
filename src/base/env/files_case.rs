//! Finds out whether a file system tells names apart that differ only in case. Those of macOS and
//! Windows do not, also when a Linux container shares them.

use std::path::Path;

use super::Files;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LetterCase {
    Significant,
    Ignored,
}

impl Files {
    /// Judges `dir` by one of its entries, whose `name` has a letter in lower case.
    pub fn letter_case(&self, dir: &Path, name: &str) -> LetterCase {
        match self.try_exists(&dir.join(name.to_ascii_uppercase())) {
            Ok(true) => LetterCase::Ignored,
            // The next use of a directory that fails reports that.
            Ok(false) | Err(_) => LetterCase::Significant,
        }
    }
}
