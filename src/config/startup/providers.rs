//! Config providers (KIP-421). In a static value, `${provider:[path:]key}` expands to an
//! environment variable, a property of another file, or the content of a file.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use regex::Regex;

use super::sources::StartupSources;
use crate::error::ConfigError;
use crate::keys::known::PROVIDERS_KEY;
use crate::keys::table::RawConfig;
use crate::lookup::is_visible;
use crate::properties;
use crate::static_config::{ConfigOrigin, StaticConfig};
use ottla_base::common::decode_text;

const PROVIDER_PACKAGE: &str = "org.apache.kafka.common.config.provider.";

enum ConfigProvider {
    Environment {
        allowlist: Option<Regex>,
    },
    File(AllowedPaths),
    Directory(AllowedPaths),
    /// The class is missing or is not one of Kafka's three providers. It resolves no variables.
    Unavailable,
}

/// The directories that a provider may read from. An empty list allows all.
struct AllowedPaths(Vec<PathBuf>);

/// Expands the variables in all values, and returns the keys that still have unresolved ones. As in
/// Kafka, an unresolved variable is left as it is.
///
/// # Errors
/// Fails on an invalid provider parameter or an unreadable file.
pub(crate) fn resolve(
    statics: &mut StaticConfig,
    sources: &StartupSources,
) -> Result<Vec<String>, ConfigError> {
    let (Some(names), Some(origin)) =
        (statics.raw_value(PROVIDERS_KEY), statics.origin(PROVIDERS_KEY))
    else {
        return Ok(Vec::new());
    };
    let mut providers = BTreeMap::new();
    for name in names.split(',').map(str::trim) {
        let provider = ConfigProvider::new(name, statics, sources)
            .map_err(|error| error.with_origin(origin))?;
        providers.insert(name, provider);
    }
    let mut resolved = Vec::<(String, String, ConfigOrigin)>::new();
    let mut unresolved = Vec::new();
    for (name, value, origin) in statics.iter().filter(|(_, value, _)| value.contains("${")) {
        let (value, is_complete) =
            substitute(value, &providers, sources).map_err(|error| error.with_origin(origin))?;
        if !is_complete {
            unresolved.push(name.to_owned());
        }
        resolved.push((name.to_owned(), value, origin.clone()));
    }
    resolved.into_iter().for_each(|(name, value, origin)| statics.set(name, value, origin));
    Ok(unresolved)
}

/// Returns the expanded text, and whether the providers resolved all their variables.
fn substitute(
    mut text: &str,
    providers: &BTreeMap<&str, ConfigProvider>,
    sources: &StartupSources,
) -> Result<(String, bool), ConfigError> {
    let mut result = String::new();
    let mut is_complete = true;
    while let Some((before, rest)) = text.split_once("${")
        && let Some((variable, after)) = rest.split_once('}')
    {
        let mut value = None;
        if let Some((name, reference)) = variable.split_once(':')
            && let Some(provider) = providers.get(name)
        {
            let (path, key) = reference.split_once(':').unwrap_or(("", reference));
            value = provider.look_up(path, key, sources)?;
            is_complete &= value.is_some();
        }
        result.push_str(before);
        result.push_str(&value.unwrap_or_else(|| format!("${{{variable}}}")));
        text = after;
    }
    Ok((result + text, is_complete))
}

impl ConfigProvider {
    fn new(
        name: &str,
        statics: &StaticConfig,
        sources: &StartupSources,
    ) -> Result<Self, ConfigError> {
        let key = |suffix: &str| format!("{PROVIDERS_KEY}.{name}.{suffix}");
        let setting = |suffix: &str| statics.raw_value(&key(suffix)).map(str::trim);
        let paths = || AllowedPaths::new(setting("param.allowed.paths").unwrap_or(""), sources);
        match setting("class").and_then(|class| class.strip_prefix(PROVIDER_PACKAGE)) {
            Some("FileConfigProvider") => paths().map(Self::File),
            Some("DirectoryConfigProvider") => paths().map(Self::Directory),
            Some("EnvVarConfigProvider") => {
                let suffix = "param.allowlist.pattern";
                let compile = |pattern: &str| {
                    Regex::new(&format!("^(?:{pattern})$")).map_err(|error| {
                        ConfigError::invalid_value(&key(suffix), pattern, error.to_string())
                    })
                };
                Ok(Self::Environment { allowlist: setting(suffix).map(compile).transpose()? })
            }
            _ => Ok(Self::Unavailable),
        }
    }

