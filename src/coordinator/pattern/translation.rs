//! From RE2/J's syntax to the `regex` crate's, in one pass without recursion. Only whether a whole
//! name matches is of interest, so captures and greediness are checked and then left out.

use std::collections::BTreeSet;

use super::cursor::Cursor;
use super::{Alphabet, DEPTH_MAX, PatternFault, class};

/// RE2/J's limit for the numbers in `{n,m}`.
const REPETITIONS_MAX: u32 = 1000;
/// To ignore case the crate visits each code point of a class, some 200 000 in a millisecond. Without
/// a limit, one expression full of wide ranges would hold a coordinator up for half a minute.
const FOLDED_BREADTH_MAX: u64 = 10_000_000;

/// They are written around each item that they bear on, since RE2/J lets flags stand between an
/// item and its repetition and the crate does not.
#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
}

struct Translation<'a> {
    text: Cursor<'a>,
    alphabet: Alphabet,
    out: String,
    flags: Flags,
    /// For each group that is open, the flags that hold again after it.
    open_groups: Vec<Flags>,
    group_names: BTreeSet<&'a str>,
    /// Whether `out` ends in something that can be repeated.
    has_item: bool,
}

pub(super) fn translate(pattern: &str, alphabet: Alphabet) -> Result<String, PatternFault> {
    let mut translation = Translation {
        text: Cursor { rest: pattern, breadth: 0 },
        alphabet,
        out: String::new(),
        flags: Flags::default(),
        open_groups: Vec::new(),
        group_names: BTreeSet::new(),
        has_item: false,
    };
    let mut follows_repetition = false;
    while let Some(first) = translation.text.rest.chars().next() {
        match repetition(&mut translation.text)? {
            Some(_) if follows_repetition => return Err(PatternFault::NestedRepetition),
            Some(_) if !translation.has_item => return Err(PatternFault::NothingToRepeat),
            Some(counts) => translation.out.push_str(&counts),
            None => translation.token()?,
        }
        if translation.flags.ignores_case && translation.text.breadth > FOLDED_BREADTH_MAX {
            return Err(PatternFault::TooLarge);
        }
        // RE2/J counts a brace here even where it stands for itself, and so refuses `{*`.
        follows_repetition = matches!(first, '*' | '+' | '?' | '{');
    }
    match translation.open_groups.is_empty() {
        true => Ok(translation.out),
        false => Err(PatternFault::UnclosedGroup),
    }
}

