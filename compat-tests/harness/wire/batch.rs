//! Builds valid or deliberately invalid record batches from a JSON spec, and decodes batches to
//! JSON for comparison.
//!
//! ```json
//! {"records": [{"key": "k", "value": "v", "headers": [["h", "x"]], "timestamp": 1}],
//!  "codec": "gzip", "producerId": 1, "producerEpoch": 0, "baseSequence": 0, "baseTimestamp": 1}
//! ```
//!
//! In a record, `"times": 1000` repeats the value. These keys produce invalid batches:
//!
//! - `magic`, `count`, `lastOffsetDelta`, `length`, `attributes`, `crc`, `baseOffset` and
//!   `maxTimestamp` override the header field.
//! - `cut` drops that many bytes from the end, and `append` adds bytes given in hex.
//! - `body` replaces the records with bytes given in hex.
//! - `message` selects the legacy message format 0 or 1.

use super::codec::{from_hex, to_hex};
use serde_json::{Value, json};
use std::io::Write;

/// The CRC covers all bytes that follow it.
const CRC_POSITION: usize = 17;
const HEADER_BYTES: usize = 61;

/// # Errors
/// The spec names an unknown codec or contains invalid hex.
pub fn build(spec: &Value) -> Result<Vec<u8>, String> {
    let mut out = match spec["message"].as_u64() {
        Some(magic) => build_legacy_messages(spec, magic as u8)?,
        None => build_v2_batch(spec)?,
    };
    if let Some(cut) = spec["cut"].as_u64() {
        out.truncate(out.len().saturating_sub(cut as usize));
    }
    if let Some(suffix) = spec["append"].as_str() {
        out.extend(from_hex(suffix).ok_or("`append` is not hex")?);
    }
    Ok(out)
}

fn build_v2_batch(spec: &Value) -> Result<Vec<u8>, String> {
    let empty = Vec::new();
    let records = spec["records"].as_array().unwrap_or(&empty);
    let number = |key: &str, default: i64| spec[key].as_i64().unwrap_or(default);
    let base_timestamp = number("baseTimestamp", 1_700_000_000_000);
    let mut uncompressed = Vec::new();
    let mut max_timestamp = base_timestamp;
    for (index, record) in records.iter().enumerate() {
        let timestamp = record["timestamp"].as_i64().unwrap_or(base_timestamp);
        max_timestamp = max_timestamp.max(timestamp);
        put_record(&mut uncompressed, record, timestamp - base_timestamp, index as i64)?;
    }
    if let Some(body) = spec["body"].as_str() {
        uncompressed = from_hex(body).ok_or("`body` is not hex")?;
    }
    let (codec, body) = compress(spec["codec"].as_str().unwrap_or("none"), &uncompressed)?;
    let flag_bit = |key: &str, bit: i64| if spec[key].as_bool() == Some(true) { bit } else { 0 };
    let attributes =
        codec | flag_bit("transactional", 16) | flag_bit("control", 32) | flag_bit("appendTime", 8);
    let count = records.len() as i64;

    let mut out = Vec::with_capacity(HEADER_BYTES + body.len());
    out.extend(number("baseOffset", 0).to_be_bytes());
    out.extend((number("length", (HEADER_BYTES - 12 + body.len()) as i64) as i32).to_be_bytes());
    out.extend((number("leaderEpoch", -1) as i32).to_be_bytes());
    out.push(number("magic", 2) as u8);
    out.extend([0; 4]);
    out.extend((number("attributes", attributes) as i16).to_be_bytes());
    out.extend((number("lastOffsetDelta", count - 1) as i32).to_be_bytes());
    out.extend(base_timestamp.to_be_bytes());
    out.extend(number("maxTimestamp", max_timestamp).to_be_bytes());
    out.extend(number("producerId", -1).to_be_bytes());
    out.extend((number("producerEpoch", -1) as i16).to_be_bytes());
    out.extend((number("baseSequence", -1) as i32).to_be_bytes());
    out.extend((number("count", count) as i32).to_be_bytes());
    out.extend(body);
    let crc = number("crc", i64::from(crc32c::crc32c(&out[CRC_POSITION + 4..]))) as u32;
    out[CRC_POSITION..CRC_POSITION + 4].copy_from_slice(&crc.to_be_bytes());
    Ok(out)
}

fn put_record(
    out: &mut Vec<u8>,
    record: &Value,
    timestamp: i64,
    offset: i64,
) -> Result<(), String> {
    let mut body = vec![record["attributes"].as_i64().unwrap_or(0) as u8];
    put_signed(&mut body, timestamp);
    put_signed(&mut body, record["offsetDelta"].as_i64().unwrap_or(offset));
    put_field(&mut body, record["key"].as_str().map(str::as_bytes));
    let times = record["times"].as_u64().unwrap_or(1) as usize;
    let value = record["value"].as_str().map(|text| text.repeat(times));
    put_field(&mut body, value.as_ref().map(String::as_bytes));
    let empty = Vec::new();
    let headers = record["headers"].as_array().unwrap_or(&empty);
    put_signed(&mut body, record["headerCount"].as_i64().unwrap_or(headers.len() as i64));
    for header in headers {
        put_field(&mut body, header[0].as_str().map(str::as_bytes));
        put_field(&mut body, header[1].as_str().map(str::as_bytes));
    }
    put_signed(out, record["length"].as_i64().unwrap_or(body.len() as i64));
    out.extend(body);
    Ok(())
}

