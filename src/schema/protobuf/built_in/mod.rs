//! The files that a schema may import without a reference. They are parsed at their first use.
//!
//! `files.txt` has their definitions, and `LICENSE` their authors and terms.

use std::sync::LazyLock;

use super::limits::Budget;
use super::parser;
use super::tree::File;

static FILES: LazyLock<Vec<File>> = LazyLock::new(|| {
    let parse = |section: &str| {
        let (name, text) = section.split_once('\n').expect("a name has its own line");
        parser::parse(name, text, &Budget::elements()).expect("a built-in file is valid")
    };
    include_str!("files.txt").split("// file ").skip(1).map(parse).collect()
});

pub fn files() -> &'static [File] {
    &FILES
}

/// Whether a path or a full name is worth loading the files for.
pub fn may_have(name: &str) -> bool {
    name.starts_with("google") || name.starts_with("confluent")
}
