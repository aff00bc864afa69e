//! Writes to topics with small segments, and asserts that each acknowledged record is served by all
//! replicas, unless an event has excused it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use tokio::task::JoinHandle;
use uuid::Uuid;

use super::super::super::client::topic_name;
use super::super::super::model::RecordValue;
use super::super::client::{ClusterClient, Destination};
use super::super::disks::{dir_name, is_segment};
use super::super::hosts::SimCluster;
use super::super::operator;
use super::super::topics::{self, OFFSET_NOT_AVAILABLE, READ_UNCOMMITTED};
use super::super::topology::NodeId;
use ottla_base::common::{Offset, TopicId, lock};
use ottla_protocol::batch::{BatchHeader, batches, compute_crc, records};

const TOPIC_NAMES: [&str; 2] = ["kept", "later"];
const PARTITION_COUNT: i32 = 2;
/// A segment takes about three batches.
const TOPIC_CONFIGS: [(&str, &str); 1] = [("internal.segment.bytes", "300")];
const FIRST_BATCH_COUNT: usize = 8;
const OFFSET_OUT_OF_RANGE: i16 = 1;
const CORRUPT_MESSAGE: i16 = 2;

/// What an event that may lose records still demands for those that a disk holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remains {
    MustBeServed,
    /// They must be served, but a log holds nothing behind a torn write.
    UpToFirstTear,
    MayBeSetAside,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionId {
    pub topic: &'static str,
    pub topic_id: Uuid,
    pub index: i32,
}

impl PartitionId {
    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }
}

#[derive(Debug)]
struct AcknowledgedRecord {
    partition: PartitionId,
    offset: Offset,
    may_be_aside: bool,
}

#[derive(Clone, Default)]
struct Acknowledged(Arc<Mutex<BTreeMap<RecordValue, AcknowledgedRecord>>>);

impl Acknowledged {
    async fn write(&self, client: &mut ClusterClient, partition: PartitionId) -> Option<()> {
        let written = topics::write_values(client, partition.topic_id, partition.index).await?;
        let record = |offset| AcknowledgedRecord { partition, offset, may_be_aside: false };
        lock(&self.0).extend(written.into_iter().map(|(offset, value)| (value, record(offset))));
        Some(())
    }
}

#[derive(Default)]
pub struct Records {
    partitions: Vec<PartitionId>,
    acknowledged: Acknowledged,
    writers: Vec<JoinHandle<()>>,
    has_excused_loss: bool,
    /// The offsets before which the operator has deleted the records.
    given_up: Mutex<BTreeSet<(PartitionId, Offset)>>,
}

impl Records {
    pub async fn start(cluster: &SimCluster) -> Self {
        let mut records = Self::default();
        records.add_topic(cluster, TOPIC_NAMES[0]).await;
        records
    }

    pub fn is_own_dir(name: &str) -> bool {
        name.rsplit_once('-').is_some_and(|(topic, _)| TOPIC_NAMES.contains(&topic))
    }

    /// Creates the topic, fills a few segments, and goes on writing until the workload is over.
    pub async fn add_topic(&mut self, cluster: &SimCluster, topic: &'static str) {
        let mut client = cluster.client();
        client.insist();
        let topic_id =
            topics::create_unmodelled(&mut client, topic, PARTITION_COUNT, &TOPIC_CONFIGS).await;
        for index in 0..PARTITION_COUNT {
            let partition = PartitionId { topic, topic_id, index };
            self.partitions.push(partition);
            for _ in 0..FIRST_BATCH_COUNT {
                self.acknowledged.write(&mut client, partition).await;
            }
            let (acknowledged, mut client) = (self.acknowledged.clone(), cluster.client());
            self.writers.push(cluster.client_env.tasks.spawn_data(async move {
                while client.think().await {
                    acknowledged.write(&mut client, partition).await;
                }
            }));
        }
    }

    pub async fn write_to_each_partition(&self, client: &mut ClusterClient) {
        for partition in &self.partitions {
            self.acknowledged.write(client, *partition).await;
        }
    }

