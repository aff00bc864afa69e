//! PushTelemetry (key 72). Unlike in Kafka, `metrics` may be null, which librdkafka sends for none.

use crate::dsl::messages;

messages! {
    struct PushTelemetryRequest "0" flexible "0+" {
        client_instance_id: uuid, "0+";
        subscription_id: int32, "0+";
        terminating: bool, "0+";
        compression_type: int8, "0+";
        metrics: bytes, "0+", null "0+";
    }

    struct PushTelemetryResponse "0" flexible "0+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
    }
}
