//! Fetches single ranges for the repair of a corrupt segment, from any replica.

use std::sync::Arc;
use std::time::Duration;

use super::ReplicaFetchers;
use super::fetcher::FETCH_VERSION;
use crate::BrokerPeers;
use ottla_base::common::BrokerId;
use ottla_net::{PeerPool, PeerPurpose};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch::{FetchPartition, FetchTopic, PartitionData, ReplicaState};
use ottla_protocol::wire::ResponseRecords;
use ottla_replica::{RepairFetch, RepairFetchCallback, ReplicaRecords};

/// Most bad ranges are one batch, which is returned whole whatever the limit.
const RESPONSE_BYTES_MAX: i32 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(10);

impl ReplicaFetchers {
    pub fn repair_fetcher(&self) -> RepairFetchCallback {
        let context = self.context.clone();
        let pool = PeerPool::new(&context.connector, PeerPurpose::ReplicaRepair, 1);
        let (config, publisher) = (context.config.clone(), context.publisher.clone());
        let peers = Arc::new(BrokerPeers::new(&context.env, config, publisher, pool));
        Box::new(move |fetch| Box::pin(fetch_records(peers.clone(), context.id, fetch)))
    }
}

async fn fetch_records(
    peers: Arc<BrokerPeers>,
    own_id: BrokerId,
    fetch: RepairFetch,
) -> Option<ReplicaRecords> {
    if peers.is_fenced(fetch.replica) {
        return Some(ReplicaRecords::default());
    }
    let partition = FetchPartition {
        partition: fetch.index,
        fetch_offset: fetch.offset,
        partition_max_bytes: RESPONSE_BYTES_MAX,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic_id: fetch.topic_id.0,
        partitions: vec![partition],
        ..Default::default()
    };
    let request = FetchRequest {
        replica_state: ReplicaState { replica_id: own_id.0, replica_epoch: -1 },
        is_repair: true,
        max_bytes: RESPONSE_BYTES_MAX,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    let response = peers.try_call(fetch.replica, &request, FETCH_VERSION, TIMEOUT).await;
    let response = response.inspect_err(|error| tracing::debug!(error, "a repair gets no answer"));
    let data = response.ok()?.responses.pop()?.partitions.pop()?;
    let PartitionData { high_watermark, purged_below, log_start_offset: start_offset, .. } = data;
    match (data.error_code, data.records) {
        (0, Some(ResponseRecords::InMemory(batches))) => {
            Some(ReplicaRecords { batches, high_watermark, purged_below, start_offset })
        }
        // After an error, the field for the high watermark may have the log end.
        _ => Some(ReplicaRecords { start_offset, ..ReplicaRecords::default() }),
    }
}
