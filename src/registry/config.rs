//! The config and the mode of a subject or a context.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::content::Metadata;

/// A config as it is stored and shown, with the members that mean nothing here too.
pub type ConfigMembers = Map<String, Value>;

pub const LEVEL_MEMBER: &str = "compatibilityLevel";

/// The members of a config that have an effect.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Config {
    pub compatibility_level: Level,
    pub compatibility_policy: String,
    /// Only versions that agree in this property of their metadata are compared.
    pub compatibility_group: Option<String>,
    pub normalize: bool,
    pub validate_new_schemas: Option<bool>,
    pub default_metadata: Option<Metadata>,
    pub override_metadata: Option<Metadata>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    /// Whether a new schema must read the data of earlier ones.
    pub fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    pub fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    /// With how many of the latest versions a new schema is compared.
    pub fn version_count(self) -> usize {
        match self {
            Self::None => 0,
            Self::Backward | Self::Forward | Self::Full => 1,
            _ => usize::MAX,
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// On a context, this holds whatever the modes of its subjects are.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    Import,
}
