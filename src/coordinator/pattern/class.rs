//! Character classes. Each parser reads a class in RE2/J syntax and returns it in the `regex`
//! crate's syntax, in a form that is valid both on its own and inside brackets.

use super::PatternError;
use super::cursor::PatternCursor;

const EMPTY_CLASS: &str = "[a&&b]";

/// Case-folding a large category costs about as much as folding a range of this many code points.
const PROPERTY_FOLD_COST: u64 = 30_000;

const POSIX_CLASSES: &str =
    "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";

/// The category names that RE2/J accepts, in their exact spelling. The `regex` crate accepts many
/// more.
const CATEGORIES: &str = "\
    Cc Cf Co L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";
const SCRIPTS: &str = "\
    Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid \
    Canadian_Aboriginal Carian Cham Cherokee Common Coptic Cuneiform Cypriot Cyrillic Deseret \
    Devanagari Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek Gujarati Gurmukhi \
    Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi \
    Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li Kharoshthi Khmer Lao Latin \
    Lepcha Limbu Linear_B Lisu Lycian Lydian Malayalam Mandaic Meetei_Mayek Mongolian Myanmar \
    New_Tai_Lue Nko Ogham Ol_Chiki Old_Italic Old_Persian Old_South_Arabian Old_Turkic Oriya \
    Osmanya Phags_Pa Phoenician Rejang Runic Samaritan Saurashtra Shavian Sinhala Sundanese \
    Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu Thaana Thai \
    Tibetan Tifinagh Ugaritic Vai Yi";

fn contains_name(names: &str, name: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

fn format_class(members: &str, is_negated: bool) -> String {
    format!("[{}{members}]", if is_negated { "^" } else { "" })
}

/// Formats the code points `first..=last` without the surrogates. RE2/J allows surrogates in a
/// pattern and the `regex` crate does not; no name can contain one.
pub(super) fn format_range(first: u32, last: u32) -> String {
    let first = char::from_u32(first).map_or(0xe000, u32::from);
    let last = char::from_u32(last).map_or(0xd7ff, u32::from);
    match first.cmp(&last) {
        std::cmp::Ordering::Less => format!(r"[\x{{{first:x}}}-\x{{{last:x}}}]"),
        std::cmp::Ordering::Equal => format!(r"\x{{{first:x}}}"),
        std::cmp::Ordering::Greater => EMPTY_CLASS.to_owned(),
    }
}

/// Parses a class from after its `[` through its `]`. RE2/J has no nested classes or set operators.
/// A leading `]`, and a `-` that cannot form a range, are literals.
pub(super) fn parse_bracketed(cursor: &mut PatternCursor<'_>) -> Result<String, PatternError> {
    let is_negated = cursor.skip("^");
    let mut members = parse_member(cursor)?;
    while !cursor.skip("]") {
        members.push_str(&parse_member(cursor)?);
    }
    Ok(format_class(&members, is_negated))
}

fn parse_member(cursor: &mut PatternCursor<'_>) -> Result<String, PatternError> {
    if cursor.rest.starts_with("[:")
        && let Some(opened) = cursor.take_until(":]")
    {
        let (name, is_negated) = strip_negation(opened.strip_prefix("[:").unwrap_or_default());
        let known = contains_name(POSIX_CLASSES, name).then(|| format!("[:{name}:]"));
        return Ok(format_class(&known.ok_or(PatternError::ClassRange)?, is_negated));
    }
    if let Some(class) = parse_named(cursor)? {
        return Ok(class);
    }
    let first = parse_code_point(cursor)?;
    let is_range = !cursor.rest.starts_with("-]") && cursor.skip("-");
    let last = if is_range { parse_code_point(cursor)? } else { first };
    cursor.fold_cost += u64::from(last.checked_sub(first).ok_or(PatternError::ClassRange)?);
    // To ignore case, the crate folds a whole class unless every member is already folded. One
    // unbracketed letter next to `\W` would make it visit a million code points.
    let set = format_range(first, last);
    Ok(if set.starts_with('[') { set } else { format_class(&set, false) })
}

fn parse_code_point(cursor: &mut PatternCursor<'_>) -> Result<u32, PatternError> {
    match cursor.pop().ok_or(PatternError::UnclosedClass)? {
        '\\' => cursor.parse_escape(),
        character => Ok(character.into()),
    }
}

/// Strips a leading `^` and returns whether there was one.
fn strip_negation(name: &str) -> (&str, bool) {
    name.strip_prefix('^').map_or((name, false), |name| (name, true))
}

/// Parses `\d`, `\s`, `\w` (all ASCII-only) or `\p`, or their upper-case negations. Consumes
/// nothing if none of these follows.
pub(super) fn parse_named(cursor: &mut PatternCursor<'_>) -> Result<Option<String>, PatternError> {
    let mut lookahead = *cursor;
    let (Some('\\'), Some(letter)) = (lookahead.pop(), lookahead.pop()) else { return Ok(None) };
    let is_uppercase = letter.is_ascii_uppercase();
    let class = match letter.to_ascii_lowercase() {
        'd' => format_class("0-9", is_uppercase),
        's' => format_class(r"\t\n\f\r ", is_uppercase),
        'w' => format_class("0-9A-Za-z_", is_uppercase),
        'p' => parse_property(&mut lookahead, is_uppercase).ok_or(PatternError::ClassRange)?,
        _ => return Ok(None),
    };
    *cursor = lookahead;
    Ok(Some(class))
}

/// Parses the Unicode category or script after `\p`, given as one letter or in braces.
fn parse_property(cursor: &mut PatternCursor<'_>, is_uppercase: bool) -> Option<String> {
    let raw_name = match cursor.pop()? {
        '{' => cursor.take_until("}")?.to_owned(),
        letter => letter.to_string(),
    };
    let (name, is_negated) = strip_negation(&raw_name);
    cursor.fold_cost += if name == "Any" { char::MAX.into() } else { PROPERTY_FOLD_COST };
    let members = match name {
        "Any" => r"\p{Any}",
        // The crate's category C also includes unassigned code points.
        "C" => r"\p{gc=Cc}\p{gc=Cf}\p{gc=Co}",
        "Cs" => EMPTY_CLASS,
        "Unknown" => r"\p{gc=Cn}\p{gc=Co}",
        _ if contains_name(CATEGORIES, name) => &format!(r"\p{{gc={name}}}"),
        _ if contains_name(SCRIPTS, name) => &format!(r"\p{{sc={name}}}"),
        _ => return None,
    };
    Some(format_class(members, is_negated != is_uppercase))
}
