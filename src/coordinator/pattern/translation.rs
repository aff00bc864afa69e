//! From RE2/J's syntax to the `regex` crate's, in one pass without recursion. Only whether a whole
//! name matches is of interest, so captures and greediness are checked and then left out.

use std::collections::BTreeSet;

use super::cursor::PatternCursor;
use super::{Alphabet, DEPTH_MAX, PatternError, class};

/// RE2/J's limit for the numbers in `{n,m}`.
const REPETITIONS_MAX: u32 = 1000;
/// To ignore case the crate visits each code point of a class, some 200 000 in a millisecond. Without
/// a limit, one expression full of wide ranges would hold a coordinator up for half a minute.
const FOLD_COST_MAX: u64 = 10_000_000;

/// They are written around each item that they bear on, since RE2/J lets flags stand between an
/// item and its repetition and the crate does not.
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
    /// For each group that is open, the flags that hold again after it.
    open_groups: Vec<PatternFlags>,
    group_names: BTreeSet<&'a str>,
    /// Whether `out` ends in something that can be repeated.
    has_item: bool,
}

pub(super) fn translate(pattern: &str, alphabet: Alphabet) -> Result<String, PatternError> {
    let mut translation = PatternTranslator {
        cursor: PatternCursor { rest: pattern, fold_cost: 0 },
        alphabet,
        output: String::new(),
        flags: PatternFlags::default(),
        open_groups: Vec::new(),
        group_names: BTreeSet::new(),
        has_item: false,
    };
    let mut follows_repetition = false;
    while let Some(first) = translation.cursor.rest.chars().next() {
        match parse_repetition(&mut translation.cursor)? {
            Some(_) if follows_repetition => return Err(PatternError::NestedRepetition),
            Some(_) if !translation.has_item => return Err(PatternError::NothingToRepeat),
            Some(counts) => translation.output.push_str(&counts),
            None => translation.translate_token()?,
        }
        if translation.flags.ignores_case && translation.cursor.fold_cost > FOLD_COST_MAX {
            return Err(PatternError::TooLarge);
        }
        // RE2/J counts a brace here even where it stands for itself, and so refuses `{*`.
        follows_repetition = matches!(first, '*' | '+' | '?' | '{');
    }
    match translation.open_groups.is_empty() {
        true => Ok(translation.output),
        false => Err(PatternError::UnclosedGroup),
    }
}

impl PatternTranslator<'_> {
    /// Translates whatever comes next that is not a repetition.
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

    /// What follows `\Q` stands for itself, up to `\E` or the end.
    fn translate_quotation(&mut self) {
        let quoted =
            self.cursor.take_until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.cursor.rest));
        quoted.chars().for_each(|character| self.push_literal(character.into()));
    }

    /// What follows a `(`: a group, perhaps with a name or flags, or flags alone, which hold to the
    /// end of the group that they stand in.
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

    /// Switches the flags whose letters follow, and returns whether there were any.
    fn parse_flags(&mut self, on: bool) -> bool {
        let before = self.cursor.rest.len();
        loop {
            match self.cursor.rest.chars().next() {
                Some('i') => self.flags.ignores_case = on,
                Some('m') => self.flags.is_multi_line = on,
                Some('s') => self.flags.dot_matches_newline = on,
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

/// Reads a repetition if one follows. It is always written with braces, so that the crate cannot
/// take it for the `?` that makes the one before it lazy.
fn parse_repetition(text: &mut PatternCursor<'_>) -> Result<Option<String>, PatternError> {
    let mut ahead = *text;
    let Some((least, most)) = parse_bounds(&mut ahead) else { return Ok(None) };
    if !(least..=REPETITIONS_MAX).contains(&most.unwrap_or(least)) {
        return Err(PatternError::RepetitionCount);
    }
    ahead.skip("?");
    *text = ahead;
    Ok(Some(format!("{{{least},{}}}", most.map(|most| most.to_string()).unwrap_or_default())))
}

/// How often at least, and at most. Braces around anything but counts are ordinary characters.
fn parse_bounds(text: &mut PatternCursor<'_>) -> Option<(u32, Option<u32>)> {
    match text.pop()? {
        '*' => Some((0, None)),
        '+' => Some((1, None)),
        '?' => Some((0, Some(1))),
        '{' => {
            let least = parse_count(text)?;
            if text.skip(",}") {
                return Some((least, None));
            }
            let most = if text.skip(",") { parse_count(text)? } else { least };
            text.skip("}").then_some((least, Some(most)))
        }
        _ => None,
    }
}

/// A number with a leading zero is none; one that overflows is merely too large.
fn parse_count(text: &mut PatternCursor<'_>) -> Option<u32> {
    let digits = text.take_digits(10, usize::MAX);
    let is_number = !matches!(digits.as_bytes(), [] | [b'0', _, ..]);
    is_number.then(|| digits.parse().unwrap_or(u32::MAX))
}
