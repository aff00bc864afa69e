//! Java client properties, from `--command-config` and similar options.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

use super::ClientError;
use crate::input::{Notes, nearest, suggestion};
use crate::output::warn;
use ottla_base::common::{CompactSort, decode_text, hide_after_name};
use ottla_config::{PropertyLine, read_properties};

/// Keeps a wrong path from exhausting memory. Real config files and key stores are far smaller.
const FILE_BYTES_MAX: u64 = 16 << 20;

pub const STRAY_LINE: &str =
    "ignored, as it is no setting. A value that goes on needs `\\` at the line's end.";

#[derive(Clone, Default)]
pub struct ClientProperties {
    values: BTreeMap<String, String>,
    path: String,
    /// Where the values that come from the file stand in it.
    line_numbers: BTreeMap<String, usize>,
}

impl ClientProperties {
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ClientError> {
        let name = path.as_ref().to_string_lossy();
        let lines = read_properties(&name, &read_file(path.as_ref())?)
            .map_err(|error| ClientError::Config(error.to_string()))?;
        let properties = Notes::report(&name, |notes| Self::from_lines(lines, notes));
        Ok(Self { path: name.into_owned(), ..properties })
    }

    fn from_lines(lines: Vec<PropertyLine>, notes: &mut Notes) -> Self {
        let mut properties = Self::default();
        for (number, key, value) in lines {
            let earlier = properties.line_numbers.insert(key.clone(), number);
            if let Some(earlier) = earlier.filter(|_| properties.verbatim(&key) != Some(&value)) {
                let name = if is_safe_to_show(&key, &value) { &key } else { "it" };
                let remark = format!("ignored, as line {number} sets {name} again.");
                notes.add_at(format!("line {earlier}"), remark);
            }
            properties.values.insert(key, value);
        }
        properties
    }

    /// `owner` is what the properties are meant for, such as the client.
    pub fn warn_of_unknown_keys(&self, owner: &str, known: &[&str]) {
        Notes::report(&self.path, |notes| self.note_unknown_keys(owner, known, notes));
    }

    fn note_unknown_keys(&self, owner: &str, known: &[&str], notes: &mut Notes) {
        let mut unknown = Vec::from_iter(self.iter().filter(|(key, _)| !known.contains(key)));
        unknown.compact_sort_by_key(|(key, _)| self.line_numbers.get(*key));
        for (key, value) in unknown {
            let nearest = nearest(key, known);
            let (name, hint) = (shown_key(key, value), suggestion(nearest));
            let remark = format!("the {owner} property {name} has no effect in this tool.{hint}");
            match self.line_numbers.get(key).map(|number| format!("line {number}")) {
                None => warn(format!("Warning: {remark}")),
                Some(line) if nearest.is_some() || is_safe_to_show(key, value) => {
                    notes.add_at(line, remark);
                }
                Some(line) => notes.add_at(line, STRAY_LINE),
            }
        }
    }

    /// Returns the value trimmed, as Java's clients read it.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.verbatim(key).map(str::trim)
    }

    pub fn verbatim(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        let key = key.into();
        self.line_numbers.remove(&key);
        self.values.insert(key, value.into());
    }

    pub fn remove(&mut self, key: &str) -> Option<String> {
        self.values.remove(key)
    }

    pub fn set_default(&mut self, key: &str, value: &str) {
        self.values.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    pub fn number<T: std::str::FromStr>(&self, key: &str) -> Result<Option<T>, ClientError> {
        let invalid = |text| ClientError::invalid_value(key, text, "Not a number in its range");
        self.get(key).map(|text| text.parse().map_err(|_| invalid(text))).transpose()
    }

    pub fn at_least(&self, key: &str, min: i64, default: i64) -> Result<i64, ClientError> {
        match self.number(key)?.unwrap_or(default) {
            value if value >= min => Ok(value),
            value => {
                let reason = format!("Value must be at least {min}");
                Err(ClientError::invalid_value(key, &value.to_string(), &reason))
            }
        }
    }

    /// A number for a field of a request, clamped to its range.
    pub fn int(&self, key: &str, default: i32) -> Result<i32, ClientError> {
        Ok(self.at_least(key, 0, default.into())?.try_into().unwrap_or(i32::MAX))
    }

    pub fn millis(&self, key: &str, default: i64) -> Result<Duration, ClientError> {
        Ok(Duration::from_millis(self.at_least(key, 0, default)?.unsigned_abs()))
    }

    /// Returns the one of `choices` that the value names in any case. The first is the default.
    pub fn choice<'a>(&self, key: &str, choices: &[&'a str]) -> Result<&'a str, ClientError> {
        let value = self.get(key).unwrap_or(choices[0]);
        choices.iter().copied().find(|it| it.eq_ignore_ascii_case(value)).ok_or_else(|| {
            let reason = format!("String must be one of: {}", choices.join(", "));
            ClientError::invalid_value(key, value, &reason)
        })
    }

    pub fn list(&self, key: &str) -> impl Iterator<Item = &str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|it| !it.is_empty())
    }

    /// Fails if one of the keys is set: each names a plug-in for Java's client.
    pub fn reject_classes(&self, keys: &[&str]) -> Result<(), ClientError> {
        keys.iter().try_for_each(|key| match self.non_empty(key) {
            Some(it) => Err(ClientError::invalid_value(key, it, "Java classes cannot be loaded")),
            None => Ok(()),
        })
    }

    /// Unlike [`Self::flag`], it lets no misspelling turn a safeguard off.
    pub fn boolean(&self, key: &str, default: bool) -> Result<bool, ClientError> {
        match self.get(key).map(str::to_ascii_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "1") => Ok(true),
            Some("false" | "0") => Ok(false),
            Some(text) => {
                Err(ClientError::invalid_value(key, text, "Expected either true or false"))
            }
        }
    }

    /// Parses like Java's `Boolean.parseBoolean`: anything other than `true` is false.
    pub fn flag(&self, key: &str) -> Option<bool> {
        let text = self.get(key)?;
        Some(text.to_ascii_lowercase().parse().unwrap_or_else(|_| {
            warn(format!("Warning: {key}={text} counts as false."));
            false
        }))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Treats an empty value as unset, which is what config templates mean by it.
    pub fn non_empty(&self, key: &str) -> Option<&str> {
        self.get(key).filter(|value| !value.is_empty())
    }
}

