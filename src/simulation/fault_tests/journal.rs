//! What the journal keeps, how much of it, and how a query waits.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeGroupsRequest, GroupId};

use super::*;
use ottla_node::JournalResult;

#[test]
fn an_entry_has_the_request_and_its_result() {
    with_bench(async |bench| {
        bench.produce().await;
        let id = bench.inject(Fault::error(produces(), "NOT_LEADER_OR_FOLLOWER"));
        bench.produce().await;
        bench.produce().await;
        let entry = |seq, fault, offset, error: Option<&str>| JournalEntry {
            seq,
            time_ms: bench.clock.wall_ms(),
            node: bench.node.broker().id.0,
            api: "Produce".into(),
            version: 13,
            fault,
            items: vec![JournalItem {
                topic: Some("t".into()),
                partition: Some(0),
                records: Some(2),
                bytes: Some(two_records(BatchBuilder::new(0)).len()),
                offset: Some(offset),
                error: error.map(str::to_owned),
                ..JournalItem::default()
            }],
            ..JournalEntry::default()
        };
        let requests =
            vec![entry(2, Some(id), -1, Some("NOT_LEADER_OR_FOLLOWER")), entry(3, None, 2, None)];
        let result = bench.control.requests(&JournalQuery::new(produces()).after(1)).await.unwrap();
        assert_eq!(result, JournalResult { requests, last: 3, dropped: 0 });
    });
}

#[test]
fn names_whose_kind_is_a_number_are_found_by_that_kind() {
    with_bench(async |bench| {
        for version in [3, 4] {
            let request = FindCoordinatorRequest::default().with_key_type(1);
            let request = match version {
                3 => request.with_key("x".into()),
                _ => request.with_coordinator_keys(vec!["x".into()]),
            };
            bench.client.call(&request, version).await;
        }
        let resource = DescribeConfigsResource::default().with_resource_name("x".into());
        let resources =
            vec![resource.clone().with_resource_type(2), resource.with_resource_type(4)];
        let matching = RequestMatch::api("DescribeConfigs").topic("x");
        bench.inject(Fault::error(matching, "POLICY_VIOLATION"));
        bench.client.call(&DescribeConfigsRequest::default().with_resources(resources), 4).await;
        let found = async |matching| bench.entries(JournalQuery::new(matching)).await;
        assert_eq!(found(RequestMatch::default().transactional_id("x")).await.len(), 2);
        assert_eq!(found(RequestMatch::default().group("x")).await, []);
        let entries = found(RequestMatch::default().topic("x")).await;
        let errors = entries[0].items.iter().map(|it| it.error.as_deref());
        assert_eq!(Vec::from_iter(errors), [Some("POLICY_VIOLATION"), Some("INVALID_REQUEST")]);
    });
}

#[test]
fn a_query_waits_for_enough_entries_or_returns_what_it_has() {
    with_bench(async |bench| {
        let start = bench.clock.now();
        let producer = async {
            for _ in 0..3 {
                bench.clock.sleep(SECOND).await;
                bench.send_any(ApiKey::Metadata, 12).await;
                bench.produce().await;
            }
        };
        let wait_for = async |min| {
            let entries =
                bench.entries(JournalQuery::new(produces()).wait_for(min, 10 * SECOND)).await;
            (entries.len(), (bench.clock.now() - start).as_secs())
        };
        let (two, four, ()) = tokio::join!(biased; wait_for(2), wait_for(4), producer);
        assert_eq!([two, four], [(2, 2), (3, 10)]);
    });
}

#[test]
fn a_query_that_cannot_match_is_refused() {
    let table = [
        (JournalQuery::new(RequestMatch::api("Prodcue")), "did you mean `Produce`?"),
        (JournalQuery::new(produces().group("g")), "Produce never has a `group`"),
        (JournalQuery::default().after(1), "`after` must be the `seq` of an entry"),
        (JournalQuery { wait_ms: 1, ..JournalQuery::default() }, "`wait_ms` needs `min`"),
        (JournalQuery::fault(1), "no rule has had the id 1"),
        (JournalQuery::default().wait_for(10_001, SECOND), "`min` is above"),
        (JournalQuery::default().wait_for(1, Duration::MAX), "`wait_ms` must be at most"),
    ];
    with_bench(async |bench| {
        for (query, cause) in table {
            let message = bench.control.requests(&query).await.unwrap_err().to_string();
            assert!(message.contains(cause), "{message}");
        }
    });
}

#[test]
fn a_full_ring_tells_what_it_has_lost_and_a_cleared_one_has_lost_nothing() {
    with_bench(async |bench| {
        let old = bench.inject(Fault::disconnect(RequestMatch::default()));
        for _ in 0..10_005 {
            bench.send_any(ApiKey::ListGroups, 0).await;
        }
        let summary = async |after| {
            let result =
                bench.control.requests(&JournalQuery::default().after(after)).await.unwrap();
            (result.requests.len(), result.last, result.dropped)
        };
        assert_eq!(summary(0).await, (10_000, 10_005, 5));
        assert_eq!(summary(3).await, (10_000, 10_005, 2));
        assert_eq!(summary(10_000).await, (5, 10_005, 0));
        assert_eq!(summary(10_005).await, (0, 10_005, 0));
        let new = bench.inject(Fault::disconnect(produces()));
        for (id, dropped) in [(old, 5), (new, 0)] {
            let result = bench.control.requests(&JournalQuery::fault(id)).await.unwrap();
            assert_eq!(result.dropped, dropped);
        }
        bench.node.broker().test_hooks.as_ref().unwrap().clear_faults_and_journal();
        assert_eq!(bench.produce().await, 0);
        assert_eq!(summary(0).await, (1, 10_006, 0));
    });
}

#[test]
fn huge_requests_are_cut_and_push_others_out() {
    with_bench(async |bench| {
        bench.inject(Fault::disconnect(RequestMatch::default()).forever());
        let groups = vec![GroupId("g".repeat(30_000).into()); 50];
        let request = DescribeGroupsRequest::default().with_groups(groups);
        for _ in 0..70 {
            bench.client.send(&request, 5).await;
        }
        let result = bench.control.requests(&JournalQuery::default()).await.unwrap();
        let entry = &result.requests[0];
        assert_eq!((entry.items.len(), entry.omitted_items), (34, Some(16)));
        assert!(result.dropped > 0 && result.requests.len() as u64 + result.dropped == 70);
        for (matching, dropped) in [(RequestMatch::default().group("h"), 1), (produces(), 0)] {
            let query = JournalQuery::new(matching).after(69);
            assert_eq!(bench.control.requests(&query).await.unwrap().dropped, dropped);
        }
    });
}
