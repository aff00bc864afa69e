//! Tests of the API layer that need more than one role: a controller's listener, and a second
//! broker beside the simulated node. That node has the topic `t` with four partitions.

mod controller_listener;
mod envelope;
mod repeats;
mod second_broker;
mod security_records;
mod telemetry;

use super::test_client::{DispatchClient, request_body, response_frame};
use super::testing::{Ending, TestHost};
use ottla_node::Node;
use ottla_protocol::StrBytes;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{CreateTopicsRequest, TopicName};

fn with_node<T>(test: impl AsyncFnOnce(&Node) -> T) -> T {
    TestHost::new().start(&[], test, Ending::Kill).unwrap()
}

fn controller_client(node: &Node) -> DispatchClient {
    DispatchClient::unrestricted(node).on_controller_listener()
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::try_from(number).unwrap()
}

fn create_request(name: &str, partitions: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic::default().with_name(TopicName(text(name)));
    let topic = topic.with_num_partitions(partitions).with_replication_factor(1);
    CreateTopicsRequest::default().with_topics(vec![topic])
}
