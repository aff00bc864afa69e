//! The keys and values that the performance test sends.

use std::io::Write;

use regex::Regex;

use super::options::{KeyDistribution, PerfOptions};
use crate::console::producer::ParsedRecord;
use crate::input::read_text;
use crate::{Output, ToolError, ToolResult};

pub struct Payloads {
    source: ValueSource,
    key_distribution: KeyDistribution,
    key_range: u64,
    random: SplitMix,
    key: Vec<u8>,
    value: Vec<u8>,
}

enum ValueSource {
    Letters { size_bytes: usize },
    Lines(Vec<String>),
    Ordinal,
}

/// The generator SplitMix64. It is fast enough not to be what the test measures.
struct SplitMix(u64);

impl SplitMix {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let word = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    /// Scales eight random bytes to the letters A to Z, every other byte in one multiplication.
    fn letters(&mut self) -> [u8; 8] {
        const LOW_BYTES: u64 = 0x00ff_00ff_00ff_00ff;
        let scale = |word: u64| ((word & LOW_BYTES) * 26) & !LOW_BYTES;
        let word = self.next();
        ((scale(word) >> 8) + scale(word >> 8) + u64::from_le_bytes([b'A'; 8])).to_le_bytes()
    }
}

impl Payloads {
    pub fn new(options: &PerfOptions, out: &mut Output) -> ToolResult<Self> {
        let source = match (&options.payload_file, options.record_size) {
            (Some(path), _) => {
                ValueSource::Lines(read_lines(path, &options.payload_delimiter, out)?)
            }
            (None, Some(size)) => ValueSource::Letters { size_bytes: size as usize },
            (None, None) => ValueSource::Ordinal,
        };
        Ok(Self {
            source,
            key_distribution: options.key_distribution,
            key_range: options.record_key_range.unwrap_or(1) as u64,
            random: SplitMix(options.random_seed as u64),
            key: Vec::new(),
            value: Vec::new(),
        })
    }

    pub fn record(&mut self, ordinal: i64) -> ParsedRecord<'_> {
        let value = match &self.source {
            ValueSource::Letters { size_bytes } => {
                self.value.resize(size_bytes.next_multiple_of(8), 0);
                for chunk in self.value.as_chunks_mut().0 {
                    *chunk = self.random.letters();
                }
                &self.value[..*size_bytes]
            }
            ValueSource::Lines(lines) => {
                lines[self.random.next() as usize % lines.len()].as_bytes()
            }
            ValueSource::Ordinal => decimal(ordinal as u64, &mut self.value),
        };
        let key = match self.key_distribution {
            KeyDistribution::None => None,
            KeyDistribution::Range => Some(ordinal as u64),
            KeyDistribution::Random => Some(self.random.next()),
        };
        let key = key.map(|number| decimal(number % self.key_range, &mut self.key));
        ParsedRecord { headers: Vec::new(), key, value: Some(value) }
    }
}

fn decimal(number: u64, buffer: &mut Vec<u8>) -> &[u8] {
    buffer.clear();
    // A vector takes every write.
    let _ = write!(buffer, "{number}");
    buffer
}

fn read_lines(path: &str, delimiter: &str, out: &mut Output) -> ToolResult<Vec<String>> {
    let full_path = std::env::current_dir().unwrap_or_default().join(path);
    writeln!(out, "Reading payloads from: {}", full_path.display())?;
    let delimiter = parse_delimiter(delimiter)?;
    let lines = if full_path.exists() { split(&read_text(path)?, &delimiter) } else { Vec::new() };
    if lines.is_empty() {
        return Err(ToolError::illegal_argument("File does not exist or empty file provided."));
    }
    writeln!(out, "Number of records read: {}", lines.len())?;
    Ok(lines)
}

/// Once a file is read, all its line endings are `\n`.
fn parse_delimiter(pattern: &str) -> ToolResult<Regex> {
    let endings = ["\\r\\n", "\r\n", "\\r", "\r"];
    let pattern = endings.iter().fold(pattern.to_owned(), |it, ending| it.replace(ending, "\n"));
    Regex::new(&pattern)
        .map_err(|error| ToolError::exception("java.util.regex.PatternSyntaxException", error))
}

/// As with Java's `Scanner`, a delimiter at either end makes no empty line.
fn split(text: &str, delimiter: &Regex) -> Vec<String> {
    let mut lines = Vec::new();
    for (index, line) in delimiter.split(text).enumerate() {
        lines.extend((index > 0 || !line.is_empty()).then(|| line.to_owned()));
    }
    lines.pop_if(|line| line.is_empty());
    lines
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn random_values_have_all_capital_letters_and_nothing_else() {
        let mut random = SplitMix(0);
        let words = Vec::from_iter((0..1000).map(|_| random.letters()));
        for place in 0..8 {
            let letters = BTreeSet::from_iter(words.iter().map(|word| word[place]));
            assert_eq!(letters, BTreeSet::from_iter(b'A'..=b'Z'));
        }
    }

    #[test]
    fn a_delimiter_may_name_any_line_ending() {
        for pattern in ["\\r\\n", "\r\n", "\\r?\\n", "\\r", "[\\r\\n]+"] {
            let delimiter = parse_delimiter(pattern).ok().unwrap();
            assert_eq!(split("ab\ncd\n", &delimiter), ["ab", "cd"], "{pattern}");
        }
    }

    #[test]
    fn only_the_empty_lines_inside_a_file_are_values() {
        let lines = |text| split(text, &Regex::new("\\n").unwrap());
        assert_eq!(lines("\na\n\nb\n"), ["a", "", "b"]);
        assert!(lines("\n").is_empty() && lines("").is_empty());
    }
}
