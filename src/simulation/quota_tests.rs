//! Tests of quotas as clients meet them, over simulated connections to a whole node.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::test_client::{DispatchClient, request_body, response_frame};
use super::testing::{Ending, NOW_MS, TestHost, node_options};
use ottla_base::env::{Clock, Env, Files, Net, Random, SimFiles, SimNetwork, Stream, Tasks};
use ottla_net::Reply;
use ottla_node::Node;
use ottla_protocol::StrBytes;
use ottla_protocol::api::{ApiKey, supported_apis};
use ottla_protocol::batch::BatchBuilder;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::fetch::{FetchPartition, FetchTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    AlterClientQuotasRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    FetchRequest, FetchResponse, MetadataRequest, ProduceRequest, TopicName,
};
use ottla_protocol::peer::{PeerRequest, read_response, write_request};
use ottla_protocol::wire::ResponseRecords;
use ottla_security::quota::Client;

const ADDRESS: &str = "127.0.0.1:9092";
const THROTTLED: i16 = ErrorCode::ThrottlingQuotaExceeded as i16;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn name(text: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(text))
}

/// Runs `scenario` on a combined node that has the topic `t`.
fn on_node(scenario: impl AsyncFnOnce(&Node)) {
    TestHost::new().start(&[], scenario, Ending::Shutdown).unwrap();
}

/// A client that ignores throttle times, so that only the broker holds it back.
struct Connection {
    stream: Stream,
    client_id: &'static str,
}

impl Connection {
    async fn open(node: &Node, client_id: &'static str) -> Self {
        Self { stream: node.broker().env.net.connect(ADDRESS).await.unwrap(), client_id }
    }

    async fn send<R: PeerRequest>(&mut self, request: &R, version: i16) -> std::io::Result<()> {
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        write_request(request, version, 0, self.client_id, &mut frame).unwrap();
        let size = frame.len() as i32 - 4;
        frame[..4].copy_from_slice(&size.to_be_bytes());
        self.stream.write_all(&frame).await
    }

    async fn try_call<R: PeerRequest>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        self.send(request, version).await.ok()?;
        let mut frame = vec![0; self.stream.read_i32().await.ok()? as usize];
        self.stream.read_exact(&mut frame).await.ok()?;
        Some(read_response::<R>(frame.into(), version).unwrap().1)
    }

    async fn call<R: PeerRequest>(&mut self, request: &R, version: i16) -> R::Response {
        self.try_call(request, version).await.expect("a response")
    }

    /// Sets a quota of the default entity of a type, or removes it if `value` is `None`.
    async fn set_default(
        &mut self,
        entity_type: &'static str,
        key: &'static str,
        value: Option<f64>,
    ) {
        let entity = EntityData::default()
            .with_entity_type(StrBytes::from_static_str(entity_type))
            .with_entity_name(None);
        let operation = OpData::default()
            .with_key(StrBytes::from_static_str(key))
            .with_value(value.unwrap_or_default())
            .with_remove(value.is_none());
        let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![operation]);
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        assert_eq!(self.call(&request, 1).await.entries[0].error_code, 0);
    }

    /// Returns the throttle time.
    async fn produce(&mut self, size_bytes: usize) -> i32 {
        let response = self.call(&produce_request(size_bytes, 1), 9).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        response.throttle_time_ms
    }

    /// Returns the error code and the throttle time.
    async fn create(&mut self, topic: &'static str, partitions: i32, version: i16) -> (i16, i32) {
        let topic = CreatableTopic::default()
            .with_name(name(topic))
            .with_num_partitions(partitions)
            .with_replication_factor(1);
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(9_000);
        let response = self.call(&request, version).await;
        (response.topics[0].error_code, response.throttle_time_ms)
    }
}

/// Gives each client id a quota of its own.
async fn limit_clients(node: &Node, key: &'static str, value: f64) {
    Connection::open(node, "admin").await.set_default("client-id", key, Some(value)).await;
}

fn produce_request(size_bytes: usize, acks: i16) -> ProduceRequest {
    let mut batch = BatchBuilder::new(0);
    batch.push(NOW_MS, None, Some(&vec![0; size_bytes]), &[]);
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.build()) }];
    let topic = TopicProduceData { name: name("t").0, partition_data, ..Default::default() };
    ProduceRequest { acks, timeout_ms: 1_000, topic_data: vec![topic], ..Default::default() }
}

