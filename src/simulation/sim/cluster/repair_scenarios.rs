//! Replicas whose disks rot or lose files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::super::DATA_DIR;
use super::hosts::SimCluster;
use super::scenarios::{SECOND, run};
use super::topics;
use super::topology::{NodeId, Topology};
use ottla_base::env::Files;
use ottla_protocol::batch::batches;

fn segment_path() -> PathBuf {
    Path::new(DATA_DIR).join("t-0/00000000000000000000.log")
}

fn read_segment(cluster: &SimCluster, node: NodeId) -> Vec<u8> {
    Files::Sim(cluster.disk(node).clone()).read(&segment_path()).expect("read")
}

#[test]
fn two_replicas_that_rot_in_different_places_heal_each_other_under_writes_in_the_same_roles() {
    run(Topology::new(&[1], &[2, 3]).replicated(2, 2), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        let mut client = cluster.client();
        client.insist();
        topics::produce(&mut client, topic_id, 0).await;
        let registration = |it: &SimCluster| it.image().topic("t")?.partition(0).cloned();
        let (before, intact) = (registration(cluster), read_segment(cluster, 2));
        let mut end = 0;
        for (node, batch) in [2, 3].into_iter().zip(batches(&intact.clone().into())) {
            end += batch.expect("a batch").1.len();
            cluster.damage_segment(node, |bytes| bytes[end - 1] ^= 1);
        }
        assert_ne!(read_segment(cluster, 3), intact);

        for _ in 0..35 {
            client.insist();
            topics::produce(&mut client, topic_id, 0).await;
            cluster.clock.sleep(2 * SECOND).await;
        }
        for node in [2, 3] {
            assert!(read_segment(cluster, node).starts_with(&intact), "broker {node}");
        }
        assert_eq!(registration(cluster), before);
    });
}

#[test]
fn removed_first_segments_return_as_far_as_a_replica_that_comes_late_has_them() {
    for first_on_other in [0, 1] {
        run(Topology::new(&[1], &[2, 3]).replicated(2, 1), async |cluster| {
            let mut client = cluster.client();
            client.insist();
            let configs = [("internal.segment.bytes", "300"), ("retention.bytes", "1000000")];
            let topic_id = topics::create_unmodelled(&mut client, "kept", 1, &configs).await;
            for _ in 0..16 {
                topics::write_values(&mut client, topic_id, 0).await;
            }
            cluster.clock.sleep(10 * SECOND).await;
            cluster.kill(&[2, 3]).await;
            let (segments, intact) = (cluster.segments(3, "kept-0"), cluster.back_up(3).files);
            segments[..2].iter().for_each(|path| cluster.remove_file(2, path));
            if first_on_other == 1 {
                // This is how the log looks after its own retention.
                for extension in ["log", "index", "timeindex"] {
                    cluster.remove_file(3, &segments[0].with_extension(extension));
                }
                let entry = intact
                    .keys()
                    .find(|it| it.to_string_lossy().contains("kept-0/.ottla_segment_0_"));
                cluster.remove_file(3, entry.expect("a listed segment"));
            }
            cluster.start(2).await;
            cluster.clock.sleep(40 * SECOND).await;
            cluster.start_complete().await;
            cluster.clock.sleep(5 * SECOND).await;
            let files = cluster.back_up(2).files;
            let content = |files: &BTreeMap<PathBuf, Vec<u8>>, paths: &[PathBuf]| {
                Vec::from_iter(paths.iter().filter_map(|it| files.get(it)).flatten().copied())
            };
            let expected = content(&intact, &segments[first_on_other..]);
            assert!(content(&files, &cluster.segments(2, "kept-0")) == expected);
        });
    }
}
