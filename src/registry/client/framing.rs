//! Where a record names its schema: before the payload, or in a header.

use std::borrow::Cow;

use uuid::Uuid;

const NUMBER_MAGIC: u8 = 0;
const GUID_MAGIC: u8 = 1;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Key,
    Value,
}

impl Side {
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    pub fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    /// The name of the header that may have the id. Of several, the last one counts.
    pub fn header(self) -> &'static str {
        ["__key_schema_id", "__value_schema_id"][self as usize]
    }

    /// The subject that serializers choose by default.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// The key of a serializer's property.
    pub fn property(self, name: &str) -> String {
        format!("{}.{name}", self.name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    Number(i32),
    Guid(Uuid),
}

impl SchemaId {
    /// Returns the id and the payload. A header wins, and Protobuf's message path follows the id
    /// in either place.
    pub fn read<'a>(data: &'a [u8], header: Option<&[u8]>) -> Option<(Self, Cow<'a, [u8]>)> {
        match header {
            Some(bytes) => Self::split(bytes).map(|(id, path)| (id, [path, data].concat().into())),
            None => Self::split(data).map(|(id, payload)| (id, payload.into())),
        }
    }

    fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes.split_first()? {
            (&NUMBER_MAGIC, rest) => rest
                .split_first_chunk()
                .map(|(id, rest)| (Self::Number(i32::from_be_bytes(*id)), rest)),
            (&GUID_MAGIC, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (Self::Guid(Uuid::from_bytes(*id)), rest))
            }
            _ => None,
        }
    }

    pub fn prepend_to(self, rest: &[u8]) -> Vec<u8> {
        match self {
            Self::Number(id) => [&[NUMBER_MAGIC], &id.to_be_bytes()[..], rest].concat(),
            Self::Guid(id) => [&[GUID_MAGIC], &id.as_bytes()[..], rest].concat(),
        }
    }

    pub fn route(self) -> String {
        match self {
            Self::Number(id) => format!("/schemas/ids/{id}"),
            Self::Guid(id) => format!("/schemas/guids/{id}"),
        }
    }
}

impl std::fmt::Display for SchemaId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Number(id) => write!(formatter, "{id}"),
            Self::Guid(id) => write!(formatter, "{id}"),
        }
    }
}

/// The length of the path that begins an encoded Protobuf payload: a count and as many indexes,
/// all zigzag varints.
pub fn message_path_bytes(payload: &[u8]) -> usize {
    let mut varints = payload.split_inclusive(|byte| byte & 0x80 == 0);
    let first = varints.next().unwrap_or_default();
    let count = first.iter().rfold(0, |sum, byte| (sum << 7) | usize::from(byte & 0x7f)) / 2;
    first.len() + varints.take(count).map(<[u8]>::len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_path_in_a_header_goes_before_the_payload() {
        let id = SchemaId::Guid(Uuid::from_u128(2));
        assert_eq!(SchemaId::read(&[8], Some(&id.prepend_to(&[4]))), Some((id, vec![4, 8].into())));
    }

    #[test]
    fn a_record_without_a_whole_id_is_refused() {
        for data in [&[][..], &[0; 4], &[1; 16], b"plain text of any length"] {
            assert_eq!(SchemaId::read(data, None), None);
        }
    }

    #[test]
    fn a_message_path_ends_after_its_indexes() {
        let payloads = [&[0, 8, 1][..], &[2, 2], &[4, 0x80, 1, 0, 8, 1]];
        assert_eq!(payloads.map(message_path_bytes), [1, 2, 4]);
    }
}