    /// Forgets the records that no disk holds any more.
    pub async fn excuse_loss(&mut self, cluster: &SimCluster, remains: Remains) {
        self.has_excused_loss = true;
        // Acknowledgements may still be on their way.
        cluster.clock.sleep(Duration::from_millis(50)).await;
        let mut held = BTreeSet::new();
        for node in cluster.topology.nodes() {
            let mut ends = BTreeMap::new();
            let files = cluster.back_up(node).files;
            // A replica that was moved away before the event only awaits its removal.
            let is_kept = |path: &Path| is_segment(path) && !dir_name(path).ends_with("-delete");
            for (path, content) in files.iter().filter(|(path, _)| is_kept(path)) {
                let end = ends.entry(dir_name(path)).or_insert(0);
                for (offset, value) in intact_records(content) {
                    if remains != Remains::UpToFirstTear || offset == *end {
                        held.insert((offset, value));
                        *end += 1;
                    }
                }
            }
        }
        lock(&self.acknowledged.0).retain(|value, record| {
            record.may_be_aside = remains == Remains::MayBeSetAside;
            held.contains(&(record.offset, *value))
        });
    }

    /// Deletes the records before an offset that the log names for that, if no other replica has the
    /// first missing one. Returns whether there was such an offset.
    pub async fn give_up_missing(&self, cluster: &SimCluster) -> bool {
        let (image, nodes) = (cluster.image(), cluster.topology.nodes());
        let lines_of = |node| cluster.warnings.of(node).into_iter().map(move |line| (node, line));
        let lines = nodes.iter().copied().flat_map(lines_of);
        for (asker, line) in lines.filter(|(_, line)| line.contains("kafka-delete-records")) {
            let field = |name: &str| line.split_whitespace().find_map(|it| it.strip_prefix(name));
            let offset = |name| field(name).and_then(|it| it.parse().ok()).expect("an offset");
            let (name, from, to): (_, Offset, Offset) =
                (field("partition="), offset("from="), offset("to="));
            let Some(partition) = self.partitions.iter().find(|it| Some(&*it.name()) == name)
            else {
                continue;
            };
            let registration =
                image.topic(partition.topic).and_then(|it| it.partition(partition.index));
            let Some(leader) = registration.and_then(|it| it.leader) else { continue };
            let others = nodes.iter().filter(|node| **node != asker);
            let mut files = others.flat_map(|node| cluster.back_up(*node).files);
            let is_held = files.any(|(path, content)| {
                let has_record = || intact_records(&content).iter().any(|it| it.0 == from);
                is_segment(&path) && Some(dir_name(&path)) == name && has_record()
            });
            if is_held || !lock(&self.given_up).insert((*partition, to)) {
                continue;
            }
            tracing::info!(?partition, from, to, "delete records");
            assert!(self.has_excused_loss, "a minority's fault has cost records: {line}");
            lock(&self.acknowledged.0).retain(|value, record| {
                // Then the only intact copy is in what a recovery has cut behind another bad batch.
                if record.partition == *partition && record.offset == from {
                    record.may_be_aside = true;
                    assert_kept_aside(cluster, record, *value);
                }
                record.partition != *partition || record.offset >= to
            });
            let (leader, topic) = (Destination::Broker(leader.0), topic_name(partition.topic));
            operator::delete_records(&mut cluster.client(), leader, topic, partition.index, to)
                .await;
            return true;
        }
        false
    }

    /// Asserts that a complete cluster takes writes and has kept the records. Returns how many it
    /// serves, and how many it keeps aside.
    pub async fn verify(mut self, cluster: &SimCluster) -> (usize, usize) {
        for writer in self.writers.drain(..) {
            writer.await.expect("finished");
        }
        let image = cluster.image();
        self.partitions.retain(|it| image.topics().id(it.topic) == Some(TopicId(it.topic_id)));
        let mut client = cluster.client();
        client.insist();
        self.write_to_each_partition(&mut client).await;
        let mut replicas = BTreeMap::<_, Vec<_>>::new();
        for partition in self.partitions {
            for (node, responses) in read_replicas(cluster, partition, READ_UNCOMMITTED).await {
                let bytes = responses.iter().filter_map(|(_, data)| data.records.as_deref());
                let served: BTreeSet<_> = bytes.flat_map(intact_records).collect();
                replicas.entry(partition).or_default().push((node, served));
            }
        }
        let (mut served_count, mut aside_count) = (0, 0);
        for (value, record) in lock(&self.acknowledged.0).iter() {
            let replicas = replicas.get(&record.partition).map_or(&[][..], Vec::as_slice);
            let lacking = replicas.iter().filter(|(_, it)| !it.contains(&(record.offset, *value)));
            let lacking: Vec<_> = lacking.map(|(node, _)| node).collect();
            if lacking.len() < replicas.len() {
                assert!(lacking.is_empty(), "only the brokers {lacking:?} lack {record:?}");
                served_count += 1;
            } else {
                assert_kept_aside(cluster, record, *value);
                aside_count += 1;
            }
        }
        (served_count, aside_count)
    }
}

