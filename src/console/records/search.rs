//! Whether a record matches the search box and the filter.
//!
//! A term is tried on the stored bytes, or on their JSON if they have a schema. Only where its hint
//! says that this may not be enough are they turned into the texts that pages show.

use super::batch::Omission;
use super::decoder::{Decoded, Decoder, Format, as_text, binary_integer, bytes_of, hex};
use super::json;
use super::memory::{Charge, Memory};
use super::preview::SHOWN_CHARS_MAX;
use super::term::{Field, Scope, Term};
use crate::PageError;
use crate::page::PageResult;
use crate::text::{indent_json, with_visible_characters};
use ottla_base::common::truncate_chars;
use ottla_protocol::batch::{Record, RecordHeader};
use ottla_registry::Side;

const QUERY_CHARS_MAX: usize = 1000;
const CONDITIONS_MAX: usize = 16;
/// A thread that serves producers would otherwise wait for the search's time slice to end.
const YIELD_BYTES: usize = 64 << 10;
/// The positions of regexes times the bytes that they are tried on.
const RECORD_VISITS_MAX: usize = 100_000_000;

pub struct Search {
    /// That of the search box.
    term: Option<Term>,
    /// Those of the filter. All conditions of one must hold.
    alternatives: Vec<Vec<Condition>>,
    unyielded_bytes: usize,
    _charge: Charge,
}

struct Condition {
    term: Term,
    is_negated: bool,
}

impl Search {
    /// Returns `None` if both are blank.
    pub fn parse(query: &str, filter: &str, memory: &Memory) -> PageResult<Option<Self>> {
        let query = query.trim();
        if query.chars().count().max(filter.chars().count()) > QUERY_CHARS_MAX {
            return Err(PageError::invalid(format!(
                "Shorten the search to {QUERY_CHARS_MAX} characters."
            )));
        }
        let mut charge = memory.charge(0)?;
        let term = (!query.is_empty()).then(|| Term::of_search(query, &mut charge)).transpose()?;
        let alternatives = parse_filter(filter, &mut charge)?;
        let is_blank = term.is_none() && alternatives.is_empty();
        Ok((!is_blank).then_some(Self { term, alternatives, unyielded_bytes: 0, _charge: charge }))
    }

    pub fn matches(
        &mut self,
        record: &Record,
        decoder: &mut Decoder<'_>,
    ) -> Result<bool, Omission> {
        self.unyielded_bytes +=
            size_of::<Record>() + record.value.as_ref().map_or(0, |it| it.len());
        if self.unyielded_bytes >= YIELD_BYTES {
            self.unyielded_bytes = 0;
            std::thread::yield_now();
        }
        let mut candidate = Candidate { record, decoder, sides: Vec::new(), visits: 0 };
        if let Some(term) = &self.term
            && !candidate.has(term)?
        {
            return Ok(false);
        }
        for conditions in &self.alternatives {
            if candidate.meets(conditions)? {
                return Ok(true);
            }
        }
        Ok(self.alternatives.is_empty())
    }
}

fn parse_filter(filter: &str, charge: &mut Charge) -> PageResult<Vec<Vec<Condition>>> {
    let words = split_words(filter)?;
    if words.is_empty() {
        return Ok(Vec::new());
    }
    let is_or = |word: &&str| word.eq_ignore_ascii_case("or");
    let is_and = |word: &&str| word.eq_ignore_ascii_case("and");
    if words.iter().filter(|it| is_or(it) || is_and(it)).count() >= CONDITIONS_MAX {
        return Err(PageError::invalid(format!("Use at most {CONDITIONS_MAX} conditions.")));
    }
    let mut condition = |words: &[&str]| {
        let is_negated = words.first().is_some_and(|it| it.eq_ignore_ascii_case("not"));
        let term = Term::of_filter(&words[usize::from(is_negated)..].join(" "), charge)?;
        Ok(Condition { term, is_negated })
    };
    words.split(is_or).map(|words| words.split(is_and).map(&mut condition).collect()).collect()
}

/// Splits at the blanks outside of quotes and regexes.
fn split_words(filter: &str) -> PageResult<Vec<&str>> {
    let mut words = Vec::new();
    let mut start = 0;
    let mut closing_mark = None;
    for (at, character) in filter.char_indices() {
        let end = at + character.len_utf8();
        let ends_word = filter[end..].chars().next().is_none_or(char::is_whitespace);
        match (closing_mark, character) {
            (Some(mark), _) if mark == character && ends_word => closing_mark = None,
            (Some(_), _) => {}
            (None, '"') => closing_mark = Some('"'),
            (None, '/') if Scope::split(&filter[start..at]).1.is_empty() => {
                closing_mark = Some('/')
            }
            (None, _) if character.is_whitespace() => {
                words.push(&filter[start..at]);
                start = end;
            }
            (None, _) => {}
        }
    }
    if let Some(mark) = closing_mark {
        return Err(PageError::invalid(format!(
            "A condition of the filter lacks the {mark} at its end."
        )));
    }
    words.push(&filter[start..]);
    words.retain(|word| !word.is_empty());
    Ok(words)
}

