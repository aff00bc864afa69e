//! A share consumer meets faults, a reset, a quota and the loss of a right. None of them costs a
//! record a delivery attempt.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use ottla_node::ResetParams;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic};
use ottla_protocol::messages::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic};
use ottla_protocol::messages::{
    AlterClientQuotasRequest, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest,
};
use ottla_security::Resource;

fn fetch_request(epoch: i32) -> ShareFetchRequest {
    let request = ShareFetchRequest::default().with_group_id(Some("g".into()));
    let request = request.with_member_id(Some("m".into())).with_share_session_epoch(epoch);
    request.with_max_records(2).with_max_wait_ms(20_000)
}

/// The error code of the one partition, and its first acquired offset with the delivery count.
fn summary(response: &ShareFetchResponse) -> (i16, Option<(i64, i16)>) {
    let Some(topic) = response.responses.first() else { return (response.error_code, None) };
    let acquired = topic.partitions[0].acquired_records.first();
    (topic.partitions[0].error_code, acquired.map(|it| (it.first_offset, it.delivery_count)))
}

/// Opens a session for partition 0, which is still empty.
fn with_session(test: impl AsyncFnOnce(Bench<'_>)) {
    with_bench(async |bench| {
        bench.start_group_coordinator().await;
        let join = ShareGroupHeartbeatRequest::default().with_group_id("g".into());
        let join =
            join.with_member_id("m".into()).with_subscribed_topic_names(Some(vec!["t".into()]));
        assert_eq!(bench.client.call_as_node(&join).await.error_code, 0);
        bench.clock.sleep(SECOND).await;
        let partitions = vec![FetchPartition::default()];
        let topic = FetchTopic { topic_id: topic_id(bench.node, "t"), partitions };
        let open = fetch_request(0).with_max_wait_ms(0).with_topics(vec![topic]);
        assert_eq!(summary(&bench.client.call_as_node(&open).await), (0, None));
        test(bench).await;
    });
}

async fn fetch(client: &DispatchClient, epoch: i32) -> (i16, Option<(i64, i16)>) {
    summary(&client.call_as_node(&fetch_request(epoch)).await)
}

/// Accepts offset 0.
async fn accept(bench: &Bench<'_>, epoch: i32) -> i16 {
    let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![1]);
    let partitions =
        vec![AcknowledgePartition::default().with_acknowledgement_batches(vec![batch])];
    let request = ShareAcknowledgeRequest::default()
        .with_group_id(Some("g".into()))
        .with_member_id(Some("m".into()))
        .with_share_session_epoch(epoch)
        .with_topics(vec![AcknowledgeTopic { topic_id: topic_id(bench.node, "t"), partitions }]);
    bench.client.call_as_node(&request).await.responses[0].partitions[0].error_code
}

#[test]
fn an_error_ends_a_waiting_share_fetch_and_fails_a_partition_of_its_session() {
    with_session(async |bench| {
        let fail = |api, error| {
            bench.inject(Fault::error(
                RequestMatch::api(api).group("g").topic("t").partition(0),
                error,
            ))
        };
        let start = bench.clock.now();
        let (waiting, rule) = tokio::join!(fetch(&bench.client, 1), async {
            fail("ShareFetch", "NOT_LEADER_OR_FOLLOWER")
        });
        assert_eq!((waiting, bench.clock.now()), ((0, None), start));
        bench.produce().await;
        assert_eq!(fetch(&bench.client, 2).await, (NOT_LEADER, None));
        let entries = bench.entries(JournalQuery::fault(rule)).await;
        assert_eq!(entries[0].items[0].error.as_deref(), Some("NOT_LEADER_OR_FOLLOWER"));
        assert_eq!(fetch(&bench.client, 3).await, (0, Some((0, 1))));
        fail("ShareAcknowledge", "NOT_LEADER_OR_FOLLOWER");
        assert_eq!([accept(&bench, 4).await, accept(&bench, 5).await], [NOT_LEADER, 0]);
        fail("ShareFetch", "SHARE_SESSION_NOT_FOUND");
        let response = bench.client.call_as_node(&fetch_request(6)).await;
        assert_eq!(response.error_code, ErrorCode::ShareSessionNotFound as i16);
    });
}