fn assert_kept_aside(cluster: &SimCluster, record: &AcknowledgedRecord, value: RecordValue) {
    let name = record.partition.name();
    let mut copies = Vec::new();
    for node in cluster.topology.nodes() {
        for (path, content) in cluster.back_up(node).files {
            let is_near = path.to_string_lossy().contains(&name);
            if is_near && intact_records(&content).contains(&(record.offset, value)) {
                copies.push((node, path));
            }
        }
    }
    assert!(!copies.is_empty(), "a record is neither served nor kept aside: {record:?}");
    // A crash can take the topic id of a log, which then belongs to no topic.
    let is_stray = copies.iter().any(|(_, path)| dir_name(path).ends_with("-stray"));
    assert!(record.may_be_aside || is_stray, "a record is not served: {record:?} in {copies:?}");
    let is_named = copies.iter().any(|(node, path)| {
        cluster.warnings.of(*node).iter().any(|line| names_file(line, &name, path))
    });
    assert!(is_named, "no warning names {copies:?} with {record:?}");
}

/// Whether `line` leads an operator to the file at `path`, which has records of `partition`.
fn names_file(line: &str, partition: &str, path: &Path) -> bool {
    let path = path.to_string_lossy();
    let marks = [".cut", "stray"].into_iter();
    line.contains(partition) && marks.filter(|mark| path.contains(mark)).all(|it| line.contains(it))
}

/// The records of all batches with a valid CRC, wherever in `content` they are.
fn intact_records(content: &[u8]) -> Vec<(Offset, RecordValue)> {
    let (mut rest, mut found) = (Bytes::copy_from_slice(content), Vec::new());
    while !rest.is_empty() {
        let is_intact = |(header, batch): &(BatchHeader, Bytes)| header.crc == compute_crc(batch);
        let Some((_, batch)) = batches(&rest).next().and_then(Result::ok).filter(is_intact) else {
            rest = rest.slice(1..);
            continue;
        };
        for record in records(&batch).flatten() {
            let value = record.value.and_then(|value| value[..].try_into().ok());
            found.extend(value.map(|value| (record.offset, RecordValue::from_be_bytes(value))));
        }
        rest = rest.slice(batch.len()..);
    }
    found
}

/// Reads the partition from each of its replicas, as a consumer in that rack would. Each response
/// comes with the offset that was fetched.
pub async fn read_replicas(
    cluster: &SimCluster,
    partition: PartitionId,
    isolation_level: i8,
) -> BTreeMap<NodeId, Vec<(Offset, PartitionData)>> {
    let PartitionId { topic, topic_id, index } = partition;
    let image = cluster.image();
    let registration = image.topic(topic).and_then(|it| it.partition(index)).expect("created");
    let end = cluster.observer().partitions.committed_end(TopicId(topic_id), index);
    let mut replicas = BTreeMap::<_, Vec<_>>::new();
    for node in registration.replicas.iter().map(|id| id.0) {
        let (mut client, mut from) = (cluster.client(), 0);
        let responses = replicas.entry(node).or_default();
        while from < end {
            let request = topics::fetch_request(topic_id, index, from, isolation_level);
            client.insist();
            let response = client.request(Destination::Broker(node), &request, 13, |response| {
                let data = &response.responses[0].partitions[0];
                let is_behind = data.high_watermark < end || data.preferred_read_replica.0 >= 0;
                match data.error_code {
                    0 if is_behind => OFFSET_NOT_AVAILABLE,
                    CORRUPT_MESSAGE => OFFSET_NOT_AVAILABLE,
                    code => code,
                }
            });
            let data = response.await.expect("served").responses.remove(0).partitions.remove(0);
            assert!([0, OFFSET_OUT_OF_RANGE].contains(&data.error_code), "{partition:?}: {data:?}");
            let last = batches(&data.records.clone().unwrap_or_default()).flatten().last();
            responses.push((from, data));
            from = last.map_or(0, |(header, _)| header.next_offset()).max(from + 1);
        }
    }
    replicas
}
