//! What the search box, or one condition of the filter, means. All forms but a regex ignore case.

use std::collections::BTreeSet;

use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};

use super::comparison::{Comparison, Operator};
use super::json;
use super::memory::Charge;
use crate::PageError;
use crate::page::PageResult;
use crate::text::parse_time_ms;
use ottla_base::common::quoted;
use ottla_registry::Side;

const REGEX_BYTES_MAX: usize = 2 << 20;
/// What the patterns for a text take, for each of its bytes.
const LITERAL_MEMORY_FACTOR: usize = 4 << 10;
/// A match cannot be interrupted, and at worst visits each position of a regex for each byte.
const POSITIONS_MAX: usize = 1100;
/// Whatever is shown as hex has one of these bytes.
const BINARY_HINT: &str = r"(?-u:[\x00-\x08\x0b\x0c\x0e-\x1f\x80-\xff])";

pub struct Term {
    pub scope: Scope,
    /// With a `field`, this only finds the candidates.
    pub pattern: Regex,
    /// Finds the bytes that `pattern` might match as they are shown, if not as they are stored.
    pub hint: Regex,
    pub field: Option<Field>,
    /// Those of the user's regex, or 0 for the other forms, which are quick.
    pub positions: usize,
    pub is_number: bool,
}

#[derive(Clone, Copy)]
pub enum Scope {
    Everything,
    Side(Side),
    Headers,
}

impl Scope {
    pub fn split(text: &str) -> (Self, &str) {
        match text.split_once(':') {
            Some(("key", rest)) => (Self::Side(Side::Key), rest.trim()),
            Some(("value", rest)) => (Self::Side(Side::Value), rest.trim()),
            Some(("header", rest)) => (Self::Headers, rest.trim()),
            _ => (Self::Everything, text),
        }
    }
}

pub struct Field {
    /// It has a dot before each name, and is empty for all of a key or a value.
    pub path: String,
    pub comparison: Comparison,
    /// `name=value` as it was typed into the search box, for what is not JSON.
    pub as_text: Option<Regex>,
}

impl Field {
    pub fn is_in(&self, text: &[u8]) -> bool {
        let json = str::from_utf8(text).ok().filter(|it| json::is_container(it));
        json.is_some_and(|it| json::has_field(it, &self.path, &self.comparison))
            || self.as_text.as_ref().is_some_and(|it| it.is_match(text))
    }
}

impl Term {
    /// Whatever is no regex and no `path=value` is text, so that anything can be pasted.
    pub fn of_search(query: &str, charge: &mut Charge) -> PageResult<Self> {
        charge.add(LITERAL_MEMORY_FACTOR * query.len())?;
        let (scope, text) = Scope::split(query);
        if let Some(regex) = between(text, '/').or(text.strip_prefix("regex:")) {
            return Self::of_regex(scope, regex, charge);
        }
        let (path, rest) = split_path(text);
        let Some(value) = rest.strip_prefix('=').filter(|_| !path.is_empty()) else {
            return Self::of_text(scope, unquoted(text));
        };
        let value = unquoted(value.trim());
        let term = Self::of_text(scope, text)?;
        let field = Field {
            path: format!(".{path}"),
            comparison: Comparison::with_text(Operator::Equal, value),
            as_text: Some(term.pattern),
        };
        // Both forms begin with the last name, because a regex seeks one word faster than two.
        let typed_form = literal(&text[path.rfind('.').map_or(0, |at| at + 1)..]);
        let pattern = in_any_case(&format!("{}|{typed_form}", field_candidates(path, value)))?;
        Ok(Self { pattern, field: Some(field), ..term })
    }

    /// Refuses what could be meant in two ways.
    pub fn of_filter(condition: &str, charge: &mut Charge) -> PageResult<Self> {
        charge.add(LITERAL_MEMORY_FACTOR * condition.len())?;
        let refusal = || {
            PageError::invalid(format!(
                "{} is not a condition. Write one as total>=100, join several with “and” or “or”, use no parentheses, and put other text in double quotes.",
                quoted(condition)
            ))
        };
        let is_word = |text: &str| {
            !text.is_empty()
                && !text.contains(|it| " ()[]\"&|<>=!".contains(it))
                && !text.starts_with('\'')
        };
        let (scope, text) = Scope::split(condition);
        if let Some(regex) = between(text, '/') {
            return Self::of_regex(scope, regex, charge);
        }
        let (path, rest) = split_path(text);
        let Some((operator, value)) = Operator::split(rest) else {
            let text = between(text, '"')
                .filter(|it| !it.contains("\" "))
                .or(is_word(text).then_some(text));
            return Self::of_text(scope, text.ok_or_else(refusal)?);
        };
        let value = value.trim();
        let is_date = |text: &str| text.contains('-') && parse_time_ms(text).is_some();
        let comparison = match between(value, '"').filter(|it| !it.contains("\" ")) {
            Some(text) if is_date(text) => Comparison::parse(operator, text)?,
            Some(text) => Comparison::with_text(operator, text),
            None if is_word(value) || is_date(value) => Comparison::parse(operator, value)?,
            None => return Err(refusal()),
        };
        let field_path = match (path, scope) {
            ("", Scope::Side(_)) => String::new(),
            ("", _) => return Err(refusal()),
            _ => format!(".{path}"),
        };
        Ok(Self {
            scope,
            pattern: in_any_case(&field_candidates(path, ""))?,
            hint: in_any_case(&text_hint(path))?,
            field: Some(Field { path: field_path, comparison, as_text: None }),
            positions: 0,
            is_number: false,
        })
    }

