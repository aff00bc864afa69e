//! A node with Kafka's StandardAuthorizer, whose ACLs are created by requests. `admin` is its super
//! user.

use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest, CreateAclsRequest,
    CreateDelegationTokenRequest, DeleteAclsRequest, DescribeDelegationTokenRequest,
    DescribeUserScramCredentialsRequest, FetchRequest, GroupId, InitProducerIdRequest,
    MetadataRequest, TransactionalId,
};

use super::records::{fetch_request, produce_request, summarize};
use super::*;
use crate::testing::{Ending, Settings};
use ottla_net::Reply;
use ottla_security::acl::{PatternType, Permission, ResourceType};

pub const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

fn with_acls(settings: Settings<'_>, acls: &[&'static str], test: impl AsyncFnOnce(&Node)) {
    let common = [
        AUTHORIZER,
        ("super.users", "User:root; User:admin"),
        ("offsets.topic.num.partitions", "1"),
        ("delegation.token.secret.key", "key"),
    ];
    let scenario = async |node: &Node| {
        let admin = DispatchClient::user(node, "admin");
        assert_eq!(admin.call(&create_request("secret"), 7).await.topics[0].error_code, 0);
        grant(node, acls).await;
        test(node).await;
    };
    TestHost::new().start(&[&common, settings].concat(), scenario, Ending::Shutdown).unwrap();
}

/// Reads `ALLOW User:alice * READ TOPIC t`. A name that ends in `…` is a prefix.
pub fn creation(text: &'static str) -> AclCreation {
    fn named<T: Copy + ToString>(values: &[T], name: &str) -> T {
        *values.iter().find(|value| value.to_string() == name).unwrap()
    }
    let words: Vec<&'static str> = text.split(' ').collect();
    let prefix = words[5].strip_suffix('…');
    let pattern_type = if prefix.is_some() { PatternType::Prefixed } else { PatternType::Literal };
    AclCreation::default()
        .with_permission_type(named(Permission::VALUES, words[0]) as i8)
        .with_principal(words[1].into())
        .with_host(words[2].into())
        .with_operation(named(AclOperation::VALUES, words[3]) as i8)
        .with_resource_type(named(ResourceType::VALUES, words[4]) as i8)
        .with_resource_name(prefix.unwrap_or(words[5]).into())
        .with_resource_pattern_type(pattern_type as i8)
}

pub async fn grant(node: &Node, acls: &[&'static str]) {
    let creations = acls.iter().map(|text| creation(text)).collect();
    let request = CreateAclsRequest::default().with_creations(creations);
    let response = DispatchClient::user(node, "admin").call(&request, 3).await;
    assert!(response.results.iter().all(|result| result.error_code == 0), "{response:?}");
}

async fn revoke_all(node: &Node) {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let request = DeleteAclsRequest::default().with_filters(vec![filter]);
    DispatchClient::user(node, "admin").call(&request, 3).await;
}

pub fn metadata_request(name: &'static str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    MetadataRequest::default().with_topics(Some(vec![topic]))
}

/// The error code of Metadata for one topic, which the request would create.
async fn metadata_code(node: &Node, user: &str, name: &'static str) -> i16 {
    DispatchClient::user(node, user).call(&metadata_request(name), 12).await.topics[0].error_code
}

async fn fetch_code(node: &Node, user: &str, name: &'static str) -> i16 {
    summarize(&DispatchClient::user(node, user).call(&fetch_request(node, &[name]), 12).await)[0].0
}

#[test]
fn a_user_without_acls_cannot_tell_what_exists() {
    with_acls(&[], &[], async |node| {
        let nobody = DispatchClient::user(node, "nobody");
        assert_eq!(nobody.call(&MetadataRequest::default().with_topics(None), 12).await.topics, []);
        for name in ["secret", "ghost"] {
            assert_eq!(metadata_code(node, "nobody", name).await, TOPIC_DENIED, "{name}");
        }
        let response = nobody.call(&produce_request(node, &["secret", "ghost"]), 13).await;
        let codes = response.responses.iter().map(|it| it.partition_responses[0].error_code);
        assert_eq!(codes.collect::<Vec<_>>(), [TOPIC_DENIED, UNKNOWN_ID]);
        for users in [None, Some(vec![UserName::default().with_name("sam".into())])] {
            let request = DescribeUserScramCredentialsRequest::default().with_users(users);
            assert_eq!(nobody.call(&request, 0).await.error_code, CLUSTER_DENIED);
        }
    });
}

#[test]
fn a_deny_covers_only_its_operation_and_spares_super_users() {
    let acls = [
        "ALLOW User:alice * READ TOPIC t",
        "DENY User:alice * DESCRIBE TOPIC t",
        "ALLOW User:alice * READ TOPIC secret",
        "DENY User:alice * READ TOPIC s…",
        "DENY User:admin * ALL TOPIC *",
        "ALLOW User:by-name localhost READ TOPIC t",
        "ALLOW User:by-address 127.0.0.1 READ TOPIC t",
    ];
    with_acls(&[], &acls, async |node| {
        assert_eq!(metadata_code(node, "alice", "t").await, TOPIC_DENIED);
        for (user, topic, expected) in [
            ("alice", "t", 0),
            ("alice", "secret", TOPIC_DENIED),
            ("admin", "secret", 0),
            ("by-name", "t", TOPIC_DENIED),
            ("by-address", "t", 0),
        ] {
            assert_eq!(fetch_code(node, user, topic).await, expected, "{user} on {topic}");
        }
    });
}

#[test]
fn allow_everyone_ends_for_a_resource_with_its_first_acl() {
    let settings = [("allow.everyone.if.no.acl.found", "true")];
    with_acls(&settings, &["ALLOW User:z * WRITE TOPIC secret"], async |node| {
        assert_eq!(metadata_code(node, "alice", "secret").await, TOPIC_DENIED);
        assert_eq!(metadata_code(node, "alice", "t").await, 0);
    });
}

#[test]
fn automatic_creation_needs_create_but_a_coordinators_topic_does_not() {
    let acls =
        ["ALLOW User:alice * WRITE TOPIC new", "ALLOW User:alice * WRITE TRANSACTIONAL_ID x"];
    with_acls(&[("transaction.state.log.num.partitions", "1")], &acls, async |node| {
        assert_eq!(metadata_code(node, "alice", "new").await, TOPIC_DENIED);
        grant(node, &["ALLOW User:alice * CREATE TOPIC new"]).await;
        assert_eq!(metadata_code(node, "alice", "new").await, 0);
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId("x".into())));
        DispatchClient::user(node, "alice").call(&request, 4).await;
        assert!(node.broker().image().topic("__transaction_state").is_some());
    });
}