/// A line that lacks its continuation mark makes a key of a password or of a part of a private key.
fn is_safe_to_show(key: &str, value: &str) -> bool {
    let is_name = key.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    is_name && key.contains('.') && !value.is_empty()
}

/// Shows only the keys, since values may be passwords.
impl std::fmt::Debug for ClientProperties {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_set().entries(self.values.keys()).finish()
    }
}

/// How a message may name a `key` that has no line number to go by.
pub fn shown_key(key: &str, value: &str) -> String {
    match key.contains([':', ' ']) {
        _ if value.is_empty() && !key.contains(['.', '_']) => "[hidden]".to_owned(),
        // With a wrong separator, the key runs on into the value.
        true => hide_after_name(key),
        false => key.escape_debug().to_string(),
    }
}

pub fn read_file(path: &Path) -> Result<Vec<u8>, ClientError> {
    read_file_up_to(path, FILE_BYTES_MAX)
}

pub fn read_text_file(path: &Path) -> Result<String, ClientError> {
    decode_text(&read_file(path)?)
        .map_err(|error| ClientError::Config(format!("{}: {error}", path.display())))
}

pub fn read_file_up_to(path: &Path, bytes_max: u64) -> Result<Vec<u8>, ClientError> {
    let mut bytes = Vec::new();
    let name = path.display();
    let file = std::fs::File::open(path);
    match file.and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 > bytes_max => {
            Err(ClientError::Config(format!("{name} is larger than {bytes_max} bytes")))
        }
        Ok(_) => Ok(bytes),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(ClientError::NoSuchFile(name.to_string()))
        }
        Err(error) => Err(ClientError::Config(format!("{name}: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notes(text: &str) -> Vec<String> {
        let mut notes = Notes::default();
        let lines = read_properties("", text.as_bytes()).unwrap();
        let properties = ClientProperties::from_lines(lines, &mut notes);
        properties.note_unknown_keys("client", &["acks", "ssl.keystore.key"], &mut notes);
        notes.lines()
    }

    #[test]
    fn lines_without_effect_are_named() {
        assert!(notes("# ours\n\u{a0}acks = 1\nacks=1\nssl.keystore.key=\n").is_empty());
        let expected = [
            "line 1: ignored, as line 2 sets it again.",
            "line 3: the client property SSL_KEYSTORE_KEY has no effect in this tool. Did you mean ssl.keystore.key?",
            "line 4: the client property sasl.username has no effect in this tool.",
        ];
        assert_eq!(notes("acks=0\nacks=1\nSSL_KEYSTORE_KEY=\nsasl.username=ann"), expected);
    }

    #[test]
    fn a_line_that_may_be_part_of_a_secret_is_not_repeated() {
        let text = "ssl.keystore.key=-----BEGIN\nMIIEvQ+x\nabc==\nQk9=\ncorrect horse\nmy.secret\n";
        assert_eq!(notes(text), [format!("line 2, line 3, line 4, line 5, line 6: {STRAY_LINE}")]);
    }
}
