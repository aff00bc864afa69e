//! Metadata (key 3): lists brokers, and topics with their leaders. v4 lets the client control topic
//! creation, v8 adds authorized operations (KIP-430), v10 topic ids (KIP-516), v12 lookup by id.

use std::collections::HashSet;
use std::sync::Arc;

use uuid::Uuid;

use super::{Call, Handler};
use crate::convert::{
    AUTHORIZED_OPERATIONS_OMITTED, CLUSTER_OPERATIONS, TOPIC_OPERATIONS, arc_str,
    authorized_operations, optional_wire_str, wire_str,
};
use crate::{Broker, Role, auto_create};
use ottla_base::common::{self, TopicId};
use ottla_metadata::{self as metadata, Image, PartitionRegistration, TopicImage};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};

/// The properties of a request that affect how a topic is described.
pub struct ResponseOptions<'a> {
    listener: &'a str,
    version: i16,
    topic_operations: i32,
}

impl<'a> ResponseOptions<'a> {
    pub fn new(request: &MetadataRequest, listener: &'a str, version: i16) -> Self {
        let topic_operations =
            authorized_operations(request.include_topic_authorized_operations, TOPIC_OPERATIONS);
        Self { listener, version, topic_operations }
    }
}

impl Handler for MetadataRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let version = call.header.version;
        let options = ResponseOptions::new(request, &call.listener.name, version);
        let requested = match &request.topics {
            Some(topics) if version > 0 || !topics.is_empty() => topics,
            _ => {
                let image = broker.image();
                let topics =
                    image.topics().iter().map(|topic| describe_topic(topic, &image, &options));
                return to_response(broker, &image, call, topics.collect());
            }
        };
        if requested.iter().any(|topic| !is_valid_for_version(topic, version)) {
            return invalid_request_response(requested);
        }
        if requested.iter().any(|topic| !topic.topic_id.is_nil()) {
            let image = broker.image();
            let topics = describe_topics_by_id(requested, &image, &options);
            return to_response(broker, &image, call, topics);
        }
        let names = distinct_names(requested);
        let may_create = request.allow_auto_topic_creation;
        let codes = auto_create::create_missing_topics(broker, call, &names, may_create).await;
        let image = broker.image();
        let mut existing = Vec::new();
        let mut missing = Vec::new();
        for (name, error_code) in names.iter().zip(codes) {
            match (image.topic(name), error_code) {
                (Some(topic), _) => existing.push(describe_topic(topic, &image, &options)),
                (None, code) => missing.push(topic_error(Some(name), Uuid::nil(), code, &options)),
            }
        }
        existing.append(&mut missing);
        to_response(broker, &image, call, existing)
    }
}

/// Only v12 and later may omit the name or give an id.
pub fn is_valid_for_version(topic: &MetadataRequestTopic, version: i16) -> bool {
    version >= 12 || (topic.name.is_some() && topic.topic_id.is_nil())
}

fn distinct_names(topics: &[MetadataRequestTopic]) -> Vec<Arc<str>> {
    let mut seen = HashSet::new();
    let names = topics.iter().filter_map(|topic| topic.name.as_ref());
    names.filter(|name| seen.insert(&***name)).map(|name| arc_str(name)).collect()
}

fn describe_topics_by_id(
    topics: &[MetadataRequestTopic],
    image: &Image,
    options: &ResponseOptions<'_>,
) -> Vec<MetadataResponseTopic> {
    let mut seen = HashSet::new();
    let ids = topics.iter().map(|topic| topic.topic_id);
    let (mut entries, mut known) = (Vec::new(), Vec::new());
    for id in ids.filter(|id| !id.is_nil() && seen.insert(*id)) {
        match image.topics().by_id(TopicId(id)) {
            Some(topic) => known.push(describe_topic(topic, image, options)),
            None => entries.push(topic_error(None, id, ErrorCode::UnknownTopicId, options)),
        }
    }
    entries.append(&mut known);
    entries
}

fn topic_error(
    name: Option<&Arc<str>>,
    id: Uuid,
    code: ErrorCode,
    options: &ResponseOptions<'_>,
) -> MetadataResponseTopic {
    // Kafka tells what the client could do with a topic of this name, although there is none.
    let operations = name.map_or(AUTHORIZED_OPERATIONS_OMITTED, |_| options.topic_operations);
    let is_internal = name.is_some_and(|name| metadata::is_internal_topic(name));
    let name = name.map(|name| TopicName(wire_str(name)));
    let name =
        if options.version < 12 { name.or_else(|| Some(TopicName(wire_str("")))) } else { name };
    MetadataResponseTopic::default()
        .with_error_code(code as i16)
        .with_name(name)
        .with_topic_id(id)
        .with_is_internal(is_internal)
        .with_topic_authorized_operations(operations)
}

