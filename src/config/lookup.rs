//! Looks for the files on which settings depend.

use std::io::ErrorKind;
use std::path::Path;

use crate::ConfigError;
use ottla_base::env::Files;

/// Whether this user can see a file. The usual places of other vendors may be closed to it.
pub fn is_visible(files: &Files, path: &Path) -> Result<bool, ConfigError> {
    match files.try_exists(path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(false),
        Err(error) => Err(ConfigError::rule(format!("cannot stat `{}`: {error}", path.display()))),
        Ok(exists) => Ok(exists),
    }
}

/// The first of `paths` that [is visible](is_visible).
pub fn first_visible(
    files: &Files,
    paths: impl Iterator<Item = String>,
) -> Result<Option<String>, ConfigError> {
    for path in paths {
        if is_visible(files, path.as_ref())? {
            return Ok(Some(path));
        }
    }
    Ok(None)
}
