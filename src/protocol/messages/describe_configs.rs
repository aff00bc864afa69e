//! A DescribeConfigs response that is encoded one resource at a time. Tools request all topics at
//! once, and a topic's configs take ten times as much memory as structs as they do on the wire.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::Encodable;

use super::DescribeConfigsRequest;
use super::describe_configs_response::DescribeConfigsResult;
use crate::api::ApiKey;
use crate::error_codes::ErrorCodes;
use crate::wire::{
    DecodeError, EncodeError, ResponseChunks, ThrottleField, WireOutput, WireRequest, WireResponse,
};
use ottla_base::common::varint;

const FIRST_FLEXIBLE_VERSION: i16 = 4;

/// A `DescribeConfigsRequest` whose response type is [`StreamedDescribeConfigsResponse`].
pub struct StreamedDescribeConfigsRequest(pub DescribeConfigsRequest);

impl WireRequest for StreamedDescribeConfigsRequest {
    const KEY: ApiKey = ApiKey::DescribeConfigs;
    type Response = StreamedDescribeConfigsResponse;

    fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError> {
        DescribeConfigsRequest::decode(body, version).map(Self)
    }
}

/// A `DescribeConfigsResponse` whose results are already encoded for one version.
pub struct StreamedDescribeConfigsResponse {
    throttle_time_ms: i32,
    error_codes: Vec<i16>,
    results: Result<Bytes, String>,
}

impl StreamedDescribeConfigsResponse {
    pub fn new(mut results: impl Iterator<Item = DescribeConfigsResult>, version: i16) -> Self {
        let mut error_codes = Vec::new();
        let mut bytes = BytesMut::new();
        let encoding = results.try_for_each(|result| {
            error_codes.push(result.error_code);
            result.encode(&mut bytes, version).map_err(|error| error.to_string())
        });
        Self { throttle_time_ms: 0, error_codes, results: encoding.map(|()| bytes.freeze()) }
    }

    /// Appends the results of `other`, which must be encoded in the same version.
    pub fn append(&mut self, other: Self) {
        if other.error_codes.is_empty() {
            return;
        }
        self.error_codes.extend(other.error_codes);
        if let Ok(first) = &self.results {
            self.results = other.results.map(|second| [&first[..], &second].concat().into());
        }
    }

    fn write(&self, out: &mut impl WireOutput, version: i16) -> Result<(), EncodeError> {
        let to_error = |reason| EncodeError::Library { message: "DescribeConfigsResponse", reason };
        let results = self.results.clone().map_err(to_error)?;
        let count = self.error_codes.len();
        out.buffer().put_i32(self.throttle_time_ms);
        if version < FIRST_FLEXIBLE_VERSION {
            out.buffer().put_i32(count as i32);
            out.put_shared(&results);
        } else {
            varint::write_u32(out.buffer(), count as u32 + 1);
            out.put_shared(&results);
            out.buffer().put_u8(0); // no tagged fields
        }
        Ok(())
    }
}

impl ThrottleField for StreamedDescribeConfigsResponse {
    crate::dsl::throttle_field! { throttle_time_ms }
}

impl ErrorCodes for StreamedDescribeConfigsResponse {
    fn error_codes(&self, _: i16, visit: &mut impl FnMut(i16)) {
        self.error_codes.iter().copied().for_each(visit);
    }
}

impl WireResponse for StreamedDescribeConfigsResponse {
    fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
        self.write(out, version)
    }

    fn encode_chunks(&self, out: &mut ResponseChunks, version: i16) -> Result<(), EncodeError> {
        self.write(out, version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::DescribeConfigsResponse;

    #[test]
    fn the_streamed_encoding_matches_the_regular_one() {
        let results = vec![DescribeConfigsResult::default().with_error_code(3); 200];
        let regular = DescribeConfigsResponse::default().with_results(results.clone());
        for version in 1..=4 {
            let mut expected = BytesMut::new();
            let mut bytes = BytesMut::new();
            Encodable::encode(&regular, &mut expected, version).unwrap();
            let streamed = StreamedDescribeConfigsResponse::new(results.iter().cloned(), version);
            streamed.encode(&mut bytes, version).unwrap();
            assert_eq!(bytes, expected, "v{version}");
        }
    }
}
