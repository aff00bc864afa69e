//! Detects and decodes the text encoding of a settings file.

use super::error::ConfigError;
use super::static_config::ConfigOrigin;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Decodes UTF-8, UTF-16 or Latin-1, and normalizes line endings to `\n`.
///
/// Kafka reads every file as Latin-1. Here valid UTF-8 is decoded as UTF-8, which is what its
/// author intended, and only the remaining bytes as Latin-1.
///
/// # Errors
/// Fails if the file is not text in one supported encoding. Parsing it anyway would turn its keys
/// into unknown ones, and defaults would replace the intended values.
pub fn decode(path: &str, bytes: &[u8]) -> Result<String, ConfigError> {
    let error_at = |line: usize, reason: &str| {
        ConfigError::rule_with_hint(reason, "save the file as plain text in UTF-8")
            .with_origin(&ConfigOrigin::File { path: path.to_owned(), line })
    };
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err("the file is in UTF-32"),
        [b'{', b'\\', b'r', b't', b'f', ..] => Err("the file is in Rich Text Format"),
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => decode_utf16(bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => decode_utf16(bytes, u16::from_be_bytes),
        _ => Ok(decode_utf8_or_latin1(bytes)),
    };
    let text = text.map_err(|reason| error_at(1, reason))?.replace("\r\n", "\n");
    // Concatenated files have a byte order mark at the start of each part.
    let lines: Vec<_> =
        text.split(['\n', '\r']).map(|line| line.trim_start_matches(BYTE_ORDER_MARK)).collect();
    match lines.iter().position(|line| line.contains('\0')) {
        Some(index) => Err(error_at(
            index + 1,
            "the file has zero bytes: it is not text, or only a part of it is in UTF-16",
        )),
        None => Ok(lines.join("\n")),
    }
}

fn decode_utf8_or_latin1(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text
}

fn decode_utf16(bytes: &[u8], to_code_unit: fn([u8; 2]) -> u16) -> Result<String, &'static str> {
    const MIXED_ENCODING: &str =
        "the file begins in UTF-16, but is truncated or continues in another encoding";
    let (pairs, rest) = bytes.as_chunks::<2>();
    // An ASCII line appended with `echo >>` is also valid UTF-16, and would decode as CJK
    // characters.
    let has_ascii_setting = |run: &[u8]| {
        let is_key_byte = |byte: &u8| byte.is_ascii_lowercase() || *byte == b'.';
        run.windows(8).any(|word| word[..7].iter().all(is_key_byte) && b"=: ".contains(&word[7]))
    };
    if !rest.is_empty() || has_ascii_setting(bytes) {
        return Err(MIXED_ENCODING);
    }
    char::decode_utf16(pairs.iter().copied().map(to_code_unit))
        .collect::<Result<_, _>>()
        .map_err(|_| MIXED_ENCODING)
}
