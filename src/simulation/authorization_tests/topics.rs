//! Listing, creating, configuring and deleting topics with partial permissions.

use std::pin::pin;
use std::task::{Context, Waker};

use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DeleteTopicsRequest, DescribeConfigsRequest, DescribeTopicPartitionsRequest, MetadataRequest,
    MetadataResponse,
};

use super::*;
use ottla_base::common::TopicId;
use ottla_base::machine::{AppendMode, JournalEntry, Position, Record};
use ottla_broker::Broker;
use ottla_controller::{DeleteTopicsParams, TopicReference};
use ottla_protocol::records::metadata::{MetadataRecord, RemoveTopicRecord};

fn by_name(name: &'static str) -> MetadataRequestTopic {
    MetadataRequestTopic::default().with_name(Some(topic_name(name)))
}

fn metadata_request(topics: &[MetadataRequestTopic]) -> MetadataRequest {
    MetadataRequest::default().with_topics(Some(topics.to_vec()))
}

fn summarize(response: &MetadataResponse) -> Vec<(Option<&str>, i16)> {
    let topics = response.topics.iter();
    topics.map(|topic| (topic.name.as_ref().map(|name| name.as_str()), topic.error_code)).collect()
}

#[test]
fn metadata_reveals_nothing_about_a_hidden_topic() {
    with_node(async |node| {
        let by_id = MetadataRequestTopic::default().with_topic_id(topic_id(node, "secret"));
        let table = [
            (12, MetadataRequest::default().with_topics(None), (Some("t"), 0)),
            (0, metadata_request(&[]), (Some("t"), 0)),
            (0, metadata_request(&[by_name("secret")]), (Some("secret"), TOPIC_DENIED)),
            (12, metadata_request(&[by_id, by_name("ignored")]), (None, TOPIC_DENIED)),
        ];
        for (version, request, expected) in table {
            let response = DispatchClient::restricted(node).call(&request, version).await;
            assert_eq!(summarize(&response), [expected], "v{version} {request:?}");
        }
    });
}

#[test]
fn auto_creation_needs_create_permission() {
    with_node(async |node| {
        let client = DispatchClient::with_rule(node, |operation, resource| {
            operation == AclOperation::Describe || resource == Resource::Topic("mine")
        });
        let response = client.call(&metadata_request(&["other", "mine"].map(by_name)), 12).await;
        assert_eq!(summarize(&response), [(Some("mine"), 0), (Some("other"), TOPIC_DENIED)]);
        assert!(node.broker().image().topic("other").is_none());
    });
}

/// Deletes a topic without yielding, by publishing the controller's record ahead of its commit.
fn delete_immediately(broker: &Broker, id: TopicId) {
    let image = broker.image();
    let Some(topic) = image.topics().by_id(id) else { return };
    let topics = vec![TopicReference { name: None, id: topic.id }];
    let params = DeleteTopicsParams { topics, ..Default::default() };
    let controller = &broker.local_controller.as_ref().unwrap().handle;
    let _ = pin!(controller.submit(params)).poll(&mut Context::from_waker(Waker::noop()));
    let record = MetadataRecord::from(RemoveTopicRecord { topic_id: topic.id.0 });
    let entry = JournalEntry {
        position: Position(image.end_offset),
        timestamp_ms: 0,
        kind: AppendMode::default().entry_kind(),
        record: Some(Record::encode(&record)),
    };
    broker.applied_metadata.publish(&[entry]).unwrap();
}

#[test]
fn a_topic_deleted_during_authorization_is_not_recreated_without_permission() {
    with_node(async |node| {
        let broker = node.broker().clone();
        let id = TopicId(topic_id(node, "t"));
        let client = DispatchClient::with_rule(node, move |operation, resource| {
            if operation == AclOperation::Create {
                delete_immediately(&broker, id);
            }
            operation == AclOperation::Describe || resource == Resource::Topic("mine")
        });
        let request = metadata_request(&["t", "mine", "t"].map(by_name))
            .with_include_topic_authorized_operations(true);
        let response = client.call(&request, 12).await;
        assert_eq!(summarize(&response), [(Some("t"), 0), (Some("mine"), 0)]);
        assert_eq!(response.topics[0].topic_authorized_operations, 1 << 8);
        assert!(node.broker().image().topic("t").is_none(), "the topic was recreated");
    });
}

