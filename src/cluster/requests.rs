//! The requests that a node makes on its own behalf, and their form on the wire.

use std::collections::BTreeMap;

use uuid::Uuid;

use ottla_base::common::{BrokerId, LeaderEpoch, ProducerId, TopicId};
use ottla_controller::{
    AllocateProducerIdsParams, AlterPartitionParams, AlteredPartition, AssignDirectoriesParams,
    BrokerHeartbeatParams, BrokerHeartbeatResult, ControllerError, ControllerRequest,
    CordonDirectoriesParams, CutMirrorsParams, DiskReport, FailDirectoriesParams, ProducerIdBlock,
    RaiseSchemaIdsParams, RegisterBrokerParams, RegisterBrokerResult, RegisterControllerParams,
    ReportHealthParams, ReportHealthResult, ReportLogsParams,
};
use ottla_metadata::{Endpoint, FeatureRange, METADATA_TOPIC};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::assign_replicas_to_dirs::{DirectoryData, PartitionData, TopicData};
use ottla_protocol::messages::registration::{
    BrokerDisks, BrokerHealth, EpochEnd, Feature, HighestSchemaId, Listener, LogSize, ReplicaLog,
};
use ottla_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    BrokerHeartbeatRequest, BrokerRegistrationRequest, ControllerRegistrationRequest,
    DescribeQuorumRequest, TopicName, alter_partition, describe_quorum_request,
};
use ottla_protocol::peer::PeerRequest;
use ottla_protocol::text::wire_str;
use ottla_protocol::wire::WireRequest;

type WireResponseOf<R> = <<R as NodeRequest>::Wire as WireRequest>::Response;

/// A controller request that can also be sent to another node.
pub trait NodeRequest:
    ControllerRequest<Response = Result<<Self as NodeRequest>::Output, ControllerError>>
    + Clone
    + Send
    + Sync
{
    type Output: Send;
    type Wire: PeerRequest<Response: Send> + Send;
    /// The version that is sent. Later releases must keep serving it.
    const VERSION: i16;

    fn to_wire(&self, cluster_id: &str) -> Self::Wire;

    /// Returns the error code, and the result that holds if that is 0.
    fn read_response(response: WireResponseOf<Self>) -> (i16, Self::Output);
}

fn to_listener(endpoint: &Endpoint) -> Listener {
    Listener {
        name: wire_str(&endpoint.name),
        host: wire_str(&endpoint.host),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    }
}

fn to_feature(range: &FeatureRange) -> Feature {
    Feature {
        name: wire_str(&range.name),
        min_supported_version: range.min,
        max_supported_version: range.max,
    }
}

impl NodeRequest for RegisterBrokerParams {
    type Output = RegisterBrokerResult;
    type Wire = BrokerRegistrationRequest;
    const VERSION: i16 = 4;

    fn to_wire(&self, cluster_id: &str) -> Self::Wire {
        BrokerRegistrationRequest {
            broker_id: self.id.0,
            cluster_id: wire_str(cluster_id),
            incarnation_id: self.incarnation_id,
            listeners: self.endpoints.iter().map(to_listener).collect(),
            features: self.features.iter().map(to_feature).collect(),
            rack: self.rack.as_deref().map(wire_str),
            is_migrating_zk_broker: false,
            log_dirs: self.log_dirs.clone(),
            previous_broker_epoch: self.previous_broker_epoch,
            flushed_topics: self.flushed_topics.iter().map(|id| id.0).collect(),
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, Self::Output) {
        (response.error_code, RegisterBrokerResult { broker_epoch: response.broker_epoch })
    }
}

impl NodeRequest for RegisterControllerParams {
    type Output = ();
    type Wire = ControllerRegistrationRequest;
    const VERSION: i16 = 0;

    fn to_wire(&self, _: &str) -> Self::Wire {
        ControllerRegistrationRequest {
            controller_id: self.id.0,
            incarnation_id: self.incarnation_id,
            zk_migration_ready: false,
            listeners: self.endpoints.iter().map(to_listener).collect(),
            features: self.features.iter().map(to_feature).collect(),
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, ()) {
        (response.error_code, ())
    }
}

const HEARTBEAT_VERSION: i16 = 2;

/// A heartbeat that reports no progress and asks for nothing, to carry a report.
fn bare_heartbeat(broker: BrokerId, broker_epoch: i64) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest {
        broker_id: broker.0,
        broker_epoch,
        current_metadata_offset: -1,
        reports_logs: true,
        ..Default::default()
    }
}

impl NodeRequest for BrokerHeartbeatParams {
    type Output = BrokerHeartbeatResult;
    type Wire = BrokerHeartbeatRequest;
    const VERSION: i16 = HEARTBEAT_VERSION;

