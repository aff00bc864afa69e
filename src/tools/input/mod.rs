//! The text files that people give to a tool, and the warnings about what it does not use of them.
//!
//! Kafka's tools pass over much in silence. These do as they do, and say so on stderr: every parser
//! runs inside [`Notes::report`]. `json` reads the plans that are JSON.

pub mod json;

use std::fmt::Display;
use std::path::Path;

use indexmap::IndexMap;

use crate::admin::Topics;
use crate::client::properties::read_file_up_to;
use crate::output::warn;
use crate::{Exception, java};
use ottla_base::common::decode_text;

/// A remark that fits more places than this only counts the rest.
const PLACES_MAX: usize = 20;
/// An indented plan takes 200 bytes or more for each partition.
const PLAN_BYTES_MAX: u64 = 128 << 20;

/// Remarks about a file, each with the lines or members that it applies to.
#[derive(Default)]
pub struct Notes(IndexMap<String, Vec<String>>);

impl Notes {
    /// Prints the notes even if `parse` fails, since a misspelt name is often the cause.
    pub fn report<T>(path: impl Display, parse: impl FnOnce(&mut Self) -> T) -> T {
        let mut notes = Self::default();
        let result = parse(&mut notes);
        notes.lines().iter().for_each(|line| warn(format!("Warning: {path}: {line}")));
        result
    }

    pub fn add(&mut self, remark: impl Into<String>) {
        self.0.entry(remark.into()).or_default();
    }

    pub fn add_at(&mut self, place: impl Display, remark: impl Into<String>) {
        self.0.entry(remark.into()).or_default().push(place.to_string());
    }

    pub fn lines(&self) -> Vec<String> {
        let line = |(remark, places): (&String, &Vec<String>)| {
            let first = java::join(places.iter().take(PLACES_MAX), ", ");
            match places.len() {
                0 => remark.clone(),
                1..=PLACES_MAX => format!("{first}: {remark}"),
                count => format!("{first} and {} more: {remark}", count - PLACES_MAX),
            }
        };
        self.0.iter().map(line).collect()
    }
}

/// Reads a text file that may be as large as a plan.
pub fn read_text(path: &str) -> Result<String, Exception> {
    let read_error = |cause: String| {
        Exception::new("java.io.IOException", format!("Unable to read file {cause}"))
    };
    let bytes = read_file_up_to(Path::new(path), PLAN_BYTES_MAX)
        .map_err(|error| read_error(error.to_string()))?;
    decode_text(&bytes).map_err(|error| read_error(format!("{path}: {error}")))
}

/// The one of `known` that `name` may be a misspelling of.
pub fn nearest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let (name, limit) = (name.to_lowercase(), (name.len() / 4).clamp(1, 4));
    let candidates = known.iter().filter(|it| it.len().abs_diff(name.len()) <= limit);
    let scored = candidates.map(|it| (strsim::osa_distance(&name, it), *it));
    scored.filter(|(distance, _)| *distance <= limit).min().map(|(_, it)| it)
}

/// The end of a warning about an unknown name.
pub fn suggestion(nearest: Option<&str>) -> String {
    nearest.map_or_else(String::new, |name| format!(" Did you mean {name}?"))
}

/// Kafka's errors name at most one of the topics that a plan has wrong.
pub fn warn_of_failed_topics(topics: &Topics) {
    for (name, topic) in topics {
        if let Err(error) = Exception::check(topic.error_code, None) {
            warn(format!("Warning: the topic {name:?} cannot be used: {}", error.message));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remark_about_many_places_takes_one_line() {
        let mut notes = Notes::default();
        (1..=1000).for_each(|number| notes.add_at(number, "odd."));
        notes.add("empty.");
        let first = java::join(1..=PLACES_MAX, ", ");
        assert_eq!(notes.lines(), [format!("{first} and 980 more: odd."), "empty.".into()]);
    }
}