#[test]
fn a_reset_does_not_wait_for_a_share_fetch_and_its_session_goes_on() {
    with_session(async |bench| {
        bench.produce().await;
        fetch(&bench.client, 1).await;
        let start = bench.clock.now();
        let (waiting, reset) =
            tokio::join!(fetch(&bench.client, 2), bench.control.reset(ResetParams::default()));
        assert!(reset.is_ok() && waiting == (0, None) && bench.clock.now() - start < SECOND);
        bench.produce().await;
        assert_eq!(fetch(&bench.client, 3).await, (0, Some((2, 1))));
    });
}

#[test]
fn a_share_fetch_that_loses_its_right_while_it_waits_acquires_nothing() {
    with_session(async |bench| {
        let is_revoked = Arc::new(AtomicBool::new(false));
        let flag = is_revoked.clone();
        let client = DispatchClient::with_rule(bench.node, move |_, resource| {
            resource != Resource::Topic("t") || !flag.load(Ordering::Relaxed)
        });
        let (denied, _) = tokio::join!(fetch(&client, 1), async {
            is_revoked.store(true, Ordering::Relaxed);
            bench.produce().await
        });
        assert_eq!(denied, (ErrorCode::TopicAuthorizationFailed as i16, None));
        assert_eq!(fetch(&bench.client, 2).await, (0, Some((0, 1))));
    });
}

#[test]
fn a_throttled_share_fetch_acquires_nothing_and_its_member_keeps_its_locks() {
    with_session(async |bench| {
        let entity = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
        let rate = OpData::default().with_key("consumer_byte_rate".into()).with_value(3.0);
        let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![rate]);
        bench
            .client
            .call_as_node(&AlterClientQuotasRequest::default().with_entries(vec![entry]))
            .await;
        assert_eq!([bench.produce().await, bench.produce().await], [0, 0]);
        assert_eq!(fetch(&bench.client, 1).await, (0, Some((0, 1))));
        let throttled = bench.client.call_as_node(&fetch_request(2)).await;
        assert!(
            throttled.responses.is_empty() && throttled.throttle_time_ms > 31_000,
            "{throttled:?}"
        );
        bench.clock.sleep(Duration::from_millis(throttled.throttle_time_ms as u64)).await;
        assert_eq!(accept(&bench, 3).await, 0);
        assert_eq!(fetch(&bench.client, 4).await, (0, Some((2, 1))));
    });
}

#[test]
fn the_refusal_of_a_session_is_delayed_only_briefly() {
    with_session(async |bench| {
        let partitions = (0..2_000).map(|it| FetchPartition::default().with_partition_index(it));
        let topic = FetchTopic::default().with_partitions(partitions.collect());
        let (request, start) = (fetch_request(1).with_topics(vec![topic]), bench.clock.now());
        let response = bench.client.call_as_node(&request).await;
        assert_eq!(response.error_code, ErrorCode::ShareSessionLimitReached as i16);
        assert_eq!((bench.clock.now() - start).as_secs(), 10);
    });
}

#[test]
fn the_journal_has_a_share_fetch_that_only_acknowledges_but_no_idle_one() {
    with_session(async |bench| {
        bench.produce().await;
        assert_eq!(fetch(&bench.client, 1).await, (0, Some((0, 1))));
        let batches = vec![AcknowledgementBatch::default().with_acknowledge_types(vec![1])];
        let partitions = vec![FetchPartition::default().with_acknowledgement_batches(batches)];
        let topics = vec![FetchTopic { topic_id: topic_id(bench.node, "t"), partitions }];
        bench.client.call_as_node(&fetch_request(2).with_max_wait_ms(0).with_topics(topics)).await;
        assert_eq!(fetch(&bench.client, 3).await, (0, None));
        let entries = bench.entries(JournalQuery::default()).await;
        assert_eq!(entries.iter().filter(|entry| entry.api == "ShareFetch").count(), 2);
    });
}
