//! Kafka's rules for topic names.

use super::error::TopicNameError;
use crate::metadata::TopicsImage;

/// The maximum length of a name. With "-" and a partition number appended, it must fit in a
/// 255-byte file name.
const NAME_BYTES_MAX: usize = 249;

/// Checks that `name` is a legal topic name, regardless of which topics exist.
pub fn check_topic_name(name: &str) -> Result<(), TopicNameError> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    match name {
        "" => Err(TopicNameError::Empty),
        "." | ".." => Err(TopicNameError::Dots(name.to_owned())),
        // Kafka counts UTF-16 units. They differ from bytes only in names that the next rule
        // rejects anyway.
        _ if name.encode_utf16().count() > NAME_BYTES_MAX => {
            Err(TopicNameError::TooLong(name.to_owned()))
        }
        _ if !name.bytes().all(is_legal) => Err(TopicNameError::IllegalCharacters(name.to_owned())),
        _ => Ok(()),
    }
}

/// Checks that no other topic's name differs from `name` only in '.' and '_'. Scans all topic names
/// if `name` contains either character.
pub(super) fn check_collision(name: &str, topics: &TopicsImage) -> Result<(), TopicNameError> {
    if !name.contains(['.', '_']) {
        return Ok(());
    }
    let is_equivalent =
        |a: u8, b: u8| a == b || (matches!(a, b'.' | b'_') && matches!(b, b'.' | b'_'));
    let collides = |other: &&crate::common::TopicName| {
        other.len() == name.len()
            && &***other != name
            && other.bytes().zip(name.bytes()).all(|(a, b)| is_equivalent(a, b))
    };
    match topics.names().find(collides) {
        Some(existing) => {
            Err(TopicNameError::Collision { name: name.into(), existing: existing.clone() })
        }
        None => Ok(()),
    }
}
