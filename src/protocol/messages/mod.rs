//! All supported requests and responses. The table at the end of this file selects the codec of
//! each: Ottla's own, which hot paths and Ottla's tagged fields need, or that of kafka-protocol.
//!
//! Both kinds are plain structs with public fields, and a response of either is built from
//! `default()` with its `with_…` methods. Only those of Produce and Fetch are struct literals, so
//! that the hot paths build no defaults just to replace them.
//!
//! Nested structs are in [`produce`], [`fetch`] and so on, or in the library's modules, which are
//! re-exported here.

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::api::ApiKey;
use super::peer::PeerRequest;
use super::schema::{HasMessageSchema, MessageSchema};
use super::text::LossyBody;
use super::wire::{
    DecodeError, EncodeError, MessageCodec, ResponseChunks, WireRequest, WireResponse,
};

mod acls;
pub mod allocate_producer_ids;
pub mod alter_partition;
pub mod alter_share_group_offsets;
pub mod api_versions;
pub mod assign_replicas_to_dirs;
pub mod delete_groups;
pub mod delete_share_group_offsets;
pub mod delete_share_group_state;
pub mod describe_configs;
pub mod describe_log_dirs;
pub mod describe_share_group_offsets;
pub mod elect_leaders;
pub mod envelope;
pub mod fetch;
pub mod fetch_snapshot;
pub mod get_telemetry_subscriptions;
pub mod initialize_share_group_state;
pub mod list_offsets;
pub mod offsets;
pub mod ottla_mirror;
pub mod ottla_query;
pub mod ottla_quorum;
pub mod ottla_registry;
pub mod produce;
pub mod push_telemetry;
pub mod raft_voters;
pub mod read_share_group_state;
pub mod read_share_group_state_summary;
pub mod reassignments;
pub mod registration;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;
pub mod streams_group_describe;
pub mod streams_group_heartbeat;
pub mod streams_group_topology_description_update;
pub mod transactions;
pub mod write_share_group_state;

/// The values of DescribeCluster's `endpoint_type`.
pub mod endpoint_type {
    pub const BROKERS: i8 = 1;
    pub const CONTROLLERS: i8 = 2;
}

/// kafka-protocol's newtypes for names and ids.
pub use kafka_protocol::messages::{BrokerId, GroupId, ProducerId, TopicName, TransactionalId};

/// kafka-protocol's modules of nested structs. Add a module here when a handler first needs it.
pub use kafka_protocol::messages::{
    add_partitions_to_txn_request, add_partitions_to_txn_response, alter_client_quotas_request,
    alter_client_quotas_response, alter_configs_request, alter_configs_response,
    alter_replica_log_dirs_response, alter_user_scram_credentials_request,
    alter_user_scram_credentials_response, consumer_group_describe_response,
    consumer_group_heartbeat_response, create_acls_request, create_acls_response,
    create_partitions_request, create_partitions_response, create_topics_request,
    create_topics_response, delete_acls_request, delete_acls_response, delete_records_response,
    delete_topics_response, describe_acls_response, describe_client_quotas_request,
    describe_client_quotas_response, describe_cluster_response, describe_configs_request,
    describe_configs_response, describe_delegation_token_response, describe_groups_response,
    describe_producers_response, describe_quorum_request, describe_quorum_response,
    describe_topic_partitions_request, describe_topic_partitions_response,
    describe_transactions_response, describe_user_scram_credentials_response,
    find_coordinator_response, incremental_alter_configs_request,
    incremental_alter_configs_response, join_group_response, leave_group_response,
    list_config_resources_response, list_groups_response, list_transactions_response,
    metadata_request, metadata_response, offset_delete_response, offset_for_leader_epoch_request,
    offset_for_leader_epoch_response, update_features_request, update_features_response,
};

