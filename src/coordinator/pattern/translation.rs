//! Translates RE2/J syntax to the `regex` crate's in a single, non-recursive pass. Only whole-name
//! matches matter, so captures and greediness are validated and then dropped.

use std::collections::BTreeSet;

use super::cursor::PatternCursor;
use super::{Alphabet, DEPTH_MAX, PatternError, class};

/// RE2/J's limit for the numbers in `{n,m}`.
const REPETITIONS_MAX: u32 = 1000;
/// The most code points to case-fold. The crate visits every code point of a class, about 200 000
/// per millisecond, so without a limit one pattern of wide ranges could block a coordinator for
/// half a minute.
const FOLD_COST_MAX: u64 = 10_000_000;

/// The flags in effect. They are emitted around each affected item, because RE2/J allows flags
/// between an item and its repetition and the crate does not.
#[derive(Clone, Copy, Default)]
struct PatternFlags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
}

struct PatternTranslator<'a> {
    cursor: PatternCursor<'a>,
    alphabet: Alphabet,
    output: String,
    flags: PatternFlags,
    /// For each open group, the flags to restore when it closes.
    open_groups: Vec<PatternFlags>,
    group_names: BTreeSet<&'a str>,
    /// Whether `output` ends with an item that can be repeated.
    has_item: bool,
}

pub(super) fn translate(pattern: &str, alphabet: Alphabet) -> Result<String, PatternError> {
    let mut translator = PatternTranslator {
        cursor: PatternCursor { rest: pattern, fold_cost: 0 },
        alphabet,
        output: String::new(),
        flags: PatternFlags::default(),
        open_groups: Vec::new(),
        group_names: BTreeSet::new(),
        has_item: false,
    };
    let mut follows_repetition = false;
    while let Some(first) = translator.cursor.rest.chars().next() {
        match parse_repetition(&mut translator.cursor)? {
            Some(_) if follows_repetition => return Err(PatternError::NestedRepetition),
            Some(_) if !translator.has_item => return Err(PatternError::NothingToRepeat),
            Some(counts) => translator.output.push_str(&counts),
            None => translator.translate_token()?,
        }
        if translator.flags.ignores_case && translator.cursor.fold_cost > FOLD_COST_MAX {
            return Err(PatternError::TooLarge);
        }
        // RE2/J counts even a literal brace as a repetition here, and so rejects `{*`.
        follows_repetition = matches!(first, '*' | '+' | '?' | '{');
    }
    match translator.open_groups.is_empty() {
        true => Ok(translator.output),
        false => Err(PatternError::UnclosedGroup),
    }
}

