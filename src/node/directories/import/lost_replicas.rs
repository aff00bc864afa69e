//! Detects absent log directories during an import. Before 3.7, Kafka did not record which
//! directory holds a replica, so a log that cannot be found must be assumed to be on a missing
//! disk.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;

use uuid::Uuid;

use ottla_base::common::{BrokerId, TopicPartition};
use ottla_metadata::LOST_DIRECTORY_ID;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_replica::is_assigned_directory;
use ottla_storage::LogDirSummary;

/// Assigns the replicas of `node` to the lost directory if they are not among the `logs` of `dirs`
/// and their directory is unknown. Does nothing if all registered directories are present.
pub fn mark_lost_replicas(
    records: &mut [MetadataRecord],
    node: BrokerId,
    dirs: &[(PathBuf, LogDirSummary)],
    logs: &BTreeSet<TopicPartition>,
) {
    let registered = records.iter().find_map(|record| match record {
        MetadataRecord::RegisterBroker(broker) if broker.broker_id == node.0 => {
            Some(broker.log_dirs.clone())
        }
        _ => None,
    });
    let registered_dirs = registered.unwrap_or_default();
    let is_present =
        |id: &Uuid| dirs.iter().any(|(_, inspection)| inspection.directory_id == Some(*id));
    if !registered_dirs.is_empty() && registered_dirs.iter().all(is_present) {
        return;
    }
    let mut topics = HashMap::new();
    for record in records {
        match record {
            MetadataRecord::Topic(topic) => {
                topics.insert(topic.topic_id, topic.name.clone());
            }
            MetadataRecord::Partition(partition) => {
                let index = partition.replicas.iter().position(|replica| *replica == node.0);
                let topic = topics.get(&partition.topic_id);
                let (Some(index), Some(topic)) = (index, topic) else { continue };
                let name = TopicPartition::new(&**topic, partition.partition_id);
                partition.directories.resize(partition.replicas.len(), Uuid::nil());
                let is_known = is_assigned_directory(partition.directories[index]);
                if !is_known && !logs.contains(&name) {
                    partition.directories[index] = LOST_DIRECTORY_ID;
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::records::metadata::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    fn records(log_dirs: Vec<Uuid>) -> Vec<MetadataRecord> {
        let topic_id = Uuid::from_u128(1000);
        let partition = |partition_id, directories| {
            let (replicas, isr) = (vec![1], vec![1]);
            PartitionRecord {
                topic_id,
                partition_id,
                replicas,
                isr,
                directories,
                ..Default::default()
            }
        };
        vec![
            RegisterBrokerRecord { broker_id: 1, log_dirs, ..Default::default() }.into(),
            TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into(),
            partition(0, Vec::new()).into(),
            partition(1, Vec::new()).into(),
            partition(2, vec![Uuid::from_u128(1)]).into(),
            partition(3, vec![Uuid::from_u128(700)]).into(),
        ]
    }

    /// The directory of each partition after importing a directory that holds only `t-0`.
    fn directories_after_marking(log_dirs: &[u128], directory_id: Option<u128>) -> Vec<u128> {
        let mut records = records(log_dirs.iter().copied().map(Uuid::from_u128).collect());
        let inspection = LogDirSummary {
            directory_id: directory_id.map(Uuid::from_u128),
            ..LogDirSummary::default()
        };
        let logs = [TopicPartition::new("t", 0)].into();
        mark_lost_replicas(&mut records, BrokerId(1), &[("/a".into(), inspection)], &logs);
        let directory = |record: &MetadataRecord| match record {
            MetadataRecord::Partition(it) => Some(it.directories.first().map_or(0, Uuid::as_u128)),
            _ => None,
        };
        records.iter().filter_map(directory).collect()
    }

    #[test]
    fn a_missing_log_is_marked_lost_unless_all_directories_are_present() {
        const LOST: u128 = 2;
        #[rustfmt::skip]
        let table: [(&[u128], Option<u128>, [u128; 4]); 4] = [
            // registered  here       partitions' directories
            (&[],          None,      [0, LOST, LOST, 700]), // before Kafka 3.7
            (&[500, 700],  Some(500), [0, LOST, LOST, 700]),
            (&[500],       Some(500), [0, 0,    1,    700]),
            (&[500],       None,      [0, LOST, LOST, 700]),
        ];
        for (registered, present, directories) in table {
            assert_eq!(
                directories_after_marking(registered, present),
                directories,
                "{registered:?} {present:?}"
            );
        }
    }
}
