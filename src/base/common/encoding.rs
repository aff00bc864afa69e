//! Turns the bytes of a user's file into text: by their byte order mark, or else as UTF-8.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The bytes are malformed in their encoding, or have a NUL, which no text file has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not plain text; the encoding may be the cause, so save it as UTF-8")]
pub struct EncodingError {
    pub line: usize,
}

/// Decodes a whole file. Every line of the result ends with `\n`, whatever it ended with.
pub fn decode_text(bytes: &[u8]) -> Result<String, EncodingError> {
    let mut text = String::new();
    TextDecoder::default().append(bytes, &mut text, true)?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // Of files that were joined, each has a mark, which would become a part of its first word.
    Ok(text.replace("\n\u{feff}", "\n"))
}

/// Like [`decode_text`], but what is not UTF-8 and has no mark is Latin-1, in which Java reads and
/// writes properties.
pub fn decode_properties(bytes: &[u8]) -> Result<String, EncodingError> {
    if Encoding::for_bom(bytes).is_some() || str::from_utf8(bytes).is_ok() {
        return decode_text(bytes);
    }
    decode_text(encoding_rs::mem::decode_latin1(bytes).as_bytes())
}

/// Decodes a stream in chunks of any size, and leaves its line ends as they are. The line of an
/// error counts from the start of the `text` that the call was given.
pub struct TextDecoder(Decoder);

impl Default for TextDecoder {
    fn default() -> Self {
        Self(UTF_8.new_decoder())
    }
}

impl TextDecoder {
    /// Appends the characters that `chunk` completes.
    pub fn decode(&mut self, chunk: &[u8], text: &mut String) -> Result<(), EncodingError> {
        self.append(chunk, text, false)
    }

    /// Fails if the stream has ended within a character.
    pub fn finish(mut self, text: &mut String) -> Result<(), EncodingError> {
        self.append(&[], text, true)
    }

    fn append(
        &mut self,
        bytes: &[u8],
        text: &mut String,
        is_last: bool,
    ) -> Result<(), EncodingError> {
        let start = text.len();
        let room = self.0.max_utf8_buffer_length_without_replacement(bytes.len());
        text.reserve(room.unwrap_or_default());
        let (result, _) = self.0.decode_to_string_without_replacement(bytes, text, is_last);
        let good_bytes = match text[start..].find('\0') {
            Some(index) => start + index,
            None if result == DecoderResult::InputEmpty => return Ok(()),
            None => text.len(),
        };
        Err(EncodingError { line: text[..good_bytes].matches('\n').count() + 1 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    fn marked(text: &str) -> [Vec<u8>; 3] {
        let text = format!("\u{feff}{text}");
        [utf16(&text, u16::to_le_bytes), utf16(&text, u16::to_be_bytes), text.into()]
    }

    #[test]
    fn the_mark_names_the_encoding_and_utf8_needs_none() {
        let text = "ü\r\n😀\rc\n";
        for bytes in marked(text).into_iter().chain([text.into()]) {
            assert_eq!(decode_text(&bytes).as_deref(), Ok("ü\n😀\nc\n"), "{bytes:?}");
            assert_eq!(decode_properties(&bytes), decode_text(&bytes));
        }
        assert_eq!(decode_text(b"").as_deref(), Ok(""));
    }

    #[test]
    fn files_may_be_joined() {
        for bytes in marked("a\r\n") {
            assert_eq!(decode_text(&bytes.repeat(2)).as_deref(), Ok("a\na\n"));
        }
    }

    #[test]
    fn only_properties_may_be_latin1() {
        let bytes = b"a\n\xfc\x80";
        assert_eq!(decode_text(bytes), Err(EncodingError { line: 2 }));
        assert_eq!(decode_properties(bytes).as_deref(), Ok("a\nü\u{80}"), "not Windows-1252");
    }

    #[test]
    fn what_is_no_text_is_refused_with_its_line() {
        let table: [(&[u8], usize); 7] = [
            (b"\xef\xbb\xbfa\n\xfc", 2),
            (b"\xff\xfea\0\n\0b", 2),
            (b"\xff\xfe\x3d\xd8a\0", 1),
            (b"\xff\xfe\0\0a\0\0\0", 1),
            (b"a\0\n\0", 1),
            (b"\0\xfc\0\n", 1),
            (b"a\nb\n\xff\xfec\0", 3),
        ];
        for (bytes, line) in table {
            assert!(decode_text(bytes).is_err(), "{bytes:?}");
            assert_eq!(decode_properties(bytes), Err(EncodingError { line }), "{bytes:?}");
        }
    }

    #[test]
    fn a_stream_may_be_cut_anywhere_but_not_end_within_a_character() {
        let decode = |bytes: &[u8], chunk_bytes| {
            let (mut decoder, mut text) = (TextDecoder::default(), String::new());
            bytes.chunks(chunk_bytes).try_for_each(|chunk| decoder.decode(chunk, &mut text))?;
            decoder.finish(&mut text).map(|()| text)
        };
        for bytes in marked("ü\r\n😀") {
            for chunk_bytes in 1..6 {
                assert_eq!(decode(&bytes, chunk_bytes).as_deref(), Ok("ü\r\n😀"));
                let cut = &bytes[..bytes.len() - 1];
                assert_eq!(decode(cut, chunk_bytes), Err(EncodingError { line: 2 }));
            }
        }
    }
}
