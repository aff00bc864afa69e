//! `kafka-configs --describe`: prints configs with their synonyms.

use indexmap::IndexSet;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListGroupsRequest};

use super::ConfigEntity;
use crate::admin::{Admin, ConfigEntry, RequestTarget, ResourceType, check_topic_name};
use crate::{Exception, Output, ToolResult, groups, java};
use ottla_base::common::CompactSort;

pub(super) fn describe(
    entity: &ConfigEntity<'_>,
    with_defaults: bool,
    admin: &mut Admin,
    out: &mut Output,
) -> ToolResult {
    let plural = entity.plural;
    let singular = entity.singular();
    let names = match entity.name {
        Some(name) => {
            if entity.resource == ResourceType::Topic {
                check_topic_name(name)?;
            }
            if !with_defaults && !exists(admin, entity.resource, name)? {
                return writeln!(
                    out,
                    "The {singular} '{name}' doesn't exist and doesn't have dynamic config."
                );
            }
            vec![name.to_owned()]
        }
        None => list_entities(admin, entity.resource)?.names,
    };
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for (&name, entries) in names.iter().zip(admin.describe_configs(entity.resource, &names)?) {
        match name {
            "" => writeln!(out, "Default configs for {plural} in the cluster are:")?,
            _ if with_defaults => writeln!(out, "All configs for {singular} {name} are:")?,
            _ => writeln!(out, "Dynamic configs for {singular} {name} are:")?,
        }
        let mut entries = entries?;
        let own_source = own_source(entity.resource, name);
        entries.retain(|entry| with_defaults || source_name(entry.config_source) == own_source);
        entries.compact_sort_by(|a, b| a.name.cmp(&b.name));
        entries.iter().try_for_each(|entry| print_entry(entry, out))?;
    }
    Ok(())
}

fn print_entry(entry: &ConfigEntry, out: &mut Output) -> ToolResult {
    let synonyms = entry.synonyms.iter().map(|synonym| {
        let value = synonym.value.as_deref().unwrap_or("null");
        format!("{}:{}={value}", source_name(synonym.source), synonym.name)
    });
    write!(out, "  {}={}", entry.name, entry.value.as_deref().unwrap_or("null"))?;
    writeln!(out, " sensitive={} synonyms={{{}}}", entry.is_sensitive, java::join(synonyms, ", "))
}

pub fn source_name(source: i8) -> &'static str {
    match source {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

/// The source of the configs that are set on the entity itself rather than inherited.
fn own_source(resource: ResourceType, name: &str) -> &'static str {
    match resource {
        ResourceType::Topic => "DYNAMIC_TOPIC_CONFIG",
        ResourceType::Broker if name.is_empty() => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ResourceType::Broker => "DYNAMIC_BROKER_CONFIG",
        ResourceType::BrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
        ResourceType::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
        ResourceType::Group => "DYNAMIC_GROUP_CONFIG",
    }
}

struct EntityListing {
    /// The names, in the order in which Kafka's tool prints them.
    names: Vec<String>,
    /// False if groups that only have configs are missing, because that API is unsupported or
    /// denied.
    is_complete: bool,
}

fn exists(admin: &mut Admin, resource: ResourceType, name: &str) -> Result<bool, Exception> {
    let listing = list_entities(admin, resource)?;
    Ok(!listing.is_complete || listing.names.iter().any(|it| it == name))
}

fn list_entities(admin: &mut Admin, resource: ResourceType) -> Result<EntityListing, Exception> {
    let mut is_complete = true;
    let names = match resource {
        ResourceType::Topic => {
            let mut names = admin.topic_names()?;
            java::sort_in_hash_order(&mut names, |name| java::string_hash(name));
            names
        }
        ResourceType::Broker | ResourceType::BrokerLogger => {
            let mut nodes = admin.cluster()?.nodes;
            java::sort_in_hash_order(&mut nodes, |node| node.id);
            nodes.iter().map(|node| node.id.to_string()).chain([String::new()]).collect()
        }
        ResourceType::ClientMetrics => names_with_settings(admin, resource)?,
        ResourceType::Group => {
            let groups = groups::list(admin, &ListGroupsRequest::default(), |_| true)?;
            let mut groups: IndexSet<String> =
                groups.iter().map(|group| group.group_id.to_string()).collect();
            match names_with_settings(admin, resource) {
                Ok(names) => groups.extend(names),
                Err(error) if error.is_api_unavailable() => is_complete = false,
                Err(error) => return Err(error),
            }
            groups.into_iter().collect()
        }
    };
    Ok(EntityListing { names, is_complete })
}

pub fn names_with_settings(
    admin: &mut Admin,
    resource: ResourceType,
) -> Result<Vec<String>, Exception> {
    let mut request = ListConfigResourcesRequest::default();
    // Version 0 lists client metrics and has no field to say so.
    if resource != ResourceType::ClientMetrics
        || admin.version::<ListConfigResourcesRequest>(RequestTarget::Any)? > 0
    {
        request.resource_types = vec![resource as i8];
    }
    let response = admin.call(RequestTarget::Any, &request)?;
    Exception::check(response.error_code, None)?;
    Ok(response.config_resources.iter().map(|it| it.resource_name.to_string()).collect())
}
