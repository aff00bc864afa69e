//! Checks the broker's topics, configs, records and committed offsets against the model after each
//! startup.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, MetadataRequest};
use kafka_protocol::protocol::StrBytes;

use super::client::{fetch_request, list_offset_range, topic_name, visit_records};
use super::connection::SimConnection;
use super::groups;
use super::model::Knowledge;
use super::{SimContext, TOPIC_NAMES};

const TOPIC_RESOURCE: i8 = 2;
/// The config source of a topic-level override.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

/// Returns `None` if the node goes down during the check, or if a partition is left to the next one.
pub async fn verify_after_startup(context: &SimContext) -> Option<()> {
    let mut connection = SimConnection::open(context).await?;
    let request = MetadataRequest::default().with_topics(None);
    let metadata = connection.call(&request, 12).await?;
    for name in TOPIC_NAMES {
        let actual = metadata.topics.iter().find(|topic| topic.name == Some(topic_name(name)));
        context.model().observe_topic(name, actual);
        if actual.is_some() {
            verify_topic_config(context, &mut connection, name).await?;
        }
    }
    let partitions = context.model().existing_partitions();
    for (name, index) in partitions {
        // If a fault hides a partition, the model cannot learn what a power loss has taken from it.
        let (start, end) = list_offset_range(context, &mut connection, name, index).await??;
        let min_end = context.model().min_end_offset(name, index);
        context.model().observe_offset_range(name, index, min_end, start, end);
        let mut next = start;
        while next < end {
            let response = connection.call(&fetch_request(name, index, next, 0, 600), 12).await?;
            let partition = &response.responses[0].partitions[0];
            if partition.error_code != 0 {
                context.assert_error_allowed("Fetch", partition.error_code);
                break;
            }
            let mut model = context.model();
            let expected = &mut model.topic(name).partitions[index as usize];
            let read_end = visit_records(partition.records.as_ref(), |offset, value| {
                expected.observe_record(offset, value)
            });
            let read_end = read_end.filter(|read_end| *read_end > next);
            next =
                read_end.unwrap_or_else(|| panic!("{name}-{index}: nothing at {next}, end {end}"));
        }
    }
    let commits: Vec<_> = context.model().commits.keys().cloned().collect();
    for (group, partition) in commits {
        groups::verify_committed_offset(context, &mut connection, &group, partition).await?;
    }
    context.model().unverified_restart = None;
    Some(())
}

/// Asserts that the topic's `flush.messages` override is the last acknowledged one.
async fn verify_topic_config(
    context: &SimContext,
    connection: &mut SimConnection,
    name: &'static str,
) -> Option<()> {
    let key = StrBytes::from_static_str("flush.messages");
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(StrBytes::from_static_str(name))
        .with_configuration_keys(Some(vec![key]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = connection.call(&request, 4).await?;
    let config = &response.results[0].configs[0];
    let flushes = config.config_source == DYNAMIC_TOPIC_CONFIG;
    let mut model = context.model();
    let topic = model.topic(name);
    match topic.flushes {
        Knowledge::Known(expected) => assert_eq!(flushes, expected, "{name}: its config is lost"),
        Knowledge::Unknown => topic.flushes = Knowledge::Known(flushes),
    }
    Some(())
}