fn put_field(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_signed(out, bytes.map_or(-1, |b| b.len() as i64));
    out.extend(bytes.unwrap_or_default());
}

/// Writes a zigzag varint.
fn put_signed(out: &mut Vec<u8>, value: i64) {
    super::codec::put_varint(out, ((value << 1) ^ (value >> 63)) as u64);
}

/// Returns the codec's id for the batch attributes, and the compressed bytes.
pub fn compress(codec: &str, uncompressed: &[u8]) -> Result<(i64, Vec<u8>), String> {
    let to_error = |e: std::io::Error| format!("{codec}: {e}");
    Ok(match codec {
        "none" => (0, uncompressed.to_vec()),
        "gzip" => {
            let level = flate2::Compression::default();
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level);
            encoder.write_all(uncompressed).map_err(to_error)?;
            (1, encoder.finish().map_err(to_error)?)
        }
        "snappy" => (2, snappy_block(uncompressed)?),
        "xerial" => {
            let block = snappy_block(uncompressed)?;
            let mut out = vec![0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
            out.extend((block.len() as i32).to_be_bytes());
            out.extend(block);
            (2, out)
        }
        "lz4" => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(uncompressed).map_err(to_error)?;
            (3, encoder.finish().map_err(|e| format!("lz4: {e}"))?)
        }
        "zstd" => (4, zstd::encode_all(uncompressed, 1).map_err(to_error)?),
        other => return Err(format!("unknown codec `{other}`")),
    })
}

fn snappy_block(uncompressed: &[u8]) -> Result<Vec<u8>, String> {
    snap::raw::Encoder::new().compress_vec(uncompressed).map_err(|e| format!("snappy: {e}"))
}

/// Builds a message set in format 0 or 1, with one message per record.
fn build_legacy_messages(spec: &Value, magic: u8) -> Result<Vec<u8>, String> {
    let empty = Vec::new();
    let mut out = Vec::new();
    for (index, record) in spec["records"].as_array().unwrap_or(&empty).iter().enumerate() {
        let mut body = vec![magic, 0];
        if magic == 1 {
            let timestamp = record["timestamp"].as_i64().unwrap_or(1_700_000_000_000);
            body.extend(timestamp.to_be_bytes());
        }
        for field in [&record["key"], &record["value"]] {
            let bytes = field.as_str().map(str::as_bytes);
            body.extend(bytes.map_or(-1, |b| b.len() as i32).to_be_bytes());
            body.extend(bytes.unwrap_or_default());
        }
        let mut crc = flate2::Crc::new();
        crc.update(&body);
        out.extend((index as i64).to_be_bytes());
        out.extend((body.len() as i32 + 4).to_be_bytes());
        out.extend(crc.sum().to_be_bytes());
        out.extend(body);
    }
    Ok(out)
}

/// Decodes the records field of a Fetch response into one object per batch. An incomplete last
/// batch becomes a `tail` object.
pub fn describe(bytes: &[u8]) -> Value {
    let mut batches = Vec::new();
    let mut rest = bytes;
    while rest.len() >= HEADER_BYTES {
        let int4 = |position: usize| {
            i32::from_be_bytes(rest[position..position + 4].try_into().unwrap_or_default())
        };
        let int8 = |position: usize| {
            i64::from_be_bytes(rest[position..position + 8].try_into().unwrap_or_default())
        };
        let int2 = |position: usize| i16::from_be_bytes([rest[position], rest[position + 1]]);
        let size = 12 + int4(8).max(0) as usize;
        if size > rest.len() || size < HEADER_BYTES {
            break;
        }
        let crc = crc32c::crc32c(&rest[CRC_POSITION + 4..size]);
        batches.push(json!({
            "baseOffset": int8(0), "sizeBytes": size, "leaderEpoch": int4(12),
            "magic": rest[16], "crcIsRight": int4(17) as u32 == crc, "attributes": int2(21),
            "lastOffsetDelta": int4(23), "baseTimestamp": int8(27), "maxTimestamp": int8(35),
            "producerId": int8(43), "producerEpoch": int2(51), "baseSequence": int4(53),
            "count": int4(57), "body": to_hex(&rest[HEADER_BYTES..size]),
        }));
        rest = &rest[size..];
    }
    if !rest.is_empty() {
        batches.push(json!({ "tail": to_hex(rest) }));
    }
    Value::Array(batches)
}
