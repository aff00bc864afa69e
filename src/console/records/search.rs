//! What the search box means, and whether a record matches. All forms but a regex ignore case.

use std::cell::Cell;

use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};

use super::decoder::Decoder;
use super::json;
use crate::PageError;
use crate::page::PageResult;
use ottla_protocol::batch::Record;
use ottla_registry::Side;

const QUERY_CHARS_MAX: usize = 1000;
/// A thread that serves producers would otherwise wait for the search's time slice to end.
const YIELD_BYTES: usize = 64 << 10;
const REGEX_BYTES_MAX: usize = 2 << 20;
/// A match cannot be interrupted, and at worst visits each position of a regex for each byte.
const POSITIONS_MAX: usize = 1100;
const RECORD_VISITS_MAX: usize = 100_000_000;

pub struct Search {
    scope: Scope,
    /// With a `field`, this only finds the candidates.
    pattern: Regex,
    field: Option<Field>,
    /// Whether what is sought may be escaped in JSON.
    needs_letters: bool,
    /// Those of the user's regex, or 0 for the other forms, which are quick.
    positions: usize,
    record_visits: Cell<usize>,
    unyielded_bytes: Cell<usize>,
    /// Whether a record was too large for the regex.
    pub has_skipped: Cell<bool>,
}

enum Scope {
    Everything,
    Side(Side),
    Headers,
}

struct Field {
    path: String,
    value: String,
    /// `name=value` as it was typed, for what is not JSON.
    as_text: Regex,
}

impl Search {
    /// Returns `None` for a blank box.
    pub fn parse(query: &str) -> PageResult<Option<Self>> {
        let query = query.trim();
        if query.is_empty() {
            return Ok(None);
        }
        if query.chars().count() > QUERY_CHARS_MAX {
            return Err(PageError::invalid(format!(
                "Shorten the search to {QUERY_CHARS_MAX} characters."
            )));
        }
        let (scope, term) = match query.split_once(':') {
            Some(("key", term)) => (Scope::Side(Side::Key), term.trim()),
            Some(("value", term)) => (Scope::Side(Side::Value), term.trim()),
            Some(("header", term)) => (Scope::Headers, term.trim()),
            _ => (Scope::Everything, query),
        };
        let is_path = |path: &str| {
            !path.is_empty() && path.chars().all(|it| it.is_alphanumeric() || "._-@$".contains(it))
        };
        let mut positions = 0;
        let (pattern, field) = if let Some(regex) =
            between(term, '/').or(term.strip_prefix("regex:"))
        {
            let tree = regex_syntax::ParserBuilder::new().utf8(false).build().parse(regex);
            positions = tree.map_or(0, |it| count_positions(&it));
            if positions > POSITIONS_MAX {
                return Err(PageError::invalid(
                    "The regular expression repeats too much. Lower its counts, or use * or +.",
                ));
            }
            (compile(regex)?, None)
        } else if let Some((path, value)) = term.split_once('=').filter(|it| is_path(it.0.trim())) {
            let value = unquoted(value.trim());
            let field = Field {
                path: format!(".{}", path.trim()),
                value: value.to_owned(),
                as_text: literal(term)?,
            };
            (field_candidates(path.trim(), value, term)?, Some(field))
        } else {
            (literal(unquoted(term))?, None)
        };
        let needs_letters = !term.is_ascii() || term.contains(['<', '>', '&', '\'']);
        Ok(Some(Self {
            scope,
            pattern,
            field,
            needs_letters,
            positions,
            record_visits: Cell::new(0),
            unyielded_bytes: Cell::new(0),
            has_skipped: Cell::new(false),
        }))
    }

    pub fn matches(&self, record: &Record, decoder: &mut Decoder<'_>) -> bool {
        self.record_visits.set(0);
        let bytes = self.unyielded_bytes.get()
            + size_of::<Record>()
            + record.value.as_ref().map_or(0, |it| it.len());
        self.unyielded_bytes.set(bytes % YIELD_BYTES);
        if bytes >= YIELD_BYTES {
            std::thread::yield_now();
        }
        let mut is_on = |side| {
            decoder
                .searchable(record, side, self.needs_letters)
                .is_some_and(|text| self.is_in(&text))
        };
        match self.scope {
            Scope::Everything => {
                is_on(Side::Key) || is_on(Side::Value) || self.is_in_headers(record)
            }
            Scope::Side(side) => is_on(side),
            Scope::Headers => self.is_in_headers(record),
        }
    }

    fn is_in_headers(&self, record: &Record) -> bool {
        record.headers.iter().any(|header| {
            let value = header.value.as_deref().unwrap_or_default();
            match &self.field {
                Some(field) if header.key.eq_ignore_ascii_case(&field.path.as_bytes()[1..]) => {
                    str::from_utf8(value).is_ok_and(|it| json::is_alike(it, &field.value))
                }
                _ => self.is_in(&header.key) || self.is_in(value),
            }
        })
    }

    fn is_in(&self, text: &[u8]) -> bool {
        let visits = self.record_visits.get() + self.positions * text.len();
        if visits > RECORD_VISITS_MAX {
            self.has_skipped.set(true);
            return false;
        }
        self.record_visits.set(visits);
        self.pattern.is_match(text)
            && self.field.as_ref().is_none_or(|field| {
                let json = str::from_utf8(text).ok().filter(|it| json::is_container(it));
                json.is_some_and(|it| json::has_field(it, &field.path, &field.value))
                    || field.as_text.is_match(text)
            })
    }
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

fn literal(text: &str) -> PageResult<Regex> {
    in_any_case(&regex::escape(text))
}

/// Finds the field's last name before its value or an array, which spares most records the walk.
fn field_candidates(path: &str, value: &str, term: &str) -> PageResult<Regex> {
    // JSON may escape these characters, so only what lies before them is sure to be there.
    let [name, start, term] =
        [path.rsplit('.').next(), value.split(['"', '\\', '/']).next(), Some(term)]
            .map(|it| regex::escape(it.unwrap_or_default()));
    in_any_case(&format!(r#"{name}"\s*:\s*(?:\[|"?{start})|{term}"#))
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
