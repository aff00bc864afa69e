//! What a cluster does when it gains brokers, or runs out of disk space.

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest, InitProducerIdRequest, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use super::client::Destination;
use super::hosts::SimCluster;
use super::replication_scenarios::watched_partition;
use super::scenarios::{SECOND, run};
use super::topology::{NodeId, Topology, ip};
use super::{RECOVERY_TIME, topics};
use ottla_base::common::BrokerId;
use ottla_base::env::LinkState;
use ottla_metadata::{ConfigResourceType, TXN_TOPIC};

const MIN_ISR: &str = "min.insync.replicas";
const BROKERS: [NodeId; 3] = [2, 3, 4];
/// This is below the reserve, but enough for followers.
const FREE_BYTES_WHEN_FULL: u64 = 20 << 20;

fn txn_min_isr(cluster: &SimCluster) -> String {
    let image = cluster.image();
    image.topic_configs(TXN_TOPIC).and_then(|it| it.get(MIN_ISR)).expect("set").clone()
}

#[test]
fn the_transactions_topic_gets_a_minimum_isr_of_two_once_when_it_has_grown() {
    SimCluster::run(0, Topology::combined(), async |cluster| {
        cluster.topology = Topology::new(&[1], &[1]);
        cluster.start_complete().await;
        let mut client = cluster.client();
        client.insist();
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(StrBytes::from_static_str("writer"))))
            .with_transaction_timeout_ms(60_000);
        client.request(Destination::TxnCoordinator("writer"), &init, 4, |it| it.error_code).await;
        assert_eq!(txn_min_isr(cluster), "1");

        cluster.stop(&[1]).await;
        cluster.topology = Topology::combined();
        cluster.start_complete().await;
        cluster
            .wait_until(RECOVERY_TIME, "the minimum is raised", |it| txn_min_isr(it) == "2")
            .await;

        cluster.clock.sleep(SECOND).await;
        let edit = AlterableConfig::default()
            .with_name(StrBytes::from_static_str(MIN_ISR))
            .with_value(Some(StrBytes::from_static_str("1")));
        let resource = AlterConfigsResource::default()
            .with_resource_type(ConfigResourceType::Topic as i8)
            .with_resource_name(StrBytes::from_static_str(TXN_TOPIC))
            .with_configs(vec![edit]);
        let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let mut client = cluster.client();
        client.insist();
        client.request(Destination::AnyBroker, &alter, 1, |it| it.responses[0].error_code).await;
        cluster.clock.sleep(2 * SECOND).await;
        assert_eq!(txn_min_isr(cluster), "1");
    });
}

#[test]
fn a_topic_gains_a_replica_although_the_one_before_cannot_catch_up() {
    SimCluster::run(0, Topology::new(&[1], &BROKERS), async |cluster| {
        cluster.start(1).await;
        cluster.start_and_wait(2).await;
        let mut client = cluster.insisting_client();
        client.factor = -1;
        topics::create(&mut client, Destination::Broker(2), "t", 1).await.expect("created");
        cluster.network.set_link(ip(2), ip(3), LinkState::Held);
        cluster.start_and_wait(3).await;
        let is_added = |it: &SimCluster| watched_partition(&it.image()).is_reassigning();
        cluster.wait_until(RECOVERY_TIME, "broker 3 is being added", is_added).await;
        cluster.kill(&[3]).await;
        cluster.start_and_wait(4).await;
        cluster.wait_until(RECOVERY_TIME, "broker 4 is in sync", |it| it.is_in_isr(4)).await;
    });
}

/// Three brokers whose leaders and whose balancer look at the partitions every second.
fn watchful_brokers() -> Topology {
    let mut topology = Topology::new(&[1], &BROKERS).replicated(3, 2);
    topology.replication.lag_max = 4 * SECOND;
    topology.replication.imbalance_check_interval = SECOND;
    topology
}

async fn free_disks_and_verify(cluster: &mut SimCluster) {
    BROKERS.into_iter().for_each(|node| cluster.disk(node).set_free_bytes(1 << 39));
    let is_restored = |it: &SimCluster| {
        let image = it.image();
        image.topics().partitions().all(|(_, _, partition)| {
            partition.isr.len() == 3 && partition.leader == Some(partition.replicas[0])
        })
    };
    cluster.wait_until(RECOVERY_TIME, "the preferred replicas lead", is_restored).await;
    cluster.heal_and_verify().await;
}

#[test]
fn a_leader_with_a_full_disk_hands_over_until_it_has_room() {
    run(watchful_brokers(), async |cluster| {
        cluster.disk(2).set_free_bytes(FREE_BYTES_WHEN_FULL);
        let mut client = cluster.client();
        client.expects_full_disks = true;
        client.insist();
        let topic_id = topics::create(&mut client, Destination::AnyBroker, "t", 3).await;
        for index in 0..3 {
            topics::produce(&mut client, topic_id.expect("created"), index).await;
        }
        cluster.clock.sleep(SECOND).await;
        let image = cluster.image();
        assert!(image.topics().partitions().any(|(_, _, it)| it.replicas[0] == BrokerId(2)));
        assert!(image.topics().partitions().all(|(_, _, it)| it.leader != Some(BrokerId(2))));
        cluster.clock.sleep(5 * SECOND).await;
        assert_eq!(cluster.image().topics(), image.topics());
        free_disks_and_verify(cluster).await;
    });
}

#[test]
fn leaders_come_to_rest_when_all_disks_are_full() {
    run(watchful_brokers(), async |cluster| {
        BROKERS
            .into_iter()
            .for_each(|node| cluster.disk(node).set_free_bytes(FREE_BYTES_WHEN_FULL));
        let mut client = cluster.client();
        client.insist();
        let topic_id = topics::create(&mut client, Destination::AnyBroker, "t", 1).await;
        let (topic_id, mut client) = (topic_id.expect("created"), cluster.client());
        client.expects_full_disks = true;
        for _ in 0..5 {
            assert!(topics::produce(&mut client, topic_id, 0).await.is_none());
            cluster.clock.sleep(SECOND).await;
        }
        let image = cluster.image();
        let partition = image.topic("t").and_then(|topic| topic.partition(0)).expect("created");
        assert_eq!((partition.isr.len(), partition.leader_epoch.0), (2, 1));
        free_disks_and_verify(cluster).await;
    });
}
