//! Clusters that start from the snapshot of another.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::super::super::model::RecordValue;
use super::super::hosts::SimCluster;
use super::super::topology::Topology;
use super::actions::Actor;
use super::named;
use super::scenarios::{one_node, three_nodes};
use ottla_base::env::Files;
use ottla_node::{NodeError, SnapshotResult};

/// What a stopped cluster has left.
struct Parent {
    files: Files,
    snapshot: PathBuf,
    topic_id: Uuid,
    producer_id: i64,
    values: BTreeSet<RecordValue>,
}

fn run_parent(topology: Topology) -> Parent {
    SimCluster::run(0, topology, async |cluster| {
        cluster.start_under_test().await;
        let mut actor = cluster.actor();
        let topic_id = actor.create("t", 2).await;
        let values = cluster.fill().await;
        actor.commit(Actor::commit_request("t", 3, 0)).await;
        let producer = actor.init_producer(true).await;
        actor.write_as("t", producer).await;
        let taken = cluster.control().snapshot(named("s")).await;
        let SnapshotResult { path: snapshot } = taken.expect("a snapshot");
        actor.end_txn(producer, true).await;
        cluster.fill().await;
        Parent { files: cluster.files(1), snapshot, topic_id, producer_id: producer.id.0, values }
    })
}

impl SimCluster {
    async fn start_from(&mut self, files: &Files, path: &Path) -> Result<(), NodeError> {
        let from = path.to_string_lossy();
        let factor = self.topology.brokers.len().to_string();
        let settings = [
            ("log.dirs", "/fork"),
            ("ottla.test.from", &from),
            ("default.replication.factor", &factor),
        ];
        self.start_with_control(files.clone(), &settings).await
    }
}

#[test]
fn a_snapshot_of_one_node_starts_three_and_the_reverse() {
    for (from, to) in [(one_node(), three_nodes()), (three_nodes(), one_node())] {
        let (parent, node_count) = (run_parent(from), to.brokers.len());
        SimCluster::run(1, to, async |cluster| {
            cluster.start_from(&parent.files, &parent.snapshot).await.expect("started");
            parent.files.remove_dir_all(&parent.snapshot).expect("removed");
            let mut actor = cluster.actor();
            for _ in 0..2 {
                let topic = cluster.image().topic("t").cloned().expect("a topic");
                assert_eq!((topic.id.0, topic.partition_count()), (parent.topic_id, 2));
                assert_eq!(topic.replication_factor(), node_count);
                assert_eq!(actor.read("t", 0).await, parent.values);
                assert_eq!(actor.committed("t").await, Some(3));
                cluster.fill().await;
                cluster.restore_snapshot("start").await.expect("restored");
            }
            assert!(actor.init_producer(false).await.id.0 > parent.producer_id);
            cluster.assert_no_damage();
        });
    }
}

#[test]
fn a_path_that_is_no_whole_snapshot_stops_the_start_with_its_cause() {
    let Parent { files, snapshot, .. } = run_parent(one_node());
    let manifest_path = snapshot.join("snapshot.json");
    let manifest = String::from_utf8(files.read(&manifest_path).expect("read")).expect("text");
    let edit = |old: &str, new: &str| (snapshot.clone(), manifest.replacen(old, new, 1));
    #[rustfmt::skip]
    let table = [
        ((PathBuf::from("/absent"), manifest.clone()),         "`/absent` does not exist"),
        ((PathBuf::from("/data"), manifest.clone()),           "`/data` is no snapshot"),
        ((snapshot.clone(), manifest[..99].to_owned()),        "is damaged: snapshot.json: EOF"),
        (edit(r#""format":1"#, r#""format":2,"more":1"#),      "has format 2"),
        (edit(r#""name":"t""#, r#""name":"../t""#),            "is damaged: topic `../t`"),
        (edit(r#""300""#, r#""many""#),                        "internal.segment.bytes"),
        (edit(r#""number":0"#, r#""number":7"#),               "partition 0: cannot find"),
    ];
    for ((path, content), cause) in table {
        files.write(&manifest_path, content.as_bytes()).expect("written");
        SimCluster::run(1, one_node(), async |cluster| {
            let error = cluster.start_from(&files, &path).await.expect_err(cause).to_string();
            assert!(error.contains(cause) && cluster.image().topic("t").is_none(), "{error}");
        });
    }
}
