//! After each start: everything that the model knows of is looked at.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, MetadataRequest};
use kafka_protocol::protocol::StrBytes;

use super::client::{fetch_request, list_offset_range, visit_records};
use super::groups;
use super::model::Knowledge;
use super::wire::SimConnection;
use super::{SimContext, TOPIC_NAMES};

const TOPIC_RESOURCE: i8 = 2;
/// DYNAMIC_TOPIC_CONFIG
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

/// `None`: the node is gone.
pub async fn verify_after_startup(lab: &SimContext) -> Option<()> {
    let mut wire = SimConnection::open(lab).await?;
    let request = MetadataRequest::default().with_topics(None);
    let metadata = wire.call(&request, 12).await?;
    for name in TOPIC_NAMES {
        let is = |topic: &&kafka_protocol::messages::metadata_response::MetadataResponseTopic| {
            topic.name.as_ref().is_some_and(|found| &***found == name)
        };
        let found = metadata.topics.iter().find(is);
        lab.model()
            .observe_topic(name, found.map(|topic| (topic.topic_id, topic.partitions.len())));
        if found.is_some() {
            verify_topic_config(lab, &mut wire, name).await?;
        }
    }
    let places = lab.model().existing_partitions();
    for place in places {
        let Some((start, end)) = list_offset_range(lab, &mut wire, place).await? else { continue };
        let least = lab.model().min_end_offset(place);
        lab.model().observe_offset_range(place, least, (start, end));
        let mut next = start;
        while next < end {
            let response = wire.call(&fetch_request(place, next, 0, 600), 12).await?;
            let part = &response.responses[0].partitions[0];
            if part.error_code != 0 {
                lab.assert_error_allowed("read all", part.error_code);
                break;
            }
            let mut model = lab.model();
            let known = &mut model.topic(place.0).partitions[place.1 as usize];
            let read =
                visit_records(part.records.as_ref(), |at, value| known.observe_record(at, value));
            let read = read.filter(|read| *read > next);
            next = read.unwrap_or_else(|| panic!("{place:?}: nothing at {next}, end {end}"));
        }
    }
    let commits: Vec<_> = lab.model().commits.keys().cloned().collect();
    for (group, part) in commits {
        groups::verify_committed_offset(lab, &mut wire, &group, part).await?;
    }
    lab.model().unverified_restart = None;
    Some(())
}

/// The topic's own setting is what was last acknowledged.
async fn verify_topic_config(
    lab: &SimContext,
    wire: &mut SimConnection,
    name: &'static str,
) -> Option<()> {
    let key = StrBytes::from_static_str("flush.messages");
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(StrBytes::from_static_str(name))
        .with_configuration_keys(Some(vec![key]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = wire.call(&request, 4).await?;
    let own = &response.results[0].configs[0];
    let flushes = own.config_source == DYNAMIC_TOPIC_CONFIG;
    let mut model = lab.model();
    let topic = model.topic(name);
    match topic.flushes {
        Knowledge::Known(known) => assert_eq!(flushes, known, "{name}: its config is lost"),
        Knowledge::Unknown => topic.flushes = Knowledge::Known(flushes),
    }
    Some(())
}