/// A fetch of `t-0` without a session.
fn fetch_request(fetch_offset: i64) -> FetchRequest {
    let partitions =
        vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
    let topic = FetchTopic { topic: name("t").0, partitions, ..Default::default() };
    FetchRequest { topics: vec![topic], ..Default::default() }
}

fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let sizes = partitions.map(|partition| match &partition.records {
        Some(ResponseRecords::InMemory(bytes)) => bytes.len(),
        _ => 0,
    });
    sizes.sum()
}

/// Uses up the request quota of the clients that have no id. No time passes in simulated work.
fn exhaust_request_quota(node: &Node) {
    let client = Client { user: "ANONYMOUS".into(), client_id: "".into() };
    node.broker().quotas.record_request_time(&client, Duration::from_secs(100));
}

fn throttle_of(reply: &Reply) -> Option<Duration> {
    match reply {
        Reply::Frame { throttle, .. } => Some(*throttle),
        _ => None,
    }
}

#[test]
fn a_throttled_producer_is_answered_at_once_and_then_not_read() {
    on_node(async |node| {
        let clock = &node.broker().env.clock;
        limit_clients(node, "producer_byte_rate", 50_000.0).await;
        for (acks, client_id) in [(1, "acks"), (0, "none")] {
            let mut producer = Connection::open(node, client_id).await;
            let start = clock.now();
            match acks {
                0 => producer.send(&produce_request(600_000, 0), 9).await.unwrap(),
                _ => assert_eq!(producer.produce(600_000).await, 2_002),
            }
            assert!(clock.now() - start < ms(100));
            producer.call(&MetadataRequest::default(), 12).await;
            assert!((ms(2_002)..ms(2_100)).contains(&(clock.now() - start)), "acks={acks}");
        }
        let mut producer = Connection::open(node, "acks").await;
        assert!(producer.produce(1).await > 0, "other connections share the quota");
        producer.set_default("client-id", "producer_byte_rate", None).await;
        assert_eq!(producer.produce(600_000).await, 0);
    });
}

#[test]
fn a_greedy_producer_is_held_to_its_quota_while_a_modest_one_never_waits() {
    on_node(async |node| {
        let clock = &node.broker().env.clock;
        limit_clients(node, "producer_byte_rate", 10_000.0).await;
        let end = clock.deadline_in(Duration::from_secs(60));
        let greedy = async {
            let (mut connection, mut sent_bytes) = (Connection::open(node, "greedy").await, 0);
            while clock.now() < end {
                connection.produce(20_000).await;
                sent_bytes += 20_000;
            }
            sent_bytes
        };
        let modest = async {
            let mut connection = Connection::open(node, "modest").await;
            while clock.now() < end {
                let start = clock.now();
                assert_eq!(connection.produce(5_000).await, 0);
                assert!(clock.now() - start < ms(100));
                clock.sleep(ms(1_000)).await;
            }
        };
        let (sent_bytes, ()) = tokio::join!(greedy, modest);
        assert!((500_000..=800_000).contains(&sent_bytes), "{sent_bytes}");
    });
}

#[test]
fn a_throttled_fetch_is_empty_and_its_session_sends_the_records_later() {
    on_node(async |node| {
        limit_clients(node, "consumer_byte_rate", 1_000.0).await;
        let mut consumer = Connection::open(node, "c").await;
        consumer.produce(8_000).await;
        let first = consumer.call(&FetchRequest { session_epoch: 0, ..fetch_request(0) }, 12).await;
        assert_eq!((record_bytes(&first) / 1_000, first.throttle_time_ms), (8, 0));
        consumer.produce(4_000).await;
        let session_id = first.session_id;
        let mut request = FetchRequest { session_id, session_epoch: 1, ..fetch_request(1) };
        let last = loop {
            let response = consumer.call(&request, 12).await;
            assert_eq!((response.error_code, response.session_id), (0, session_id));
            if response.throttle_time_ms == 0 {
                break response;
            }
            assert!(response.responses.is_empty());
            request.topics.clear();
            request.session_epoch += 1;
        };
        assert!(request.session_epoch > 1);
        assert_eq!(record_bytes(&last) / 1_000, 4);
        assert_eq!(last.responses[0].partitions[0].high_watermark, 2);
        let sent_bytes = node.broker().metrics.bytes_out.for_topic("t").get() as usize;
        assert_eq!(sent_bytes, record_bytes(&first) + record_bytes(&last));
    });
}

