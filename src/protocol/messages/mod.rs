//! All supported requests and responses. The table at the end of this file selects the codec of
//! each: Ottla's own on hot paths and where kafka-protocol lags behind Kafka 4.4, and the library's
//! otherwise.
//!
//! Both kinds are plain structs with public fields and `Default`. The library's are
//! `#[non_exhaustive]`, so start from `default()` and assign fields or chain the `with_…` methods.
//! Nested structs are in [`produce`], [`fetch`] and so on, or in the library's modules, which are
//! re-exported here.

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::api::ApiKey;
use super::schema::{HasMessageSchema, MessageSchema};
use super::text::LossyBody;
use super::wire::{
    DecodeError, EncodeError, MessageCodec, ResponseChunks, WireRequest, WireResponse,
};

pub mod api_versions;
pub mod delete_groups;
pub mod describe_configs;
pub mod describe_log_dirs;
pub mod fetch;
pub mod list_offsets;
pub mod offsets;
pub mod produce;
pub mod transactions;

/// kafka-protocol's newtypes for names and ids.
pub use kafka_protocol::messages::{BrokerId, GroupId, ProducerId, TopicName, TransactionalId};

/// Re-exports each request and response, and implements the wire traits with the selected codec.
macro_rules! api_messages {
    ($($key:ident: $codec:ident $request:ident in $requests:ident, $response:ident in $responses:ident;)*) => {
        $(api_messages! { @$codec $key, $request in $requests, $response in $responses })*

        /// The request schema of `key`, or `None` if the API is not supported.
        pub(crate) const fn request_schema(key: ApiKey) -> Option<&'static MessageSchema> {
            match key {
                $(ApiKey::$key => Some(&<$request as HasMessageSchema>::MESSAGE),)*
                _ => None,
            }
        }

        /// Decodes a request of `key` and drops it.
        #[cfg(any(test, feature = "internals"))]
        pub(crate) fn decode_any(
            key: ApiKey,
            body: &mut Bytes,
            version: i16,
        ) -> Result<(), DecodeError> {
            match key {
                $(ApiKey::$key => <$request as WireRequest>::decode(body, version).map(drop),)*
                _ => unreachable!("{key} is not supported"),
            }
        }

        /// The schemas of all supported requests and responses.
        #[cfg(any(test, feature = "internals"))]
        pub(crate) const MESSAGES: &[&MessageSchema] = &[$(
            &<$request as HasMessageSchema>::MESSAGE,
            &<$response as HasMessageSchema>::MESSAGE,
        )*];
    };
    (@own $key:ident, $request:ident in $module:ident, $response:ident in $_:ident) => {
        pub use $module::{$request, $response};

        impl WireRequest for $request {
            const KEY: ApiKey = ApiKey::$key;
            type Response = $response;

            fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError> {
                MessageCodec::decode(body, version)
            }
        }

        impl WireResponse for $response {
            fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                MessageCodec::encode(self, out, version)
            }

            fn encode_chunks(&self, out: &mut ResponseChunks, version: i16) -> Result<(), EncodeError> {
                MessageCodec::encode(self, out, version)
            }
        }
    };
    (@library $key:ident, $request:ident in $requests:ident, $response:ident in $responses:ident) => {
        pub use kafka_protocol::messages::{$requests, $responses};
        pub use kafka_protocol::messages::{$request, $response};

        impl WireRequest for $request {
            const KEY: ApiKey = ApiKey::$key;
            type Response = $response;

            fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError> {
                let body = &mut LossyBody::new(body, &<Self as HasMessageSchema>::MESSAGE, version);
                <Self as Decodable>::decode(body, version).map_err(|error| DecodeError::Library {
                    message: stringify!($request),
                    reason: error.to_string(),
                })
            }
        }

        impl WireResponse for $response {
            fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                Encodable::encode(self, out, version).map_err(|error| EncodeError::Library {
                    message: stringify!($response),
                    reason: error.to_string(),
                })
            }
        }
    };
}

