//! Client actions on topics. Each client creates, alters and deletes only its own topic, so that
//! the model never has to order concurrent changes.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::client::{PartitionIncarnation, SimClient, topic_name};
use super::connection::SimConnection;
use super::model::Knowledge;
use super::{SimContext, TOPIC_NAMES};
use ottla_base::common::Offset;

const TIMEOUT_MS: i32 = 30_000;
const TOPIC_RESOURCE: i8 = 2;
/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Creates the client's topic if it does not exist. Otherwise alters it or, rarely, deletes it.
pub async fn change_own_topic(
    client: &mut SimClient,
    context: &SimContext,
    connection: &mut SimConnection,
) -> Option<()> {
    let name = TOPIC_NAMES[client.id];
    let exists = context.model().topic(name).exists;
    match exists {
        Knowledge::Known(false) => create_topic(client, context, connection, name).await,
        Knowledge::Known(true) => match client.random.below(6) {
            // The first topic is never deleted, because groups commit offsets for it.
            0 if client.id > 0 => delete_topic(context, connection, name).await,
            1 => add_partition(context, connection, name).await,
            _ => alter_flush_config(client, context, connection, name).await,
        },
        Knowledge::Unknown => Some(()),
    }
}

async fn create_topic(
    client: &SimClient,
    context: &SimContext,
    connection: &mut SimConnection,
    name: &'static str,
) -> Option<()> {
    let count = 1 + client.random.below(2) as i32;
    let flushes = client.one_in(3);
    {
        let mut model = context.model();
        let topic = model.topic(name);
        topic.exists = Knowledge::Unknown;
        topic.incarnation += 1;
        topic.partition_count_bounds = (count as usize, count as usize);
        topic.flushes = Knowledge::Known(flushes);
        topic.flushes_version += 1;
    }
    // A segment must be large enough for a batch of four records.
    let segment_bytes = 1_200 + client.random.below(1_500);
    let mut configs = vec![
        topic_config("internal.segment.bytes", segment_bytes.to_string()),
        topic_config("index.interval.bytes", "100".to_owned()),
        topic_config("file.delete.delay.ms", client.random.below(3_000).to_string()),
    ];
    configs.extend(flushes.then(|| topic_config("flush.messages", "1".to_owned())));
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(count)
        .with_replication_factor(1)
        .with_configs(configs);
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let response = connection.call(&request, 7).await?;
    let result = &response.topics[0];
    if result.error_code != 0 {
        context.assert_error_allowed(&format!("create {name}"), result.error_code);
        return Some(());
    }
    let mut model = context.model();
    let topic = model.topic(name);
    topic.exists = Knowledge::Known(true);
    topic.record_existence(result.topic_id, count as usize);
    Some(())
}

fn topic_config(name: &'static str, value: String) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str(name))
        .with_value(Some(StrBytes::from_string(value)))
}

async fn delete_topic(
    context: &SimContext,
    connection: &mut SimConnection,
    name: &'static str,
) -> Option<()> {
    {
        let mut model = context.model();
        let topic = model.topic(name);
        topic.exists = Knowledge::Unknown;
        topic.incarnation += 1;
    }
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(name)])
        .with_timeout_ms(TIMEOUT_MS);
    let response = connection.call(&request, 5).await?;
    match response.responses[0].error_code {
        0 => context.model().topic(name).exists = Knowledge::Known(false),
        code => context.assert_error_allowed(&format!("delete {name}"), code),
    }
    Some(())
}

async fn add_partition(
    context: &SimContext,
    connection: &mut SimConnection,
    name: &'static str,
) -> Option<()> {
    let count = {
        let mut model = context.model();
        let topic = model.topic(name);
        let (min, max) = topic.partition_count_bounds;
        if min != max || min >= 4 {
            return Some(());
        }
        topic.partition_count_bounds = (min, min + 1);
        min + 1
    };
    let topic =
        CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(count as i32);
    let topic = topic.with_assignments(None);
    let request =
        CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let response = connection.call(&request, 3).await?;
    match response.results[0].error_code {
        0 => {
            let mut model = context.model();
            let topic = model.topic(name);
            topic.partition_count_bounds = (count, count);
            topic.grow(count);
        }
        code => context.assert_error_allowed(&format!("grow {name}"), code),
    }
    Some(())
}

async fn alter_flush_config(
    client: &SimClient,
    context: &SimContext,
    connection: &mut SimConnection,
    name: &'static str,
) -> Option<()> {
    let flushes = client.one_in(2);
    {
        let mut model = context.model();
        let topic = model.topic(name);
        topic.flushes = Knowledge::Unknown;
        topic.flushes_version += 1;
    }
    let config = AlterableConfig::default()
        .with_name(StrBytes::from_static_str("flush.messages"))
        .with_config_operation(if flushes { SET } else { DELETE })
        .with_value(flushes.then(|| StrBytes::from_static_str("1")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(StrBytes::from_static_str(name))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = connection.call(&request, 1).await?;
    match response.responses[0].error_code {
        0 => context.model().topic(name).flushes = Knowledge::Known(flushes),
        code => context.assert_error_allowed(&format!("alter {name}"), code),
    }
    Some(())
}

pub async fn delete_records(
    client: &mut SimClient,
    context: &SimContext,
    connection: &mut SimConnection,
) -> Option<()> {
    let Some(PartitionIncarnation { name, index, incarnation }) = client.pick_partition(context)
    else {
        return Some(());
    };
    let offset = {
        let mut model = context.model();
        let partition = &mut model.topic(name).partitions[index as usize];
        let offset = client.random.below(partition.known_end() as u64 + 1) as Offset;
        partition.requested_start = partition.requested_start.max(offset);
        offset
    };
    let partition =
        DeleteRecordsPartition::default().with_partition_index(index).with_offset(offset);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(vec![partition]);
    let request =
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let response = connection.call(&request, 2).await?;
    let partition = &response.topics[0].partitions[0];
    let is_same_incarnation = context.model().topic(name).incarnation == incarnation;
    match partition.error_code {
        0 if is_same_incarnation => {
            assert!(partition.low_watermark >= offset, "{name}-{index} starts below {offset}")
        }
        0 | 3 => {}
        // OFFSET_OUT_OF_RANGE is expected if the topic has been recreated meanwhile.
        1 if !is_same_incarnation => {}
        code => context.assert_error_allowed(&format!("delete records of {name}-{index}"), code),
    }
    Some(())
}
