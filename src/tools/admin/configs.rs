//! Describes and alters the configs of topics, brokers and other resources.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::{Admin, RequestTarget, ResourceType, str_bytes};
use crate::Exception;
use ottla_protocol::error::ErrorCode;

pub type ConfigEntry = DescribeConfigsResourceResult;

/// Broker and logger configs must be requested from the node that they belong to.
pub fn config_target(resource_type: ResourceType, name: &str) -> RequestTarget<'static> {
    match (resource_type, name.parse()) {
        (ResourceType::Broker | ResourceType::BrokerLogger, Ok(id)) => RequestTarget::Node(id),
        _ => RequestTarget::Any,
    }
}

pub fn set_config(key: &str, value: &str) -> AlterableConfig {
    AlterableConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)))
}

pub fn delete_config(key: &str) -> AlterableConfig {
    const DELETE: i8 = 1;
    set_config(key, "").with_config_operation(DELETE)
}

impl Admin {
    pub fn alter_configs(
        &mut self,
        target: RequestTarget<'_>,
        resource_type: ResourceType,
        name: &str,
        changes: &[AlterableConfig],
    ) -> Result<(), Exception> {
        let resource = AlterConfigsResource::default()
            .with_resource_type(resource_type as i8)
            .with_resource_name(str_bytes(name))
            .with_configs(changes.to_vec());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.change(target, &request, |response| {
            response.responses.into_iter().map(|it| (it.error_code, it.error_message)).collect()
        })
    }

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
            for result in self.call(config_target(resource_type, batch[0]), &request)?.results {
                let outcome = Exception::check(result.error_code, result.error_message.as_deref());
                results.insert(result.resource_name.to_string(), outcome.map(|()| result.configs));
            }
        }
        let not_found = || Err(Exception::from_code(ErrorCode::ResourceNotFound, None));
        Ok(names.iter().map(|name| results.remove(*name).unwrap_or_else(not_found)).collect())
    }
}
