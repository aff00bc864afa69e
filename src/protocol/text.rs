//! Handles strings that are not UTF-8, such as those from C clients in a Latin-1 locale. Like
//! Kafka, all decoders replace the invalid bytes with U+FFFD and serve the request.

use std::borrow::Cow;
use std::ops::Range;

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::buf::ByteBuf;

use super::codec::STRING_BYTES_MAX;
use super::schema::MessageSchema;
use super::{StrBytes, guard};

/// An upper bound on the heap use of an invalid string of `length` bytes. Each byte can expand to
/// the three bytes of U+FFFD; the constant covers a reference count and an entry in [`LossyBody`].
pub(super) const fn replaced_bytes_max(length: usize) -> usize {
    3 * length + 96
}

/// Decodes `bytes` with the same replacements as Java. If they push the string beyond the
/// protocol's length limit it is truncated, since no record or response could hold it.
pub fn decode_lossy(mut bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = std::str::from_utf8(bytes) {
        return text.into();
    }
    let mut text = String::with_capacity(3 * bytes.len());
    while let Some(chunk) = bytes.utf8_chunks().next() {
        text.push_str(chunk.valid());
        bytes = match &bytes[chunk.valid().len()..] {
            [] => break,
            // Java replaces an encoded surrogate once, whereas Rust would replace each byte.
            [0xed, 0xa0..=0xbf, 0x80..=0xbf, rest @ ..] | [0xed, 0xa0..=0xbf, rest @ ..] => rest,
            rest => &rest[chunk.invalid().len()..],
        };
        text.push(char::REPLACEMENT_CHARACTER);
    }
    text.truncate(truncate_to_wire_limit(&text).len());
    text.into()
}

/// Truncates `text` to the protocol's string length limit, at a character boundary.
pub fn truncate_to_wire_limit(text: &str) -> &str {
    (0..=text.len().min(STRING_BYTES_MAX)).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// Truncates `text` to the protocol's string limit. Otherwise a message that quotes a long name
/// would make the response unreadable.
pub fn wire_str(text: &str) -> StrBytes {
    StrBytes::from_string(truncate_to_wire_limit(text).to_owned())
}

/// Wraps a request body for kafka-protocol, which rejects strings that are not UTF-8.
///
/// The library reads each string with one `get_bytes` call, for which this wrapper substitutes the
/// result of [`decode_lossy`]. Opaque bytes are read the same way, so the invalid strings are
/// recognised by their position.
pub(super) struct LossyBody<'a> {
    body: &'a mut Bytes,
    /// The distance from the start of each invalid string to the end of the body, ascending.
    invalid_strings: Vec<usize>,
}

impl<'a> LossyBody<'a> {
    pub fn new(body: &'a mut Bytes, message: &MessageSchema, version: i16) -> Self {
        let mut invalid_strings = guard::find_invalid_utf8(message, version, body);
        invalid_strings.reverse();
        Self { body, invalid_strings }
    }
}

impl Buf for LossyBody<'_> {
    fn remaining(&self) -> usize {
        self.body.len()
    }

    fn chunk(&self) -> &[u8] {
        self.body
    }

    fn advance(&mut self, count: usize) {
        self.body.advance(count);
    }
}

impl ByteBuf for LossyBody<'_> {
    fn peek_bytes(&mut self, range: Range<usize>) -> Bytes {
        self.body.slice(range)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        let is_invalid_string = self.invalid_strings.binary_search(&self.body.len()).is_ok();
        let bytes = self.body.split_to(size);
        if is_invalid_string { decode_lossy(&bytes).into_owned().into() } else { bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::SyncGroupRequest;
    use crate::wire::WireRequest;

    #[test]
    fn invalid_bytes_produce_the_same_replacements_as_in_java() {
        #[rustfmt::skip]
        let table: [(&[u8], &str); 8] = [
            (b"caf\xc3\xa9",              "café"),
            (b"caf\xe9",                  "caf?"),
            (b"\xe9\xe9x",                "??x"),
            (b"\xf0\x9f\x98x",            "?x"),
            (b"\xc0\x80",                 "??"),
            (b"\xf4\x90\x80\x80",         "????"),
            (b"\xed\xa0\xbd\xed\xb8\x80", "??"),
            (b"\xed\xa0x",                "?x"),
        ];
        for (bytes, expected) in table {
            assert_eq!(decode_lossy(bytes), expected.replace('?', "\u{fffd}"), "{bytes:x?}");
        }
    }

    #[test]
    fn replacements_never_exceed_the_string_length_limit() {
        for length in [10_922, 10_923, STRING_BYTES_MAX] {
            assert_eq!(decode_lossy(&vec![0xff; length]), "\u{fffd}".repeat(10_922));
        }
    }

    #[test]
    fn strings_are_replaced_and_the_opaque_bytes_between_them_are_not() {
        let body = b"\0\x02g\xe9\0\0\0\x07\0\x01m\0\0\0\x01\0\x01\xe9\0\0\0\x01\xe9";
        let request = SyncGroupRequest::decode(&mut Bytes::from_static(body), 0).unwrap();
        assert_eq!((request.group_id.as_str(), request.member_id.as_str()), ("g\u{fffd}", "m"));
        let assignment = &request.assignments[0];
        assert_eq!(
            (assignment.member_id.as_str(), &assignment.assignment[..]),
            ("\u{fffd}", &b"\xe9"[..])
        );
    }

    #[test]
    fn a_long_string_is_truncated_at_a_character_boundary() {
        for (letter, count, expected_count) in
            [("x", 0, 0), ("x", 32_768, 32_767), ("é", 20_000, 16_383)]
        {
            assert!(
                *wire_str(&letter.repeat(count)) == letter.repeat(expected_count),
                "{count} of {letter}"
            );
        }
    }
}
