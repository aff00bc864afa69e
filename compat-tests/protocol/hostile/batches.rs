//! Malformed record batches and compression bombs.

use super::{HostileFixture, RESPONSE_TIMEOUT, TOPIC};
use crate::wire::batch;
use crate::wire::codec::to_hex;
use crate::wire::connection::{Connection, Response};
use serde_json::{Value, json};

/// The decompressed size of a bomb.
const BOMB_BYTES: usize = 256 << 20;

/// Every malformed batch must get an error code, without affecting its connection or the bystander.
pub fn check_malformed_batches(fixture: &mut HostileFixture<'_>) -> Result<(), String> {
    let records = json!([{ "key": "k", "value": "v" }]);
    let overrides = [
        ("crc", json!(1)),
        ("count", json!(2)),
        ("count", json!(0)),
        ("count", json!(i32::MAX)),
        ("count", json!(-1)),
        ("lastOffsetDelta", json!(7)),
        ("lastOffsetDelta", json!(i32::MAX)),
        ("lastOffsetDelta", json!(-1)),
        ("length", json!(i32::MAX)),
        ("length", json!(-1)),
        ("length", json!(0)),
        ("length", json!(48)),
        ("magic", json!(0)),
        ("magic", json!(1)),
        ("magic", json!(3)),
        ("magic", json!(-1)),
        ("attributes", json!(1)),
        ("attributes", json!(2)),
        ("attributes", json!(3)),
        ("attributes", json!(4)),
        ("attributes", json!(7)),
        ("cut", json!(1)),
        ("cut", json!(60)),
        ("body", json!("ffffffff0f")),
        ("body", json!("02")),
        ("body", json!("feffffffffffffffff01")),
    ];
    let mut connection = Connection::open(&fixture.broker.bootstrap(), RESPONSE_TIMEOUT)?;
    for (field, value) in overrides {
        let mut spec = json!({ "records": records });
        spec[field] = value.clone();
        let response = produce(fixture, &mut connection, &batch::build(&spec)?)?;
        let code = &response["responses"][0]["partitionResponses"][0]["errorCode"];
        if code.as_i64().is_none_or(|code| code == 0) {
            return Err(format!("a batch with {field} {value} was not rejected: {response}"));
        }
        fixture.check_bystander()?;
    }
    if fixture.broker.is_running() { Ok(()) } else { Err("the broker exited".into()) }
}

/// Sends a small batch that decompresses to a huge one. The broker may accept or reject it, but the
/// peak memory check fails if it buffers the whole result.
pub fn check_compression_bomb(fixture: &mut HostileFixture<'_>, codec: &str) -> Result<(), String> {
    let bytes = build_bomb(codec)?;
    let mut connection = Connection::open(&fixture.broker.bootstrap(), RESPONSE_TIMEOUT)?;
    produce(fixture, &mut connection, &bytes)?;
    fixture.check_bystander()?;
    if fixture.broker.is_running() { Ok(()) } else { Err("the broker exited".into()) }
}

/// Builds a batch of one record whose value is all zeros. Snappy cannot compress that to within the
/// batch size limit, so its bomb is a block that merely declares a huge length.
fn build_bomb(codec: &str) -> Result<Vec<u8>, String> {
    let body = match codec {
        "snappy" => vec![0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0],
        "xerial" => {
            let mut body =
                vec![0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
            body.extend([0, 0, 0, 7, 0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0]);
            body
        }
        codec => {
            // lz4 compresses at most 255 to 1, so it needs a smaller value to fit in a batch.
            let size = if codec == "lz4" { BOMB_BYTES / 2 } else { BOMB_BYTES };
            batch::compress(codec, &encode_zero_record(size))?.1
        }
    };
    let codec_id = match codec {
        "gzip" => 1,
        "lz4" => 3,
        "zstd" => 4,
        _ => 2,
    };
    let records = json!([{ "value": "" }]);
    let spec = json!({ "records": records, "attributes": codec_id, "body": to_hex(&body) });
    batch::build(&spec)
}

/// Encodes a record whose value is `size` zero bytes. Lengths are zigzag varints.
fn encode_zero_record(size: usize) -> Vec<u8> {
    let varint = |value: usize| {
        let mut out = Vec::new();
        crate::wire::codec::put_varint(&mut out, (value as u64) << 1);
        out
    };
    let head = [&[0u8, 0, 0, 1][..], &varint(size)].concat();
    let mut out = varint(head.len() + size + 1);
    out.extend(head);
    out.resize(out.len() + size + 1, 0);
    out
}

fn produce(
    fixture: &HostileFixture<'_>,
    connection: &mut Connection,
    bytes: &[u8],
) -> Result<Value, String> {
    let records = to_hex(bytes);
    let partition = json!({ "index": 0, "records": records });
    let topic = json!({ "name": TOPIC, "partitionData": [partition] });
    let body = json!({ "acks": -1, "timeoutMs": 5000, "topicData": [topic] });
    match connection.call(fixture.schemas, "Produce", 9, &body)? {
        Response::Body(response) => Ok(response),
        other => Err(format!("expected a Produce response, got {other:?}")),
    }
}
