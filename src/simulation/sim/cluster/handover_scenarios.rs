//! A planned change of leader loses no record with `acks=1`, and neither does a leader's pause.

use std::collections::BTreeMap;

use kafka_protocol::messages::produce_request::TopicProduceData;
use uuid::Uuid;

use super::super::client::{topic_name, visit_records};
use super::super::model::RecordValue;
use super::client::ClusterClient;
use super::hosts::SimCluster;
use super::replication_scenarios::{brokers_except, three_brokers};
use super::scenarios::{SECOND, run};
use super::topology::{NodeId, Topology, ip};
use super::{RECOVERY_TIME, operator, topics};
use ottla_base::common::Offset;
use ottla_base::env::LinkState;
use ottla_protocol::batch::BatchBuilder;

type Records = BTreeMap<Offset, RecordValue>;

/// Sends one record with `acks=1` to `broker`, and returns it if it is acknowledged.
async fn write(client: &mut ClusterClient, broker: NodeId, topic_id: Uuid) -> Option<Records> {
    let value = client.model().next_value();
    let mut batch = BatchBuilder::new(0);
    batch.push(client.env.clock.wall_ms(), None, Some(&value.to_be_bytes()), &[]);
    let topic = TopicProduceData::default().with_topic_id(topic_id);
    let request = topics::produce_request(topic, 0, batch.build()).with_acks(1);
    let response = client.call_broker(broker, &request, 13).await?;
    let result = &response.responses[0].partition_responses[0];
    (result.error_code == 0).then(|| Records::from([(result.base_offset, value)]))
}

/// Writes without a pause until `leader` refuses, and returns what it has acknowledged.
async fn write_until_refused(mut client: ClusterClient, leader: NodeId, topic_id: Uuid) -> Records {
    let deadline = client.env.clock.deadline_in(RECOVERY_TIME);
    let mut acknowledged = Records::new();
    while let Some(record) = write(&mut client, leader, topic_id).await {
        assert!(client.env.clock.now() < deadline, "broker {leader} still leads");
        acknowledged.extend(record);
        client.env.clock.sleep(SECOND / 200).await;
    }
    acknowledged
}

impl SimCluster {
    /// The followers lag behind, so that an election without a handover loses records.
    fn delay_followers(&self) {
        for follower in brokers_except(self.leader()) {
            self.network.set_link(ip(self.leader()), ip(follower), LinkState::Slow(SECOND / 20));
        }
    }

    async fn assert_kept(&mut self, topic_id: Uuid, mut acknowledged: Records) {
        self.heal_and_verify().await;
        let mut client = self.insisting_client();
        let partition = topics::fetch(&mut client, topic_id, 0, topics::READ_UNCOMMITTED).await;
        visit_records(partition.expect("served").records.as_ref(), |offset, value| {
            acknowledged.retain(|at, written| (*at, *written) != (offset, value));
        });
        assert!(acknowledged.is_empty(), "lost: {acknowledged:?}");
    }
}

#[test]
fn a_leader_that_stops_loses_nothing_that_it_has_acknowledged() {
    run(three_brokers(3, 2), async |cluster| {
        let (topic_id, leader) = (cluster.fill_topic("t").await, cluster.leader());
        cluster.delay_followers();
        let writing = write_until_refused(cluster.client(), leader, topic_id);
        let (acknowledged, ()) = tokio::join!(writing, async {
            cluster.clock.sleep(SECOND / 4).await;
            cluster.stop(&[leader]).await;
        });
        assert!(!acknowledged.is_empty());
        cluster.assert_kept(topic_id, acknowledged).await;
    });
}

#[test]
fn neither_does_a_leader_that_is_reassigned_or_gives_way_to_the_preferred_one() {
    for stays_a_replica in [false, true] {
        run(three_brokers(3, 2), async |cluster| {
            let (topic_id, leader) = (cluster.fill_topic("t").await, cluster.leader());
            cluster.delay_followers();
            let replicas =
                brokers_except(leader).into_iter().chain(stays_a_replica.then_some(leader));
            let replicas = Some(replicas.map(Into::into).collect());
            let writing = write_until_refused(cluster.client(), leader, topic_id);
            let (acknowledged, _) = tokio::join!(writing, async {
                let mut client = cluster.insisting_client();
                cluster.clock.sleep(SECOND / 4).await;
                operator::reassign(&mut client, topic_name("t"), 0, replicas).await;
                operator::elect_preferred(&mut client, topic_name("t"), 0).await
            });
            assert!(!acknowledged.is_empty());
            cluster.assert_kept(topic_id, acknowledged).await;
        });
    }
}

#[test]
fn a_leader_that_was_frozen_and_replaced_acknowledges_nothing_as_it_wakes() {
    run(three_brokers(3, 2), async |cluster| {
        let (topic_id, leader) = (cluster.fill_topic("t").await, cluster.leader());
        let mut client = cluster.client();
        let acknowledged = write(&mut client, leader, topic_id).await.expect("it leads");
        cluster.clock.sleep(SECOND).await;
        cluster.set_paused(&[leader], true);
        cluster.wait_for_other_leader(2 * RECOVERY_TIME, leader).await;
        let (late, ()) = tokio::join!(write(&mut client, leader, topic_id), async {
            cluster.clock.sleep(SECOND / 10).await;
            cluster.set_paused(&[leader], false);
        });
        assert_eq!(late, None);
        cluster.assert_kept(topic_id, acknowledged).await;
    });
}

#[test]
fn a_cluster_that_stops_node_by_node_keeps_what_the_last_has_acknowledged() {
    for topology in [three_brokers(3, 2), Topology::combined().replicated(3, 2)] {
        run(Topology { states_min_isr: false, ..topology }, async |cluster| {
            let (topic_id, last) = (cluster.fill_topic("t").await, cluster.leader());
            let mut others = cluster.topology.brokers.clone();
            others.retain(|broker| *broker != last);
            for broker in &others {
                cluster.stop(&[*broker]).await;
            }
            let acknowledged = write(&mut cluster.client(), last, topic_id).await;
            cluster.stop(&[last]).await;
            for broker in others {
                cluster.start(broker).await;
            }
            cluster.clock.sleep(3 * cluster.topology.session_timeout).await;
            cluster.assert_kept(topic_id, acknowledged.expect("it leads")).await;
        });
    }
}
