//! GetTelemetrySubscriptions (key 71): tells a client which metrics to push, and how (KIP-714).

use uuid::Uuid;

use super::{AnyCall, Call, Handler};
use crate::Broker;
use ottla_metadata::ConfigResourceType;
use ottla_protocol::batch::Compression::{Gzip, Lz4, Snappy, Zstd};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use ottla_security::ClientLibrary;
use ottla_security::client_metrics::{ClientSubscription, TelemetryClient, TelemetryError};

impl Handler for GetTelemetrySubscriptionsRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let known_id = Some(call.request.client_instance_id).filter(|id| !id.is_nil());
        let client = client_of(call, known_id.unwrap_or_else(|| broker.env.random.kafka_uuid()));
        let subscription = subscription_of(broker, &client);
        let library = call.session.library();
        let prefixes = subscription.prefixes_for(library);
        let codecs = match library {
            // Some releases take the first, and their network thread dies if its jar is missing.
            ClientLibrary::Java => [Gzip, Zstd, Lz4, Snappy],
            _ => [Zstd, Lz4, Gzip, Snappy],
        };
        let response = GetTelemetrySubscriptionsResponse::default();
        match broker.client_metrics.subscribe(&client, &subscription, broker.env.clock.now()) {
            Err(error) => response.with_error_code(telemetry_code(error) as i16),
            Ok(()) => response
                .with_client_instance_id(client.instance_id)
                .with_subscription_id(subscription.id)
                .with_accepted_compression_types(codecs.map(|it| it as i8).into())
                .with_push_interval_ms(subscription.interval_ms)
                .with_telemetry_max_bytes(broker.client_metrics.payload_bytes_max as i32)
                .with_delta_temporality(true)
                .with_requested_metrics(prefixes.into_iter().map(Into::into).collect()),
        }
    }
}

pub fn client_of(call: &AnyCall, instance_id: Uuid) -> TelemetryClient<'_> {
    let client_id = call.header.client_id.as_deref().unwrap_or_default();
    TelemetryClient { instance_id, client_id, peer: call.peer, session: &call.session }
}

pub fn subscription_of(broker: &Broker, client: &TelemetryClient<'_>) -> ClientSubscription {
    let image = broker.image();
    let stored = image.configs_of(ConfigResourceType::ClientMetrics);
    broker.client_metrics.subscription_of(client, stored.map(|(_, it)| it.clone()).collect())
}

pub fn telemetry_code(error: TelemetryError) -> ErrorCode {
    match error {
        TelemetryError::ReservedInstanceId | TelemetryError::Terminated => {
            ErrorCode::InvalidRequest
        }
        TelemetryError::TooEarly => ErrorCode::ThrottlingQuotaExceeded,
        TelemetryError::UnknownSubscription => ErrorCode::UnknownSubscriptionId,
        TelemetryError::UnknownCompression => ErrorCode::UnsupportedCompressionType,
        TelemetryError::TooLarge => ErrorCode::TelemetryTooLarge,
        TelemetryError::Undecodable => ErrorCode::InvalidRecord,
    }
}
