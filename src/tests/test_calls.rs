//! The calls for tests on an embedded broker and cluster, with `ottla tools` as the client.

use std::time::Duration;

use crate::common::run_tool;
use ottla::{EmbeddedBroker, Fault, JournalQuery, Record, RequestMatch, TestCalls};

#[test]
fn an_order_is_read() -> Result<(), ottla::Error> {
    let broker = EmbeddedBroker::builder().test().start()?;
    broker.seed([Record::new("orders", "tea")])?;
    assert_eq!(read_first_order(&broker.bootstrap_servers()), "tea");
    broker.requests(JournalQuery::new(RequestMatch::api("Fetch")).wait_for(1, TIMEOUT)).map(drop)
}

const TIMEOUT: Duration = Duration::from_secs(30);

fn read_first_order(bootstrap: &str) -> String {
    let arguments =
        "console-consumer --topic orders --partition 0 --offset earliest --max-messages 1";
    run_tool(bootstrap, arguments, "").trim().to_owned()
}

fn check_test_calls(calls: &TestCalls, bootstrap: &str) {
    calls.reset(&[]).unwrap();
    let fault = calls.inject(Fault::error(RequestMatch::api("Produce"), "NOT_ENOUGH_REPLICAS"));
    run_tool(bootstrap, "console-producer --topic orders", "coffee\n");
    let refused = calls.requests(JournalQuery::fault(fault.unwrap())).unwrap();
    assert_eq!(refused[0].items[0].error.as_deref(), Some("NOT_ENOUGH_REPLICAS"));
    assert_eq!(read_first_order(bootstrap), "coffee");
    assert!(calls.last_request_seq().unwrap() > refused[0].seq);
    calls.clear_faults(None).unwrap();

    let unmet = JournalQuery::new(RequestMatch::api("EndTxn")).wait_for(1, Duration::ZERO);
    assert_eq!(calls.requests(unmet).unwrap_err().to_string(), "only 0 of 1 requests came");
    let week = Duration::from_secs(7 * 86_400);
    assert!(calls.advance(2 * week, false).unwrap().deleted_segments > 0);
    calls.restore("tea").unwrap();
    assert_eq!(read_first_order(bootstrap), "tea");
}

#[test]
fn a_broker_and_a_cluster_have_the_same_calls_and_their_forks_go_their_own_way() {
    let builder = EmbeddedBroker::builder().test().topic("orders", 1);
    let (broker, cluster) = (builder.clone().start().unwrap(), builder.start_cluster(3).unwrap());
    for calls in [&*broker, &*cluster] {
        assert_eq!(calls.seed([Record::new("orders", "tea")]).unwrap(), 1);
        calls.snapshot("tea").unwrap();
    }
    let forks = (broker.fork().unwrap(), cluster.fork_from("tea").unwrap());
    check_test_calls(&broker, &broker.bootstrap_servers());
    check_test_calls(&cluster, &cluster.bootstrap_servers());
    broker.stop().unwrap();
    cluster.stop().unwrap();
    for bootstrap in [forks.0.bootstrap_servers(), forks.1.bootstrap_servers()] {
        assert_eq!(read_first_order(&bootstrap), "tea");
    }
}

#[test]
fn the_calls_for_tests_need_their_switch() {
    let error = EmbeddedBroker::builder().start().unwrap().reset(&[]).unwrap_err();
    assert!(error.to_string().contains("`.test()`"), "{error}");
}

#[test]
fn a_fork_has_the_users_acls_and_group_settings_that_a_restore_leaves_alone() {
    let builder = EmbeddedBroker::builder()
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    let parent = builder.test().start().unwrap();
    for change in [
        "configs --entity-type groups --entity-name g --alter --add-config share.auto.offset.reset=earliest",
        "configs --user ann --alter --add-config SCRAM-SHA-256=[password=secret]",
        "acls --add --allow-principal User:ann --operation Read --topic orders",
    ] {
        run_tool(parent.address(), change, "");
    }
    let fork = parent.fork().unwrap();
    parent.restore("start").unwrap();
    for address in [parent.address(), fork.address()] {
        for (query, expected) in [
            ("configs --entity-type groups --entity-name g --describe", "reset=earliest"),
            ("configs --user ann --describe", "SCRAM-SHA-256"),
            ("acls --list", "User:ann"),
        ] {
            assert!(run_tool(address, query, "").contains(expected), "{query}");
        }
    }
}

#[test]
fn a_snapshot_with_settings_of_kafka_3_says_that_it_needs_that_release() {
    let parent = EmbeddedBroker::builder().test().as_kafka("3.9").start().unwrap();
    run_tool(parent.address(), "topics --create --topic tiny --config segment.bytes=100", "");
    let snapshot = parent.snapshot("tiny").unwrap();
    let error = EmbeddedBroker::builder().test().start_from(snapshot).start().err().unwrap();
    assert!(error.to_string().contains("needs `--as-kafka 3.9`"), "{error}");
}