/// Re-exports each request and response, and implements the wire traits with the selected codec.
/// With `inline`, only the codecs in use are compiled, and only those of the hot path for speed.
macro_rules! api_messages {
    ($($key:ident: $codec:ident $request:ident, $response:ident
        $(in $module:ident)? $(where $check:ident)?;)*) => {
        $(api_messages! { @$codec $key, $request, $response $(in $module)? $(where $check)? })*

        /// The request schema of `key`, or `None` if the API is not supported.
        pub const fn request_schema(key: ApiKey) -> Option<&'static MessageSchema> {
            match key {
                $(ApiKey::$key => Some(&<$request as HasMessageSchema>::MESSAGE),)*
                _ => None,
            }
        }

        /// The response schema of `key`, or `None` if the API is not supported.
        pub const fn response_schema(key: ApiKey) -> Option<&'static MessageSchema> {
            match key {
                $(ApiKey::$key => Some(&<$response as HasMessageSchema>::MESSAGE),)*
                _ => None,
            }
        }

        /// Decodes a request of `key` and drops it.
        #[cfg(any(test, feature = "testing"))]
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
        #[cfg(any(test, feature = "testing"))]
        pub(crate) const MESSAGES: &[&MessageSchema] = &[$(
            &<$request as HasMessageSchema>::MESSAGE,
            &<$response as HasMessageSchema>::MESSAGE,
        )*];
    };
    (@own $key:ident, $request:ident, $response:ident in $module:ident) => {
        pub use $module::{$request, $response};

        impl PeerRequest for $request {
            #[inline]
            fn encode_request(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                MessageCodec::encode(self, out, version)
            }

            #[inline]
            fn decode_guarded_response(
                body: &mut Bytes,
                version: i16,
            ) -> Result<$response, DecodeError> {
                MessageCodec::decode(body, version)
            }
        }

        impl WireRequest for $request {
            const KEY: ApiKey = ApiKey::$key;
            type Response = $response;

            #[inline]
            fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError> {
                MessageCodec::decode(body, version)
            }
        }

        impl WireResponse for $response {
            #[inline]
            fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                MessageCodec::encode(self, out, version)
            }

            #[inline]
            fn encode_chunks(
                &self,
                out: &mut ResponseChunks,
                version: i16,
            ) -> Result<(), EncodeError> {
                MessageCodec::encode(self, out, version)
            }
        }
    };
    (@library $key:ident, $request:ident, $response:ident $(where $check:ident)?) => {
        pub use kafka_protocol::messages::{$request, $response};

        impl PeerRequest for $request {
            #[inline]
            fn encode_request(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                Encodable::encode(self, out, version).map_err(|error| EncodeError::Library {
                    message: stringify!($request),
                    reason: error.to_string(),
                })
            }

            #[inline]
            fn decode_guarded_response(
                body: &mut Bytes,
                version: i16,
            ) -> Result<$response, DecodeError> {
                Decodable::decode(body, version).map_err(|error| DecodeError::Library {
                    message: stringify!($response),
                    reason: error.to_string(),
                })
            }
        }

        impl WireRequest for $request {
            const KEY: ApiKey = ApiKey::$key;
            type Response = $response;

            #[inline]
            fn decode(body: &mut Bytes, version: i16) -> Result<Self, DecodeError> {
                let body = &mut LossyBody::new(body, &<Self as HasMessageSchema>::MESSAGE, version);
                <Self as Decodable>::decode(body, version).map_err(|error| DecodeError::Library {
                    message: stringify!($request),
                    reason: error.to_string(),
                })
            }

            $(fn checked(self) -> Result<Self, DecodeError> {
                acls::$check(&self).map(|()| self)
            })?
        }

        impl WireResponse for $response {
            #[inline]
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
    Produce: own ProduceRequest, ProduceResponse in produce;
    Fetch: own FetchRequest, FetchResponse in fetch;
    ListOffsets: own ListOffsetsRequest, ListOffsetsResponse in list_offsets;
    Metadata: library MetadataRequest, MetadataResponse;
    OffsetCommit: own OffsetCommitRequest, OffsetCommitResponse in offsets;
    OffsetFetch: own OffsetFetchRequest, OffsetFetchResponse in offsets;
    FindCoordinator: library FindCoordinatorRequest, FindCoordinatorResponse;
    JoinGroup: library JoinGroupRequest, JoinGroupResponse;
    Heartbeat: library HeartbeatRequest, HeartbeatResponse;
    LeaveGroup: library LeaveGroupRequest, LeaveGroupResponse;
    SyncGroup: library SyncGroupRequest, SyncGroupResponse;
    DescribeGroups: library DescribeGroupsRequest, DescribeGroupsResponse;
    ListGroups: library ListGroupsRequest, ListGroupsResponse;
    SaslHandshake: library SaslHandshakeRequest, SaslHandshakeResponse;
    ApiVersions: own ApiVersionsRequest, ApiVersionsResponse in api_versions;
    CreateTopics: library CreateTopicsRequest, CreateTopicsResponse;
    DeleteTopics: library DeleteTopicsRequest, DeleteTopicsResponse;
    DeleteRecords: library DeleteRecordsRequest, DeleteRecordsResponse;
    InitProducerId: library InitProducerIdRequest, InitProducerIdResponse;
    OffsetForLeaderEpoch: library OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    AddPartitionsToTxn: library AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    AddOffsetsToTxn: library AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
    EndTxn: library EndTxnRequest, EndTxnResponse;
    WriteTxnMarkers: own WriteTxnMarkersRequest, WriteTxnMarkersResponse in transactions;
    TxnOffsetCommit: own TxnOffsetCommitRequest, TxnOffsetCommitResponse in transactions;
    DescribeAcls: library DescribeAclsRequest, DescribeAclsResponse where check_filter;
    CreateAcls: library CreateAclsRequest, CreateAclsResponse where check_creations;
    DeleteAcls: library DeleteAclsRequest, DeleteAclsResponse where check_deletions;
    DescribeConfigs: library DescribeConfigsRequest, DescribeConfigsResponse;
    AlterConfigs: library AlterConfigsRequest, AlterConfigsResponse;
    AlterReplicaLogDirs: library AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse;
    DescribeLogDirs: own DescribeLogDirsRequest, DescribeLogDirsResponse in describe_log_dirs;
    SaslAuthenticate: library SaslAuthenticateRequest, SaslAuthenticateResponse;
    CreatePartitions: library CreatePartitionsRequest, CreatePartitionsResponse;
    CreateDelegationToken: library CreateDelegationTokenRequest, CreateDelegationTokenResponse;
    RenewDelegationToken: library RenewDelegationTokenRequest, RenewDelegationTokenResponse;
    ExpireDelegationToken: library ExpireDelegationTokenRequest, ExpireDelegationTokenResponse;
    DescribeDelegationToken: library DescribeDelegationTokenRequest, DescribeDelegationTokenResponse;
    DeleteGroups: own DeleteGroupsRequest, DeleteGroupsResponse in delete_groups;
    ElectLeaders: own ElectLeadersRequest, ElectLeadersResponse in elect_leaders;
    IncrementalAlterConfigs: library IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    AlterPartitionReassignments: own AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse in reassignments;
    ListPartitionReassignments: own ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse in reassignments;
    OffsetDelete: library OffsetDeleteRequest, OffsetDeleteResponse;
    DescribeClientQuotas: library DescribeClientQuotasRequest, DescribeClientQuotasResponse;
    AlterClientQuotas: library AlterClientQuotasRequest, AlterClientQuotasResponse;
    DescribeUserScramCredentials: library DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse;
    AlterUserScramCredentials: library AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse;
    DescribeQuorum: library DescribeQuorumRequest, DescribeQuorumResponse;
    AlterPartition: own AlterPartitionRequest, AlterPartitionResponse in alter_partition;
    UpdateFeatures: library UpdateFeaturesRequest, UpdateFeaturesResponse;
    Envelope: own EnvelopeRequest, EnvelopeResponse in envelope;
    FetchSnapshot: own FetchSnapshotRequest, FetchSnapshotResponse in fetch_snapshot;
    DescribeCluster: library DescribeClusterRequest, DescribeClusterResponse;
    DescribeProducers: library DescribeProducersRequest, DescribeProducersResponse;
    BrokerRegistration: own BrokerRegistrationRequest, BrokerRegistrationResponse in registration;
    BrokerHeartbeat: own BrokerHeartbeatRequest, BrokerHeartbeatResponse in registration;
    UnregisterBroker: own UnregisterBrokerRequest, UnregisterBrokerResponse in registration;
    DescribeTransactions: library DescribeTransactionsRequest, DescribeTransactionsResponse;
    ListTransactions: library ListTransactionsRequest, ListTransactionsResponse;
    AllocateProducerIds: own AllocateProducerIdsRequest, AllocateProducerIdsResponse in allocate_producer_ids;
    ConsumerGroupHeartbeat: library ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
    ConsumerGroupDescribe: library ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse;
    ControllerRegistration: own ControllerRegistrationRequest, ControllerRegistrationResponse in registration;
    AssignReplicasToDirs: own AssignReplicasToDirsRequest, AssignReplicasToDirsResponse in assign_replicas_to_dirs;
    ListConfigResources: library ListConfigResourcesRequest, ListConfigResourcesResponse;
    DescribeTopicPartitions: library DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
    AddRaftVoter: own AddRaftVoterRequest, AddRaftVoterResponse in raft_voters;
    RemoveRaftVoter: own RemoveRaftVoterRequest, RemoveRaftVoterResponse in raft_voters;
    UpdateRaftVoter: own UpdateRaftVoterRequest, UpdateRaftVoterResponse in raft_voters;
    GetTelemetrySubscriptions: own GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse in get_telemetry_subscriptions;
    PushTelemetry: own PushTelemetryRequest, PushTelemetryResponse in push_telemetry;
    ShareGroupHeartbeat: own ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse in share_group_heartbeat;
    ShareGroupDescribe: own ShareGroupDescribeRequest, ShareGroupDescribeResponse in share_group_describe;
    ShareFetch: own ShareFetchRequest, ShareFetchResponse in share_fetch;
    ShareAcknowledge: own ShareAcknowledgeRequest, ShareAcknowledgeResponse in share_acknowledge;
    InitializeShareGroupState: own InitializeShareGroupStateRequest, InitializeShareGroupStateResponse in initialize_share_group_state;
    ReadShareGroupState: own ReadShareGroupStateRequest, ReadShareGroupStateResponse in read_share_group_state;
    WriteShareGroupState: own WriteShareGroupStateRequest, WriteShareGroupStateResponse in write_share_group_state;
    DeleteShareGroupState: own DeleteShareGroupStateRequest, DeleteShareGroupStateResponse in delete_share_group_state;
    ReadShareGroupStateSummary: own ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse in read_share_group_state_summary;
    StreamsGroupHeartbeat: own StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse in streams_group_heartbeat;
    StreamsGroupDescribe: own StreamsGroupDescribeRequest, StreamsGroupDescribeResponse in streams_group_describe;
    DescribeShareGroupOffsets: own DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse in describe_share_group_offsets;
    AlterShareGroupOffsets: own AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse in alter_share_group_offsets;
    DeleteShareGroupOffsets: own DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse in delete_share_group_offsets;
    StreamsGroupTopologyDescriptionUpdate: own StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse in streams_group_topology_description_update;
    UnregisterController: own UnregisterControllerRequest, UnregisterControllerResponse in registration;
    OttlaQuorum: own OttlaQuorumRequest, OttlaQuorumResponse in ottla_quorum;
    OttlaRegistry: own OttlaRegistryRequest, OttlaRegistryResponse in ottla_registry;
    OttlaQuery: own OttlaQueryRequest, OttlaQueryResponse in ottla_query;
    OttlaMirror: own OttlaMirrorRequest, OttlaMirrorResponse in ottla_mirror;
}