api_messages! {
    Produce: own ProduceRequest in produce, ProduceResponse in produce;
    Fetch: own FetchRequest in fetch, FetchResponse in fetch;
    ListOffsets: own ListOffsetsRequest in list_offsets, ListOffsetsResponse in list_offsets;
    Metadata: library MetadataRequest in metadata_request, MetadataResponse in metadata_response;
    OffsetCommit: own OffsetCommitRequest in offsets, OffsetCommitResponse in offsets;
    OffsetFetch: own OffsetFetchRequest in offsets, OffsetFetchResponse in offsets;
    FindCoordinator: library FindCoordinatorRequest in find_coordinator_request, FindCoordinatorResponse in find_coordinator_response;
    JoinGroup: library JoinGroupRequest in join_group_request, JoinGroupResponse in join_group_response;
    Heartbeat: library HeartbeatRequest in heartbeat_request, HeartbeatResponse in heartbeat_response;
    LeaveGroup: library LeaveGroupRequest in leave_group_request, LeaveGroupResponse in leave_group_response;
    SyncGroup: library SyncGroupRequest in sync_group_request, SyncGroupResponse in sync_group_response;
    DescribeGroups: library DescribeGroupsRequest in describe_groups_request, DescribeGroupsResponse in describe_groups_response;
    ListGroups: library ListGroupsRequest in list_groups_request, ListGroupsResponse in list_groups_response;
    ApiVersions: own ApiVersionsRequest in api_versions, ApiVersionsResponse in api_versions;
    CreateTopics: library CreateTopicsRequest in create_topics_request, CreateTopicsResponse in create_topics_response;
    DeleteTopics: library DeleteTopicsRequest in delete_topics_request, DeleteTopicsResponse in delete_topics_response;
    DeleteRecords: library DeleteRecordsRequest in delete_records_request, DeleteRecordsResponse in delete_records_response;
    InitProducerId: library InitProducerIdRequest in init_producer_id_request, InitProducerIdResponse in init_producer_id_response;
    OffsetForLeaderEpoch: library OffsetForLeaderEpochRequest in offset_for_leader_epoch_request, OffsetForLeaderEpochResponse in offset_for_leader_epoch_response;
    AddPartitionsToTxn: library AddPartitionsToTxnRequest in add_partitions_to_txn_request, AddPartitionsToTxnResponse in add_partitions_to_txn_response;
    AddOffsetsToTxn: library AddOffsetsToTxnRequest in add_offsets_to_txn_request, AddOffsetsToTxnResponse in add_offsets_to_txn_response;
    EndTxn: library EndTxnRequest in end_txn_request, EndTxnResponse in end_txn_response;
    WriteTxnMarkers: own WriteTxnMarkersRequest in transactions, WriteTxnMarkersResponse in transactions;
    TxnOffsetCommit: own TxnOffsetCommitRequest in transactions, TxnOffsetCommitResponse in transactions;
    DescribeConfigs: library DescribeConfigsRequest in describe_configs_request, DescribeConfigsResponse in describe_configs_response;
    AlterConfigs: library AlterConfigsRequest in alter_configs_request, AlterConfigsResponse in alter_configs_response;
    AlterReplicaLogDirs: library AlterReplicaLogDirsRequest in alter_replica_log_dirs_request, AlterReplicaLogDirsResponse in alter_replica_log_dirs_response;
    DescribeLogDirs: own DescribeLogDirsRequest in describe_log_dirs, DescribeLogDirsResponse in describe_log_dirs;
    CreatePartitions: library CreatePartitionsRequest in create_partitions_request, CreatePartitionsResponse in create_partitions_response;
    DeleteGroups: own DeleteGroupsRequest in delete_groups, DeleteGroupsResponse in delete_groups;
    IncrementalAlterConfigs: library IncrementalAlterConfigsRequest in incremental_alter_configs_request, IncrementalAlterConfigsResponse in incremental_alter_configs_response;
    OffsetDelete: library OffsetDeleteRequest in offset_delete_request, OffsetDeleteResponse in offset_delete_response;
    DescribeQuorum: library DescribeQuorumRequest in describe_quorum_request, DescribeQuorumResponse in describe_quorum_response;
    UpdateFeatures: library UpdateFeaturesRequest in update_features_request, UpdateFeaturesResponse in update_features_response;
    DescribeCluster: library DescribeClusterRequest in describe_cluster_request, DescribeClusterResponse in describe_cluster_response;
    DescribeProducers: library DescribeProducersRequest in describe_producers_request, DescribeProducersResponse in describe_producers_response;
    DescribeTransactions: library DescribeTransactionsRequest in describe_transactions_request, DescribeTransactionsResponse in describe_transactions_response;
    ListTransactions: library ListTransactionsRequest in list_transactions_request, ListTransactionsResponse in list_transactions_response;
    ConsumerGroupHeartbeat: library ConsumerGroupHeartbeatRequest in consumer_group_heartbeat_request, ConsumerGroupHeartbeatResponse in consumer_group_heartbeat_response;
    ConsumerGroupDescribe: library ConsumerGroupDescribeRequest in consumer_group_describe_request, ConsumerGroupDescribeResponse in consumer_group_describe_response;
    ListConfigResources: library ListConfigResourcesRequest in list_config_resources_request, ListConfigResourcesResponse in list_config_resources_response;
    DescribeTopicPartitions: library DescribeTopicPartitionsRequest in describe_topic_partitions_request, DescribeTopicPartitionsResponse in describe_topic_partitions_response;
}
