//! BrokerHeartbeat (key 63): renews a broker's session, and asks to be unfenced or to shut down
//! (KIP-631). v1 adds failed log directories (KIP-858), v2 cordoned ones (KIP-1066). Tagged
//! fields of Ottla's own describe the broker's logs, its health and the registry's highest ids.

use uuid::Uuid;

use super::{Call, Handler};
use crate::ControllerApis;
use crate::convert::arc_str;
use crate::error_mapping::node_result;
use ottla_base::common::{BrokerId, IntoBTree, LeaderEpoch, TopicId};
use ottla_controller::{
    BrokerHeartbeatParams, BrokerHeartbeatResult, CordonDirectoriesParams, CutMirrorsParams,
    DiskReport, FailDirectoriesParams, LogSize, OldReleaseError, PlanSpace, RaiseSchemaIdsParams,
    ReportHealthParams, ReportLogsParams,
};
use ottla_metadata::{LogCompleteness, LogReport};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::registration::{BrokerClock, BrokerDisks, BrokerHealth, ReplicaLog};
use ottla_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

/// The controller keeps the lists of a report, and searches them for each partition.
const HEALTH_ITEMS_MAX: usize = 1_000;

impl Handler<ControllerApis> for BrokerHeartbeatRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        if let Some(health) = call.request.health.first() {
            return report_health(controller, &call.request, health).await;
        }
        match heartbeat(controller, &call.request).await {
            Ok(BrokerHeartbeatResult { is_caught_up, is_fenced, should_shut_down }) => {
                BrokerHeartbeatResponse::default()
                    .with_is_caught_up(is_caught_up)
                    .with_is_fenced(is_fenced)
                    .with_should_shut_down(should_shut_down)
            }
            Err(code) => BrokerHeartbeatResponse::default().with_error_code(code as i16),
        }
    }
}

/// The directories come first, so that a broker is never unfenced with one that has failed.
async fn heartbeat(
    controller: &ControllerApis,
    request: &BrokerHeartbeatRequest,
) -> Result<BrokerHeartbeatResult, ErrorCode> {
    let broker = BrokerId(request.broker_id);
    let broker_epoch = request.broker_epoch;
    if !request.offline_log_dirs.is_empty() {
        let failed_dirs = request.offline_log_dirs.clone();
        let params = FailDirectoriesParams { broker, broker_epoch, failed_dirs };
        node_result(controller.submit(params).await)?;
    }
    if let Some(cordoned_dirs) = request.cordoned_log_dirs.clone() {
        let params = CordonDirectoriesParams { broker, broker_epoch, cordoned_dirs };
        node_result(controller.submit(params).await)?;
    }
    if !request.highest_schema_ids.is_empty() {
        let ids = request.highest_schema_ids.iter().map(|it| (arc_str(&it.context), it.id));
        let params = RaiseSchemaIdsParams { broker, broker_epoch, ids: ids.into_btree_map() };
        node_result(controller.submit(params).await)?;
    }
    if !request.mirror_cuts.is_empty() {
        let params = CutMirrorsParams { broker, broker_epoch, cuts: request.mirror_cuts.clone() };
        node_result(controller.submit(params).await)?;
    }
    for logs in request.replica_logs.chunks(ReportLogsParams::LOGS_MAX) {
        let logs = logs.iter().map(to_log_report).collect();
        node_result(controller.submit(ReportLogsParams { broker, broker_epoch, logs }).await)?;
    }
    check_release(controller, request).await?;
    let params = BrokerHeartbeatParams {
        id: broker,
        broker_epoch,
        metadata_offset: request.current_metadata_offset,
        wants_fence: request.want_fence,
        wants_shutdown: request.want_shut_down,
        is_draining: request.is_draining,
    };
    node_result(controller.submit(params).await)
}

/// Keeps a broker of an old release fenced if its registration did not show that. It listens by now,
/// so it can be asked. A heartbeat without an offset is only a report, and unfences nobody.
async fn check_release(
    controller: &ControllerApis,
    request: &BrokerHeartbeatRequest,
) -> Result<(), ErrorCode> {
    let broker = controller.committed_metadata.image().broker(BrokerId(request.broker_id)).cloned();
    match broker {
        Some(broker) if broker.is_fenced && request.current_metadata_offset >= 0 => {
            let result = controller.releases.check(&broker).await;
            node_result(Ok(result.map_err(OldReleaseError::into_refusal)))
        }
        _ => Ok(()),
    }
}

async fn report_health(
    controller: &ControllerApis,
    request: &BrokerHeartbeatRequest,
    health: &BrokerHealth,
) -> BrokerHeartbeatResponse {
    let dirs = |ids: &[Uuid]| ids.iter().copied().take(HEALTH_ITEMS_MAX).collect();
    let brokers = health.unreachable_brokers.iter().copied().take(HEALTH_ITEMS_MAX);
    let params = ReportHealthParams {
        broker: BrokerId(request.broker_id),
        broker_epoch: request.broker_epoch,
        wall_ms: health.wall_ms,
        committed_offset: health.committed_offset,
        stalled_dirs: dirs(&health.stalled_dirs),
        unreadable_dirs: dirs(&health.unreadable_dirs),
        proven_dirs: dirs(&health.proven_dirs),
        unreachable_brokers: brokers.map(BrokerId).collect(),
        disks: health.disks.first().map(|it| to_disk_report(it).into()),
    };
    match node_result(controller.submit(params).await) {
        Ok(result) => BrokerHeartbeatResponse {
            is_handover_open: result.is_handover_open,
            is_fenced: result.is_fenced,
            unreachable_from: result.unreachable_from.iter().map(|id| id.0).collect(),
            clocks: result
                .clocks
                .iter()
                .map(|&(id, wall_ms)| BrokerClock { broker_id: id.0, wall_ms })
                .collect(),
            ..Default::default()
        },
        Err(code) => BrokerHeartbeatResponse::default().with_error_code(code as i16),
    }
}

fn to_disk_report(disks: &BrokerDisks) -> DiskReport {
    let bytes = |count: i64| count.max(0).unsigned_abs();
    let logs = disks.logs.iter().take(DiskReport::LOGS_MAX).map(|it| {
        let size = LogSize {
            size_bytes: bytes(it.size_bytes),
            evictable_bytes: bytes(it.evictable_bytes),
        };
        ((TopicId(it.topic_id), it.partition_index), size)
    });
    DiskReport {
        space: PlanSpace {
            used_bytes: bytes(disks.used_bytes),
            capacity_bytes: bytes(disks.capacity_bytes),
            room_bytes: bytes(disks.total_room_bytes),
            replica_bytes_max: bytes(disks.room_bytes),
        },
        stray_bytes: bytes(disks.stray_bytes),
        log_sizes: logs.into_btree_map(),
        other_log_bytes: bytes(disks.other_log_bytes),
    }
}

fn to_log_report(log: &ReplicaLog) -> LogReport {
    let epochs = log.last_epochs.iter().take(LogReport::EPOCHS_MAX);
    LogReport {
        topic_id: TopicId(log.topic_id),
        index: log.partition_index,
        leader_epoch: LeaderEpoch(log.leader_epoch),
        highest_epoch: LeaderEpoch(log.highest_epoch),
        high_watermark: log.high_watermark,
        end_offset: log.end_offset,
        is_damaged: log.is_damaged,
        completeness: LogCompleteness::from_number(log.completeness),
        last_epochs: epochs.map(|it| (LeaderEpoch(it.epoch), it.end_offset)).collect(),
    }
}