impl PatternTranslator<'_> {
    /// Translates the next token, which is not a repetition.
    fn translate_token(&mut self) -> Result<(), PatternError> {
        if let Some(class) = class::parse_named(&mut self.cursor)? {
            self.push_class(&class);
            return Ok(());
        }
        let Some(first) = self.cursor.pop() else { return Ok(()) };
        match first {
            '(' => self.translate_group()?,
            ')' => {
                self.flags = self.open_groups.pop().ok_or(PatternError::UnopenedGroup)?;
                self.push_item(")");
            }
            '|' => self.start_branch("|"),
            '^' => self.push_item(if self.flags.is_multi_line { "(?m:^)" } else { "^" }),
            '$' => self.push_item(if self.flags.is_multi_line { "(?m:$)" } else { "$" }),
            '.' => self.push_item(if self.flags.dot_matches_newline { "(?s:.)" } else { "." }),
            '[' => class::parse_bracketed(&mut self.cursor).map(|class| self.push_class(&class))?,
            '\\' if self.cursor.skip("A") => self.push_item("^"),
            '\\' if self.cursor.skip("z") => self.push_item("$"),
            '\\' if self.cursor.skip("b") => self.push_item(r"(?-u:\b)"),
            '\\' if self.cursor.skip("B") => self.push_item(r"(?-u:\B)"),
            '\\' if self.cursor.skip("Q") => self.translate_quotation(),
            '\\' => self.cursor.parse_escape().map(|code| self.push_literal(code))?,
            character => self.push_literal(character.into()),
        }
        Ok(())
    }

    /// Translates the literal text after `\Q`, up to `\E` or the end of the pattern.
    fn translate_quotation(&mut self) {
        let quoted =
            self.cursor.take_until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.cursor.rest));
        quoted.chars().for_each(|character| self.push_literal(character.into()));
    }

    /// Translates the text after `(`: either a group with an optional name or flags, or bare flags,
    /// which apply to the rest of the enclosing group.
    fn translate_group(&mut self) -> Result<(), PatternError> {
        let outer = self.flags;
        if self.cursor.skip("?P<") || self.cursor.skip("?<") {
            self.parse_group_name()?;
        } else if self.cursor.skip("?") {
            self.parse_flags(true);
            if self.cursor.skip("-") && !self.parse_flags(false) {
                return Err(PatternError::Flags);
            }
            match self.cursor.pop() {
                Some(')') => return Ok(()),
                Some(':') => {}
                _ => return Err(PatternError::Flags),
            }
        }
        if self.open_groups.len() == DEPTH_MAX as usize {
            return Err(PatternError::TooDeep);
        }
        self.open_groups.push(outer);
        self.start_branch("(?:");
        Ok(())
    }

    fn parse_group_name(&mut self) -> Result<(), PatternError> {
        let name = self.cursor.take_until(">").unwrap_or_default();
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return Err(PatternError::GroupName);
        }
        if self.group_names.insert(name) { Ok(()) } else { Err(PatternError::DuplicateGroupName) }
    }

    /// Sets or clears the flags whose letters follow. Returns whether there were any.
    fn parse_flags(&mut self, is_enabled: bool) -> bool {
        let before = self.cursor.rest.len();
        loop {
            match self.cursor.rest.chars().next() {
                Some('i') => self.flags.ignores_case = is_enabled,
                Some('m') => self.flags.is_multi_line = is_enabled,
                Some('s') => self.flags.dot_matches_newline = is_enabled,
                Some('U') => {}
                _ => return self.cursor.rest.len() < before,
            }
            self.cursor.pop();
        }
    }

    fn push_literal(&mut self, code: u32) {
        self.push_set(&class::format_range(code, code));
    }

    fn push_class(&mut self, class: &str) {
        match self.alphabet {
            Alphabet::Ascii => self.push_set(&format!("[{class}&&[:ascii:]]")),
            Alphabet::Unicode => self.push_set(class),
        }
    }

    fn push_set(&mut self, set: &str) {
        if self.flags.ignores_case {
            self.push_item(&format!("(?i:{set})"))
        } else {
            self.push_item(set)
        }
    }

    fn push_item(&mut self, item: &str) {
        self.output.push_str(item);
        self.has_item = true;
    }

    fn start_branch(&mut self, start: &str) {
        self.output.push_str(start);
        self.has_item = false;
    }
}

/// Parses a repetition operator if one follows. It is always emitted with braces, so that the crate
/// cannot mistake a `?` for the lazy modifier of a preceding repetition.
fn parse_repetition(cursor: &mut PatternCursor<'_>) -> Result<Option<String>, PatternError> {
    let mut lookahead = *cursor;
    let Some((min, max)) = parse_bounds(&mut lookahead) else { return Ok(None) };
    if !(min..=REPETITIONS_MAX).contains(&max.unwrap_or(min)) {
        return Err(PatternError::RepetitionCount);
    }
    lookahead.skip("?");
    *cursor = lookahead;
    Ok(Some(format!("{{{min},{}}}", max.map(|max| max.to_string()).unwrap_or_default())))
}

/// Parses the minimum and maximum of a repetition. Braces that do not enclose counts are literals.
fn parse_bounds(cursor: &mut PatternCursor<'_>) -> Option<(u32, Option<u32>)> {
    match cursor.pop()? {
        '*' => Some((0, None)),
        '+' => Some((1, None)),
        '?' => Some((0, Some(1))),
        '{' => {
            let min = parse_count(cursor)?;
            if cursor.skip(",}") {
                return Some((min, None));
            }
            let max = if cursor.skip(",") { parse_count(cursor)? } else { min };
            cursor.skip("}").then_some((min, Some(max)))
        }
        _ => None,
    }
}

/// Parses a count. Digits with a leading zero are not a count; an overflow saturates and is
/// rejected later as too large.
fn parse_count(cursor: &mut PatternCursor<'_>) -> Option<u32> {
    let digits = cursor.take_digits(10, usize::MAX);
    let is_number = !matches!(digits.as_bytes(), [] | [b'0', _, ..]);
    is_number.then(|| digits.parse().unwrap_or(u32::MAX))
}
