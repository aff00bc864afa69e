//! The API versions that Kafka 4 has removed (KIP-896) and that carry no records.
//!
//! Such a request is rewritten in the oldest version that is left, and its response the other way.
//! None of these versions is flexible. The schema table says since when each field exists, so only
//! the few fields that went with the versions are named here.

use bytes::{BufMut, Bytes, BytesMut};

use super::api::{ApiKey, ApiSpec};
use super::messages::{request_schema, response_schema};
use super::schema::{Field, FieldType, Schema};

/// The `config_source` of a value that nobody has set.
const DEFAULT_CONFIG_SOURCE: u8 = 5;
const LITERAL_PATTERN_TYPE: u8 = 3;

impl ApiSpec {
    /// Whether it has versions below `min_version`, all of which can be served by rewriting.
    #[rustfmt::skip] // One line per key would be no clearer.
    pub const fn has_removed_versions(&self) -> bool {
        use ApiKey::*;
        matches!(
            self.key,
            ListOffsets | OffsetCommit | OffsetFetch | CreateTopics | DeleteTopics | OffsetForLeaderEpoch
            | DescribeAcls | CreateAcls | DeleteAcls | DescribeConfigs | AlterReplicaLogDirs | DescribeLogDirs
            | CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken | DescribeDelegationToken
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemovedVersion {
    spec: &'static ApiSpec,
    version: i16,
}

impl RemovedVersion {
    pub fn new(key: ApiKey, version: i16) -> Option<Self> {
        let spec = key.spec().filter(|spec| spec.has_removed_versions())?;
        (0..spec.min_version).contains(&version).then_some(Self { spec, version })
    }

    /// That of a request, given without its size field.
    pub fn of_frame(frame: &[u8]) -> Option<Self> {
        let (key, rest) = frame.split_first_chunk()?;
        let key = ApiKey::try_from(i16::from_be_bytes(*key)).ok()?;
        Self::new(key, i16::from_be_bytes(*rest.first_chunk()?))
    }

    /// Rewrites a request, given without its size field. Returns `None` if it ends too early.
    pub fn upgrade_request(self, frame: &[u8]) -> Option<Bytes> {
        let mut rewriter = Rewriter::new(frame, self.version, self.spec.min_version);
        rewriter.copy_value(&FieldType::Int16)?;
        rewriter.take::<2>()?;
        rewriter.out.put_i16(self.spec.min_version);
        rewriter.copy_value(&FieldType::Int32)?;
        rewriter.copy_value(&FieldType::String)?;
        rewriter.copy_struct(request_schema(self.spec.key)?.schema)?;
        Some(rewriter.out.freeze())
    }

    /// Rewrites a response, given with its size field. Returns `None` if it ends too early.
    pub fn downgrade_response(self, frame: &[u8]) -> Option<Bytes> {
        let mut rewriter = Rewriter::new(frame, self.spec.min_version, self.version);
        rewriter.copy_bytes(8)?;
        rewriter.copy_struct(response_schema(self.spec.key)?.schema)?;
        let size = rewriter.out.len() as u32 - 4;
        rewriter.out[..4].copy_from_slice(&size.to_be_bytes());
        Some(rewriter.out.freeze())
    }
}

struct Rewriter<'a> {
    rest: &'a [u8],
    from_version: i16,
    to_version: i16,
    out: BytesMut,
}

impl<'a> Rewriter<'a> {
    fn new(frame: &'a [u8], from_version: i16, to_version: i16) -> Self {
        Self { rest: frame, from_version, to_version, out: BytesMut::with_capacity(frame.len()) }
    }

    fn copy_struct(&mut self, schema: &Schema) -> Option<()> {
        for field in schema.fields {
            match (field.is_untagged_in(self.from_version), field.is_untagged_in(self.to_version)) {
                (true, true) => self.copy_value(&field.kind)?,
                (true, false) => self.replace_newer_field(field)?,
                (false, true) => self.write_default(field),
                (false, false) => {}
            }
            // These are followed by `max_num_offsets` and by `commit_timestamp`.
            match (schema.name, field.name, self.from_version) {
                ("ListOffsetsPartition", "timestamp", 0) => _ = self.take::<4>()?,
                ("OffsetCommitRequestPartition", "committed_offset", 1) => _ = self.take::<8>()?,
                _ => {}
            }
        }
        Some(())
    }

    /// Leaves out a field of a response, and writes its predecessor if it has one.
    fn replace_newer_field(&mut self, field: &Field) -> Option<()> {
        match field.name {
            "config_source" => {
                let is_default = self.take()? == [DEFAULT_CONFIG_SOURCE];
                self.out.put_u8(is_default.into());
            }
            "offset" => {
                let found = Some(i64::from_be_bytes(self.take()?)).filter(|offset| *offset >= 0);
                self.out.put_i32(found.is_some().into());
                found.into_iter().for_each(|offset| self.out.put_i64(offset));
            }
            _ => {
                let length = self.out.len();
                self.copy_value(&field.kind)?;
                self.out.truncate(length);
            }
        }
        Some(())
    }

    /// Among the fields that these requests lack, the type decides the default.
    fn write_default(&mut self, field: &Field) {
        match field.kind {
            FieldType::Bool => self.out.put_u8(0),
            FieldType::Int8 => self.out.put_u8(LITERAL_PATTERN_TYPE),
            FieldType::String => self.out.put_i16(0),
            number => self.out.put_int(-1, number.decoded_bytes()),
        }
    }

    fn copy_value(&mut self, kind: &FieldType) -> Option<()> {
        match kind {
            FieldType::Struct(schema) => self.copy_struct(schema),
            FieldType::String => {
                let length = i16::from_be_bytes(*self.rest.first_chunk()?);
                self.copy_bytes(2 + length.max(0) as usize)
            }
            FieldType::Bytes | FieldType::Records => {
                let length = i32::from_be_bytes(*self.rest.first_chunk()?);
                self.copy_bytes(4 + length.max(0) as usize)
            }
            // No element is empty, so a false count ends with the input.
            FieldType::Array(element) => {
                let count = i32::from_be_bytes(self.take()?);
                self.out.put_i32(count);
                (0..count).try_for_each(|_| self.copy_value(element))
            }
            fixed => self.copy_bytes(fixed.decoded_bytes()),
        }
    }

    fn copy_bytes(&mut self, count: usize) -> Option<()> {
        self.out.extend_from_slice(self.rest.split_off(..count)?);
        Some(())
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.rest.split_off(..N)?.try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::supported_apis;
    use crate::header::RequestHeader;
    use crate::messages::OffsetCommitRequest;
    use crate::wire::WireRequest;

    const COMMIT_V1: &[u8] = b"\0\x08\0\x01\0\0\0\x07\0\x01c\0\x01g\0\0\0\x05\0\x01m\
        \0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x02\0\0\0\0\0\0\0\x09DATETIME\0\x01x";

    #[test]
    fn a_request_gains_the_newer_fields_and_loses_the_removed_ones() {
        let removed = RemovedVersion::of_frame(COMMIT_V1).unwrap();
        let mut frame = removed.upgrade_request(COMMIT_V1).unwrap();
        let header = RequestHeader::parse(&mut frame).unwrap();
        let request = OffsetCommitRequest::decode(&mut frame, header.version).unwrap();
        assert_eq!((header.version, header.correlation_id), (2, 7));
        assert_eq!((request.generation_id_or_member_epoch, request.retention_time_ms), (5, -1));
        let commit = &request.topics[0].partitions[0];
        assert_eq!((commit.committed_offset, commit.committed_metadata.as_deref()), (9, Some("x")));
    }

    #[test]
    fn a_request_that_ends_early_is_refused() {
        let removed = RemovedVersion::of_frame(COMMIT_V1).unwrap();
        for length in 0..COMMIT_V1.len() {
            assert_eq!(removed.upgrade_request(&COMMIT_V1[..length]), None, "{length}");
        }
    }

    #[test]
    fn an_offset_becomes_a_list_of_one_or_none() {
        let frame = |tail: &[u8]| {
            let content = [b"\0\0\0\x07\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x02\0\0", tail].concat();
            [&(content.len() as u32).to_be_bytes(), &content[..]].concat()
        };
        let removed = RemovedVersion::new(ApiKey::ListOffsets, 0).unwrap();
        let downgrade = |tail: &[u8]| removed.downgrade_response(&frame(tail)).unwrap();
        assert_eq!(downgrade(b"DATETIMEPOSITION"), frame(b"\0\0\0\x01POSITION"));
        assert_eq!(downgrade(&[0xff; 16]), frame(&[0; 4]));
    }

    #[test]
    fn no_version_that_is_rewritten_to_is_flexible() {
        for spec in supported_apis().filter(|spec| spec.has_removed_versions()) {
            assert!(spec.min_version > 0 && !spec.is_flexible(spec.min_version), "{}", spec.key);
        }
    }
}
