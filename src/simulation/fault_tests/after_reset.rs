//! What clients are told of the groups and transactions that a reset has taken from them.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, ConsumerGroupHeartbeatRequest, EndTxnRequest, InitProducerIdRequest,
    TransactionalId,
};

use super::*;
use ottla_node::ResetParams;

#[test]
fn only_the_member_of_a_group_that_a_reset_has_deleted_is_told_to_join_again() {
    with_bench(async |bench| {
        bench.start_group_coordinator().await;
        assert_eq!(bench.commit("deleted").await, [0, 0]);
        bench.control.reset(ResetParams::default()).await.unwrap();
        for (group, code) in
            [("deleted", ErrorCode::UnknownMemberId), ("other", ErrorCode::GroupIdNotFound)]
        {
            let request = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(GroupId(group.into()))
                .with_member_id("m".into())
                .with_member_epoch(3);
            assert_eq!(bench.client.call(&request, 1).await.error_code, code as i16, "{group}");
        }
    });
}

#[test]
fn the_rest_of_an_aborted_transaction_does_not_commit_but_the_next_one_does() {
    with_bench(async |bench| {
        bench.start_group_coordinator().await;
        let id = TransactionalId("x".into());
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(60_000);
        bench.client.call(&init, 4).await;
        bench.clock.sleep(SECOND).await;
        let producer = bench.client.call(&init, 4).await;
        let add = AddOffsetsToTxnRequest::default()
            .with_transactional_id(id.clone())
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch)
            .with_group_id(GroupId("g".into()));
        let abort = EndTxnRequest::default()
            .with_transactional_id(id)
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch);
        let commit = abort.clone().with_committed(true);

        assert_eq!(bench.client.call(&add, 3).await.error_code, 0);
        bench.control.reset(ResetParams::default()).await.unwrap();
        assert_eq!(bench.client.call(&add, 3).await.error_code, 0);
        for (version, code) in
            [(3, ErrorCode::UnknownProducerId), (4, ErrorCode::TransactionAbortable)]
        {
            assert_eq!(bench.client.call(&commit, version).await.error_code, code as i16);
        }
        assert_eq!(bench.client.call(&abort, 3).await.error_code, 0);
        bench.clock.sleep(SECOND).await;
        assert_eq!(bench.client.call(&add, 3).await.error_code, 0);
        assert_eq!(bench.client.call(&commit, 3).await.error_code, 0);
    });
}