pub fn describe_topic(
    topic: &TopicImage,
    image: &Image,
    options: &ResponseOptions<'_>,
) -> MetadataResponseTopic {
    let partitions = topic.partitions.iter();
    let partitions =
        partitions.map(|(index, partition)| describe_partition(*index, partition, image, options));
    MetadataResponseTopic::default()
        .with_name(Some(TopicName(wire_str(&topic.name))))
        .with_topic_id(topic.id.0)
        .with_is_internal(topic.is_internal())
        .with_partitions(partitions.collect())
        .with_topic_authorized_operations(options.topic_operations)
}

fn describe_partition(
    index: i32,
    partition: &PartitionRegistration,
    image: &Image,
    options: &ResponseOptions<'_>,
) -> MetadataResponsePartition {
    let is_reachable = |id: &common::BrokerId| is_reachable(image, *id, options.listener);
    let ids = |ids: &[common::BrokerId]| {
        // v0 lists only reachable replicas.
        let listed = ids.iter().filter(|id| options.version > 0 || is_reachable(id));
        listed.map(|id| BrokerId(id.0)).collect::<Vec<_>>()
    };
    let leader = partition.leader.filter(is_reachable);
    let code = match partition.leader {
        None => ErrorCode::LeaderNotAvailable,
        Some(id) if leader.is_none() => {
            let is_alive = image.broker(id).is_some_and(|node| !node.is_fenced);
            if is_alive && options.version >= 6 {
                ErrorCode::ListenerNotFound
            } else {
                ErrorCode::LeaderNotAvailable
            }
        }
        Some(_) if options.version == 0 && !partition.replicas.iter().all(is_reachable) => {
            ErrorCode::ReplicaNotAvailable
        }
        Some(_) => ErrorCode::None,
    };
    let is_online = |id| is_reachable(id) && image.has_online_replica(partition, *id);
    let offline = partition.replicas.iter().filter(|id| !is_online(id));
    MetadataResponsePartition::default()
        .with_error_code(code as i16)
        .with_partition_index(index)
        .with_leader_id(BrokerId(leader.map_or(-1, |id| id.0)))
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(ids(&partition.replicas))
        .with_isr_nodes(ids(&partition.isr))
        .with_offline_replicas(offline.map(|id| BrokerId(id.0)).collect())
}

/// Whether a client of `listener` can connect to the broker `id`.
pub fn is_reachable(image: &Image, id: common::BrokerId, listener: &str) -> bool {
    let node = image.broker(id).filter(|node| !node.is_fenced);
    node.is_some_and(|node| node.endpoints.iter().any(|endpoint| *endpoint.name == *listener))
}

pub fn invalid_request_response(topics: &[MetadataRequestTopic]) -> MetadataResponse {
    let topics = topics.iter().map(|topic| {
        MetadataResponseTopic::default()
            .with_error_code(ErrorCode::InvalidRequest as i16)
            .with_name(Some(topic.name.clone().unwrap_or_default()))
            .with_topic_id(topic.topic_id)
    });
    MetadataResponse::default().with_topics(topics.collect())
}

fn to_response(
    broker: &Broker,
    image: &Image,
    call: &Call<MetadataRequest>,
    topics: Vec<MetadataResponseTopic>,
) -> MetadataResponse {
    // When all brokers shut down together, all are fenced. librdkafka would take an empty list for
    // an order to forget every address, and never connect again.
    let last_resort = image.broker(broker.id).filter(|_| image.alive_brokers().next().is_none());
    let brokers = image.alive_brokers().chain(last_resort).filter_map(|node| {
        let endpoint = broker.endpoint_for(&call.listener, node.id, &node.endpoints)?;
        let entry = MetadataResponseBroker::default()
            .with_node_id(BrokerId(node.id.0))
            .with_host(wire_str(&endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_rack(optional_wire_str(node.rack.as_ref()));
        Some(entry)
    });
    let include_operations = call.request.include_cluster_authorized_operations;
    MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(wire_str(&broker.cluster_id)))
        .with_controller_id(BrokerId(broker.random_alive_broker_id(image)))
        .with_topics(topics)
        .with_cluster_authorized_operations(authorized_operations(
            include_operations,
            CLUSTER_OPERATIONS,
        ))
}
