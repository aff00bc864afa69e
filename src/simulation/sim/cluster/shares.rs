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
use super::offsets::group_id;
use super::topology::Topology;
use super::{faults, topics};
use ottla_base::common::{Offset, lock};
use ottla_base::env::{Instant, Random, seeds};

const GROUP: &str = "workers";
const TOPIC: &str = "jobs";
const SEED_COUNT: u64 = 22;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const SETTINGS: [(&str, &str); 7] = [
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

/// Returns the offsets of the acknowledged records.
async fn produce(mut client: ClusterClient, topic_id: Uuid) -> BTreeSet<Offset> {
    let mut offsets = BTreeSet::new();
    while client.think().await {
        let written = topics::write_values(&mut client, topic_id, 0).await;
        offsets.extend(written.into_iter().flatten().map(|(offset, _)| offset));
    }
    offsets
}

/// Has a producer and three workers run before, during and after `disturb`.
fn run_queue(seed: u64, disturb: impl AsyncFnOnce(&mut SimCluster)) -> Violations {
    let random = Random::seeded(seed);
    let topology = Topology { settings: SETTINGS.to_vec(), ..Topology::pick(&random) };
    SimCluster::run(random.next_u64(), topology, async |cluster| {
        cluster.start_complete().await;
        let mut client = cluster.client();
        client.insist();
        let topic_id = topics::create_unmodelled(&mut client, TOPIC, 1, &[]).await;
        set_start_offset(cluster, 0).await;
        let (tasks, model) =
            (cluster.client_env.tasks.clone(), Arc::<Mutex<QueueModel>>::default());
        let producer = tasks.spawn_data(produce(cluster.client(), topic_id));
        for member_id in ["a", "b", "c"] {
            let (client, model, verdicts) = (cluster.client(), model.clone(), BTreeMap::new());
            tasks.spawn_data(
                Worker { client, member_id, topic_id, model, session_epoch: 0, verdicts }.run(),
            );
        }
        cluster.clock.sleep(Duration::from_secs(2)).await;
        disturb(cluster).await;
        cluster.heal().await;
        cluster.start_complete().await;
        cluster.clock.sleep(Duration::from_secs(3)).await;
        cluster.model().is_workload_over = true;
        let written = producer.await.expect("finished");
        let deadline = cluster.clock.deadline_in(DRAIN_TIME);
        while !written.is_subset(&lock(&model).processed) && cluster.clock.now() < deadline {
            cluster.clock.sleep(Duration::from_millis(500)).await;
        }
        let model = lock(&model);
        assert!(!model.finished.is_empty(), "no record was finished");
        Violations { lost: &written - &model.processed, returned: model.returned.clone() }
    })
}

fn run_seed(seed: u64) {
    let violations = run_queue(seed, async |cluster| _ = faults::inject_series(cluster).await);
    assert_eq!(violations, Violations::default());
}

/// Moves the stored start behind the model's back, and has the leader load it.
fn plant_start_offset(offset: Offset) -> Violations {
    run_queue(0, async |cluster| {
        set_start_offset(cluster, offset).await;
        cluster.kill(&cluster.topology.brokers.clone()).await;
    })
}

#[test]
fn a_planted_redelivery_and_a_planted_loss_are_found() {
    assert!(!plant_start_offset(0).returned.is_empty());
    assert!(!plant_start_offset(1_000).lost.is_empty());
}

#[test]
fn a_queue_keeps_its_records_and_its_progress_through_faults() {
    seeds::run_each(0..SEED_COUNT / u64::from(seeds::stride()), run_seed).for_each(drop);
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_queues() {
    seeds::run_each(seeds::from_env(), run_seed).for_each(drop);
}