    fn to_wire(&self, _: &str) -> Self::Wire {
        BrokerHeartbeatRequest {
            current_metadata_offset: self.metadata_offset,
            want_fence: self.wants_fence,
            want_shut_down: self.wants_shutdown,
            is_draining: self.is_draining,
            ..bare_heartbeat(self.id, self.broker_epoch)
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, Self::Output) {
        let result = BrokerHeartbeatResult {
            is_caught_up: response.is_caught_up,
            is_fenced: response.is_fenced,
            should_shut_down: response.should_shut_down,
        };
        (response.error_code, result)
    }
}

impl NodeRequest for FailDirectoriesParams {
    type Output = bool;
    type Wire = BrokerHeartbeatRequest;
    const VERSION: i16 = HEARTBEAT_VERSION;

    fn to_wire(&self, _: &str) -> Self::Wire {
        let offline_log_dirs = self.failed_dirs.clone();
        BrokerHeartbeatRequest {
            offline_log_dirs,
            ..bare_heartbeat(self.broker, self.broker_epoch)
        }
    }

    /// The controller responds to the heartbeat only after it has updated all partitions.
    fn read_response(response: WireResponseOf<Self>) -> (i16, bool) {
        (response.error_code, true)
    }
}

impl NodeRequest for CordonDirectoriesParams {
    type Output = ();
    type Wire = BrokerHeartbeatRequest;
    const VERSION: i16 = HEARTBEAT_VERSION;

    fn to_wire(&self, _: &str) -> Self::Wire {
        BrokerHeartbeatRequest {
            cordoned_log_dirs: Some(self.cordoned_dirs.clone()),
            ..bare_heartbeat(self.broker, self.broker_epoch)
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, ()) {
        (response.error_code, ())
    }
}

impl NodeRequest for RaiseSchemaIdsParams {
    type Output = ();
    type Wire = BrokerHeartbeatRequest;
    const VERSION: i16 = HEARTBEAT_VERSION;

    fn to_wire(&self, _: &str) -> Self::Wire {
        let ids = self
            .ids
            .iter()
            .map(|(context, id)| HighestSchemaId { context: wire_str(context), id: *id });
        BrokerHeartbeatRequest {
            highest_schema_ids: ids.collect(),
            ..bare_heartbeat(self.broker, self.broker_epoch)
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, ()) {
        (response.error_code, ())
    }
}

impl NodeRequest for CutMirrorsParams {
    type Output = bool;
    type Wire = BrokerHeartbeatRequest;
    const VERSION: i16 = HEARTBEAT_VERSION;

    fn to_wire(&self, _: &str) -> Self::Wire {
        bare_heartbeat(self.broker, self.broker_epoch).with_mirror_cuts(self.cuts.clone())
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, bool) {
        (response.error_code, true)
    }
}

impl NodeRequest for ReportLogsParams {
    type Output = ();
    type Wire = BrokerHeartbeatRequest;
    const VERSION: i16 = HEARTBEAT_VERSION;

    fn to_wire(&self, _: &str) -> Self::Wire {
        let logs = self.logs.iter().map(|log| {
            let epochs =
                log.last_epochs.iter().map(|it| EpochEnd { epoch: it.0.0, end_offset: it.1 });
            ReplicaLog {
                topic_id: log.topic_id.0,
                partition_index: log.index,
                leader_epoch: log.leader_epoch.0,
                highest_epoch: log.highest_epoch.0,
                high_watermark: log.high_watermark,
                end_offset: log.end_offset,
                is_damaged: log.is_damaged,
                completeness: log.completeness as i8,
                last_epochs: epochs.collect(),
            }
        });
        BrokerHeartbeatRequest {
            replica_logs: logs.collect(),
            ..bare_heartbeat(self.broker, self.broker_epoch)
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, ()) {
        (response.error_code, ())
    }
}

fn to_broker_disks(report: &DiskReport) -> BrokerDisks {
    let bytes = |count: u64| count.try_into().unwrap_or(i64::MAX);
    let logs = report.log_sizes.iter().map(|(&(topic, partition_index), size)| LogSize {
        topic_id: topic.0,
        partition_index,
        size_bytes: bytes(size.size_bytes),
        evictable_bytes: bytes(size.evictable_bytes),
    });
    BrokerDisks {
        room_bytes: bytes(report.space.replica_bytes_max),
        logs: logs.collect(),
        other_log_bytes: bytes(report.other_log_bytes),
        used_bytes: bytes(report.space.used_bytes),
        capacity_bytes: bytes(report.space.capacity_bytes),
        total_room_bytes: bytes(report.space.room_bytes),
        stray_bytes: bytes(report.stray_bytes),
    }
}

impl NodeRequest for ReportHealthParams {
    type Output = ReportHealthResult;
    type Wire = BrokerHeartbeatRequest;
    const VERSION: i16 = HEARTBEAT_VERSION;

