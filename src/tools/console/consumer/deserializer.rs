//! Kafka's standard deserializers, each followed by Java's `toString()`.

use crate::console::{serialization_exception, unknown_class};
use crate::{Exception, ToolResult, java};

pub type Deserializer = fn(&[u8]) -> Result<String, Exception>;

#[rustfmt::skip]
const DESERIALIZERS: &[(&str, Deserializer)] = &[
    ("String",     |data| Ok(String::from_utf8_lossy(data).into_owned())),
    ("Short",      |data| Ok(i16::from_be_bytes(to_array(data, "Short")?).to_string())),
    ("Integer",    |data| Ok(i32::from_be_bytes(to_array(data, "Integer")?).to_string())),
    ("Long",       |data| Ok(i64::from_be_bytes(to_array(data, "Long")?).to_string())),
    ("Float",      |data| Ok(java::format_float(f32::from_be_bytes(to_array(data, "")?)))),
    ("Double",     |data| Ok(java::format_float(f64::from_be_bytes(to_array(data, "")?)))),
    ("Boolean",    boolean),
    ("UUID",       uuid),
    ("Bytes",      |data| Ok(data.iter().copied().map(escape_byte).collect())),
    // Java prints an array's identity, a number that says nothing of its contents.
    ("ByteArray",  |data| Ok(format!("[B@{:x}", crc32c::crc32c(data) >> 1))),
    ("ByteBuffer", |data| Ok(format!("java.nio.HeapByteBuffer[pos=0 lim={0} cap={0}]", data.len()))),
];

pub fn by_class(class: &str) -> ToolResult<Deserializer> {
    const PACKAGE: &str = "org.apache.kafka.common.serialization.";
    let name = class.strip_prefix(PACKAGE).and_then(|name| name.strip_suffix("Deserializer"));
    DESERIALIZERS.iter().find(|row| Some(row.0) == name).map(|row| row.1).ok_or_else(|| {
        let names = java::join(DESERIALIZERS.iter().map(|row| row.0), ",");
        unknown_class(class, format!("{PACKAGE}{{{names}}}Deserializer"))
    })
}

fn to_array<const N: usize>(data: &[u8], name: &str) -> Result<[u8; N], Exception> {
    data.try_into().map_err(|_| {
        serialization_exception(&format!("Size of data received by {name}Deserializer is not {N}"))
    })
}

fn boolean(data: &[u8]) -> Result<String, Exception> {
    match i8::from_be_bytes(to_array(data, "Boolean")?) {
        byte @ (0 | 1) => Ok((byte == 1).to_string()),
        byte => Err(serialization_exception(&format!(
            "Unexpected byte received by BooleanDeserializer: {byte}"
        ))),
    }
}

fn uuid(data: &[u8]) -> Result<String, Exception> {
    let uuid = String::from_utf8_lossy(data).parse::<uuid::fmt::Hyphenated>();
    uuid.map(|it| it.to_string())
        .map_err(|_| serialization_exception("Error parsing data into UUID"))
}

fn escape_byte(byte: u8) -> String {
    match byte {
        b' '..=b'~' if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\x{byte:02X}"),
    }
}
