//! DescribeConfigs (key 32): returns effective configs and their sources. v1 adds synonyms
//! (KIP-226), v3 types and documentation (KIP-569).

use super::{Call, Handler};
use crate::convert::wire_str;
use crate::error_mapping::{INVALID_REQUEST_MESSAGE, Outcome};
use crate::repeats::RepeatBudget;
use crate::{Role, loggers};
use ottla_base::telemetry::loggers::global;
use ottla_config::{self as config, ConfigEntry};
use ottla_metadata::{ConfigResource, ConfigResourceType};
use ottla_protocol::StrBytes;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs::{
    StreamedDescribeConfigsRequest, StreamedDescribeConfigsResponse,
};
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};

impl<S: Role> Handler<S> for StreamedDescribeConfigsRequest {
    async fn handle(role: &S, call: &Call<Self>) -> Self::Response {
        let StreamedDescribeConfigsRequest(request) = &call.request;
        let mut budget = RepeatBudget::default();
        let results = request.resources.iter().map(|resource| {
            let result = DescribeConfigsResult::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone());
            let item = (resource.resource_type, described_name(role, resource));
            match budget.admit(&item).and_then(|()| describe_resource(role, resource, request)) {
                Ok(configs) => {
                    let bytes = configs.iter().map(encoded_bytes).sum();
                    budget.charge(item, result.with_configs(configs), bytes)
                }
                Err(Outcome { code, message }) => {
                    result.with_error_code(code).with_error_message(message)
                }
            }
        });
        StreamedDescribeConfigsResponse::new(results, call.header.version)
    }
}

/// The name under which a resource counts as repeated. A client could otherwise invent any number
/// of groups and subscriptions, which need not exist, or of ways to spell this broker's id.
fn described_name<'a>(role: &dyn Role, resource: &'a DescribeConfigsResource) -> Option<&'a str> {
    let name: &str = &resource.resource_name;
    let is_distinct = match ConfigResourceType::from_number(resource.resource_type)? {
        kind @ (ConfigResourceType::Group | ConfigResourceType::ClientMetrics) => {
            role.image().configs(&ConfigResource { kind, name: name.into() }).is_some()
        }
        ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => name.is_empty(),
        ConfigResourceType::Topic => true,
    };
    is_distinct.then_some(name)
}

/// Roughly the size of an entry on the wire, which is the only form in which the response keeps it.
fn encoded_bytes(entry: &DescribeConfigsResourceResult) -> usize {
    let texts = entry.synonyms.iter().flat_map(|it| [Some(&it.name), it.value.as_ref()]);
    let texts =
        texts.chain([Some(&entry.name), entry.value.as_ref(), entry.documentation.as_ref()]);
    texts.map(|text| 4 + text.map_or(0, |text| text.len())).sum()
}

fn describe_resource(
    role: &dyn Role,
    resource: &DescribeConfigsResource,
    request: &DescribeConfigsRequest,
) -> Result<Vec<DescribeConfigsResourceResult>, Outcome> {
    let keys: Vec<&str> = resource.configuration_keys.iter().flatten().map(|key| &**key).collect();
    let name: &str = &resource.resource_name;
    let to_entries = |entries: Vec<ConfigEntry>| {
        entries.iter().map(|entry| config_entry(entry, request)).collect()
    };
    match ConfigResourceType::from_number(resource.resource_type) {
        Some(ConfigResourceType::Topic) => describe_topic(role, name, &keys).map(to_entries),
        Some(ConfigResourceType::Broker) => describe_broker(role, name, &keys).map(to_entries),
        Some(ConfigResourceType::BrokerLogger) if name.is_empty() => {
            Err(invalid("Broker id must not be empty"))
        }
        Some(ConfigResourceType::BrokerLogger) => {
            check_broker_id(role, name, "").map(|()| loggers::describe(global(), &keys))
        }
        Some(ConfigResourceType::ClientMetrics) if name.is_empty() => {
            Err(invalid("Client metrics subscription name must not be empty"))
        }
        Some(kind @ ConfigResourceType::ClientMetrics) => {
            let settings =
                role.image().configs(&ConfigResource { kind, name: name.into() }).cloned();
            Ok(to_entries(config::describe_subscription(&settings.unwrap_or_default(), &keys)))
        }
        Some(ConfigResourceType::Group) if name.is_empty() => {
            Err(invalid("Group name must not be empty"))
        }
        Some(ConfigResourceType::Group) => {
            let overrides = role.image().configs(&ConfigResource::group(name)).cloned();
            let entries = role.config().describe_group(&overrides.unwrap_or_default(), &keys);
            Ok(to_entries(entries))
        }
        None => Err(invalid(INVALID_REQUEST_MESSAGE)),
    }
}

fn invalid(message: &str) -> Outcome {
    Outcome::new(ErrorCode::InvalidRequest, message)
}

fn describe_topic(role: &dyn Role, name: &str, keys: &[&str]) -> Result<Vec<ConfigEntry>, Outcome> {
    if let Err(error) = ottla_controller::check_topic_name(name) {
        return Err(Outcome::new(ErrorCode::InvalidTopicException, &error.to_string()));
    }
    let image = role.image();
    let Some(topic) = image.topic(name) else {
        return Err(Outcome::new(ErrorCode::UnknownTopicOrPartition, ""));
    };
    Ok(ottla_controller::describe_topic_configs(&role.config(), &image, topic, keys))
}

fn describe_broker(
    role: &dyn Role,
    name: &str,
    keys: &[&str],
) -> Result<Vec<ConfigEntry>, Outcome> {
    if name.is_empty() {
        let image = role.image();
        let cluster = image.configs(&ConfigResource::all_brokers()).cloned().unwrap_or_default();
        return Ok(config::describe_cluster_default(&cluster, keys));
    }
    check_broker_id(role, name, " or empty string,")?;
    let mut entries = role.config().describe_broker(keys);
    // Tools fill their forms with this value.
    if role.config().own_replication_factor().is_none() {
        let factor = role.image().default_replication_factor(None);
        ConfigEntry::show_default(&mut entries, "default.replication.factor", factor);
    }
    Ok(entries)
}

/// Checks that `name` is this node's id. `alternative` is the part of Kafka's error message that
/// names other accepted values.
fn check_broker_id(role: &dyn Role, name: &str, alternative: &str) -> Result<(), Outcome> {
    let id: i32 = name
        .parse()
        .map_err(|_| invalid(&format!("Broker id must be an integer, but it is: {name}")))?;
    if id != role.id().0 {
        let expected = role.id();
        return Err(invalid(&format!(
            "Unexpected broker id, expected {expected}{alternative} but received {name}"
        )));
    }
    Ok(())
}

fn config_entry(
    entry: &ConfigEntry,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResourceResult {
    let synonyms = entry.synonyms.iter().filter(|_| request.include_synonyms).map(|synonym| {
        DescribeConfigsSynonym::default()
            .with_name(wire_str(&synonym.name))
            .with_value(synonym.value.as_deref().map(wire_str))
            .with_source(synonym.source as i8)
    });
    let doc: Option<StrBytes> = entry.doc.filter(|_| request.include_documentation).map(wire_str);
    DescribeConfigsResourceResult::default()
        .with_name(wire_str(&entry.name))
        .with_value(entry.value.as_deref().map(wire_str))
        .with_read_only(entry.is_read_only)
        .with_config_source(entry.source as i8)
        .with_is_sensitive(entry.is_sensitive)
        .with_synonyms(synonyms.collect())
        .with_config_type(entry.config_type.map_or(0, |kind| kind as i8))
        .with_documentation(doc)
}
