//! How a node with a ceiling of 32 MiB responds. The tests fake the process's resident size.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreateTopicsRequest, FetchRequest, FindCoordinatorRequest,
    GroupId, InitProducerIdRequest, OffsetCommitRequest, RequestHeader, ResponseHeader, TopicName,
    TransactionalId,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::testing::{Ending, TestHost};
use ottla_controller::NewTopic;
use ottla_node::Node;
use ottla_protocol::error::ErrorCode;

const LOADING: i16 = ErrorCode::CoordinatorLoadInProgress as i16;
const UNAVAILABLE: i16 = ErrorCode::CoordinatorNotAvailable as i16;
const EXISTS: i16 = ErrorCode::TopicAlreadyExists as i16;
const POLICY: i16 = ErrorCode::PolicyViolation as i16;

fn with_node(scenario: impl AsyncFnOnce(&Node)) {
    let settings = [("log.dirs", "/a"), ("ottla.memory.max.bytes", "33554432")];
    TestHost::new().start(&settings, scenario, Ending::Shutdown).unwrap();
}

async fn set_resident_mib(node: &Node, mib: u64) {
    let status = format!("RssAnon:\t{} kB\n", mib << 10);
    node.context().env.files.create_dir_all("/proc/self".as_ref()).unwrap();
    node.context().env.files.write("/proc/self/status".as_ref(), status.as_bytes()).unwrap();
    node.context().env.clock.sleep(Duration::from_secs(1)).await;
}

async fn send<R: Request>(node: &Node, request: R, version: i16) -> R::Response {
    let header =
        RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    let mut frame = BytesMut::new();
    header.encode(&mut frame, R::header_version(version)).unwrap();
    request.encode(&mut frame, version).unwrap();
    let mut stream = node.context().env.net.connect(&node.address().to_string()).await.unwrap();
    stream.write_u32(frame.len() as u32).await.unwrap();
    stream.write_all(&frame).await.unwrap();
    let mut response = vec![0; stream.read_u32().await.unwrap() as usize];
    stream.read_exact(&mut response).await.unwrap();
    let mut response = Bytes::from(response);
    ResponseHeader::decode(&mut response, R::Response::header_version(version)).unwrap();
    R::Response::decode(&mut response, version).unwrap()
}

async fn create(node: &Node, names: &[&'static str], partitions: i32) -> Vec<i16> {
    let topic =
        CreatableTopic::default().with_num_partitions(partitions).with_replication_factor(1);
    let topics = names.iter().map(|name| topic.clone().with_name(TopicName((*name).into())));
    let response =
        send(node, CreateTopicsRequest::default().with_topics(topics.collect()), 7).await;
    response.topics.iter().map(|topic| topic.error_code).collect()
}

#[test]
fn only_the_new_topics_of_a_request_are_refused() {
    with_node(async |node| {
        assert_eq!(create(node, &["t", "a"], 1400).await, [EXISTS, POLICY]);
        set_resident_mib(node, 21).await;
        assert_eq!(create(node, &["t", "a"], 1).await, [EXISTS, POLICY]);
        set_resident_mib(node, 17).await;
        assert_eq!(create(node, &["t", "a"], 1).await, [EXISTS, 0]);
    });
}

#[test]
fn partitions_count_while_they_are_being_created() {
    with_node(async |node| {
        let topics = [NewTopic { partitions: 1000, ..NewTopic::with_defaults("a") }];
        let first = node.broker().reserve_topics(&topics).unwrap();
        set_resident_mib(node, 1).await;
        assert!(node.broker().reserve_topics(&topics).is_err());
        drop(first);
        assert!(node.broker().reserve_topics(&topics).is_ok());
    });
}

#[test]
fn new_groups_wait_first_and_then_new_offsets_and_members() {
    with_node(async |node| {
        send(node, FindCoordinatorRequest::default().with_key("g".into()), 3).await;
        #[rustfmt::skip]
        let table = [
            // MiB, group, partition and member, code
            (4,  "old", 0, 0),
            (17, "new", 0, UNAVAILABLE),
            (17, "old", 1, 0),
            (21, "old", 2, UNAVAILABLE),
            (21, "old", 1, 0),
            (4,  "new", 0, 0),
        ];
        for (mib, group, index, code) in table {
            set_resident_mib(node, mib).await;
            let partition = OffsetCommitRequestPartition::default().with_partition_index(index);
            let topic = OffsetCommitRequestTopic::default()
                .with_name(TopicName("t".into()))
                .with_partitions(vec![partition]);
            let commit = OffsetCommitRequest::default()
                .with_group_id(GroupId(group.into()))
                .with_topics(vec![topic]);
            let join = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(GroupId(format!("{group}-members").into()))
                .with_member_id(index.to_string().into())
                .with_rebalance_timeout_ms(60_000)
                .with_subscribed_topic_names(Some(vec![TopicName("t".into())]))
                .with_topic_partitions(Some(Vec::new()));
            let codes = [
                send(node, commit, 8).await.topics[0].partitions[0].error_code,
                send(node, join, 1).await.error_code,
            ];
            assert_eq!(codes, [code; 2], "{mib} MiB, {group} {index}");
        }
    });
}

#[test]
fn new_transactional_ids_wait_first_and_then_idempotent_producers() {
    with_node(async |node| {
        send(node, FindCoordinatorRequest::default().with_key("x".into()).with_key_type(1), 3)
            .await;
        #[rustfmt::skip]
        let table = [
            (4,  Some("old"), 0),
            (17, Some("new"), LOADING),
            (17, None,        0),
            (21, None,        LOADING),
            (21, Some("old"), 0),
            (4,  Some("new"), 0),
        ];
        for (mib, id, code) in table {
            set_resident_mib(node, mib).await;
            let request = InitProducerIdRequest::default()
                .with_transactional_id(id.map(|id| TransactionalId(id.into())))
                .with_transaction_timeout_ms(60_000);
            assert_eq!(send(node, request, 4).await.error_code, code, "{mib} MiB, {id:?}");
        }
    });
}

#[test]
fn a_fetch_without_memory_to_wait_returns_early() {
    with_node(async |node| {
        let seconds_waited = async |count: i32| {
            let partitions =
                (0..count).map(|index| FetchPartition::default().with_partition(index));
            let topic = FetchTopic::default()
                .with_topic(TopicName("t".into()))
                .with_partitions(partitions.collect());
            let request = FetchRequest::default()
                .with_max_wait_ms(9000)
                .with_min_bytes(1)
                .with_topics(vec![topic]);
            let start = node.context().env.clock.now();
            assert_eq!(send(node, request, 12).await.responses[0].partitions.len(), count as usize);
            (node.context().env.clock.now() - start).as_secs()
        };
        let (one, other, small) =
            tokio::join!(seconds_waited(4096), seconds_waited(4096), seconds_waited(4));
        assert_eq!([one.min(other), one.max(other), small], [0, 9, 9]);
        assert_eq!(seconds_waited(4096).await, 9);
    });
}

#[test]
fn a_connection_over_the_memory_limit_is_closed_instead_of_queued() {
    with_node(async |node| {
        let mut streams = Vec::new();
        let start = node.context().env.clock.now();
        for _ in 0..=256 {
            streams
                .push(node.context().env.net.connect(&node.address().to_string()).await.unwrap());
        }
        assert!(streams[256].read_u8().await.is_err());
        assert!(
            node.context().env.clock.now() - start < Duration::from_secs(60),
            "not for being idle"
        );
    });
}
