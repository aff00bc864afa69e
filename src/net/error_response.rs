//! The response of any API that holds nothing but an error, for a request that reaches no handler.

use bytes::{BufMut, BytesMut};

use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::response_schema;
use ottla_protocol::schema::{Field, FieldType, Schema};

/// Appends the body of a response whose lists are empty. It has `code` if it has a code of its own.
pub fn write_error_response(key: ApiKey, version: i16, code: ErrorCode, out: &mut BytesMut) {
    if let Some(message) = response_schema(key) {
        let is_flexible = message.flexible.contains(version);
        ErrorWriter { version, is_flexible, code, out }.write_struct(message.schema);
    }
}

struct ErrorWriter<'a> {
    version: i16,
    is_flexible: bool,
    code: ErrorCode,
    out: &'a mut BytesMut,
}

impl ErrorWriter<'_> {
    fn write_struct(&mut self, schema: &Schema) {
        let version = self.version;
        for field in schema.fields.iter().filter(|field| field.is_untagged_in(version)) {
            self.write_field(field);
        }
        if self.is_flexible {
            self.out.put_u8(0);
        }
    }

    fn write_field(&mut self, field: &Field) {
        let is_null = field.nullable.contains(self.version);
        let length = if is_null { -1 } else { 0 };
        match field.kind {
            FieldType::Int16 if field.name == "error_code" => self.out.put_i16(self.code as i16),
            FieldType::Int32 if field.name.ends_with("_id") && field.name != "session_id" => {
                self.out.put_i32(-1);
            }
            FieldType::Struct(_) if is_null => self.out.put_i8(-1),
            FieldType::Struct(schema) => self.write_struct(schema),
            FieldType::String | FieldType::Bytes | FieldType::Records | FieldType::Array(_)
                if self.is_flexible =>
            {
                self.out.put_u8(u8::from(!is_null));
            }
            FieldType::String => self.out.put_i16(length),
            FieldType::Bytes | FieldType::Records | FieldType::Array(_) => {
                self.out.put_i32(length.into());
            }
            // The other types are as large in memory as on the wire.
            fixed => self.out.put_bytes(0, fixed.decoded_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::messages::{
        ConsumerGroupHeartbeatRequest, FetchRequest, JoinGroupRequest, MetadataRequest,
    };
    use ottla_protocol::peer::PeerRequest;

    fn check<R: PeerRequest>(is_expected: impl Fn(R::Response, i16) -> bool) {
        let spec = R::KEY.spec().unwrap();
        for version in spec.min_version..=spec.max_version {
            let mut body = BytesMut::new();
            write_error_response(R::KEY, version, ErrorCode::IllegalSaslState, &mut body);
            let response = R::decode_response(body.freeze(), version).unwrap();
            assert!(is_expected(response, version), "{} v{version}", R::KEY);
        }
    }

    #[test]
    fn an_error_response_decodes_in_every_version() {
        check::<MetadataRequest>(|it, _| it.brokers.is_empty() && it.controller_id.0 == -1);
        check::<JoinGroupRequest>(|it, _| it.error_code == 34);
        check::<ConsumerGroupHeartbeatRequest>(|it, _| it.error_code == 34);
        check::<FetchRequest>(|it, version| it.error_code == 34 || version < 7);
    }
}
