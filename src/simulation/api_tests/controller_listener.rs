//! What a controller listener serves, and what it makes of a peer's bad requests.

use uuid::Uuid;

use super::*;
use ::ottla_quorum::decode_batches;
use ottla_base::common::BrokerId;
use ottla_controller::FEATURES;
use ottla_net::Reply;
use ottla_protocol::api::supported_apis;
use ottla_protocol::messages::assign_replicas_to_dirs::{DirectoryData, PartitionData, TopicData};
use ottla_protocol::messages::fetch::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_snapshot::{PartitionSnapshot, TopicSnapshot};
use ottla_protocol::messages::registration::{Feature, Listener};
use ottla_protocol::messages::*;
use ottla_protocol::wire::ResponseRecords;

fn registration(node: &Node) -> BrokerRegistrationRequest {
    let features = FEATURES.iter().map(|feature| Feature {
        name: text(feature.name),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    });
    BrokerRegistrationRequest {
        broker_id: 7,
        cluster_id: text(&node.broker().cluster_id),
        incarnation_id: Uuid::from_u128(7),
        listeners: vec![Listener {
            name: text("PLAINTEXT"),
            host: text("h"),
            ..Default::default()
        }],
        features: features.collect(),
        log_dirs: vec![Uuid::from_u128(7_000)],
        ..Default::default()
    }
}

fn fetch_request(fetch_offset: i64) -> FetchRequest {
    let partitions = vec![FetchPartition { fetch_offset, ..Default::default() }];
    let topic = FetchTopic { topic_id: Uuid::from_u128(1), partitions, ..Default::default() };
    FetchRequest { topics: vec![topic], ..Default::default() }
}

#[test]
fn each_listener_serves_exactly_the_keys_that_it_lists() {
    with_node(async |node| {
        let request = ApiVersionsRequest {
            client_software_name: text("a"),
            client_software_version: text("1"),
            ..Default::default()
        };
        for client in [DispatchClient::unrestricted(node), controller_client(node)] {
            let listed = client.call_as_node(&request).await.api_keys;
            assert!(listed.iter().all(|api| api.api_key != ApiKey::OttlaQuorum as i16));
            // These are listed only while there is a subscription.
            let telemetry = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];
            for api in supported_apis().filter(|api| !telemetry.contains(&api.key)) {
                let body = request_body(node, api.key, api.min_version);
                let reply = client.send_body(api.key, api.min_version, body).await;
                let is_listed = listed.iter().any(|it| it.api_key == api.key as i16);
                assert_eq!(matches!(reply, Reply::Frame { .. }), is_listed, "{}", api.key);
            }
        }
    });
}

#[test]
fn only_a_controller_listener_takes_messages_for_the_quorum() {
    with_node(async |node| {
        let key = ApiKey::OttlaQuorum;
        let client = DispatchClient::unrestricted(node);
        let reply = client.send_body(key, 0, request_body(node, key, 0)).await;
        assert!(matches!(reply, Reply::Close(_)));
        let response = controller_client(node).call_as_node(&OttlaQuorumRequest::default()).await;
        assert_eq!(code(response.error_code), ErrorCode::InvalidRequest);
    });
}

#[test]
fn a_registered_broker_is_unfenced_once_it_has_caught_up() {
    with_node(async |node| {
        let client = controller_client(node);
        let broker_epoch = client.call_as_node(&registration(node)).await.broker_epoch;
        for (current_metadata_offset, is_fenced) in
            [(broker_epoch - 1, true), (broker_epoch, false)]
        {
            let request = BrokerHeartbeatRequest {
                broker_id: 7,
                broker_epoch,
                current_metadata_offset,
                cordoned_log_dirs: Some(vec![Uuid::from_u128(7_000)]),
                ..Default::default()
            };
            let response = client.call_as_node(&request).await;
            assert_eq!((response.error_code, response.is_fenced), (0, is_fenced));
        }
        let image = node.controller_apis().committed_metadata.image();
        let cordoned = &image.broker(BrokerId(7)).unwrap().cordoned_log_dirs;
        assert_eq!(*cordoned, Some(vec![Uuid::from_u128(7_000)]));
    });
}

