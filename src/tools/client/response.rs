//! Decodes untrusted responses.
//!
//! kafka-protocol may preallocate a whole struct for each byte of a response, and a failed allocation
//! aborts the process. Each response therefore passes the guard first.

use anyhow::Context;
use bytes::Bytes;
use kafka_protocol::protocol::{Decodable, Request};
use ottla_protocol::guard;
use ottla_protocol::messages::response_schema;

/// Decodes the body of the response to `R`.
pub fn decode<R: Request>(mut body: Bytes, version: i16) -> anyhow::Result<R::Response> {
    let schema = response_schema(R::KEY.try_into()?).context("the API has no schema")?;
    guard::check_response(schema, version, &body)?;
    R::Response::decode(&mut body, version)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
    use kafka_protocol::protocol::Encodable;

    use super::*;

    #[test]
    fn an_oversized_array_length_does_not_cause_a_large_allocation() {
        for (version, body) in [(0, &b"\0\0\x7f\xff\xff\xff"[..]), (3, b"\0\0\xff\xff\xff\xff\x0f")]
        {
            let heap = allocation_counter::measure(|| {
                assert!(decode::<ApiVersionsRequest>(body.into(), version).is_err());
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
        assert!(decode::<ApiVersionsRequest>(body.into(), 3).unwrap() == response);
    }
}