/// A record while terms are tried on it.
struct Candidate<'a, 'd> {
    record: &'a Record,
    decoder: &'a mut Decoder<'d>,
    /// What schemas have decoded so far.
    sides: Vec<(Side, Decoded<'a>)>,
    visits: usize,
}

impl Candidate<'_, '_> {
    fn meets(&mut self, conditions: &[Condition]) -> Result<bool, Omission> {
        for condition in conditions {
            if self.has(&condition.term)? == condition.is_negated {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn has(&mut self, term: &Term) -> Result<bool, Omission> {
        match term.scope {
            Scope::Everything => Ok(self.has_on(Side::Key, term)?
                || self.has_on(Side::Value, term)?
                || self.has_in_headers(term)?),
            Scope::Side(side) => self.has_on(side, term),
            Scope::Headers => self.has_in_headers(term),
        }
    }

    fn has_on(&mut self, side: Side, term: &Term) -> Result<bool, Omission> {
        let Some(stored) = bytes_of(self.record, side) else {
            return Ok(term.whole_field().is_some_and(|it| it.comparison.accepts_null()));
        };
        let mut bytes = &stored[..];
        if self.decoder.may_have_schema(self.record, bytes) {
            if self.sides.iter().all(|it| it.0 != side)
                && let Some(Ok(decoded)) = self.decoder.by_schema(self.record, side)?
            {
                self.sides.push((side, decoded));
            }
            bytes =
                self.sides.iter().find(|it| it.0 == side).map_or(bytes, |it| it.1.text.as_bytes());
        }
        if let Some(field) = term.whole_field() {
            return Ok(is_accepted(field, Some(bytes)));
        }
        let mut trial = Trial { term, memory: &self.decoder.memory, visits: &mut self.visits };
        trial.finds_in(bytes, self.decoder.format)
    }

    fn has_in_headers(&mut self, term: &Term) -> Result<bool, Omission> {
        let mut trial = Trial { term, memory: &self.decoder.memory, visits: &mut self.visits };
        for header in &self.record.headers {
            if trial.finds_in_header(header)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Compares all of a key, a value or a header's value.
fn is_accepted(field: &Field, bytes: Option<&[u8]>) -> bool {
    let comparison = &field.comparison;
    let Some(bytes) = bytes else { return comparison.accepts_null() };
    match (binary_integer(bytes), as_text(bytes)) {
        (Some(integer), _) => comparison.accepts(&integer.to_string()),
        (None, Some(text)) => comparison.accepts(&json::content(text)),
        (None, None) => comparison.accepts(&hex(&bytes[..bytes.len().min(QUERY_CHARS_MAX)])),
    }
}

/// One term on one record.
struct Trial<'a> {
    term: &'a Term,
    memory: &'a Memory,
    visits: &'a mut usize,
}

impl Trial<'_> {
    fn finds_in_header(&mut self, header: &RecordHeader) -> Result<bool, Omission> {
        let value = header.value.as_deref().unwrap_or_default();
        match &self.term.field {
            Some(field) if header.key.eq_ignore_ascii_case(&field.path.as_bytes()[1..]) => {
                let shown = Decoded::plain(value, Format::Detected, usize::MAX, self.memory)?;
                let is_as_typed = field.as_text.is_some() && field.comparison.accepts(&shown.text);
                Ok(is_as_typed || is_accepted(field, header.value.as_deref()))
            }
            _ => Ok(self.finds_in(&header.key, Format::Detected)?
                || self.finds_in(value, Format::Detected)?),
        }
    }

    fn finds_in(&mut self, bytes: &[u8], format: Format) -> Result<bool, Omission> {
        let may_be_shown = match (format, binary_integer(bytes)) {
            (Format::Hex, _) => true,
            (Format::Detected, Some(integer))
                if self.is_match(integer.to_string().as_bytes())? =>
            {
                return Ok(true);
            }
            // Whoever seeks the key 42 does not mean all those with the byte 0x42.
            (Format::Detected, Some(_)) if self.term.is_number => false,
            _ if self.is_match(bytes)? => return Ok(true),
            (_, integer) => integer.is_some() || self.term.hint.is_match(bytes),
        };
        Ok(may_be_shown && self.finds_as_shown(bytes, format)?)
    }

    fn finds_as_shown(&mut self, bytes: &[u8], format: Format) -> Result<bool, Omission> {
        let shown = Decoded::plain(bytes, format, usize::MAX, self.memory)?;
        let start = truncate_chars(&shown.text, SHOWN_CHARS_MAX);
        let _copies = self.memory.charge(shown.text.len() + json::LAYOUT_FACTOR * start.len())?;
        if self.is_match(shown.text.as_bytes())?
            || self.is_match(json::without_escapes(&shown.text).as_bytes())?
        {
            return Ok(true);
        }
        let visible = with_visible_characters(start);
        Ok(self.is_match(visible.as_bytes())?
            || shown.encoding.is_json() && self.is_match(indent_json(&visible).as_bytes())?)
    }

    fn is_match(&mut self, text: &[u8]) -> Result<bool, Omission> {
        *self.visits += self.term.positions * text.len();
        if *self.visits > RECORD_VISITS_MAX {
            return Err(Omission::Expression);
        }
        Ok(self.term.pattern.is_match(text)
            && self.term.field.as_ref().is_none_or(|it| it.is_in(text)))
    }
}
