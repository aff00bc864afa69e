//! Authorization of the APIs that describe or change configs, and of client telemetry.

use super::{
    AccessContext, AccessDecision, Authorize, cluster_rules, denial_message, open_rules,
    take_denied,
};
use ottla_metadata::ConfigResourceType;
use ottla_protocol::messages::describe_configs::{
    StreamedDescribeConfigsRequest, StreamedDescribeConfigsResponse,
};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::messages::{
    AlterConfigsRequest, GetTelemetrySubscriptionsRequest, IncrementalAlterConfigsRequest,
    ListConfigResourcesRequest, PushTelemetryRequest, alter_configs_response,
    incremental_alter_configs_response,
};
use ottla_security::AclOperation::{AlterConfigs, ClusterAction, DescribeConfigs};
use ottla_security::Resource;

impl Authorize for StreamedDescribeConfigsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.0.resources, |resource| {
            let protected = acl_resource(resource.resource_type, &resource.resource_name);
            let code = access.denial(DescribeConfigs, protected)?;
            let result = DescribeConfigsResult::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
                .with_error_code(code)
                .with_error_message(denial_message(code));
            Some(result)
        });
        let denied = StreamedDescribeConfigsResponse::new(denied.into_iter(), access.version);
        AccessDecision::amend(|response: &mut Self::Response| response.append(denied))
    }
}

impl Authorize for AlterConfigsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.resources, |resource| {
            let protected = acl_resource(resource.resource_type, &resource.resource_name);
            let code = access.denial(AlterConfigs, protected)?;
            let result = alter_configs_response::AlterConfigsResourceResponse::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
                .with_error_code(code)
                .with_error_message(denial_message(code));
            Some(result)
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.responses)
    }
}

impl Authorize for IncrementalAlterConfigsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.resources, |resource| {
            let protected = acl_resource(resource.resource_type, &resource.resource_name);
            // Kafka's controller requires a different permission for log levels than its broker.
            let is_controller_logger = access.listener.is_controller
                && ConfigResourceType::from_number(resource.resource_type)
                    == Some(ConfigResourceType::BrokerLogger);
            let operation = if is_controller_logger { ClusterAction } else { AlterConfigs };
            let code = access.denial(operation, protected)?;
            let result =
                incremental_alter_configs_response::AlterConfigsResourceResponse::default()
                    .with_resource_type(resource.resource_type)
                    .with_resource_name(resource.resource_name.clone())
                    .with_error_code(code)
                    .with_error_message(denial_message(code));
            Some(result)
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.responses)
    }
}

cluster_rules! { ListConfigResourcesRequest: DescribeConfigs; }

// The subscriptions say which clients push, and changing them needs a permission.
open_rules! { GetTelemetrySubscriptionsRequest, PushTelemetryRequest }

/// The resource whose permissions protect a config resource.
fn acl_resource(resource_type: i8, name: &str) -> Resource<'_> {
    match ConfigResourceType::from_number(resource_type) {
        Some(ConfigResourceType::Topic) => Resource::Topic(name),
        Some(ConfigResourceType::Group) => Resource::Group(name),
        Some(
            ConfigResourceType::Broker
            | ConfigResourceType::BrokerLogger
            | ConfigResourceType::ClientMetrics,
        )
        | None => Resource::Cluster,
    }
}
