//! Kafka's rules for topic names.

use std::collections::{BTreeMap, BTreeSet};

use super::error::TopicNameError;
use ottla_base::common::{IntoBTree, TOPIC_NAME_BYTES_MAX, TopicName};
use ottla_base::env::LetterCase;
use ottla_metadata::TopicsImage;

/// Checks that `name` is a legal topic name, regardless of which topics exist.
pub fn check_topic_name(name: &str) -> Result<(), TopicNameError> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    match name {
        "" => Err(TopicNameError::Empty),
        "." | ".." => Err(TopicNameError::Dots(name.to_owned())),
        // Kafka counts UTF-16 units. They differ from bytes only in names that the next rule
        // rejects anyway.
        _ if name.encode_utf16().count() > TOPIC_NAME_BYTES_MAX => {
            Err(TopicNameError::TooLong(name.to_owned()))
        }
        _ if !name.bytes().all(is_legal) => Err(TopicNameError::IllegalCharacters(name.to_owned())),
        _ => Ok(()),
    }
}

/// The names that a request's must not be created beside. They are found in one scan, however many
/// names the request has.
pub(super) struct Collisions {
    /// Topics by their [`topic_collision_key`].
    existing: BTreeMap<String, TopicName>,
    /// Where case is ignored, the request's first spelling of each name in lower case.
    spellings: BTreeMap<String, TopicName>,
    case: LetterCase,
}

impl Collisions {
    pub fn find<'a>(
        names: impl Iterator<Item = &'a TopicName>,
        topics: &TopicsImage,
        case: LetterCase,
    ) -> Self {
        let mut found = Self { existing: BTreeMap::new(), spellings: BTreeMap::new(), case };
        let mut requested = BTreeSet::new();
        for name in names.filter(|name| case == LetterCase::Ignored || name.contains(['.', '_'])) {
            requested.insert(topic_collision_key(name, case));
            if case == LetterCase::Ignored {
                found.spellings.entry(name.to_ascii_lowercase()).or_insert_with(|| name.clone());
            }
        }
        if requested.is_empty() {
            return found;
        }
        let lengths = requested.iter().map(String::len).into_btree_set();
        for name in topics.names().filter(|name| lengths.contains(&name.len())) {
            let key = topic_collision_key(name, case);
            if requested.contains(&key) {
                found.existing.entry(key).or_insert_with(|| name.clone());
            }
        }
        found
    }

    /// Checks one of the request's names, which no topic has yet.
    pub fn check(&self, name: &str) -> Result<(), TopicNameError> {
        let spelling = self.spellings.get(&name.to_ascii_lowercase()).filter(|it| ***it != *name);
        let other = self.existing.get(&topic_collision_key(name, self.case)).or(spelling);
        let Some(existing) = other else { return Ok(()) };
        Err(TopicNameError::Collision { name: name.into(), existing: existing.clone() })
    }
}

/// No topic is created beside another with the same key. Metric names do not tell '.' from '_', and
/// a file system may ignore case.
pub fn topic_collision_key(name: &str, case: LetterCase) -> String {
    let key = name.replace('.', "_");
    if case == LetterCase::Ignored { key.to_ascii_lowercase() } else { key }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_differs_in_case_is_refused_only_where_case_is_ignored() {
        for (case, is_free) in [(LetterCase::Significant, true), (LetterCase::Ignored, false)] {
            let names = ["Orders", "orders", "a.b", "a_b"].map(TopicName::from);
            let collisions = Collisions::find(names.iter(), &TopicsImage::default(), case);
            assert_eq!(names.map(|it| collisions.check(&it).is_ok()), [true, is_free, true, true]);
            assert_eq!(
                topic_collision_key("A.b", case) != topic_collision_key("a_B", case),
                is_free
            );
        }
    }
}
