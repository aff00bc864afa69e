//! That the checks of the quorum and of a sole replica can fail.

use super::super::DATA_DIR;
use super::client::Destination;
use super::hosts::SimCluster;
use super::topology::Topology;
use super::{RECOVERY_TIME, topics};
use ottla_base::env::Files;

#[test]
#[should_panic(expected = "is in a second cluster")]
fn the_checks_catch_two_founders() {
    SimCluster::run(0, Topology::combined(), async |cluster| {
        for node in [1, 2] {
            cluster.topology = Topology::new(&[node], &[node]);
            cluster.start(node).await;
        }
        cluster.clock.sleep(RECOVERY_TIME).await;
    });
}

#[test]
#[should_panic(expected = "committed another record")]
fn the_checks_catch_a_quorum_that_forgets_a_commit() {
    SimCluster::run(0, Topology::new(&[1], &[1]), async |cluster| {
        let files = Files::Sim(cluster.disk(1).clone());
        let dir = std::path::Path::new(DATA_DIR).join(ottla_config::METADATA_DIR_NAME);
        let path = dir.join(ottla_quorum::LOG_FILE_NAME);
        cluster.start_complete().await;
        let old_log = files.read(&path).expect("read");
        topics::create(&mut cluster.client(), Destination::AnyBroker, "t", 1).await;
        cluster.kill(&[1]).await;
        files.write(&path, &old_log).expect("written");
        cluster.start_complete().await;
    });
}

#[test]
#[should_panic(expected = "has cut its log below its high watermark")]
fn the_checks_catch_a_lost_record() {
    SimCluster::run(0, Topology::new(&[1], &[2]), async |cluster| {
        cluster.start_complete().await;
        let mut client = cluster.client();
        let topic_id = topics::create(&mut client, Destination::AnyBroker, "t", 1).await;
        topics::produce(&mut client, topic_id.expect("created"), 0).await;
        cluster.kill(&[2]).await;
        let segment = format!("{DATA_DIR}/t-0/00000000000000000000.log");
        Files::Sim(cluster.disk(2).clone()).write(segment.as_ref(), &[]).expect("emptied");
        cluster.start(2).await;
        cluster.clock.sleep(RECOVERY_TIME).await;
        topics::verify_all(&mut client).await;
    });
}
