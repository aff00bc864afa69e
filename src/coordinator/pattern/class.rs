//! Sets of characters. Each function reads RE2/J's spelling of one and returns the `regex` crate's,
//! in a form that may stand alone or within brackets.

use super::PatternError;
use super::cursor::PatternCursor;

const EMPTY_CLASS: &str = "[a&&b]";

/// A large category costs as much to fold as a range of so many code points.
const PROPERTY_FOLD_COST: u64 = 30_000;

const POSIX_CLASSES: &str =
    "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";

/// The names that RE2/J knows, in the one spelling that it takes. The crate knows many more.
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

/// The code points from `first` to `last`, less the surrogates: RE2/J lets an expression name them,
/// the crate does not, and no name contains one.
pub(super) fn format_range(first: u32, last: u32) -> String {
    let first = char::from_u32(first).map_or(0xe000, u32::from);
    let last = char::from_u32(last).map_or(0xd7ff, u32::from);
    match first.cmp(&last) {
        std::cmp::Ordering::Less => format!(r"[\x{{{first:x}}}-\x{{{last:x}}}]"),
        std::cmp::Ordering::Equal => format!(r"\x{{{first:x}}}"),
        std::cmp::Ordering::Greater => EMPTY_CLASS.to_owned(),
    }
}

/// What follows a `[`, with its `]`. There are no classes within classes and no operators; a `]` at
/// the start and a `-` that cannot make a range stand for themselves.
pub(super) fn parse_bracketed(text: &mut PatternCursor<'_>) -> Result<String, PatternError> {
    let is_negated = text.skip("^");
    let mut members = parse_member(text)?;
    while !text.skip("]") {
        members.push_str(&parse_member(text)?);
    }
    Ok(format_class(&members, is_negated))
}

fn parse_member(text: &mut PatternCursor<'_>) -> Result<String, PatternError> {
    if text.rest.starts_with("[:")
        && let Some(opened) = text.take_until(":]")
    {
        let (name, is_negated) = strip_negation(opened.strip_prefix("[:").unwrap_or_default());
        let known = contains_name(POSIX_CLASSES, name).then(|| format!("[:{name}:]"));
        return Ok(format_class(&known.ok_or(PatternError::ClassRange)?, is_negated));
    }
    if let Some(class) = parse_named(text)? {
        return Ok(class);
    }
    let first = parse_code_point(text)?;
    let is_range = !text.rest.starts_with("-]") && text.skip("-");
    let last = if is_range { parse_code_point(text)? } else { first };
    text.fold_cost += u64::from(last.checked_sub(first).ok_or(PatternError::ClassRange)?);
    // To ignore case the crate folds what stands in brackets, unless each member is folded already.
    // One bare letter beside `\W` would have it visit a million code points.
    let set = format_range(first, last);
    Ok(if set.starts_with('[') { set } else { format_class(&set, false) })
}

fn parse_code_point(text: &mut PatternCursor<'_>) -> Result<u32, PatternError> {
    match text.pop().ok_or(PatternError::UnclosedClass)? {
        '\\' => text.parse_escape(),
        character => Ok(character.into()),
    }
}

/// A name without the `^` before it, and whether there was one.
fn strip_negation(name: &str) -> (&str, bool) {
    name.strip_prefix('^').map_or((name, false), |name| (name, true))
}

/// `\d`, `\s` and `\w`, which are ASCII only, `\p`, or the opposite of one in capitals. Reads
/// nothing if none of them follows.
pub(super) fn parse_named(text: &mut PatternCursor<'_>) -> Result<Option<String>, PatternError> {
    let mut ahead = *text;
    let (Some('\\'), Some(letter)) = (ahead.pop(), ahead.pop()) else { return Ok(None) };
    let is_opposite = letter.is_ascii_uppercase();
    let class = match letter.to_ascii_lowercase() {
        'd' => format_class("0-9", is_opposite),
        's' => format_class(r"\t\n\f\r ", is_opposite),
        'w' => format_class("0-9A-Za-z_", is_opposite),
        'p' => parse_property(&mut ahead, is_opposite).ok_or(PatternError::ClassRange)?,
        _ => return Ok(None),
    };
    *text = ahead;
    Ok(Some(class))
}

/// What follows `\p`: a category or a script of Unicode, as one letter or in braces.
fn parse_property(text: &mut PatternCursor<'_>, is_opposite: bool) -> Option<String> {
    let spelled = match text.pop()? {
        '{' => text.take_until("}")?.to_owned(),
        letter => letter.to_string(),
    };
    let (name, is_negated) = strip_negation(&spelled);
    text.fold_cost += if name == "Any" { char::MAX.into() } else { PROPERTY_FOLD_COST };
    let members = match name {
        "Any" => r"\p{Any}",
        // To the crate, code points that are not assigned belong to this category too.
        "C" => r"\p{gc=Cc}\p{gc=Cf}\p{gc=Co}",
        "Cs" => EMPTY_CLASS,
        "Unknown" => r"\p{gc=Cn}\p{gc=Co}",
        _ if contains_name(CATEGORIES, name) => &format!(r"\p{{gc={name}}}"),
        _ if contains_name(SCRIPTS, name) => &format!(r"\p{{sc={name}}}"),
        _ => return None,
    };
    Some(format_class(members, is_negated != is_opposite))
}