impl Translation<'_> {
    /// Translates whatever comes next that is not a repetition.
    fn token(&mut self) -> Result<(), PatternFault> {
        if let Some(class) = class::named(&mut self.text)? {
            self.class(&class);
            return Ok(());
        }
        let Some(first) = self.text.pop() else { return Ok(()) };
        match first {
            '(' => self.group()?,
            ')' => {
                self.flags = self.open_groups.pop().ok_or(PatternFault::UnopenedGroup)?;
                self.item(")");
            }
            '|' => self.branch("|"),
            '^' => self.item(if self.flags.is_multi_line { "(?m:^)" } else { "^" }),
            '$' => self.item(if self.flags.is_multi_line { "(?m:$)" } else { "$" }),
            '.' => self.item(if self.flags.dot_matches_newline { "(?s:.)" } else { "." }),
            '[' => class::bracketed(&mut self.text).map(|class| self.class(&class))?,
            '\\' if self.text.skip("A") => self.item("^"),
            '\\' if self.text.skip("z") => self.item("$"),
            '\\' if self.text.skip("b") => self.item(r"(?-u:\b)"),
            '\\' if self.text.skip("B") => self.item(r"(?-u:\B)"),
            '\\' if self.text.skip("Q") => self.quotation(),
            '\\' => self.text.escaped().map(|code| self.literal(code))?,
            character => self.literal(character.into()),
        }
        Ok(())
    }

    /// What follows `\Q` stands for itself, up to `\E` or the end.
    fn quotation(&mut self) {
        let quoted = self.text.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.text.rest));
        quoted.chars().for_each(|character| self.literal(character.into()));
    }

    /// What follows a `(`: a group, perhaps with a name or flags, or flags alone, which hold to the
    /// end of the group that they stand in.
    fn group(&mut self) -> Result<(), PatternFault> {
        let outer = self.flags;
        if self.text.skip("?P<") || self.text.skip("?<") {
            self.group_name()?;
        } else if self.text.skip("?") {
            self.switch_flags(true);
            if self.text.skip("-") && !self.switch_flags(false) {
                return Err(PatternFault::Flags);
            }
            match self.text.pop() {
                Some(')') => return Ok(()),
                Some(':') => {}
                _ => return Err(PatternFault::Flags),
            }
        }
        if self.open_groups.len() == DEPTH_MAX as usize {
            return Err(PatternFault::TooDeep);
        }
        self.open_groups.push(outer);
        self.branch("(?:");
        Ok(())
    }

    fn group_name(&mut self) -> Result<(), PatternFault> {
        let name = self.text.until(">").unwrap_or_default();
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return Err(PatternFault::GroupName);
        }
        if self.group_names.insert(name) { Ok(()) } else { Err(PatternFault::DuplicateGroupName) }
    }

    /// Switches the flags whose letters follow, and returns whether there were any.
    fn switch_flags(&mut self, on: bool) -> bool {
        let before = self.text.rest.len();
        loop {
            match self.text.rest.chars().next() {
                Some('i') => self.flags.ignores_case = on,
                Some('m') => self.flags.is_multi_line = on,
                Some('s') => self.flags.dot_matches_newline = on,
                Some('U') => {}
                _ => return self.text.rest.len() < before,
            }
            self.text.pop();
        }
    }

    fn literal(&mut self, code: u32) {
        self.characters(&class::range(code, code));
    }

    fn class(&mut self, class: &str) {
        match self.alphabet {
            Alphabet::Ascii => self.characters(&format!("[{class}&&[:ascii:]]")),
            Alphabet::Unicode => self.characters(class),
        }
    }

    fn characters(&mut self, set: &str) {
        if self.flags.ignores_case { self.item(&format!("(?i:{set})")) } else { self.item(set) }
    }

    fn item(&mut self, item: &str) {
        self.out.push_str(item);
        self.has_item = true;
    }

    fn branch(&mut self, start: &str) {
        self.out.push_str(start);
        self.has_item = false;
    }
}

/// Reads a repetition if one follows. It is always written with braces, so that the crate cannot
/// take it for the `?` that makes the one before it lazy.
fn repetition(text: &mut Cursor<'_>) -> Result<Option<String>, PatternFault> {
    let mut ahead = *text;
    let Some((least, most)) = counts(&mut ahead) else { return Ok(None) };
    if !(least..=REPETITIONS_MAX).contains(&most.unwrap_or(least)) {
        return Err(PatternFault::RepetitionCount);
    }
    ahead.skip("?");
    *text = ahead;
    Ok(Some(format!("{{{least},{}}}", most.map(|most| most.to_string()).unwrap_or_default())))
}

/// How often at least, and at most. Braces around anything but counts are ordinary characters.
fn counts(text: &mut Cursor<'_>) -> Option<(u32, Option<u32>)> {
    match text.pop()? {
        '*' => Some((0, None)),
        '+' => Some((1, None)),
        '?' => Some((0, Some(1))),
        '{' => {
            let least = count(text)?;
            if text.skip(",}") {
                return Some((least, None));
            }
            let most = if text.skip(",") { count(text)? } else { least };
            text.skip("}").then_some((least, Some(most)))
        }
        _ => None,
    }
}

/// A number with a leading zero is none; one that overflows is merely too large.
fn count(text: &mut Cursor<'_>) -> Option<u32> {
    let digits = text.digits(10, usize::MAX);
    let is_number = !matches!(digits.as_bytes(), [] | [b'0', _, ..]);
    is_number.then(|| digits.parse().unwrap_or(u32::MAX))
}
