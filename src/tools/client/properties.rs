//! Java client properties, from `--command-config` and similar options.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

use super::ClientError;
use crate::Exception;
use crate::output::warn;

/// Keeps a wrong path from exhausting memory. Real config files and key stores are far smaller.
const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Default)]
pub struct ClientProperties {
    values: BTreeMap<String, String>,
}

impl ClientProperties {
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ClientError> {
        let path = path.as_ref();
        let settings = ottla_config::read_properties(&path.to_string_lossy(), &read_file(path)?)
            .map_err(|error| ClientError::Config(error.to_string()))?;
        Ok(Self { values: settings })
    }

    /// Returns the value trimmed, as Java's clients read it.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.verbatim(key).map(str::trim)
    }

    pub fn verbatim(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.values.insert(key.into(), value.into());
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

/// Shows only the keys, since values may be passwords.
impl std::fmt::Debug for ClientProperties {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_set().entries(self.values.keys()).finish()
    }
}

/// Reads a text file in any encoding that is accepted for properties files.
pub fn read_text(path: &str) -> Result<String, Exception> {
    let read_error = |cause: String| {
        Exception::new("java.io.IOException", format!("Unable to read file {cause}"))
    };
    let bytes = read_file(Path::new(path)).map_err(|error| read_error(error.to_string()))?;
    ottla_config::decode_text(path, &bytes).map_err(|error| read_error(error.to_string()))
}

pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, ClientError> {
    let mut bytes = Vec::new();
    let name = path.display();
    let file = std::fs::File::open(path);
    match file.and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 > FILE_BYTES_MAX => {
            Err(ClientError::Config(format!("{name} is larger than {FILE_BYTES_MAX} bytes")))
        }
        Ok(_) => Ok(bytes),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(ClientError::NoSuchFile(name.to_string()))
        }
        Err(error) => Err(ClientError::Config(format!("{name}: {error}"))),
    }
}
