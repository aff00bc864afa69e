//! Which rules are valid, which one a request meets, and what it then fails.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{CreateTopicsRequest, GroupId, MetadataRequest, OffsetFetchRequest};

use super::*;
use ottla_node::FaultCount;

#[test]
fn a_rule_that_cannot_take_effect_is_refused_with_its_cause() {
    let api = RequestMatch::api;
    let error = |matching| Fault::error(matching, "NOT_COORDINATOR");
    #[rustfmt::skip]
    let table = [
        (Fault::default(),                                    "exactly one of `error`"),
        (Fault { disconnect: true, ..error(produces()) },     "exactly one of `error`"),
        (error(api("produce")),                               "did you mean `Produce`?"),
        (error(api("Publish")),                               "`Publish` is not an API"),
        (error(api("StopReplica")),                           "does not serve StopReplica"),
        (error(api("BrokerHeartbeat")),                       "only nodes send BrokerHeartbeat"),
        (error(api("SaslAuthenticate")),                      "part of a login"),
        (Fault::error(produces(), "NotCoordinator"),          "did you mean `NOT_COORDINATOR`?"),
        (Fault::error(produces(), "InvalidRequestException"), "did you mean `INVALID_REQUEST`?"),
        (Fault::error(produces(), "BOOM"),                    "`BOOM` is not an error"),
        (Fault::error(produces(), "NONE"),                    "`NONE` is no error"),
        (error(produces().group("g")),                        "Produce never has a `group`"),
        (error(api("FindCoordinator").group("g").transactional_id("x")), "not both"),
        (error(api("Fetch")).after_work(),                    "`after` is for Produce"),
        (error(api("DeleteRecords").partition(0)),            "`partition` is for Produce"),
        (error(RequestMatch::default().group("g").transactional_id("x")).after_work(), "no API has"),
        (error(produces().node(9)),                           "there is no node 9"),
        (error(produces().partition(-1)),                     "`partition` is -1"),
        (error(produces().topic("")),                         "`topic` is empty"),
        (error(produces().topic("orders.*")),                 "not a list or pattern"),
        (error(produces().client_id(&"c".repeat(40_000))),    "`client_id` is longer"),
        (error(produces().client_id("ottla-markers")),        "client id of nodes"),
        (error(produces()).times(0),                          "`count` must be at least 1"),
        (Fault::delay(produces(), Duration::ZERO),            "`delay_ms` must be from 1"),
        (Fault::delay(produces(), Duration::MAX),             "`delay_ms` must be from 1"),
    ];
    with_bench(async |bench| {
        for (fault, cause) in table {
            let message = bench.control.inject(&fault).unwrap_err().to_string();
            assert!(message.contains(cause), "{message}");
        }
        assert_eq!(bench.produce().await, 0);
        assert!(bench.control.clear_faults(ClearFaultsParams { id: Some(1) }).is_err());
    });
}

#[test]
fn the_first_rule_that_matches_wins_until_its_budget_is_spent() {
    with_bench(async |bench| {
        bench.inject(Fault::disconnect(produces().client_id("another")));
        bench.inject(Fault::disconnect(produces().transactional_id("")));
        let node = bench.node.broker().id.0;
        bench.inject(Fault::error(produces().node(node), "NOT_LEADER_OR_FOLLOWER").times(2));
        let id = bench
            .inject(Fault::error(RequestMatch::default().topic("t"), "CORRUPT_MESSAGE").forever());
        for code in [NOT_LEADER, NOT_LEADER, 2, 2, 2] {
            assert_eq!(bench.produce().await, code);
        }
        bench.clear(Some(id));
        assert_eq!(bench.produce().await, 0);
    });
}

#[test]
fn the_number_of_rules_is_limited_but_spent_ones_do_not_count() {
    with_bench(async |bench| {
        let fault = Fault::error(produces(), "NOT_LEADER_OR_FOLLOWER");
        assert_eq!(fault.count, FaultCount::Requests(1));
        assert_eq!((0..2000).filter(|_| bench.control.inject(&fault).is_ok()).count(), 1000);
        bench.produce().await;
        assert_eq!(bench.inject(fault), 1001);
    });
}

#[test]
fn a_delay_comes_before_or_after_the_work_and_ends_when_its_rule_is_cleared() {
    for (after, is_cleared) in [(false, false), (true, false), (false, true)] {
        with_bench(async |bench| {
            let id = bench.inject(Fault { after, ..Fault::delay(produces(), 10 * SECOND) });
            let start = bench.clock.now();
            let meanwhile = async {
                bench.clock.sleep(SECOND).await;
                assert_eq!(bench.end_offset(0), if after { 2 } else { 0 });
                // Adding a rule discards the spent ones.
                bench.inject(Fault::disconnect(RequestMatch::api("Fetch")));
                bench.clock.sleep(SECOND).await;
                if is_cleared {
                    bench.clear(Some(id));
                }
            };
            assert_eq!(tokio::join!(biased; bench.produce(), meanwhile).0, 0);
            assert_eq!((bench.clock.now() - start).as_secs(), if is_cleared { 2 } else { 10 });
        });
    }
}

