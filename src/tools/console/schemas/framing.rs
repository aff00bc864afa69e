//! Where a record names its schema: before the payload, or in a header.

use std::borrow::Cow;

use ottla_protocol::batch::RecordHeader;
use uuid::Uuid;

use crate::Exception;
use crate::console::serialization_exception;

const NUMBER_MAGIC: u8 = 0;
const GUID_MAGIC: u8 = 1;

#[derive(Clone, Copy)]
pub enum Side {
    Key,
    Value,
}

impl Side {
    pub(super) fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    pub(super) fn header(self) -> &'static str {
        ["__key_schema_id", "__value_schema_id"][self as usize]
    }

    pub(super) fn property(self, name: &str) -> String {
        format!("{}.{name}", self.name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    Number(i32),
    Guid(Uuid),
}

impl SchemaId {
    /// Returns the id and the payload. A header wins, and Protobuf's message path follows the id
    /// in either place.
    pub fn read<'a>(
        side: Side,
        data: &'a [u8],
        headers: &'a [RecordHeader],
    ) -> Result<(Self, Cow<'a, [u8]>), Exception> {
        let header = headers.iter().rfind(|header| header.key == side.header());
        let parts = match header.and_then(|header| header.value.as_deref()) {
            Some(bytes) => Self::split(bytes).map(|(id, path)| (id, [path, data].concat().into())),
            None => Self::split(data).map(|(id, payload)| (id, payload.into())),
        };
        parts.ok_or_else(|| {
            serialization_exception(match side {
                Side::Key => "Unknown magic byte! The key names no schema; set key.deserializer.",
                Side::Value => "Unknown magic byte! The value names no schema.",
            })
        })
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