#[test]
fn a_batch_larger_than_a_whole_consumer_quota_arrives_alone_and_is_paid_for_afterwards() {
    on_node(async |node| {
        limit_clients(node, "consumer_byte_rate", 100.0).await;
        let mut consumer = Connection::open(node, "c").await;
        for _ in 0..3 {
            consumer.produce(5_000).await;
        }
        for offset in 0..3 {
            let response = consumer.call(&fetch_request(offset), 12).await;
            assert_eq!(record_bytes(&response) / 1_000, 5);
            assert_eq!(response.throttle_time_ms / 10_000, 4);
        }
    });
}

#[test]
fn a_consumer_that_always_exceeds_its_request_quota_gets_records_every_eleven_windows() {
    on_node(async |node| {
        Connection::open(node, "p").await.produce(100).await;
        limit_clients(node, "request_percentage", 1.0).await;
        let mut consumer = Connection::open(node, "").await;
        let mut served = Vec::new();
        for second in 0..24 {
            exhaust_request_quota(node);
            let response = consumer.call(&fetch_request(0), 12).await;
            assert_eq!(response.throttle_time_ms, 1_000);
            served.extend((record_bytes(&response) > 0).then_some(second));
        }
        assert_eq!(served, [11, 23]);
    });
}

#[test]
fn waiting_for_records_does_not_count_as_request_time() {
    on_node(async |node| {
        limit_clients(node, "request_percentage", 1.0).await;
        let mut consumer = Connection::open(node, "c").await;
        let request = FetchRequest { max_wait_ms: 5_000, min_bytes: 1, ..fetch_request(0) };
        for _ in 0..2 {
            assert_eq!(consumer.call(&request, 12).await.throttle_time_ms, 0);
        }
    });
}

#[test]
fn every_response_mutes_its_connection_and_tells_the_time_if_it_has_the_field() {
    on_node(async |node| {
        limit_clients(node, "request_percentage", 1.0).await;
        exhaust_request_quota(node);
        // Denied requests return at once, and none of them is exempt.
        let client = DispatchClient::with_rule(node, |_, _| false);
        let mut untold = Vec::new();
        for spec in supported_apis().filter(|spec| spec.scope.has_broker()) {
            for version in spec.min_version..=spec.max_version {
                let body = request_body(node, spec.key, version);
                let reply = client.send_body(spec.key, version, body).await;
                let Some(throttle) = throttle_of(&reply) else { continue };
                assert_eq!(throttle, ms(1_000), "{} v{version}", spec.key);
                let frame = response_frame(reply);
                let is_told = frame.windows(4).any(|bytes| bytes == 1_000_i32.to_be_bytes());
                if version == spec.max_version && !is_told {
                    untold.push(spec.key);
                }
            }
        }
        use ApiKey::*;
        #[rustfmt::skip]
        let without_the_field = [
            SaslHandshake, WriteTxnMarkers, SaslAuthenticate, DescribeQuorum, InitializeShareGroupState,
            ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState, ReadShareGroupStateSummary,
        ];
        assert_eq!(untold, without_the_field);
    });
}

#[test]
fn requests_of_nodes_are_exempt_only_for_those_who_may_act_as_nodes() {
    on_node(async |node| {
        limit_clients(node, "request_percentage", 1.0).await;
        exhaust_request_quota(node);
        let mut follower_fetch = BytesMut::new();
        let request = FetchRequest { replica_id: 7, ..fetch_request(0) };
        request.encode_request(&mut follower_fetch, 12).unwrap();
        let requests: [(ApiKey, i16, Bytes); 3] = [
            (ApiKey::Fetch, 12, follower_fetch.freeze()),
            (ApiKey::WriteTxnMarkers, 1, request_body(node, ApiKey::WriteTxnMarkers, 1)),
            (ApiKey::AddPartitionsToTxn, 4, request_body(node, ApiKey::AddPartitionsToTxn, 4)),
        ];
        let clients = [
            (DispatchClient::unrestricted(node), 0),
            (DispatchClient::with_rule(node, |_, _| true), 0),
            (DispatchClient::restricted(node), 1_000),
        ];
        for (client, throttle_ms) in clients {
            for (key, version, body) in requests.clone() {
                let reply = client.send_body(key, version, body).await;
                assert_eq!(throttle_of(&reply), Some(ms(throttle_ms)), "{key}");
            }
        }
    });
}

