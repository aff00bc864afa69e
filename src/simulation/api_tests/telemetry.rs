//! When a broker advertises the APIs of client telemetry, and what it takes for a push.

use super::*;
use ottla_metadata::ConfigResourceType;
use ottla_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::{
    AlterConfigsRequest, GetTelemetrySubscriptionsRequest, PushTelemetryRequest,
};

#[test]
fn telemetry_is_advertised_only_with_a_subscription_and_always_takes_null_metrics() {
    with_node(async |node| {
        let client = DispatchClient::unrestricted(node);
        let all = AlterableConfig::default().with_name(text("metrics")).with_value(Some(text("*")));
        for (configs, key_count) in [(vec![], 0), (vec![all], 2), (vec![], 0)] {
            let resource = AlterConfigsResource::default()
                .with_resource_type(ConfigResourceType::ClientMetrics as i8)
                .with_resource_name(text("all"))
                .with_configs(configs);
            client.call(&AlterConfigsRequest::default().with_resources(vec![resource]), 2).await;
            let apis = client
                .call(&kafka_protocol::messages::ApiVersionsRequest::default(), 0)
                .await
                .api_keys;
            assert_eq!(apis.iter().filter(|api| matches!(api.api_key, 71 | 72)).count(), key_count);

            let subscription =
                client.call_as_node(&GetTelemetrySubscriptionsRequest::default()).await;
            let push = PushTelemetryRequest::default()
                .with_client_instance_id(subscription.client_instance_id)
                .with_subscription_id(subscription.subscription_id)
                .with_metrics(None);
            assert_eq!(code(client.call_as_node(&push).await.error_code), ErrorCode::None);
        }
    });
}
