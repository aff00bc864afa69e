//! Tests of `broker::authorization` against a simulated node. The node has the topics
//! `t` and `secret`.

mod acls;
mod cluster;
mod every_api;
mod groups;
mod quorum;
mod records;
mod streams;
mod topics;
mod transactions;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::test_client::{DispatchClient, request_body, response_frame, topic_id};
use super::testing::{Ending, TestHost};
use ottla_node::Node;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_security::{AclOperation, Resource};

const TOPIC_DENIED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
const CLUSTER_DENIED: i16 = ErrorCode::ClusterAuthorizationFailed as i16;
const UNKNOWN_ID: i16 = ErrorCode::UnknownTopicId as i16;

fn with_node<T>(test: impl AsyncFnOnce(&Node) -> T) -> T {
    let settings =
        [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];
    let scenario = async |node: &Node| {
        let response = DispatchClient::unrestricted(node).call(&create_request("secret"), 7).await;
        assert_eq!(response.topics[0].error_code, 0);
        test(node).await
    };
    TestHost::new().start(&settings, scenario, Ending::Shutdown).unwrap()
}

fn create_request(name: &'static str) -> CreateTopicsRequest {
    let topic = CreatableTopic::default().with_name(topic_name(name));
    let topic = topic.with_num_partitions(1).with_replication_factor(1);
    CreateTopicsRequest::default().with_topics(vec![topic])
}

fn topic_name(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

/// How often responses to `key` have carried `code`, at any depth.
fn error_count(node: &Node, key: ApiKey, code: ErrorCode) -> u64 {
    let series = format!(r#"errors_total{{error="{}",request="{}"}} "#, code.name(), key.name());
    let page = node.broker().metrics.render();
    page.lines().find_map(|line| line.split_once(&series)?.1.parse().ok()).unwrap_or(0)
}