#[test]
fn a_bad_registration_is_rejected_and_the_controller_goes_on() {
    use ErrorCode::*;
    type Edit = fn(&mut BrokerRegistrationRequest);
    #[rustfmt::skip] // columns
    let table: [(Edit, ErrorCode); 9] = [
        (|it| it.cluster_id = text("other"),                          InconsistentClusterId),
        (|it| it.is_migrating_zk_broker = true,                       BrokerIdNotRegistered),
        (|it| it.broker_id = -1,                                      InvalidRegistration),
        (|it| it.features.clear(),                                    InvalidRegistration),
        (|it| it.log_dirs.clear(),                                    InvalidRegistration),
        (|it| it.log_dirs = (900..90_000).map(Uuid::from_u128).collect(), InvalidRegistration),
        (|it| it.listeners = vec![it.listeners[0].clone(); 90_000],   InvalidRegistration),
        (|it| it.listeners[0].host = text(&"h".repeat(32_767)),       InvalidRegistration),
        (|_| (),                                                      None),
    ];
    with_node(async |node| {
        for (index, (edit, expected)) in table.into_iter().enumerate() {
            let mut request = registration(node);
            edit(&mut request);
            let response = controller_client(node).call_as_node(&request).await;
            assert_eq!(code(response.error_code), expected, "row {index}");
        }
    });
}

#[test]
fn a_rack_that_outgrows_a_record_when_its_invalid_utf8_is_replaced_is_rejected() {
    use ottla_protocol::peer::{PeerRequest, read_response};
    with_node(async |node| {
        let rack = Some(text(&"~".repeat(20_000)));
        let mut body = bytes::BytesMut::new();
        BrokerRegistrationRequest { rack, ..registration(node) }
            .encode_request(&mut body, 4)
            .unwrap();
        body[500..15_000].fill(0xff);
        let reply =
            controller_client(node).send_body(ApiKey::BrokerRegistration, 4, body.freeze()).await;
        let (_, response) =
            read_response::<BrokerRegistrationRequest>(response_frame(reply), 4).unwrap();
        assert_eq!(code(response.error_code), ErrorCode::InvalidRegistration);
    });
}

#[test]
fn an_unformatted_broker_learns_the_cluster_id_at_any_metadata_version() {
    use ottla_protocol::records::metadata::FeatureLevelRecord;
    with_node(async |node| {
        // No request can lower the version this far.
        let publisher = &node.controller_apis().committed_metadata;
        let mut image = (*publisher.image()).clone();
        let record = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 14 };
        let position = ottla_base::machine::Position(image.end_offset);
        image.apply(&record.into(), position);
        publisher.publish_image(image.into());

        let (env, contacts) = (&node.context().env, ["127.0.0.1:9093".to_owned()]);
        let deadline = env.clock.deadline_in(std::time::Duration::from_secs(1));
        let connector = &node.context().security.to_controllers;
        let discovery = ottla_cluster::discover_cluster_id(connector, &contacts);
        let cluster_id = env.clock.timeout_at(deadline, discovery).await;
        assert_eq!(cluster_id.as_deref(), Some(&*node.broker().cluster_id));
    });
}

#[test]
fn requests_without_content_get_an_error() {
    use ErrorCode::*;
    with_node(async |node| {
        let client = controller_client(node);
        let empty_topic =
            FetchSnapshotRequest { topics: vec![TopicSnapshot::default()], ..Default::default() };
        let add_voter = AddRaftVoterRequest { cluster_id: Option::None, ..Default::default() };
        #[rustfmt::skip] // columns
        let table = [
            (client.call_as_node(&FetchRequest::default()).await.error_code,                InvalidRequest),
            (client.call_as_node(&FetchSnapshotRequest::default()).await.error_code,        InvalidRequest),
            (client.call_as_node(&empty_topic).await.error_code,                            InvalidRequest),
            (client.call_as_node(&BrokerHeartbeatRequest::default()).await.error_code,      StaleBrokerEpoch),
            (client.call_as_node(&AllocateProducerIdsRequest::default()).await.error_code,  StaleBrokerEpoch),
            (client.call_as_node(&AssignReplicasToDirsRequest::default()).await.error_code, StaleBrokerEpoch),
            (client.call_as_node(&add_voter).await.error_code,                              InvalidRequest),
            (client.call_as_node(&RemoveRaftVoterRequest::default()).await.error_code,      InconsistentClusterId),
            (client.call_as_node(&UpdateRaftVoterRequest::default()).await.error_code,      InconsistentClusterId),
        ];
        for (index, (actual, expected)) in table.into_iter().enumerate() {
            assert_eq!(code(actual), expected, "row {index}");
        }
    });
}