    fn look_up(
        &self,
        path: &str,
        key: &str,
        sources: &StartupSources,
    ) -> Result<Option<String>, ConfigError> {
        match self {
            Self::Unavailable => Ok(None),
            Self::Environment { .. } if !path.is_empty() => Err(ConfigError::rule(format!(
                "Path is not supported for EnvVarConfigProvider, invalid value '{path}'"
            ))),
            Self::Environment { allowlist: Some(pattern) } if !pattern.is_match(key) => Ok(None),
            Self::Environment { .. } => {
                let variable = sources.variables.iter().find(|(name, _)| name == key);
                Ok(variable.map(|(_, value)| value.clone()))
            }
            Self::File(allowed) => {
                let Some(file) = allowed.resolve_if_allowed(path) else { return Ok(None) };
                let bytes = sources
                    .files
                    .read_bounded(&file, StartupSources::FILE_BYTES_MAX)
                    .map_err(|error| {
                        ConfigError::rule(format!(
                            "Could not read properties from file {path}: {error}"
                        ))
                    })?;
                let settings = properties::read(path, &bytes)?;
                Ok(settings
                    .into_iter()
                    .rfind(|(_, name, _)| name == key)
                    .map(|(_, _, value)| value))
            }
            Self::Directory(allowed) => {
                use ErrorKind::{IsADirectory, NotADirectory, NotFound};
                let dir = allowed.resolve_if_allowed(path).filter(|_| !key.contains('/'));
                let Some(file) = dir.map(|dir| dir.join(key)) else { return Ok(None) };
                let file_name = file.display().to_string();
                match sources.files.read_bounded(&file, StartupSources::FILE_BYTES_MAX) {
                    Ok(bytes) => decode_text(&bytes)
                        .map(Some)
                        .map_err(|error| ConfigError::encoding(&file_name, error)),
                    Err(error)
                        if [NotFound, NotADirectory, IsADirectory].contains(&error.kind()) =>
                    {
                        Ok(None)
                    }
                    Err(error) => Err(ConfigError::rule(format!(
                        "Could not read file {file_name} for property {key}: {error}"
                    ))),
                }
            }
        }
    }
}

impl AllowedPaths {
    fn new(list: &str, sources: &StartupSources) -> Result<Self, ConfigError> {
        let check = |text: &str| {
            let path = normalize_path(text);
            match (path.is_absolute(), is_visible(&sources.files, &path)?) {
                (false, _) => Err(ConfigError::rule(format!("Path {text} is not absolute"))),
                (true, false) => Err(ConfigError::rule(format!("Path {text} does not exist"))),
                (true, true) => Ok(path),
            }
        };
        let entries = list.split(',').map(str::trim).filter(|text| !text.is_empty());
        entries.map(check).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the path to open, or `None` if it is not allowed.
    fn resolve_if_allowed(&self, path: &str) -> Option<PathBuf> {
        if self.0.is_empty() {
            return (!path.is_empty()).then(|| path.into());
        }
        Some(normalize_path(path)).filter(|path| self.0.iter().any(|root| path.starts_with(root)))
    }
}

/// Resolves `..` lexically, so that it cannot be used to evade a prefix check.
fn normalize_path(path: &str) -> PathBuf {
    let mut result = PathBuf::new();
    for component in Path::new(path).components() {
        match component {
            Component::ParentDir => _ = result.pop(),
            other => result.push(other),
        }
    }
    result
}
