//! Creates, alters, empties and deletes a topic, each by the request that an admin client would send.

use std::collections::BTreeMap;
use std::sync::Arc;

use askama::Template;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use serde::{Deserialize, Serialize};

use super::{find_topic, is_internal};
use crate::page::PageResult;
use crate::query::{Change, Query};
use crate::text::{NumberText, link, wire};
use crate::visit::Visit;
use crate::{PageError, Reply, Target};
use ottla_base::common::{NO_OFFSET, quoted};
use ottla_metadata::{ConfigResourceType, TopicImage};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest,
};
use ottla_security::{AclOperation, Resource};

/// Shorter than a page waits, so that the broker's own error arrives.
const TIMEOUT_MS: i32 = 8000;
const SETTING_LINES_MAX: usize = 1000;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Template)]
#[template(path = "topics/create.html")]
struct CreationPage<'a> {
    name: &'a str,
    partition_count: i32,
    replica_count: i32,
}

pub fn show_creation(visit: &Visit) -> PageResult {
    let defaults = &visit.broker().config.load().topics;
    let page = CreationPage {
        name: visit.params.get("topic"),
        partition_count: defaults.num_partitions,
        replica_count: visit.broker().default_replication_factor(),
    };
    visit.page("Create a topic", &page)
}

pub fn create(visit: &Visit) -> PageResult {
    let (params, name) = (&visit.params, visit.params.get("topic").trim());
    if !visit.allows(AclOperation::Create, Resource::Cluster) {
        visit.require(AclOperation::Create, Resource::Topic(name))?;
    }
    refuse_internal(name)?;
    if params.get("settings").lines().count() > SETTING_LINES_MAX {
        return Err(PageError::invalid("A topic has not that many settings. Name each one once."));
    }
    let settings = ottla_config::parse_properties(params.get("settings")).into_iter();
    let settings = settings.map(|(_, key, value)| {
        CreatableTopicConfig::default().with_name(key.into()).with_value(Some(wire(value.trim())))
    });
    let topic = CreatableTopic::default()
        .with_name(wire(name).into())
        .with_num_partitions(params.number("partitions")?.unwrap_or(-1))
        .with_replication_factor(params.number("replicas")?.unwrap_or(-1))
        .with_configs(settings.collect());
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    for result in visit.send(&request, 7)?.topics {
        check_settings(result.error_code, result.error_message.as_deref())?;
    }
    let may_read = visit.allows(AclOperation::Read, Resource::Topic(name));
    let location = if may_read { link("records", &[("topic", name)]) } else { link("", &[]) };
    Reply::done(location, format!("The topic {name} is created."))
}

