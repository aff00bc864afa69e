//! A share group among the faults: no finished record returns, and no unfinished one is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ShareFetchRequest, ShareFetchResponse,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::super::client::topic_name;
use super::client::{ClusterClient, Destination};
use super::hosts::SimCluster;
use super::model::{PartitionKey, RecordModel};
use super::offsets::group_id;
use super::topics;
use super::topology::Topology;
use ottla_base::common::{Offset, lock};
use ottla_base::env::{Instant, JoinHandle};
use ottla_metadata::SHARE_TOPIC;

const GROUP: &str = "workers";
const TOPIC: &str = "jobs";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
pub const SETTINGS: [(&str, &str); 7] = [
    ("group.share.delivery.count.limit", "10"),
    ("group.share.record.lock.duration.ms", "2000"),
    ("group.share.min.record.lock.duration.ms", "2000"),
    ("share.coordinator.state.topic.num.partitions", "2"),
    ("share.coordinator.snapshot.update.records.per.snapshot", "5"),
    ("share.coordinator.cold.partition.snapshot.interval.ms", "3000"),
    ("share.coordinator.state.topic.prune.interval.ms", "3000"),
];
/// Long enough for every lock to expire, and for the workers to catch up.
const DRAIN_TIME: Duration = Duration::from_secs(30);
/// Of fewer records, faults may have met every acknowledgement.
const CONFIRMATION_SAMPLE_COUNT: usize = 40;

#[derive(Default)]
struct QueueModel {
    /// The records that a worker has tried to finish, perhaps without learning the outcome.
    processed: BTreeSet<Offset>,
    /// When the broker confirmed that each was finished.
    finished: BTreeMap<Offset, Instant>,
    returned: BTreeSet<Offset>,
}

/// What has gone wrong in a run.
#[derive(Debug, Default, PartialEq, Eq)]
struct Violations {
    lost: BTreeSet<Offset>,
    returned: BTreeSet<Offset>,
}

/// Leaders check no membership, so a worker needs only its session.
struct Worker {
    client: ClusterClient,
    member_id: &'static str,
    topic_id: Uuid,
    model: Arc<Mutex<QueueModel>>,
    session_epoch: i32,
    /// What the next fetch says about the records of the last.
    verdicts: BTreeMap<Offset, i8>,
}

fn partition_of(response: &ShareFetchResponse) -> Option<&PartitionData> {
    response.responses.first()?.partitions.first()
}

impl Worker {
    async fn run(mut self) {
        loop {
            self.client.think().await;
            let is_served = self.fetch().await.is_some();
            self.session_epoch = if is_served { self.session_epoch + 1 } else { 0 };
        }
    }

    fn request(&self) -> ShareFetchRequest {
        let batches = self.verdicts.iter().map(|(offset, verdict)| {
            let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![*verdict]);
            batch.with_first_offset(*offset).with_last_offset(*offset)
        });
        let partition = FetchPartition::default().with_acknowledgement_batches(batches.collect());
        let topic = FetchTopic::default().with_topic_id(self.topic_id);
        ShareFetchRequest::default()
            .with_group_id(Some(group_id(GROUP)))
            .with_member_id(Some(StrBytes::from_static_str(self.member_id)))
            .with_share_session_epoch(self.session_epoch)
            .with_max_wait_ms(200)
            .with_max_records(1 + self.client.below(12) as i32)
            .with_batch_size(4)
            .with_topics(vec![topic.with_partitions(vec![partition])])
    }

    /// Returns `None` if the session is lost.
    async fn fetch(&mut self) -> Option<()> {
        let (request, clock) = (self.request(), self.client.env.clock.clone());
        let mut finishing = std::mem::take(&mut self.verdicts);
        finishing.retain(|_, verdict| *verdict != RELEASE);
        lock(&self.model).processed.extend(finishing.keys());
        let start = clock.now();
        let leader = Destination::Leader { topic_id: self.topic_id, index: 0 };
        let code =
            |it: &ShareFetchResponse| partition_of(it).map_or(it.error_code, |it| it.error_code);
        let response = self.client.request(leader, &request, 1, code).await;
        let response = response.filter(|response| code(response) == 0)?;
        let Some(partition) = partition_of(&response) else { return Some(()) };

        let mut model = lock(&self.model);
        if partition.acknowledge_error_code == 0 {
            model.finished.extend(finishing.into_keys().map(|offset| (offset, clock.now())));
        }
        for range in &partition.acquired_records {
            for offset in range.first_offset..=range.last_offset {
                if model.finished.get(&offset).is_some_and(|time| *time < start) {
                    model.returned.insert(offset);
                }
                // A record without a verdict waits for its lock to expire.
                let choices = [Some(ACCEPT), Some(ACCEPT), Some(REJECT), Some(RELEASE), None];
                let count = if range.delivery_count < 3 { choices.len() } else { 1 };
                self.verdicts.extend(choices[self.client.below(count)].map(|it| (offset, it)));
            }
        }
        Some(())
    }
}

