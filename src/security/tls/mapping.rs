//! `ssl.principal.mapping.rules`: from the subject of a certificate to the name of a principal.

use regex::{Captures, Regex};

use super::error::TlsError;

#[derive(Debug)]
pub struct PrincipalMapper(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace { pattern: Regex, whole_name: Regex, replacement: String, case: Option<char> },
}

impl PrincipalMapper {
    /// Parses a list of `DEFAULT` and `RULE:pattern/replacement/[L|U]`. Patterns may hold commas.
    pub fn parse(text: &str) -> Result<Self, TlsError> {
        let is_separator = |character: char| character == ',' || character.is_whitespace();
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let invalid = |reason: String| {
                let rule = rest.escape_debug();
                TlsError::new(format!(
                    "ssl.principal.mapping.rules is invalid at `{rule}`: {reason}"
                ))
            };
            let (rule, tail) = Rule::parse(rest).map_err(invalid)?;
            if tail.trim_start().starts_with(|next| next != ',') {
                return Err(invalid("a comma must follow the rule".to_owned()));
            }
            rules.push(rule);
            rest = tail.trim_start_matches(is_separator);
        }
        Ok(Self(rules))
    }

    /// Applies the first rule that fits.
    pub fn map(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(subject))
    }
}

impl Rule {
    /// Returns the first rule of `text`, and what follows it.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Self::Default, rest));
        }
        let form = "a rule is DEFAULT or RULE:pattern/replacement/[L|U]";
        let (pattern, rest) = text.strip_prefix("RULE:").and_then(split_at_slash).ok_or(form)?;
        let (replacement, rest) = split_at_slash(rest).ok_or(form)?;
        let case = rest.chars().next().filter(|flag| matches!(flag, 'L' | 'U'));
        let pattern = from_java_syntax(pattern);
        let compile = |pattern: &str| {
            // The last line has the cause; the others draw the pattern.
            Regex::new(pattern)
                .map_err(|error| error.to_string().lines().last().unwrap_or_default().to_owned())
        };
        let rule = Self::Replace {
            pattern: compile(&pattern)?,
            whole_name: compile(&format!(r"\A(?:{pattern})\z"))?,
            replacement: replacement.to_owned(),
            case,
        };
        Ok((rule, &rest[usize::from(case.is_some())..]))
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace { pattern, whole_name, replacement, case } = self else {
            return Some(subject.to_owned());
        };
        let name = whole_name.is_match(subject).then(|| replace_all(pattern, subject, replacement));
        name.map(|name| match case {
            Some('L') => name.to_lowercase(),
            Some(_) => name.to_uppercase(),
            None => name,
        })
    }
}

/// Splits at the first slash that is not escaped.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (_, '\\') => _ = characters.next(),
            (position, '/') => return Some((&text[..position], &text[position + 1..])),
            _ => {}
        }
    }
}

/// In Java the classes are ASCII, and `\<` and `\>` are plain characters.
fn from_java_syntax(pattern: &str) -> String {
    let mut translated = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        if character != '\\' {
            translated.push(character);
            continue;
        }
        match characters.next() {
            Some('d') => translated.push_str("[[:digit:]]"),
            Some('D') => translated.push_str("[[:^digit:]]"),
            Some('s') => translated.push_str("[[:space:]]"),
            Some('S') => translated.push_str("[[:^space:]]"),
            Some('w') => translated.push_str("[[:word:]]"),
            Some('W') => translated.push_str("[[:^word:]]"),
            Some(bracket @ ('<' | '>')) => translated.push(bracket),
            other => translated.extend(['\\'].into_iter().chain(other)),
        }
    }
    translated
}

/// Java's `replaceAll`, which also replaces an empty match right after another match.
fn replace_all(pattern: &Regex, text: &str, replacement: &str) -> String {
    let mut result = String::new();
    let (mut copied, mut start) = (0, Some(0));
    while let Some(groups) = start.and_then(|start| pattern.captures_at(text, start))
        && let Some(found) = groups.get(0)
    {
        result.push_str(&text[copied..found.start()]);
        expand(replacement, &groups, &mut result);
        copied = found.end();
        start = match found.is_empty() {
            true => text[copied..].chars().next().map(|next| copied + next.len_utf8()),
            false => Some(copied),
        };
    }
    result + &text[copied..]
}

/// Appends `replacement` with its groups filled in. A group that does not exist stays as written.
fn expand(replacement: &str, groups: &Captures<'_>, result: &mut String) {
    let mut characters = replacement.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => result.extend(characters.next()),
            '$' => match split_group(characters.as_str(), groups) {
                Some((group, rest)) => {
                    result.push_str(group);
                    characters = rest.chars();
                }
                None => result.push('$'),
            },
            _ => result.push(character),
        }
    }
}

/// Reads `{name}`, or as many digits as still make the number of a group.
fn split_group<'a>(text: &'a str, groups: &'a Captures<'_>) -> Option<(&'a str, &'a str)> {
    if let Some((name, rest)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) {
        return Some((groups.name(name).map_or("", |group| group.as_str()), rest));
    }
    let digit_count = text.bytes().take_while(u8::is_ascii_digit).count();
    (1..=digit_count).rev().find_map(|length| {
        let number = text[..length].parse().ok().filter(|number| *number < groups.len())?;
        Some((groups.get(number).map_or("", |group| group.as_str()), &text[length..]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_fits_the_whole_subject_gives_the_name() {
        #[rustfmt::skip]
        let table = [
            ("DEFAULT",                                      "CN=a,O=b",        Some("CN=a,O=b")),
            ("RULE:^CN=(.*?),O=Acme$/$1/U,DEFAULT",          "CN=plain,O=Acme", Some("PLAIN")),
            ("RULE:^CN=(.*?),O=Acme$/$1/U,DEFAULT",          "CN=x,O=Other",    Some("CN=x,O=Other")),
            (" RULE:^O=.*$/o/ ,\n RULE:^CN=(.*),O=(.*)$/$1@$2/L,", "CN=A,O=B",  Some("a@b")),
            ("RULE:CN=a/a/",                                 "CN=a,O=b",        None),
            (r"RULE:^CN=(\w+)$/$1/",                         "CN=jörg",         None),
            (r"RULE:^CN=([\w.]+)\/(.*)$/$2\/$1/",            "CN=a.b/c",        Some("c/a.b")),
            ("RULE:^CN=(.*)$/$1x$12$4/",                     "CN=a",            Some("axa2$4")),
            ("RULE:^CN=(?<user>.*)$/${user}/",               "CN=a",            Some("a")),
            ("RULE:(.*)/$1@x/",                              "CN=a",            Some("CN=a@x@x")),
            ("",                                             "CN=a",            None),
        ];
        for (rules, subject, name) in table {
            let mapped = PrincipalMapper::parse(rules).unwrap().map(subject);
            assert_eq!(mapped.as_deref(), name, "{rules}");
        }
    }

    #[test]
    fn a_malformed_rule_is_refused() {
        let table =
            ["default", "DEFAULT/L", "RULE:a/b", "RULE:a/b/LU", "RULE:(/b/", "RULE:(?=a)a/b/"];
        for rules in table {
            let error = PrincipalMapper::parse(rules).unwrap_err().to_string();
            assert!(error.starts_with("ssl.principal.mapping.rules is invalid at"), "{error}");
        }
    }
}