pub fn alter(visit: &Visit) -> PageResult {
    let topic = find_topic(visit, AclOperation::AlterConfigs)?;
    let (name, value) = (visit.params.get("name"), visit.params.get("value").trim());
    let is_reset = visit.params.has("reset");
    let setting = AlterableConfig::default()
        .with_name(wire(name))
        .with_config_operation(if is_reset { DELETE } else { SET })
        .with_value(Some(wire(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(ConfigResourceType::Topic as i8)
        .with_resource_name(wire(&topic.name))
        .with_configs(vec![setting]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    for result in visit.send(&request, 1)?.responses {
        check_settings(result.error_code, result.error_message.as_deref())?;
    }
    let value = if is_reset { "the default".to_owned() } else { quoted(value) };
    Reply::done(
        link("settings", &[("topic", &topic.name)]),
        format!("{} is now {value}.", quoted(name)),
    )
}

/// Says what to write where the broker, like Kafka, names a type of Java.
fn check_settings(code: i16, message: Option<&str>) -> PageResult<()> {
    let Some((fact, kind)) = message.and_then(|it| it.rsplit_once(": Not a number of type "))
    else {
        return PageError::check(code, message);
    };
    let wanted = match kind {
        "DOUBLE" => "a number, such as 0.5",
        _ if fact.ends_with(".ms") => "milliseconds without a unit, such as 604800000 for 7 days",
        _ if fact.ends_with(".bytes") => "bytes without a unit, such as 1048576 for 1 MiB",
        _ => "a whole number",
    };
    let limit = if kind == "INT" { ", up to 2147483647" } else { "" };
    Err(PageError::invalid(format!("{fact}. Write {wanted}{limit}.")))
}

pub fn add_partitions(visit: &Visit) -> PageResult {
    let name = &find_topic(visit, AclOperation::Alter)?.name;
    refuse_internal(name)?;
    let count: i32 = visit
        .params
        .number("count")?
        .ok_or_else(|| PageError::invalid("Say how many partitions the topic is to have."))?;
    let topic = CreatePartitionsTopic::default()
        .with_name(wire(name).into())
        .with_count(count)
        .with_assignments(None);
    let request =
        CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    for result in visit.send(&request, 3)?.results {
        PageError::check(result.error_code, result.error_message.as_deref())?;
    }
    let notice = format!("The topic now has {}.", count.count_of("partition"));
    Reply::done(link("partitions", &[("topic", name)]), notice)
}

pub fn empty(visit: &Visit) -> PageResult {
    let topic = find_confirmed_topic(visit)?;
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for (index, partition) in &topic.partitions {
        let leader = partition.leader.ok_or_else(|| {
            PageError::unavailable(format!("Partition {index} has no leader, so nothing was deleted. See Cluster for what is wrong."))
        })?;
        by_leader.entry(leader).or_default().push(*index);
    }
    let mut emptied_count = 0;
    for (leader, partitions) in by_leader {
        let query = EmptyingQuery { topic: topic.name.to_string(), partitions };
        visit.ask(leader, &query).map_err(|mut error| {
            if emptied_count > 0 {
                let total = topic.partition_count().count_of("partition");
                error.message += &format!(" Other nodes have emptied {emptied_count} of {total}.");
            }
            error
        })?;
        emptied_count += query.partitions.len();
    }
    let notice = "The topic is emptied. Its disk space is freed at the next check of retention.";
    Reply::done(link("partitions", &[("topic", &topic.name)]), notice)
}

/// Has a leader delete all records of these partitions.
#[derive(Serialize, Deserialize)]
pub struct EmptyingQuery {
    topic: String,
    partitions: Vec<i32>,
}

impl Change for EmptyingQuery {
    fn target(&self) -> Target {
        Target::of(&[("topic", &self.topic)])
    }
}

impl Query for EmptyingQuery {
    const NAME: &'static str = "empty-partitions";
    type Answer = ();

    fn answer(&self, visit: &Visit) -> PageResult<()> {
        refuse_internal(&self.topic)?;
        let partitions = self.partitions.iter().map(|index| {
            DeleteRecordsPartition::default().with_partition_index(*index).with_offset(NO_OFFSET)
        });
        let topic = DeleteRecordsTopic::default()
            .with_name(wire(&self.topic).into())
            .with_partitions(partitions.collect());
        let request =
            DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        let response = visit.send(&request, 2)?;
        response.topics.iter().flat_map(|it| &it.partitions).try_for_each(|result| {
            let message = if result.error_code == ErrorCode::PolicyViolation as i16 {
                "A compacted topic cannot be emptied. Set its cleanup.policy to compact,delete first."
            } else {
                "Only some partitions may have been emptied. Try again when all are in sync."
            };
            PageError::check(result.error_code, Some(message))
        })
    }
}

pub fn delete(visit: &Visit) -> PageResult {
    let name = &find_confirmed_topic(visit)?.name;
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![wire(name).into()])
        .with_timeout_ms(TIMEOUT_MS);
    for result in visit.send(&request, 5)?.responses {
        PageError::check(result.error_code, result.error_message.as_deref())?;
    }
    Reply::done("./", format!("The topic {name} is deleted."))
}

/// The topic whose records are to go, if the user has typed its name.
fn find_confirmed_topic(visit: &Visit) -> PageResult<Arc<TopicImage>> {
    let topic = find_topic(visit, AclOperation::Delete)?;
    refuse_internal(&topic.name)?;
    if *visit.params.get("confirmation").trim() != *topic.name {
        return Err(PageError::invalid(format!(
            "Nothing was deleted. To confirm, type the topic's name: {}",
            topic.name
        )));
    }
    Ok(topic)
}

pub fn refuse_internal(name: &str) -> PageResult<()> {
    if is_internal(name) {
        return Err(PageError::invalid(format!(
            "The broker keeps its own state in {name}, so the console changes only its settings."
        )));
    }
    Ok(())
}