/// With a rate of 1, a client that has created 20 partitions is in debt for nine seconds.
async fn check_mutation_quota(connect: impl AsyncFn() -> Connection, clock: &Clock) {
    connect().await.set_default("user", "controller_mutation_rate", Some(1.0)).await;
    assert_eq!(connect().await.create("a", 20, 7).await, (0, 0));
    let mut rejected = connect().await;
    let (code, throttle_ms) = rejected.create("b", 1, 7).await;
    assert!(code == THROTTLED && (8_000..=9_000).contains(&throttle_ms), "{code} {throttle_ms}");
    let rejected_at = clock.now();

    let topic = CreatePartitionsTopic::default().with_name(name("a")).with_assignments(None);
    let growth = CreatePartitionsRequest::default().with_topics(vec![topic.with_count(21)]);
    let response = connect().await.call(&growth.with_timeout_ms(9_000), 3).await;
    assert_eq!(response.results[0].error_code, THROTTLED);
    let deletion = DeleteTopicsRequest::default().with_topic_names(vec![name("a")]);
    let response = connect().await.call(&deletion.with_timeout_ms(9_000), 5).await;
    assert_eq!(response.responses[0].error_code, THROTTLED);
    let topic = MetadataRequestTopic::default().with_name(Some(name("auto")));
    let lookup = MetadataRequest::default().with_topics(Some(vec![topic]));
    let response = connect().await.call(&lookup, 12).await;
    assert_eq!(response.topics[0].error_code, ErrorCode::UnknownTopicOrPartition as i16);

    // The connection is muted until the debt is paid, and the topic can then be created.
    clock.sleep(ms(5)).await;
    rejected.call(&MetadataRequest::default(), 12).await;
    assert!(clock.now() - rejected_at >= ms(8_000));
    clock.sleep(ms(5)).await;
    assert_eq!(connect().await.call(&lookup, 12).await.topics[0].error_code, 0);
    let (code, throttle_ms) = connect().await.create("old", 5, 5).await;
    assert!(code == 0 && (5_000..=6_000).contains(&throttle_ms), "{code} {throttle_ms}");
}

#[test]
fn partitions_beyond_the_mutation_quota_are_rejected_since_the_versions_that_know_it() {
    on_node(async |node| {
        let connect = async || Connection::open(node, "c").await;
        check_mutation_quota(connect, &node.broker().env.clock).await;
    });
}

#[tokio::test(start_paused = true)]
async fn the_mutation_quota_holds_for_requests_that_a_broker_forwards() {
    let network = SimNetwork::new(Random::seeded(1), Duration::ZERO);
    let clock = Clock::simulated(NOW_MS);
    let host = |id: u8| Env {
        clock: clock.clone(),
        files: Files::Sim(SimFiles::default()),
        net: Net::Sim(network.host([10, 0, 0, id].into())),
        tasks: Tasks::simulated(Random::seeded(id.into())),
        random: Random::seeded(id.into()),
    };
    let mut nodes = Vec::new();
    for (id, role, listener) in [
        (1, "controller", "CONTROLLER://10.0.0.1:9093"),
        (2, "broker", "PLAINTEXT://10.0.0.2:9092"),
    ] {
        let settings = [
            ("node.id", &*id.to_string()),
            ("process.roles", role),
            ("listeners", listener),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@10.0.0.1:9093"),
            ("log.dirs", "/data"),
        ];
        let mut options = node_options(&settings, "unused");
        options.topics.clear();
        nodes.push(Node::start(options, host(id)).await.unwrap());
    }
    let net = host(9).net;
    let connect =
        async || Connection { stream: net.connect("10.0.0.2:9092").await.unwrap(), client_id: "c" };
    check_mutation_quota(connect, &clock).await;
}

#[test]
fn the_eleventh_connection_of_an_address_with_rate_one_is_closed_after_a_second() {
    on_node(async |node| {
        let clock = &node.broker().env.clock;
        let mut admin = Connection::open(node, "admin").await;
        admin.set_default("ip", "connection_creation_rate", Some(1.0)).await;
        for _ in 0..10 {
            Connection::open(node, "c").await.call(&MetadataRequest::default(), 12).await;
        }
        let start = clock.now();
        let mut refused = Connection::open(node, "c").await;
        assert!(refused.try_call(&MetadataRequest::default(), 12).await.is_none());
        assert!((ms(900)..ms(1_100)).contains(&(clock.now() - start)));
        admin.set_default("ip", "connection_creation_rate", None).await;
        Connection::open(node, "c").await.call(&MetadataRequest::default(), 12).await;
    });
}
