//! What a field's label and encoding are, once the syntax or the features of an edition apply.
//!
//! Features also count in proto2, because Confluent's registry stores the descriptor of an edition
//! as such a text.

use super::tree::{Field, File, Label, Setting, Syntax, Value};

pub const FEATURES: &str = "features";

/// The features that records depend on. Only a file or a field can set them.
#[derive(Clone, Copy, Default)]
pub struct Features {
    presence: Option<Presence>,
    is_packed: Option<bool>,
    is_delimited: Option<bool>,
}

#[derive(Clone, Copy)]
enum Presence {
    Explicit,
    Implicit,
    Required,
}

impl Features {
    pub fn with(mut self, options: &[Setting]) -> Self {
        for (name, value) in options.iter().flat_map(Setting::features) {
            match (name, value.text().unwrap_or_default()) {
                ("field_presence", "EXPLICIT") => self.presence = Some(Presence::Explicit),
                ("field_presence", "IMPLICIT") => self.presence = Some(Presence::Implicit),
                ("field_presence", "LEGACY_REQUIRED") => self.presence = Some(Presence::Required),
                ("repeated_field_encoding", word) => self.is_packed = Some(word == "PACKED"),
                ("message_encoding", word) => self.is_delimited = Some(word == "DELIMITED"),
                _ => {}
            }
        }
        self
    }
}

impl Setting {
    /// What `features.a = B` or `features = { a: B }` sets.
    pub fn features(&self) -> Vec<(&str, &Value)> {
        match (self.name.split_once('.'), &self.value) {
            _ if self.is_custom || !self.path.is_empty() => Vec::new(),
            (Some((FEATURES, name)), value) => vec![(name, value)],
            (None, Value::Map(members)) if self.name == FEATURES => {
                members.iter().map(|(name, value)| (name.as_str(), value)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Gives each standard feature an option of its own, as sources have them.
    pub fn split_features(self) -> Vec<Self> {
        let features = self.features();
        if features.is_empty() || features.iter().any(|(name, _)| name.starts_with('[')) {
            return vec![self];
        }
        let option = |(name, value): (&str, &Value)| {
            Self::standard(&[FEATURES, name].join("."), value.clone())
        };
        features.into_iter().map(option).collect()
    }
}

impl File {
    fn features_of(&self, field: &Field) -> Features {
        if self.is_proto3() { Features::default() } else { self.features.with(&field.options) }
    }

    /// The label that means the same in proto2, or none for what proto3 means by none.
    pub fn label_of(&self, field: &Field) -> Option<Label> {
        match (field.label, self.features_of(field).presence) {
            (Some(Label::Repeated | Label::Required), _) => field.label,
            (_, Some(Presence::Required)) => Some(Label::Required),
            (_, Some(Presence::Implicit)) => None,
            _ if self.syntax.is_edition() => Some(Label::Optional),
            _ => field.label,
        }
    }

    pub fn packs(&self, field: &Field) -> bool {
        let by_option = field.option("packed").map(|word| word == "true");
        let by_syntax = self.syntax == Syntax::Proto3 || self.syntax.is_edition();
        by_option.or(self.features_of(field).is_packed).unwrap_or(by_syntax)
    }

    /// Whether a field that holds a message, and has nothing to do with a map, is written as a group.
    pub fn delimits(&self, field: &Field) -> bool {
        field.is_group() || self.features_of(field).is_delimited == Some(true)
    }
}
