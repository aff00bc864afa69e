//! Each operation on a broker's replicas meets a fault at each of its file calls. Whatever follows,
//! the partition `t-0`, which has `flush.messages=1`, keeps what it has acknowledged.

use uuid::Uuid;

use super::moves::MoveProgress;
use super::tests::{commit_assignments, first_partition_record, values};
use crate::testing::*;
use ottla_base::common::TopicPartition;
use ottla_base::env::fault_sweep::{Ending, sweep_faults};
use ottla_base::env::{Files, Random, SimFiles, Tasks};
use ottla_base::machine::testing::on_virtual_time;
use ottla_protocol::records::metadata::MetadataRecord;

struct Subject {
    node: TestNode,
    /// Where the controller has the partition.
    directory: Uuid,
    acknowledged: Vec<String>,
}

impl Subject {
    async fn produce(&mut self, value: &str) {
        let params = self.node.produce_params(-1, vec![(0, batch(&[value]))]);
        let results = self.node.replicas.writer.produce(params).await.wait().await;
        if results[0].result.is_ok() {
            self.acknowledged.push(value.to_owned());
        }
    }
}

/// Without threads, the calls come in the same order in each run.
fn start(disk: &SimFiles) -> TestNode {
    let tasks = Tasks::simulated(Random::seeded(1));
    TestNode::with_tasks(Files::Sim(disk.clone()), &["/a", "/b"], &[], &Default::default(), tasks)
}

fn sweep(operation: impl AsyncFn(&mut Subject)) {
    sweep_faults(|case| {
        let disk = SimFiles::default();
        let (directory, acknowledged) = on_virtual_time(async {
            let mut node = start(&disk);
            node.env.files.sync_dir("/".as_ref()).unwrap();
            node.create_topic("t", 1, 1, &[("flush.messages", "1")]);
            let directory = commit_assignments(&mut node).unwrap();
            let mut subject = Subject { node, directory, acknowledged: Vec::new() };
            subject.produce("first").await;
            case.begin(&disk);
            operation(&mut subject).await;
            case.end(&disk);
            if case.ending == Ending::Continuation {
                subject.produce("last").await;
            }
            (subject.directory, subject.acknowledged)
        });
        case.restart(&disk);
        on_virtual_time(async { check(start(&disk), directory, &acknowledged) });
    });
}

fn check(mut node: TestNode, directory: Uuid, acknowledged: &[String]) {
    let MetadataRecord::Partition(mut record) = first_partition_record() else { unreachable!() };
    record.directories = vec![directory];
    node.apply([topic_record(), MetadataRecord::Partition(record)]);
    let partition = node.partition(0);
    while node.replicas.mover.advance_move(&partition) != MoveProgress::Finished {
        commit_assignments(&mut node);
    }
    assert!(!partition.is_moving());
    let mut found = values(&partition);
    found.retain(|value| acknowledged.contains(value));
    assert!(!found.is_empty() && found == acknowledged, "{found:?} of {acknowledged:?}");
}

#[test]
fn appends_and_checkpoints() {
    sweep(async |it| {
        it.produce("second").await;
        it.node.replicas.log_dirs.write_checkpoints();
    });
}

#[test]
fn a_move_to_another_directory() {
    sweep(async |it| {
        drop(it.node.replicas.lifecycle.move_replica(&TopicPartition::new("t", 0), "/b"));
        for step in 0..5 {
            it.node.replicas.mover.advance_move(&it.node.partition(0));
            it.directory = commit_assignments(&mut it.node).unwrap_or(it.directory);
            if step == 1 {
                it.produce("second").await;
            }
        }
    });
}

#[test]
fn creating_and_deleting_another_topic() {
    sweep(async |it| {
        it.node.create_topic("u", 2, 2, &[]);
        it.node.delete_topic(2);
        it.node.replicas.log_dirs.sync_entries();
    });
}

#[test]
fn a_clean_shutdown() {
    sweep(async |it| drop(it.node.replicas.lifecycle.close(7)));
}