async fn set_start_offset(cluster: &SimCluster, offset: Offset) {
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(TOPIC));
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(group_id(GROUP))
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let mut client = cluster.client();
    client.insist();
    let response = client.request(Destination::GroupCoordinator(GROUP), &request, 0, |it| {
        it.responses.first().map_or(it.error_code, |topic| topic.partitions[0].error_code)
    });
    assert_eq!(response.await.expect("served").responses[0].partitions[0].error_code, 0);
}

fn find_state_end(records: &RecordModel, topic_id: Uuid) -> Offset {
    let entries =
        records.keys_of(SHARE_TOPIC).into_iter().flat_map(|key| records[key].history.entries());
    let last = entries
        .filter(|it| it.batch.has_in_key(topic_id.as_bytes()))
        .map(|it| it.batch.offsets().end)
        .max();
    last.expect("a stored start offset")
}

/// Returns the offsets of the acknowledged records.
async fn produce(mut client: ClusterClient, topic_id: Uuid) -> BTreeSet<Offset> {
    let mut offsets = BTreeSet::new();
    while client.think().await {
        let written = topics::write_values(&mut client, topic_id, 0).await;
        offsets.extend(written.into_iter().flatten().map(|(offset, _)| offset));
    }
    offsets
}

/// A producer and three workers, on a topic of their own.
pub struct Queue {
    topic_id: Uuid,
    /// The end of the group's partition of the share state, when its start offset was set.
    initial_state_end: Offset,
    model: Arc<Mutex<QueueModel>>,
    producer: JoinHandle<BTreeSet<Offset>>,
    workers: [JoinHandle<()>; 3],
}

impl Queue {
    pub async fn start(cluster: &SimCluster) -> Self {
        let configs = [("internal.segment.bytes", "1000")];
        let topic_id =
            topics::create_unmodelled(&mut cluster.insisting_client(), TOPIC, 1, &configs).await;
        set_start_offset(cluster, 0).await;
        let initial_state_end = find_state_end(&cluster.observer().records, topic_id);
        let tasks = &cluster.client_env.tasks;
        let model = Arc::<Mutex<QueueModel>>::default();
        let workers = ["a", "b", "c"].map(|member_id| {
            let worker = Worker {
                client: cluster.client(),
                member_id,
                topic_id,
                model: model.clone(),
                session_epoch: 0,
                verdicts: BTreeMap::new(),
            };
            tasks.spawn_data(worker.run())
        });
        Self {
            topic_id,
            initial_state_end,
            model,
            workers,
            producer: tasks.spawn_data(produce(cluster.client(), topic_id)),
        }
    }

    async fn drain(self, cluster: &SimCluster) -> Violations {
        let written = self.producer.await.expect("finished");
        cluster.holds_within(DRAIN_TIME, |_| written.is_subset(&lock(&self.model).processed)).await;
        self.workers.iter().for_each(JoinHandle::abort);
        let model = lock(&self.model);
        assert!(
            model.processed.len() < CONFIRMATION_SAMPLE_COUNT || !model.finished.is_empty(),
            "no acknowledgement of a share consumer was confirmed"
        );
        Violations { lost: &written - &model.processed, returned: model.returned.clone() }
    }

    /// Asserts that a cluster without faults delivers the rest, once the workload is over.
    pub async fn verify(self, cluster: &SimCluster) {
        let Self { topic_id, initial_state_end, .. } = self;
        let mut violations = self.drain(cluster).await;
        let key = PartitionKey { topic_id, index: 0 };
        if let Some(from) = cluster.observer().records[key].losses.iter().map(|it| it.from).min() {
            violations.lost.split_off(&from);
            violations.returned.split_off(&from);
        }
        let lost_from = cluster
            .observer()
            .records
            .lost_batches_about(SHARE_TOPIC, topic_id.as_bytes())
            .first()
            .map(|it| it.header.base_offset);
        if let Some(lost_from) = lost_from {
            violations.returned.clear();
            // A group without any state begins at the end.
            if lost_from < initial_state_end {
                violations.lost.clear();
            }
        }
        assert!(
            violations == Violations::default(),
            "a queue has lost or repeated records\n  {violations:?}"
        );
        topics::delete(&mut cluster.insisting_client(), Destination::AnyBroker, topic_id).await;
    }
}

/// Moves the stored start behind the model's back, and has the leader load it.
fn plant_start_offset(offset: Offset) -> Violations {
    SimCluster::run(
        0,
        Topology { settings: SETTINGS.to_vec(), ..Topology::new(&[1], &[2]) },
        async |cluster| {
            cluster.start_complete().await;
            let queue = Queue::start(cluster).await;
            cluster.clock.sleep(Duration::from_secs(3)).await;
            set_start_offset(cluster, offset).await;
            cluster.kill(&cluster.topology.brokers.clone()).await;
            cluster.start_complete().await;
            cluster.clock.sleep(Duration::from_secs(3)).await;
            cluster.model().is_workload_over = true;
            queue.drain(cluster).await
        },
    )
}

#[test]
fn a_planted_redelivery_and_a_planted_loss_are_found() {
    assert!(!plant_start_offset(0).returned.is_empty());
    assert!(!plant_start_offset(1_000).lost.is_empty());
}
