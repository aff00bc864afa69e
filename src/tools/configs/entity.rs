//! Determines from the command line which entity to describe or alter.

use super::ensure;
use crate::protocol::api::ApiKey;
use crate::tools::admin::ResourceType;
use crate::tools::options::Options;
use crate::tools::output::warn;
use crate::tools::{ToolError, ToolResult, java};

struct EntityType {
    name: &'static str,
    /// The option that gives type and name at once.
    shorthand: &'static str,
    /// `None` for entity types that have quotas and credentials instead of configs.
    resource: Option<ResourceType>,
}

#[rustfmt::skip]
const TYPES: &[EntityType] = &[
    EntityType { name: "topics",         shorthand: "topic",          resource: Some(ResourceType::Topic) },
    EntityType { name: "clients",        shorthand: "client",         resource: None },
    EntityType { name: "users",          shorthand: "user",           resource: None },
    EntityType { name: "brokers",        shorthand: "broker",         resource: Some(ResourceType::Broker) },
    EntityType { name: "ips",            shorthand: "ip",             resource: None },
    EntityType { name: "client-metrics", shorthand: "client-metrics", resource: Some(ResourceType::ClientMetrics) },
    EntityType { name: "groups",         shorthand: "group",          resource: Some(ResourceType::Group) },
    EntityType { name: "broker-loggers", shorthand: "broker-logger",  resource: Some(ResourceType::BrokerLogger) },
];

pub(super) struct ConfigEntity<'a> {
    pub resource: ResourceType,
    /// The type name as `--entity-type` spells it.
    pub plural: &'static str,
    /// An empty name selects the type's default entity; `None` selects all entities of the type.
    pub name: Option<&'a str>,
}

impl<'a> ConfigEntity<'a> {
    pub fn from_options(options: &'a Options) -> ToolResult<Self> {
        let mut types = options.values("entity-type");
        let mut names = Vec::new();
        let mut has_shorthand = false;
        for occurrence in options.occurrences() {
            let shorthand = occurrence.name.trim_end_matches("-defaults");
            if let Some(entity_type) = TYPES.iter().find(|it| it.shorthand == shorthand) {
                types.push(entity_type.name);
                has_shorthand = true;
            } else if !["entity-name", "entity-default"].contains(&occurrence.name) {
                continue;
            }
            names.push(occurrence.value.as_deref().unwrap_or_default());
        }
        let entity_type = first_type(&types)?;
        ensure(
            !has_shorthand || options.count(&["entity-type", "entity-name", "entity-default"]) == 0,
            "--entity-{type,name,default} should not be used in conjunction with specific entity flags",
        )?;
        let resource = entity_type.resource.ok_or_else(|| missing_api(entity_type, options))?;
        if names.len() > 1 {
            ensure(
                options.has("describe"),
                "An entity name must be specified for every entity type",
            )?;
            warn("Warning: only the first entity is described.");
        }
        let entity = Self { resource, plural: entity_type.name, name: names.first().copied() };
        entity.check_name(options)?;
        Ok(entity)
    }

    pub fn singular(&self) -> &'static str {
        self.plural.trim_end_matches('s')
    }

    fn check_name(&self, options: &Options) -> ToolResult {
        use ResourceType::{Broker, BrokerLogger};
        let plural = self.plural;
        let is_alter = options.has("alter");
        let message = match (self.resource, self.name) {
            (Broker | BrokerLogger, Some(id)) if !id.is_empty() && id.parse::<i32>().is_err() => {
                format!(
                    "The entity name for {plural} must be a valid integer broker id, but it is: {id}"
                )
            }
            (Broker, None) if is_alter => {
                "An entity-name or default entity must be specified with --alter of users, \
                 clients, brokers or ips"
                    .to_owned()
            }
            (Broker, _) => return Ok(()),
            (_, None | Some("")) if is_alter => {
                format!("An entity name must be specified with --alter of {plural}")
            }
            _ if options.has("entity-default") => {
                format!("--entity-default must not be specified with --describe of {plural}")
            }
            (BrokerLogger, None | Some("")) => {
                format!("An entity name must be specified with --describe of {plural}")
            }
            _ => return Ok(()),
        };
        Err(ToolError::Message(message))
    }
}

/// Checks that the types exist and can be combined, and returns the first.
fn first_type(names: &[&str]) -> ToolResult<&'static EntityType> {
    let mut types = Vec::new();
    for (index, name) in names.iter().enumerate() {
        ensure(
            !names[..index].contains(name),
            &format!("Duplicate entity type(s) specified: {name}"),
        )?;
        types.push(TYPES.iter().find(|it| it.name == *name).ok_or_else(|| {
            ToolError::message(format!(
                "Invalid entity type {name}, the entity type must be one of {} with a \
                 --bootstrap-server or --bootstrap-controller argument",
                java::join(TYPES.iter().map(|it| it.name), ", ")
            ))
        })?);
    }
    match names {
        [] => Err(ToolError::message("At least one entity type must be specified")),
        [_] | ["users", "clients"] | ["clients", "users"] => Ok(types[0]),
        _ => Err(ToolError::message(
            "Only 'users' and 'clients' entity types may be specified together",
        )),
    }
}

fn missing_api(entity_type: &EntityType, options: &Options) -> ToolError {
    let changes = [options.values("add-config"), options.values("delete-config")].concat();
    let api = if options.has("describe") {
        ApiKey::DescribeClientQuotas
    } else if changes.iter().any(|change| change.contains("SCRAM-SHA-")) {
        ApiKey::AlterUserScramCredentials
    } else {
        ApiKey::AlterClientQuotas
    };
    let name = entity_type.name;
    ToolError::message(format!(
        "The entity type {name} is not included: it needs the {api} API, which Ottla does not serve yet."
    ))
}
