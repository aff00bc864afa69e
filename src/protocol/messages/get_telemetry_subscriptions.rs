//! GetTelemetrySubscriptions (key 71).

use crate::dsl::messages;

messages! {
    struct GetTelemetrySubscriptionsRequest "0" flexible "0+" {
        client_instance_id: uuid, "0+";
    }

    struct GetTelemetrySubscriptionsResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        client_instance_id: uuid, "0+";
        subscription_id: int32, "0+";
        accepted_compression_types: [int8], "0+";
        push_interval_ms: int32, "0+";
        telemetry_max_bytes: int32, "0+";
        delta_temporality: bool, "0+";
        requested_metrics: [text], "0+";
    }
}
