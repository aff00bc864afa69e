//! Builds the batches and request frames that the benches share.

use bytes::{BufMut, Bytes, BytesMut};
use ottla_protocol::batch::{BatchBuilder, Codec};
use ottla_protocol::guard;
use ottla_protocol::header::RequestHeader;

/// A fixed timestamp, so that batches are identical in every run.
pub const NOW_MS: i64 = 1_700_000_000_000;
pub const TOPIC: &str = "measured";
const CLIENT_ID: &str = "bench";

/// A batch of `records` keyless records of `value_bytes` each.
pub fn batch(records: usize, value_bytes: usize, codec: Codec) -> Bytes {
    let value: Vec<u8> = (0..value_bytes).map(|index| b'a' + (index % 23) as u8).collect();
    let mut builder = BatchBuilder::new(0).codec(codec);
    (0..records).for_each(|_| builder.push(NOW_MS, None, Some(&value), &[]));
    builder.build()
}

/// Produce v9, acks=all, one batch; without the size field.
pub fn produce_frame(partition: i32, records: &[u8]) -> Bytes {
    let mut out = request_header(0, 9);
    out.put_u8(0); // no transactional id
    out.put_i16(-1);
    out.put_i32(30_000);
    put_topic(&mut out, partition);
    put_compact_length(&mut out, records.len());
    out.put_slice(records);
    out.put_slice(&[0, 0, 0]); // no tagged fields
    out.freeze()
}

/// Fetch v12 from `offset` of `partition`, outside a session; without the size field.
pub fn fetch_frame(partition: i32, offset: i64, bytes_max: i32) -> Bytes {
    let mut out = request_header(1, 12);
    // replica id, max wait, min bytes, max bytes
    [-1, 500, 1, bytes_max].iter().for_each(|field| out.put_i32(*field));
    out.put_u8(0); // read uncommitted
    out.put_i32(0); // session
    out.put_i32(-1);
    put_topic(&mut out, partition);
    out.put_i32(-1); // current leader epoch
    out.put_i64(offset);
    out.put_i32(-1); // last fetched epoch
    out.put_i64(-1); // log start
    out.put_i32(bytes_max);
    out.put_slice(&[0, 0]); // no tagged fields of partition and topic
    out.put_slice(&[1, 1, 0]); // no forgotten topics, rack or tagged fields
    out.freeze()
}

/// Runs the steps that precede dispatch: header parsing and the wire guard. Panics on an invalid
/// frame.
pub fn parse_and_guard(mut frame: Bytes) -> (RequestHeader, Bytes) {
    let header = RequestHeader::parse(&mut frame).expect("a header");
    let charge_max = guard::charge_max(frame.len());
    guard::check(header.key, header.version, &frame, charge_max).expect("a valid body");
    (header, frame)
}

fn request_header(key: i16, version: i16) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_i16(key);
    out.put_i16(version);
    out.put_i32(7); // correlation id
    out.put_i16(CLIENT_ID.len() as i16);
    out.put_slice(CLIENT_ID.as_bytes());
    out.put_u8(0);
    out
}

/// Writes an array of one topic with one partition, up to and including the partition index.
fn put_topic(out: &mut BytesMut, partition: i32) {
    out.put_u8(2);
    put_compact_length(out, TOPIC.len());
    out.put_slice(TOPIC.as_bytes());
    out.put_u8(2);
    out.put_i32(partition);
}

/// Writes the length plus one as an unsigned varint.
fn put_compact_length(out: &mut BytesMut, length: usize) {
    let mut rest = length + 1;
    while rest >= 0x80 {
        out.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
}