#[test]
fn one_denied_topic_keeps_the_others_out_of_a_transaction() {
    let acls = ["ALLOW User:alice * WRITE TOPIC t", "ALLOW User:alice * WRITE TRANSACTIONAL_ID x"];
    with_acls(&[], &acls, async |node| {
        let topic = AddPartitionsToTxnTopic::default().with_partitions(vec![0]);
        let topics = ["secret", "t"].map(|name| topic.clone().with_name(topic_name(name)));
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(TransactionalId("x".into()))
            .with_v3_and_below_topics(topics.to_vec());
        let response = DispatchClient::user(node, "alice").call(&request, 3).await;
        let topics = response.results_by_topic_v3_and_below.iter();
        let codes: Vec<_> =
            topics.map(|it| it.results_by_partition[0].partition_error_code).collect();
        assert_eq!(codes, [TOPIC_DENIED, ErrorCode::OperationNotAttempted as i16]);
    });
}

#[test]
fn a_malformed_acl_fails_alone_unless_it_has_an_unknown_code() {
    with_acls(&[], &[], async |node| {
        let (admin, valid) = (DispatchClient::user(node, "admin"), "ALLOW User:z * READ TOPIC t");
        let request = |creations| CreateAclsRequest::default().with_creations(creations);
        let untyped = vec![creation("ALLOW zed * READ TOPIC t"), creation(valid)];
        let any = vec![creation(valid).with_operation(1)];
        for (creations, expected) in [(untyped, &[42, 0][..]), (any, &[-1])] {
            let results = admin.call(&request(creations), 3).await.results;
            assert_eq!(results.iter().map(|it| it.error_code).collect::<Vec<_>>(), expected);
        }
        let unknown = request(vec![creation(valid).with_operation(0)]);
        assert!(matches!(admin.send(&unknown, 3).await, Reply::Close(_)));
    });
}

#[test]
fn a_waiting_fetch_returns_nothing_that_was_written_after_a_revocation() {
    with_acls(&[], &["ALLOW User:alice * READ TOPIC t"], async |node| {
        let request = fetch_request(node, &["t"]).with_min_bytes(1).with_max_wait_ms(60_000);
        let alice = DispatchClient::user(node, "alice");
        let (response, ()) = tokio::join!(alice.call(&request, 12), async {
            node.broker().env.clock.sleep(Duration::from_secs(1)).await;
            revoke_all(node).await;
            DispatchClient::user(node, "admin").call(&produce_request(node, &["t"]), 12).await;
        });
        assert_eq!(summarize(&response), [(TOPIC_DENIED, false)]);
    });
}

#[test]
fn an_idle_fetch_session_is_told_that_it_has_lost_its_permission() {
    with_acls(&[], &["ALLOW User:alice * READ TOPIC t"], async |node| {
        let alice = DispatchClient::user(node, "alice");
        let id =
            alice.call(&fetch_request(node, &["t"]).with_session_epoch(0), 12).await.session_id;
        let in_session =
            |epoch| FetchRequest::default().with_session_id(id).with_session_epoch(epoch);
        assert_eq!(summarize(&alice.call(&in_session(1), 12).await), []);
        revoke_all(node).await;
        assert_eq!(summarize(&alice.call(&in_session(2), 12).await), [(TOPIC_DENIED, false)]);
    });
}

