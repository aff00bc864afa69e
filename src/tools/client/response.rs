//! Decodes untrusted responses.
//!
//! kafka-protocol preallocates as many elements as an array claims to have, and a failed allocation
//! aborts the process. Each response is therefore first decoded from a buffer that never yields a
//! number far above its own size. This needs no schema, so it also covers the APIs that only Kafka
//! serves.

use std::ops::Range;

use bytes::{Buf, Bytes, TryGetError};
use kafka_protocol::protocol::Decodable;
use kafka_protocol::protocol::buf::ByteBuf;

/// Tags are varints too, and some vendors number theirs from 10000 on.
const TAG_MAX: u64 = 1 << 16;

pub fn decode<T: Decodable>(bytes: &mut Bytes, version: i16) -> anyhow::Result<T> {
    T::decode(&mut TrialBuffer { rest: bytes.clone(), varint: 0, shift: 0 }, version)?;
    T::decode(bytes, version)
}

struct TrialBuffer {
    rest: Bytes,
    /// The part of a varint that has been read, and its number of bits.
    varint: u64,
    shift: u32,
}

impl Buf for TrialBuffer {
    fn remaining(&self) -> usize {
        self.rest.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.rest
    }

    fn advance(&mut self, count: usize) {
        self.rest.advance(count);
    }

    /// A clamped length still fails to decode, and the trial pass discards all other values.
    fn try_get_i32(&mut self) -> Result<i32, TryGetError> {
        let limit = i32::try_from(self.rest.len()).unwrap_or(i32::MAX);
        Ok(self.rest.try_get_i32()?.min(limit))
    }

    /// Only varints and booleans are read byte by byte.
    fn try_get_u8(&mut self) -> Result<u8, TryGetError> {
        let available = self.rest.len();
        let byte = self.rest.try_get_u8()?;
        let value = self.varint | (u64::from(byte & 0x7f) << self.shift);
        if value > TAG_MAX.max(available as u64) || self.shift >= u32::BITS {
            return Err(TryGetError { requested: value as usize, available });
        }
        (self.varint, self.shift) = if byte < 0x80 { (0, 0) } else { (value, self.shift + 7) };
        Ok(byte)
    }
}

impl ByteBuf for TrialBuffer {
    fn peek_bytes(&mut self, range: Range<usize>) -> Bytes {
        self.rest.slice(range)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        self.rest.split_to(size)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiVersionsResponse;
    use kafka_protocol::protocol::Encodable;

    use super::*;

    #[test]
    fn an_oversized_array_length_does_not_cause_a_large_allocation() {
        for (version, body) in [(0, &b"\0\0\x7f\xff\xff\xff"[..]), (3, b"\0\0\xff\xff\xff\xff\x0f")]
        {
            let heap = allocation_counter::measure(|| {
                assert!(decode::<ApiVersionsResponse>(&mut body.into(), version).is_err());
            });
            assert!(heap.bytes_max < 1 << 20, "{heap:?}");
        }
    }

    #[test]
    fn large_numbers_long_arrays_and_high_tags_arrive_unchanged() {
        let response = ApiVersionsResponse::default()
            .with_api_keys(vec![Default::default(); 70_000])
            .with_throttle_time_ms(i32::MAX)
            .with_unknown_tagged_field(10_000, "x".into());
        let mut body = Vec::new();
        response.encode(&mut body, 3).unwrap();
        assert!(decode::<ApiVersionsResponse>(&mut body.into(), 3).unwrap() == response);
    }
}