#[test]
fn authorized_operations_list_only_what_is_allowed() {
    with_node(async |node| {
        let client = DispatchClient::with_rule(node, |operation, _| {
            matches!(operation, AclOperation::Read | AclOperation::Describe)
        });
        let request =
            metadata_request(&[by_name("t")]).with_include_topic_authorized_operations(true);
        let response = client.call(&request, 12).await;
        assert_eq!(response.topics[0].topic_authorized_operations, (1 << 3) | (1 << 8));
    });
}

#[test]
fn hidden_topics_take_no_space_in_a_page_of_partitions() {
    with_node(async |node| {
        for cursor in [None, Some(Cursor::default().with_topic_name(topic_name("secret")))] {
            let request = DescribeTopicPartitionsRequest::default()
                .with_response_partition_limit(1)
                .with_cursor(cursor);
            let response = DispatchClient::restricted(node).call(&request, 0).await;
            let names: Vec<_> = response.topics.into_iter().map(|topic| topic.name).collect();
            assert_eq!(names, [Some(topic_name("t"))]);
            assert_eq!(response.next_cursor.unwrap().partition_index, 1);
        }
    });
}

#[test]
fn a_denied_name_gets_one_error_in_a_page_of_partitions_even_if_it_is_empty() {
    with_node(async |node| {
        let client =
            DispatchClient::with_rule(node, |_, resource| resource == Resource::Topic("t"));
        let topics = ["secret", "", "t", "secret"];
        let topics = topics.map(|name| TopicRequest::default().with_name(topic_name(name)));
        let request = DescribeTopicPartitionsRequest::default().with_topics(topics.to_vec());
        let topics = client.call(&request, 0).await.topics;
        let codes: Vec<_> = topics.iter().map(|topic| topic.error_code).collect();
        assert_eq!(codes, [0, TOPIC_DENIED, TOPIC_DENIED]);
    });
}

#[test]
fn a_new_topics_configs_need_describe_configs_permission() {
    with_node(async |node| {
        let client =
            DispatchClient::with_rule(node, |operation, _| operation == AclOperation::Create);
        assert_eq!(client.call(&create_request("old"), 4).await.topics[0].error_code, 0);
        let topic = client.call(&create_request("new"), 7).await.topics.remove(0);
        assert_eq!((topic.error_code, topic.topic_config_error_code), (0, TOPIC_DENIED));
        assert_eq!(topic.configs, Some(Vec::new()));
    });
}

#[test]
fn configs_are_described_only_for_permitted_topics() {
    with_node(async |node| {
        let topic = DescribeConfigsResource::default().with_resource_type(2);
        let resources = ["secret", "t"].map(|name| topic.clone().with_resource_name(name.into()));
        let request = DescribeConfigsRequest::default().with_resources(resources.to_vec());
        let results = DispatchClient::restricted(node).call(&request, 4).await.results;
        let results = results.iter().map(|result| (result.error_code, result.configs.is_empty()));
        assert_eq!(results.collect::<Vec<_>>(), [(0, false), (TOPIC_DENIED, true)]);
    });
}

#[test]
fn deletion_by_id_neither_deletes_nor_names_a_hidden_topic() {
    with_node(async |node| {
        let by_id = |name| DeleteTopicState::default().with_topic_id(topic_id(node, name));
        let topics = ["secret", "missing", "t"].map(by_id).to_vec();
        let request = DeleteTopicsRequest::default().with_topics(topics).with_timeout_ms(5_000);
        let results = DispatchClient::restricted(node).call(&request, 6).await.responses;
        assert!(results[1..].iter().all(|result| result.error_message.is_some()), "{results:?}");
        let results = results.into_iter().map(|result| (result.name, result.error_code));
        let expected = [(Some(topic_name("t")), 0), (None, TOPIC_DENIED), (None, UNKNOWN_ID)];
        assert_eq!(results.collect::<Vec<_>>(), expected);
        assert!(node.broker().image().topic("secret").is_some());
    });
}
