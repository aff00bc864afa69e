//! Records: the path to a message, then that message. Extensions count as unknown fields.
//!
//! The crate prost-reflect has no editions, and its tree of a message takes hundreds of times the
//! size of the payload. The tests compare with it.
//!
//! # Files
//! - `layout.rs`: the messages of a schema, with their types looked up.
//! - `decoder.rs`, `encoder.rs`: to and from JSON. `runs.rs` finds the fields of a payload.
//! - `scalars.rs`: the values that are no messages.
//! - `well_known.rs`: Google's messages that have a JSON of their own.

mod decoder;
mod encoder;
mod layout;
mod runs;
mod scalars;
mod well_known;

use prost::encoding::{decode_varint, encode_varint};

pub use self::layout::Layout;
use self::layout::MessageType;
use super::names::Names;
use super::tree::File;
use super::{Result, invalid};

/// The member that has, in base64, the fields which the schema lacks.
const UNKNOWN_KEY: &str = "@unknown";
const ANY_TYPE_KEY: &str = "@type";
/// The member that has, in base64, the content of an `Any` whose type the schema lacks.
const ANY_BYTES_KEY: &str = "@value";

#[derive(Clone, Copy, PartialEq)]
pub enum FieldNames {
    Declared,
    CamelCase,
}

/// A file that only passes on another stands for that one.
pub fn file_with_messages<'a>(file: &'a File, names: &Names<'a>) -> &'a File {
    match &file.public_imports[..] {
        [path] if file.body.messages.is_empty() => names.file(path).unwrap_or(file),
        _ => file,
    }
}

impl Layout {
    /// Writes the path to the message of this name, or else to the first.
    fn write_path(&self, name: Option<&str>, payload: &mut Vec<u8>) -> Option<&MessageType> {
        let id = match name {
            Some(name) => self.id(name.trim_start_matches('.'))?,
            None => *self.outermost.first()?,
        };
        let path = self.path_to(id, &self.outermost)?;
        let path = if path == [0] { &[] } else { &path[..] };
        for number in [path.len()].iter().chain(path) {
            encode_varint(2 * *number as u64, payload);
        }
        Some(&self.messages[id]).filter(|it| !it.is_entry)
    }

    fn path_to(&self, wanted: usize, among: &[usize]) -> Option<Vec<usize>> {
        if let Some(index) = among.iter().position(|id| *id == wanted) {
            return Some(vec![index]);
        }
        among.iter().enumerate().find_map(|(index, id)| {
            let mut path = self.path_to(wanted, &self.messages[*id].nested)?;
            path.insert(0, index);
            Some(path)
        })
    }

    /// Takes the path off a payload.
    pub fn read_path(&self, payload: &mut &[u8]) -> Result<&MessageType> {
        self.message_at(payload).filter(|it| !it.is_entry).ok_or_else(|| {
            invalid("the record does not begin with the path to a message of its schema")
        })
    }

    fn message_at(&self, payload: &mut &[u8]) -> Option<&MessageType> {
        // An odd zigzag number is negative.
        let mut next = || {
            decode_varint(payload)
                .ok()
                .filter(|it| it % 2 == 0)
                .and_then(|it| usize::try_from(it / 2).ok())
        };
        let length = next()?;
        let outermost = *self.outermost.get(if length == 0 { 0 } else { next()? })?;
        let id = (1..length).try_fold(outermost, |id, _| nested(&self.messages[id], next()?))?;
        Some(&self.messages[id])
    }
}

/// Python's serializer also counts the messages that maps and groups imply, whose places the stored
/// text has lost. So an index behind the declared messages is taken if it can mean only one.
fn nested(outer: &MessageType, index: usize) -> Option<usize> {
    if let Some(id) = outer.nested.get(index) {
        return Some(*id);
    }
    match outer.nested.get(index.saturating_sub(outer.implied_count)..)? {
        [id] => Some(*id),
        _ => None,
    }
}