    fn to_wire(&self, _: &str) -> Self::Wire {
        let health = BrokerHealth {
            wall_ms: self.wall_ms,
            committed_offset: self.committed_offset,
            stalled_dirs: self.stalled_dirs.clone(),
            unreadable_dirs: self.unreadable_dirs.clone(),
            proven_dirs: self.proven_dirs.clone(),
            unreachable_brokers: self.unreachable_brokers.iter().map(|id| id.0).collect(),
            disks: self.disks.as_deref().map(to_broker_disks).into_iter().collect(),
        };
        BrokerHeartbeatRequest {
            health: vec![health],
            ..bare_heartbeat(self.broker, self.broker_epoch)
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, Self::Output) {
        let result = ReportHealthResult {
            is_handover_open: response.is_handover_open,
            is_fenced: response.is_fenced,
            unreachable_from: response.unreachable_from.into_iter().map(BrokerId).collect(),
            clocks: response.clocks.iter().map(|it| (BrokerId(it.broker_id), it.wall_ms)).collect(),
        };
        (response.error_code, result)
    }
}

impl NodeRequest for AssignDirectoriesParams {
    type Output = usize;
    type Wire = AssignReplicasToDirsRequest;
    const VERSION: i16 = 0;

    fn to_wire(&self, _: &str) -> Self::Wire {
        let mut by_dir: BTreeMap<Uuid, BTreeMap<TopicId, Vec<PartitionData>>> = BTreeMap::new();
        for &(topic, partition_index, dir) in &self.replicas {
            let partitions = by_dir.entry(dir).or_default().entry(topic).or_default();
            partitions.push(PartitionData { partition_index });
        }
        let directories = by_dir.into_iter().map(|(id, topics)| {
            let topics =
                topics.into_iter().map(|(id, partitions)| TopicData { topic_id: id.0, partitions });
            DirectoryData { id, topics: topics.collect() }
        });
        AssignReplicasToDirsRequest {
            broker_id: self.broker.0,
            broker_epoch: self.broker_epoch,
            directories: directories.collect(),
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, usize) {
        let topics = response.directories.iter().flat_map(|directory| &directory.topics);
        let partitions = topics.flat_map(|topic| &topic.partitions);
        (response.error_code, partitions.filter(|partition| partition.error_code == 0).count())
    }
}

impl NodeRequest for AllocateProducerIdsParams {
    type Output = ProducerIdBlock;
    type Wire = AllocateProducerIdsRequest;
    const VERSION: i16 = 0;

    fn to_wire(&self, _: &str) -> Self::Wire {
        AllocateProducerIdsRequest { broker_id: self.broker.0, broker_epoch: self.broker_epoch }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, Self::Output) {
        let first = ProducerId(response.producer_id_start);
        (response.error_code, ProducerIdBlock { first, count: response.producer_id_len })
    }
}

impl NodeRequest for AlterPartitionParams {
    type Output = Vec<Result<AlteredPartition, ErrorCode>>;
    type Wire = AlterPartitionRequest;
    const VERSION: i16 = 3;

    fn to_wire(&self, _: &str) -> Self::Wire {
        let topics = self.changes.chunk_by(|a, b| a.topic_id == b.topic_id).map(|changes| {
            let partitions = changes.iter().map(|change| {
                let members = change.isr.iter().map(|(id, broker_epoch)| {
                    alter_partition::BrokerState { broker_id: id.0, broker_epoch: *broker_epoch }
                });
                alter_partition::PartitionData {
                    partition_index: change.index,
                    leader_epoch: change.leader_epoch.0,
                    new_isr: Vec::new(),
                    new_isr_with_epochs: members.collect(),
                    leader_recovery_state: change.is_recovering.into(),
                    partition_epoch: change.partition_epoch,
                    next_leader: change.next_leader.map_or(-1, |id| id.0),
                }
            });
            alter_partition::TopicData {
                topic_id: changes[0].topic_id.0,
                partitions: partitions.collect(),
            }
        });
        AlterPartitionRequest {
            broker_id: self.broker.0,
            broker_epoch: self.broker_epoch,
            topics: topics.collect(),
        }
    }

    fn read_response(response: WireResponseOf<Self>) -> (i16, Self::Output) {
        let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let results = partitions.map(|partition| {
            ErrorCode::check(partition.error_code).map(|()| AlteredPartition {
                leader_epoch: LeaderEpoch(partition.leader_epoch),
                partition_epoch: partition.partition_epoch,
                isr: partition.isr.into_iter().map(BrokerId).collect(),
                is_recovering: partition.leader_recovery_state == 1,
            })
        });
        (response.error_code, results.collect())
    }
}

/// Asks the leader for the metadata log's high watermark and the progress of the voters.
pub(super) fn describe_metadata_log() -> DescribeQuorumRequest {
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(TopicName(wire_str(METADATA_TOPIC)))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}
