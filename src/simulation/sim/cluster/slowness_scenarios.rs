//! A cluster with default settings in a world that is slow, and the connections between its nodes.

use std::path::Path;
use std::time::Duration;

use super::super::DATA_DIR;
use super::client::Destination;
use super::hosts::SimCluster;
use super::scenarios::{SECOND, run};
use super::topics;
use super::topology::{Topology, host_name, ip};
use ottla_base::env::{LinkState, seeds};

const PATIENCE: Duration = Duration::from_secs(90);

fn with_names(topology: Topology) -> Topology {
    Topology { uses_names: true, session_timeout: 9 * SECOND, ..topology.replicated(2, 1) }
}

async fn create_and_write(cluster: &SimCluster, name: &'static str) {
    let mut client = cluster.client();
    client.request_timeout = 30 * SECOND;
    client.insist_until(cluster.clock.deadline_in(PATIENCE));
    let topic_id = topics::create(&mut client, Destination::AnyBroker, name, 1).await;
    topics::allocate_producer_id(&mut client).await.expect("an id");
    topics::produce(&mut client, topic_id.expect("created"), 0).await.expect("written");
}

fn assert_starts_elects_and_serves(
    settings: &[(&'static str, &'static str)],
    slow_down: fn(&SimCluster),
) {
    let topologies =
        [Topology::combined(), Topology::separate(), Topology::new(&[1, 2, 3, 4, 5], &[3, 4, 5])];
    let run_seed = |seed| {
        let mut topology = with_names(topologies[seed as usize % topologies.len()].clone());
        topology.settings.extend(settings);
        SimCluster::run(seed, topology, async |cluster| {
            slow_down(cluster);
            cluster.start_all().await;
            cluster.wait_until_complete(PATIENCE).await;
            let mut lines =
                cluster.topology.nodes().into_iter().flat_map(|it| cluster.warnings.of(it));
            assert_eq!(lines.find(|it| it.contains("recover-quorum")), None);
            let first_term = cluster.term();
            create_and_write(cluster, "before").await;
            assert_eq!(cluster.term(), first_term, "a sound leader was replaced");
            cluster.kill(&[cluster.active_controller()]).await;
            create_and_write(cluster, "after").await;
        });
    };
    seeds::run_each(0..3, run_seed).for_each(drop);
}

#[test]
fn a_cluster_works_when_each_lookup_takes_five_seconds() {
    assert_starts_elects_and_serves(&[], |it| it.network.set_lookup_duration(5 * SECOND));
}

#[test]
fn a_cluster_works_when_each_sync_takes_a_second() {
    assert_starts_elects_and_serves(&[], |cluster| {
        cluster
            .topology
            .nodes()
            .into_iter()
            .for_each(|it| cluster.disk(it).set_sync_duration(SECOND));
    });
}

#[test]
fn a_partition_takes_writes_while_its_cut_records_leave_over_a_slow_disk() {
    run(Topology::new(&[1], &[1]), async |cluster| {
        let topic_id = cluster.fill_topic("t").await;
        cluster.stop(&[1]).await;
        let dir = Path::new(DATA_DIR).join("t-0");
        let cut_path = |time_ms| dir.join(format!("{:020}.log.{time_ms}.committed.cut", 0));
        for time_ms in 0..100 {
            cluster.files(1).write(&cut_path(time_ms), b"records").expect("written");
        }
        cluster.start_complete().await;
        cluster.disk(1).set_sync_duration(SECOND / 5);
        let mut client = cluster.client();
        for _ in 0..30 {
            client.insist_until(cluster.clock.deadline_in(3 * SECOND));
            topics::produce(&mut client, topic_id, 0).await.expect("written");
            cluster.clock.sleep(SECOND).await;
        }
        assert!(!cluster.disk(1).peek_dir(&dir).contains(&cut_path(0)));
    });
}

#[test]
fn a_cluster_works_when_only_some_disks_are_slow() {
    assert_starts_elects_and_serves(&[], |cluster| {
        [3, 1].into_iter().for_each(|node| cluster.disk(node).set_sync_duration(SECOND));
    });
}

#[test]
fn a_cluster_works_when_a_round_trip_takes_300_ms() {
    assert_starts_elects_and_serves(&[], |it| it.network.set_round_trip(SECOND * 3 / 10));
}

#[test]
fn a_longer_fetch_timeout_lets_a_cluster_work_with_longer_round_trips() {
    let settings = [("controller.quorum.fetch.timeout.ms", "5000")];
    assert_starts_elects_and_serves(&settings, |it| it.network.set_round_trip(SECOND * 8 / 10));
}

#[test]
fn a_broker_is_fenced_before_it_stops_although_the_controllers_syncs_take_a_second() {
    run(with_names(Topology::new(&[1], &[2, 3])), async |cluster| {
        cluster.fill_topic("t").await;
        cluster.disk(1).set_sync_duration(SECOND);
        cluster.stop(&[2]).await;
        assert!(
            !cluster.warnings.of(2).iter().any(|line| line.contains("no controller confirmed"))
        );
    });
}

#[test]
fn nodes_reconnect_while_their_names_are_unknown() {
    run(with_names(Topology::combined()), async |cluster| {
        cluster.fill_topic("before").await;
        (1..=3).for_each(|node| cluster.network.set_name(&host_name(node), &[]));
        (1..=3).for_each(|node| cluster.set_links_from(node, LinkState::Cut));
        cluster.clock.sleep(2 * SECOND).await;
        cluster.heal_and_verify().await;
        cluster.fill_topic("after").await;
    });
}

#[test]
fn a_follower_takes_on_a_partition_at_once_and_on_the_same_connection() {
    let mut topology = Topology::new(&[1], &[1, 2]).replicated(2, 2);
    topology.replication.fetch_wait_max = 20 * SECOND;
    run(topology, async |cluster| {
        cluster.fill_topic("first").await;
        let connections = cluster.network.connections(ip(1), ip(2));
        cluster.fill_topic("second").await;
        assert_eq!(cluster.network.connections(ip(1), ip(2)), connections);
    });
}