#[test]
fn assignments_beyond_one_batch_are_answered_one_by_one() {
    with_node(async |node| {
        let image = node.broker().image();
        let own = image.broker(node.broker().id).unwrap();
        let partitions = (0..20_000).map(|partition_index| PartitionData { partition_index });
        let topic = TopicData {
            topic_id: image.topic("t").unwrap().id.0,
            partitions: partitions.collect(),
        };
        let directories = [own.log_dirs[0], Uuid::from_u128(999)]
            .map(|id| DirectoryData { id, topics: vec![topic.clone()] });
        let request = AssignReplicasToDirsRequest {
            broker_id: own.id.0,
            broker_epoch: own.epoch,
            directories: directories.to_vec(),
        };
        let response = controller_client(node).call_as_node(&request).await;
        let codes = [(0, 3), (0, 19_999), (1, 3)].map(|(dir, index)| {
            code(response.directories[dir].topics[0].partitions[index].error_code)
        });
        assert_eq!(codes, [ErrorCode::None, ErrorCode::UnknownTopicOrPartition, ErrorCode::None]);
    });
}

#[test]
fn a_fetch_returns_the_committed_metadata_and_names_the_leader() {
    with_node(async |node| {
        let end_offset = node.broker().image().end_offset;
        let response = controller_client(node).call_as_node(&fetch_request(0)).await;
        let partition = &response.responses[0].partitions[0];
        let Some(ResponseRecords::InMemory(batches)) = &partition.records else {
            panic!("no records")
        };
        assert_eq!(decode_batches(batches).unwrap().len() as i64, end_offset);
        assert_eq!(partition.high_watermark, end_offset);
        assert_eq!(partition.current_leader.leader_id, node.broker().id.0);
        assert_eq!(response.node_endpoints[0].port, 9093);
    });
}

#[test]
fn a_broker_whose_last_batch_is_not_in_the_log_is_not_served() {
    with_node(async |node| {
        let client = controller_client(node);
        let response = client.call_as_node(&fetch_request(0)).await;
        let partition = &response.responses[0].partitions[0];
        let Some(ResponseRecords::InMemory(batches)) = &partition.records else {
            panic!("no records")
        };
        let (first, _) = ottla_protocol::batch::batches(batches).next().unwrap().unwrap();
        let table = [
            (first.next_offset(), first.crc, ErrorCode::None),
            (first.next_offset(), !first.crc, ErrorCode::OffsetOutOfRange),
            (first.next_offset() - 1, first.crc, ErrorCode::OffsetOutOfRange),
        ];
        for (offset, crc, expected) in table {
            let mut request = fetch_request(offset);
            request.topics[0].partitions[0].last_batch_crc = i64::from(crc);
            let response = client.call_as_node(&request).await;
            assert_eq!(code(response.responses[0].partitions[0].error_code), expected);
        }
    });
}

#[test]
fn the_metadata_is_not_served_to_another_cluster_or_beyond_what_exists() {
    with_node(async |node| {
        let client = controller_client(node);
        let foreign = FetchRequest { cluster_id: Some(text("other")), ..fetch_request(0) };
        let response = client.call_as_node(&foreign).await;
        assert_eq!(code(response.error_code), ErrorCode::InconsistentClusterId);
        for (offset, expected) in
            [(-1, ErrorCode::InvalidRequest), (i64::MAX, ErrorCode::OffsetOutOfRange)]
        {
            let response = client.call_as_node(&fetch_request(offset)).await;
            assert_eq!(code(response.responses[0].partitions[0].error_code), expected);
        }
        let table = [
            ("t", ErrorCode::UnknownTopicOrPartition),
            ("__cluster_metadata", ErrorCode::SnapshotNotFound),
        ];
        for (name, expected) in table {
            let topic =
                TopicSnapshot { name: text(name), partitions: vec![PartitionSnapshot::default()] };
            let request = FetchSnapshotRequest { topics: vec![topic], ..Default::default() };
            let response = client.call_as_node(&request).await;
            assert_eq!(code(response.topics[0].partitions[0].error_code), expected);
        }
    });
}
