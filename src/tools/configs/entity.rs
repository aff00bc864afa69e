//! Determines from the command line which entity to describe or alter.

use std::net::ToSocketAddrs;

use super::ensure;
use crate::admin::ResourceType;
use crate::options::Options;
use crate::output::warn;
use crate::{ToolError, ToolResult, java};
use ottla_base::common::CompactSort;
use ottla_security::quota;

const NAME_OR_DEFAULT_MISSING: &str = "An entity-name or default entity must be specified with \
    --alter of users, clients, brokers or ips";
const NAME_PER_TYPE_MISSING: &str = "An entity name must be specified for every entity type";

struct EntityType {
    name: &'static str,
    /// The option that gives type and name at once.
    shorthand: &'static str,
    content: Content,
}

/// What the entities of a type have.
#[derive(Clone, Copy)]
enum Content {
    Configs(ResourceType),
    /// Users have credentials too.
    Quotas(quota::EntityType),
}

#[rustfmt::skip]
const TYPES: &[EntityType] = &[
    EntityType { name: "topics",         shorthand: "topic",          content: Content::Configs(ResourceType::Topic) },
    EntityType { name: "clients",        shorthand: "client",         content: Content::Quotas(quota::EntityType::ClientId) },
    EntityType { name: "users",          shorthand: "user",           content: Content::Quotas(quota::EntityType::User) },
    EntityType { name: "brokers",        shorthand: "broker",         content: Content::Configs(ResourceType::Broker) },
    EntityType { name: "ips",            shorthand: "ip",             content: Content::Quotas(quota::EntityType::Ip) },
    EntityType { name: "client-metrics", shorthand: "client-metrics", content: Content::Configs(ResourceType::ClientMetrics) },
    EntityType { name: "groups",         shorthand: "group",          content: Content::Configs(ResourceType::Group) },
    EntityType { name: "broker-loggers", shorthand: "broker-logger",  content: Content::Configs(ResourceType::BrokerLogger) },
];

/// The entities that a command line selects.
pub(super) enum Selection<'a> {
    Configs(ConfigEntity<'a>),
    Quotas(QuotaSelection<'a>),
}

pub(super) struct QuotaSelection<'a> {
    /// One type, or users and clients in either order.
    pub types: Vec<quota::EntityType>,
    /// The name for each type, empty for its default. Types beyond these match any name, which
    /// only a description allows.
    pub names: Vec<&'a str>,
    /// The first type as `--entity-type` spells it.
    pub plural: &'static str,
}

pub(super) struct ConfigEntity<'a> {
    pub resource: ResourceType,
    /// The type name as `--entity-type` spells it.
    pub plural: &'static str,
    /// An empty name selects the type's default entity; `None` selects all entities of the type.
    pub name: Option<&'a str>,
}

impl<'a> Selection<'a> {
    pub fn from_options(options: &'a Options) -> ToolResult<Self> {
        let mut types = options.values("entity-type");
        let mut names = Vec::new();
        let mut shorthands = Vec::new();
        for occurrence in options.occurrences() {
            let shorthand = occurrence.name.trim_end_matches("-defaults");
            let name = occurrence.value.as_deref();
            if let Some(index) = TYPES.iter().position(|it| it.shorthand == shorthand) {
                shorthands.push((index, name));
            } else if ["entity-name", "entity-default"].contains(&occurrence.name) {
                names.push(name.unwrap_or_default());
            }
        }
        // Kafka's tool reports on the first entity in this order, whatever the command line's is.
        shorthands.compact_sort_by_key(|(index, name)| (name.is_none(), *index));
        types.extend(shorthands.iter().map(|(index, _)| TYPES[*index].name));
        names.extend(shorthands.iter().map(|(_, name)| name.unwrap_or_default()));
        let types = find_types(&types)?;
        let long_forms = options.count(&["entity-type", "entity-name", "entity-default"]);
        ensure(
            shorthands.is_empty() || long_forms == 0,
            "--entity-{type,name,default} should not be used in conjunction with specific entity flags",
        )?;
        let plural = types[0].name;
        let Content::Configs(resource) = types[0].content else {
            let types = types.iter().filter_map(|it| match it.content {
                Content::Quotas(entity_type) => Some(entity_type),
                Content::Configs(_) => None,
            });
            let selection = QuotaSelection { types: types.collect(), names, plural };
            selection.check_names(options)?;
            return Ok(Self::Quotas(selection));
        };
        if names.len() > 1 {
            ensure(options.has("describe"), NAME_PER_TYPE_MISSING)?;
            warn("Warning: only the first entity is described.");
        }
        let entity = ConfigEntity { resource, plural, name: names.first().copied() };
        entity.check_name(options)?;
        Ok(Self::Configs(entity))
    }
}

impl QuotaSelection<'_> {
    fn check_names(&self, options: &Options) -> ToolResult {
        let hosts = self.names.iter().filter(|_| self.types == [quota::EntityType::Ip]);
        for host in hosts.filter(|host| !host.is_empty()) {
            ensure(
                (host.trim_matches(['[', ']']), 0).to_socket_addrs().is_ok(),
                format!(
                    "The entity name for ips must be a valid IP or resolvable host, but it is: {host}"
                ),
            )?;
        }
        if options.has("alter") {
            ensure(!self.names.is_empty(), NAME_OR_DEFAULT_MISSING)?;
            ensure(self.names.len() == self.types.len(), NAME_PER_TYPE_MISSING)?;
        }
        ensure(
            self.names.len() <= self.types.len(),
            "More entity names specified than entity types",
        )
    }
}

impl ConfigEntity<'_> {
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
            (Broker, None) if is_alter => NAME_OR_DEFAULT_MISSING.to_owned(),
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

/// Checks that the types exist and can be combined. Returns at least one.
fn find_types(names: &[&str]) -> ToolResult<Vec<&'static EntityType>> {
    let mut types = Vec::new();
    for (index, name) in names.iter().enumerate() {
        ensure(
            !names[..index].contains(name),
            format!("Duplicate entity type(s) specified: {name}"),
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
        [_] | ["users", "clients"] | ["clients", "users"] => Ok(types),
        _ => Err(ToolError::message(
            "Only 'users' and 'clients' entity types may be specified together",
        )),
    }
}