#[test]
fn a_fetch_session_with_a_denied_topic_still_wakes_for_another() {
    with_acls(&[], &["ALLOW User:alice * READ TOPIC t"], async |node| {
        let alice = DispatchClient::user(node, "alice");
        let full = fetch_request(node, &["secret", "t"]).with_session_epoch(0);
        let request = FetchRequest::default()
            .with_session_id(alice.call(&full, 12).await.session_id)
            .with_session_epoch(1)
            .with_min_bytes(1)
            .with_max_wait_ms(60_000);
        let (response, ()) = tokio::join!(alice.call(&request, 12), async {
            node.broker().env.clock.sleep(Duration::from_secs(1)).await;
            DispatchClient::user(node, "admin").call(&produce_request(node, &["t"]), 12).await;
        });
        assert_eq!(summarize(&response), [(0, true), (TOPIC_DENIED, false)]);
    });
}

#[test]
fn a_fetch_session_is_neither_used_nor_closed_nor_evicted_by_another_user() {
    let settings = [("max.incremental.fetch.session.cache.slots", "8")];
    with_acls(&settings, &["ALLOW User:* * READ TOPIC t"], async |node| {
        let (alice, bob) = (DispatchClient::user(node, "alice"), DispatchClient::user(node, "bob"));
        let full = fetch_request(node, &["t"]).with_session_epoch(0);
        let id = alice.call(&full, 12).await.session_id;
        for _ in 1..8 {
            assert_ne!(alice.call(&full, 12).await.session_id, 0);
        }
        let in_session =
            |epoch| FetchRequest::default().with_session_id(id).with_session_epoch(epoch);
        let code = bob.call(&in_session(1), 12).await.error_code;
        assert_eq!(code, ErrorCode::FetchSessionIdNotFound as i16);
        bob.call(&in_session(-1), 12).await;
        assert_eq!(bob.call(&full.with_replica_id(2.into()), 12).await.session_id, 0);
        let response = alice.call(&in_session(1), 12).await;
        assert_eq!((response.error_code, response.session_id), (0, id));
    });
}

#[test]
fn a_regular_expression_matches_only_what_the_member_may_describe() {
    let acls = ["ALLOW User:alice * READ GROUP g", "ALLOW User:alice * READ TOPIC t"];
    with_acls(&[], &acls, async |node| {
        groups::start_group_coordinator(node).await;
        let alice = DispatchClient::user(node, "alice");
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_member_id("m".into())
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_regex(Some("t|secret".into()))
            .with_topic_partitions(Some(Vec::new()));
        let mut assigned_topics = async || {
            let mut topics = Vec::new();
            for _ in 0..4 {
                let response = alice.call(&request, 1).await;
                request.member_epoch = response.member_epoch;
                topics = response.assignment.unwrap().topic_partitions;
                node.broker().env.clock.sleep(Duration::from_secs(5)).await;
            }
            topics.iter().map(|topic| topic.topic_id).collect::<Vec<_>>()
        };
        assert_eq!(assigned_topics().await, [topic_id(node, "t")]);
        grant(node, &["ALLOW User:alice * DESCRIBE TOPIC secret"]).await;
        assert_eq!(assigned_topics().await.len(), 2);
    });
}

#[test]
fn tokens_of_others_are_created_and_seen_only_with_a_permission() {
    let acls = [
        "ALLOW User:scheduler * CREATE_TOKENS USER User:alice",
        "ALLOW User:auditor * DESCRIBE_TOKENS USER User:a…",
        "ALLOW User:operator * DESCRIBE DELEGATION_TOKEN *",
    ];
    with_acls(&[], &acls, async |node| {
        let denied = ErrorCode::DelegationTokenAuthorizationFailed as i16;
        for (user, owner, expected) in
            [("bob", "alice", denied), ("scheduler", "alice", 0), ("bob", "bob", 0)]
        {
            let request = CreateDelegationTokenRequest::default()
                .with_owner_principal_type(Some("User".into()))
                .with_owner_principal_name(Some(owner.into()));
            let response = DispatchClient::user(node, user).call(&request, 3).await;
            assert_eq!(response.error_code, expected, "{user} for {owner}");
        }
        let request = DescribeDelegationTokenRequest::default().with_owners(None);
        for (user, count) in
            [("nobody", 0), ("alice", 1), ("scheduler", 1), ("auditor", 1), ("operator", 2)]
        {
            let response = DispatchClient::user(node, user).call(&request, 2).await;
            let hmac_sizes: Vec<_> = response.tokens.iter().map(|it| it.hmac.len()).collect();
            assert_eq!(hmac_sizes, vec![64; count], "{user}");
        }
    });
}