    /// The comparison with all of a key or a value, if it is one.
    pub fn whole_field(&self) -> Option<&Field> {
        self.field.as_ref().filter(|it| it.path.is_empty())
    }

    fn of_text(scope: Scope, text: &str) -> PageResult<Self> {
        Ok(Self {
            scope,
            pattern: in_any_case(&literal(text))?,
            hint: in_any_case(&text_hint(text))?,
            field: None,
            positions: 0,
            is_number: text.parse::<i64>().is_ok(),
        })
    }

    fn of_regex(scope: Scope, regex: &str, charge: &mut Charge) -> PageResult<Self> {
        // Matching fills a cache that may be as large as the compiled form.
        charge.add(2 * REGEX_BYTES_MAX)?;
        let tree = regex_syntax::ParserBuilder::new().utf8(false).build().parse(regex).ok();
        let positions = tree.as_ref().map_or(0, count_positions);
        if positions > POSITIONS_MAX {
            return Err(PageError::invalid(
                "The regular expression repeats too much. Lower its counts, or use * or +.",
            ));
        }
        let mut hints = vec![if regex.contains(['"', '/']) { r"\\" } else { r"\\u" }];
        if regex.contains(' ') || regex.contains(r"\s") {
            // Pages put blanks between the bytes of hex, and after the colons of JSON.
            hints.push(BINARY_HINT);
            hints.extend(regex.contains(':').then_some("\":"));
        }
        let hint = compile(&hints.join("|"))?;
        Ok(Self { scope, pattern: compile(regex)?, hint, field: None, positions, is_number: false })
    }
}

/// The path with which `text` begins, and the rest.
fn split_path(text: &str) -> (&str, &str) {
    let rest = text.trim_start_matches(|it: char| it.is_alphanumeric() || "._-@$".contains(it));
    (&text[..text.len() - rest.len()], rest.trim_start())
}

fn text_hint(text: &str) -> String {
    // Pages write these for characters that cannot be seen, or are not UTF-8.
    if text.contains(['\\', char::REPLACEMENT_CHARACTER]) {
        return String::new();
    }
    let escape = |character: char| match character {
        '"' | '/' => r"\\".to_owned(),
        // With any byte after them, the regex seeks their common start, which is quickest.
        ..='\x7f' => format!(r"(?-i:\\u00){:02x}(?s-u:.)", u32::from(character)),
        _ => r"\\u".to_owned(),
    };
    let characters = text.chars().flat_map(|it| [it.to_ascii_lowercase(), it.to_ascii_uppercase()]);
    let mut hints = BTreeSet::from_iter(characters.map(escape));
    let is_hex = |word: &str| word.len() <= 2 && word.bytes().all(|it| it.is_ascii_hexdigit());
    if text.split_whitespace().all(is_hex) {
        hints.insert(BINARY_HINT.to_owned());
    }
    let has_punctuation = text.contains([':', ',', '{', '}', '[', ']']);
    if has_punctuation && text.contains([' ', '"']) || text.ends_with([',', '}', ']']) {
        // An opened record lays its JSON out with other blanks.
        let visible = text.matches(|it: char| !it.is_whitespace()).map(regex::escape);
        hints.insert(Vec::from_iter(visible).join(r"(?-u:\s)*"));
    }
    Vec::from_iter(hints).join("|")
}

/// The length of a regex with its repetitions written out. The parser bounds the depth.
fn count_positions(tree: &Hir) -> usize {
    let inner = tree.kind().subs().iter().map(count_positions).fold(0, usize::saturating_add);
    match tree.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(it) => inner.saturating_mul(it.max.unwrap_or(it.min).max(1) as usize),
        _ => inner.max(1),
    }
}

fn between(text: &str, mark: char) -> Option<&str> {
    text.strip_prefix(mark)?.strip_suffix(mark)
}

/// A piece of JSON such as `"a":"b"` keeps its quotes.
fn unquoted(text: &str) -> &str {
    between(text, '"').filter(|it| !it.contains('"')).unwrap_or(text)
}

/// A row shows any run of blanks and line breaks as one space.
fn literal(text: &str) -> String {
    regex::escape(text).replace(' ', r"(?-u:\s)+")
}

/// Finds the field's last name before its value or an array, which spares most records the walk.
fn field_candidates(path: &str, value: &str) -> String {
    let name = regex::escape(path.rsplit('.').next().unwrap_or_default());
    // JSON may escape these characters, so only what lies before them is sure to be there.
    let start = regex::escape(value.split(['"', '\\', '/']).next().unwrap_or_default());
    format!(r#"{name}"\s*:\s*(?:\[|"?{start})"#)
}

fn in_any_case(pattern: &str) -> PageResult<Regex> {
    compile(&format!("(?i{}){pattern}", if pattern.is_ascii() { "-u" } else { "" }))
}

fn compile(pattern: &str) -> PageResult<Regex> {
    RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build().map_err(|error| {
        let error = error.to_string();
        let reason = error.rsplit("error: ").next().unwrap_or_default().trim_end_matches('.');
        PageError::invalid(format!("The regular expression is not valid: {reason}. To search for it as text, put it in quotes."))
    })
}
