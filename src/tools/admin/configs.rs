//! Describes the configs of topics, brokers and other resources.

use std::collections::BTreeMap;

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::{Admin, RequestTarget, str_bytes};
use crate::Exception;
use ottla_protocol::error::ErrorCode;

pub type ConfigEntry = DescribeConfigsResourceResult;

/// A config resource type. The discriminants are the wire values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResourceType {
    Topic = 2,
    Broker = 4,
    BrokerLogger = 8,
    ClientMetrics = 16,
    Group = 32,
}

impl ResourceType {
    /// Broker and logger configs must be requested from the node that they belong to.
    pub fn target(self, name: &str) -> RequestTarget<'static> {
        match (self, name.parse()) {
            (Self::Broker | Self::BrokerLogger, Ok(id)) => RequestTarget::Node(id),
            _ => RequestTarget::Any,
        }
    }
}

impl Admin {
    /// Returns one result per name, in the same order.
    pub fn describe_configs(
        &mut self,
        resource_type: ResourceType,
        names: &[&str],
    ) -> Result<Vec<Result<Vec<ConfigEntry>, Exception>>, Exception> {
        const RESOURCES_PER_REQUEST: usize = 500;
        let is_per_node =
            matches!(resource_type, ResourceType::Broker | ResourceType::BrokerLogger);
        let resource = DescribeConfigsResource::default()
            .with_resource_type(resource_type as i8)
            .with_configuration_keys(None);
        let mut results = BTreeMap::new();
        for batch in names.chunks(if is_per_node { 1 } else { RESOURCES_PER_REQUEST }) {
            let resources =
                batch.iter().map(|name| resource.clone().with_resource_name(str_bytes(name)));
            let request = DescribeConfigsRequest::default()
                .with_resources(resources.collect())
                .with_include_synonyms(true);
            for result in self.call(resource_type.target(batch[0]), &request)?.results {
                let outcome = Exception::check(result.error_code, result.error_message.as_deref());
                results.insert(result.resource_name.to_string(), outcome.map(|()| result.configs));
            }
        }
        let not_found = || Err(Exception::from_code(ErrorCode::ResourceNotFound, None));
        Ok(names.iter().map(|name| results.remove(*name).unwrap_or_else(not_found)).collect())
    }
}
