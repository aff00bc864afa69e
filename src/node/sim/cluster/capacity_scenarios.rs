//! What a cluster does when it gains brokers, or runs out of disk space.

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest, InitProducerIdRequest, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use super::RECOVERY_TIME;
use super::client::Destination;
use super::hosts::SimCluster;
use super::scenarios::SECOND;
use super::topology::Topology;
use crate::metadata::{ConfigResourceType, TXN_TOPIC};

const MIN_ISR: &str = "min.insync.replicas";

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
