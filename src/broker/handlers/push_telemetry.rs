//! PushTelemetry (key 72): takes a client's metrics (KIP-714).

use super::get_telemetry_subscriptions::{client_of, subscription_of, telemetry_code};
use super::{Call, Handler};
use crate::Broker;
use ottla_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use ottla_security::client_metrics::PushParams;

impl Handler for PushTelemetryRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let client = client_of(call, request.client_instance_id);
        let push = PushParams {
            subscription_id: request.subscription_id,
            is_terminating: request.terminating,
            compression_type: request.compression_type,
            payload: request.metrics.clone().unwrap_or_default(),
        };
        let subscription = subscription_of(broker, &client);
        let result =
            broker.client_metrics.push(&client, &subscription, push, broker.env.clock.now());
        let code = result.err().map_or(0, |error| telemetry_code(error) as i16);
        PushTelemetryResponse::default().with_error_code(code)
    }
}
