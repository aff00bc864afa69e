//! ListConfigResources (key 74): lists the resources that have configs. v0 lists only
//! client-metrics subscriptions (KIP-714), v1 any resource type (KIP-1142).

use super::{Call, Handler};
use crate::Broker;
use crate::convert::wire_str;
use ottla_metadata::{ConfigResourceType, Image};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::list_config_resources_response::ConfigResource;
use ottla_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

/// The resource types in the order of Kafka's response.
const KINDS: &[ConfigResourceType] = &[
    ConfigResourceType::Group,
    ConfigResourceType::ClientMetrics,
    ConfigResourceType::BrokerLogger,
    ConfigResourceType::Broker,
    ConfigResourceType::Topic,
];

impl Handler for ListConfigResourcesRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let supported: &[ConfigResourceType] = match call.header.version {
            0 => &[ConfigResourceType::ClientMetrics],
            _ => KINDS,
        };
        let requested = &call.request.resource_types;
        if requested.iter().any(|number| !supported.iter().any(|kind| *kind as i8 == *number)) {
            return ListConfigResourcesResponse::default()
                .with_error_code(ErrorCode::UnsupportedVersion as i16);
        }
        let image = broker.image();
        let is_requested = |kind: &&ConfigResourceType| {
            requested.is_empty() || requested.contains(&(**kind as i8))
        };
        let resources = supported.iter().filter(is_requested).flat_map(|kind| {
            let kind = *kind;
            resource_names(&image, kind, &call.listener.name).into_iter().map(move |name| {
                ConfigResource::default()
                    .with_resource_name(wire_str(&name))
                    .with_resource_type(kind as i8)
            })
        });
        ListConfigResourcesResponse::default().with_config_resources(resources.collect())
    }
}

/// Every broker and topic is listed; other resources only once they have a config set.
fn resource_names(image: &Image, kind: ConfigResourceType, listener: &str) -> Vec<String> {
    match kind {
        ConfigResourceType::Topic => image.topics().names().map(ToString::to_string).collect(),
        ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => {
            let reachable = image
                .brokers()
                .filter(|broker| broker.endpoints.iter().any(|it| *it.name == *listener));
            reachable.map(|broker| broker.id.to_string()).collect()
        }
        ConfigResourceType::Group | ConfigResourceType::ClientMetrics => {
            image.configs_of(kind).map(|(resource, _)| resource.name.to_string()).collect()
        }
    }
}
