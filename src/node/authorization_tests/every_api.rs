//! Sends every version of every served API, with requests generated from the schema table.

use bytes::BufMut;

use super::*;
use crate::protocol::api::supported_apis;
use crate::protocol::messages::request_schema;
use crate::protocol::schema::{FieldType, Schema};

/// Writes a request in which every array has one element, every string is `t`, and every id is
/// that of topic `t`.
struct RequestWriter {
    body: BytesMut,
    version: i16,
    is_flexible: bool,
    topic_id: Uuid,
}

impl RequestWriter {
    fn write_struct(&mut self, schema: &Schema) {
        let version = self.version;
        for field in schema.fields.iter().filter(|field| field.is_untagged_in(version)) {
            match field.name {
                "acks" => self.body.put_i16(1),
                "replica_id" => self.body.put_i32(-1),
                "cursor" => self.body.put_i8(-1),
                _ => self.write_value(&field.kind),
            }
        }
        if self.is_flexible {
            self.body.put_u8(0); // No tagged fields.
        }
    }

    fn write_value(&mut self, field_type: &FieldType) {
        match field_type {
            FieldType::Uuid => self.body.put_slice(self.topic_id.as_bytes()),
            FieldType::String => {
                self.write_length(1, 2);
                self.body.put_u8(b't');
            }
            FieldType::Bytes | FieldType::Records => self.write_length(0, 4),
            FieldType::Array(element) => {
                self.write_length(1, 4);
                self.write_value(element);
            }
            FieldType::Struct(schema) => self.write_struct(schema),
            number => self.body.put_bytes(0, number.decoded_bytes()),
        }
    }

    fn write_length(&mut self, length: u8, fixed_size_bytes: usize) {
        match self.is_flexible {
            true => self.body.put_u8(length + 1),
            false => self.body.put_uint(length.into(), fixed_size_bytes),
        }
    }
}

fn request_body(node: &Node, key: ApiKey, version: i16) -> Bytes {
    let message = request_schema(key).unwrap();
    // These requests have both a name and an id, and the id must be null beside a name.
    let is_by_name = matches!(key, ApiKey::Metadata | ApiKey::DeleteTopics);
    let topic_id = if is_by_name { Uuid::nil() } else { topic_id(node, "t") };
    let is_flexible = message.flexible.contains(version);
    let mut writer = RequestWriter { body: BytesMut::new(), version, is_flexible, topic_id };
    writer.write_struct(message.schema);
    writer.body.freeze()
}

fn served_versions() -> impl Iterator<Item = (ApiKey, i16)> {
    supported_apis()
        .flat_map(|api| (api.min_version..=api.max_version).map(|version| (api.key, version)))
}

/// The code that Kafka sends to a client without any permission.
#[rustfmt::skip] // One line per key would hide the grouping.
fn expected_denial(key: ApiKey, version: i16) -> Option<ErrorCode> {
    use ApiKey::*;
    Some(match key {
        ApiVersions | DescribeCluster | ListGroups | ListTransactions => return None,
        // These versions have no top-level error code, so the response is just empty.
        DescribeLogDirs if version < 3 => return None,
        AddPartitionsToTxn if version >= 4 => ErrorCode::ClusterAuthorizationFailed,
        Produce | Fetch | ListOffsets | Metadata | CreateTopics | DeleteTopics | DeleteRecords
        | OffsetForLeaderEpoch | CreatePartitions | DescribeProducers | DescribeTopicPartitions
            => ErrorCode::TopicAuthorizationFailed,
        OffsetCommit | OffsetFetch | OffsetDelete | FindCoordinator | JoinGroup | Heartbeat
        | LeaveGroup | SyncGroup | DescribeGroups | DeleteGroups | ConsumerGroupHeartbeat
        | ConsumerGroupDescribe
            => ErrorCode::GroupAuthorizationFailed,
        InitProducerId | AddPartitionsToTxn | AddOffsetsToTxn | EndTxn | TxnOffsetCommit
        | DescribeTransactions
            => ErrorCode::TransactionalIdAuthorizationFailed,
        WriteTxnMarkers | DescribeConfigs | AlterConfigs | IncrementalAlterConfigs
        | AlterReplicaLogDirs | DescribeLogDirs | DescribeQuorum | UpdateFeatures
        | ListConfigResources
            => ErrorCode::ClusterAuthorizationFailed,
        _ => panic!("add the code with which {key} is denied"),
    })
}

/// How often responses to `key` have carried `code`, at any depth.
fn error_count(node: &Node, key: ApiKey, code: ErrorCode) -> u64 {
    let series = format!(r#"errors_total{{error="{}",request="{}"}} "#, code.name(), key.name());
    let page = node.broker.metrics.render();
    page.lines().find_map(|line| line.split_once(&series)?.1.parse().ok()).unwrap_or(0)
}

#[test]
fn a_client_without_permissions_gets_kafkas_error_from_every_api() {
    with_node(async |node| {
        let client = DispatchClient::with_rule(node, |_, _| false);
        let metadata_offset = node.broker.image().end_offset;
        for (key, version) in served_versions() {
            let count = || expected_denial(key, version).map(|code| error_count(node, key, code));
            let expected = count().map(|before| before + 1);
            response_frame(client.send_body(key, version, request_body(node, key, version)).await);
            assert_eq!(count(), expected, "{key} v{version}");
        }
        assert_eq!(node.broker.image().end_offset, metadata_offset, "the metadata changed");
    });
}

#[test]
fn a_client_with_all_permissions_gets_the_same_responses_as_without_an_authorizer() {
    let responses = |connect: fn(&Node) -> DispatchClient| {
        with_node(async |node| {
            let client = connect(node);
            let mut responses = Vec::new();
            for (key, version) in served_versions() {
                let reply = client.send_body(key, version, request_body(node, key, version)).await;
                responses.push((key, version, response_frame(reply)));
            }
            responses
        })
    };
    let authorized = responses(|node| DispatchClient::with_rule(node, |_, _| true));
    for (actual, expected) in authorized.into_iter().zip(responses(DispatchClient::unrestricted)) {
        assert_eq!(actual, expected);
    }
}

#[test]
fn group_and_transaction_apis_also_need_a_permission_on_their_topics() {
    use ApiKey::*;
    let keys = [OffsetCommit, OffsetFetch, TxnOffsetCommit, ConsumerGroupHeartbeat];
    with_node(async |node| {
        let client =
            DispatchClient::with_rule(node, |_, resource| resource != Resource::Topic("t"));
        groups::start_group_coordinator(node).await;
        let versions = served_versions().filter(|(key, _)| keys.contains(key));
        for (key, version) in versions.chain([(AddPartitionsToTxn, 3)]) {
            let count = || error_count(node, key, ErrorCode::TopicAuthorizationFailed);
            let before = count();
            response_frame(client.send_body(key, version, request_body(node, key, version)).await);
            assert_eq!(count(), before + 1, "{key} v{version}");
        }
    });
}