#[test]
fn a_request_that_is_delayed_during_a_reset_leaves_no_trace() {
    with_bench(async |bench| {
        bench.inject(Fault::delay(produces(), 10 * SECOND));
        let request = bench.produce_request(&[0], two_records(BatchBuilder::new(0)));
        let reset = async {
            bench.clock.sleep(SECOND).await;
            bench.node.broker().test_hooks.as_ref().unwrap().clear_faults_and_journal();
        };
        let (reply, ()) = tokio::join!(biased; bench.client.send(&request, 13), reset);
        assert!(matches!(reply, Reply::Close(_)));
        assert_eq!(bench.end_offset(0), 0);
        assert_eq!(bench.entries(JournalQuery::default()).await, []);
    });
}

#[test]
fn a_request_that_waits_for_a_reset_meets_no_rule_of_before() {
    with_bench(async |bench| {
        bench.inject(Fault::error(produces(), "INVALID_RECORD").forever());
        let hooks = bench.node.broker().test_hooks.as_ref().unwrap();
        let hold = hooks.gate.hold();
        let reset = async {
            bench.clock.sleep(SECOND).await;
            hooks.clear_faults_and_journal();
            drop(hold);
        };
        assert_eq!(tokio::join!(biased; bench.produce(), reset).0, 0);
        assert_eq!(bench.entries(JournalQuery::default()).await[0].fault, None);
    });
}

#[test]
fn a_delay_holds_up_no_reset() {
    for after in [false, true] {
        with_bench(async |bench| {
            bench.inject(Fault { after, ..Fault::delay(produces(), 10 * SECOND) });
            let start = bench.clock.now();
            let pause = async {
                bench.clock.sleep(SECOND).await;
                bench.node.broker().test_hooks.as_ref().unwrap().gate.hold().drained().await;
                (bench.clock.now() - start).as_secs()
            };
            assert_eq!(tokio::join!(biased; bench.produce(), pause), (0, 1));
        });
    }
}

#[test]
fn a_commit_fails_by_partition_and_is_stored_only_with_after() {
    for (after, stored) in [(false, -1), (true, 5)] {
        with_bench(async |bench| {
            bench.start_group_coordinator().await;
            let matching = RequestMatch::api("OffsetCommit").group("g").partition(1);
            bench.inject(Fault { after, ..Fault::error(matching, "NOT_COORDINATOR") });
            assert_eq!(bench.commit("g").await, [0, ErrorCode::NotCoordinator as i16]);
            assert_eq!(fetch_offsets(&bench, &["g"]).await, [(5, 0), (stored, 0)]);
        });
    }
}

/// The offset and error code of the partitions 0 and 1, for each group.
async fn fetch_offsets(bench: &Bench<'_>, groups: &[&'static str]) -> Vec<(i64, i16)> {
    let topic = OffsetFetchRequestTopics::default().with_name(TopicName("t".into()));
    let topics = Some(vec![topic.with_partition_indexes(vec![0, 1])]);
    let group = OffsetFetchRequestGroup::default().with_topics(topics);
    let groups = groups.iter().map(|id| group.clone().with_group_id(GroupId((*id).into())));
    let response =
        bench.client.call(&OffsetFetchRequest::default().with_groups(groups.collect()), 8).await;
    let partitions = response.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
    partitions.map(|it| (it.committed_offset, it.error_code)).collect()
}

#[test]
fn a_topic_fails_only_in_the_group_that_matches() {
    with_bench(async |bench| {
        bench.start_group_coordinator().await;
        bench
            .inject(Fault::error(RequestMatch::default().group("b").topic("t"), "CORRUPT_MESSAGE"));
        assert_eq!(fetch_offsets(&bench, &["a", "b"]).await, [(-1, 0), (-1, 0), (-1, 2), (-1, 2)]);
    });
}

#[test]
fn one_of_two_new_topics_fails_and_exists_only_with_after() {
    for after in [false, true] {
        with_bench(async |bench| {
            let matching = RequestMatch::api("CreateTopics").topic("b");
            bench.inject(Fault { after, ..Fault::error(matching, "REQUEST_TIMED_OUT") });
            let topic = CreatableTopic::default().with_num_partitions(1).with_replication_factor(1);
            let topics = ["a", "b"].map(|name| topic.clone().with_name(TopicName(name.into())));
            let request = CreateTopicsRequest::default().with_topics(topics.to_vec());
            let response = bench.client.call(&request, 7).await;
            let codes = response.topics.iter().map(|it| it.error_code);
            assert_eq!(Vec::from_iter(codes), [0, ErrorCode::RequestTimedOut as i16]);
            let image = bench.node.broker().image();
            assert_eq!(["a", "b"].map(|name| image.topic(name).is_some()), [true, after]);
        });
    }
}

#[test]
fn a_request_that_an_error_cannot_affect_leaves_the_budget() {
    with_bench(async |bench| {
        let id = bench.inject(Fault::error(RequestMatch::api("Metadata"), "LEADER_NOT_AVAILABLE"));
        let all_topics = MetadataRequest::default().with_topics(None);
        assert_eq!(bench.client.call(&all_topics, 12).await.topics[0].error_code, 0);
        assert_eq!(bench.entries(JournalQuery::fault(id)).await, []);
        bench.send_any(ApiKey::Metadata, 12).await;
        assert_eq!(bench.entries(JournalQuery::fault(id)).await.len(), 1);
    });
}
