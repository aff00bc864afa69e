//! UpdateFeatures (key 57): upgrades or downgrades finalized feature levels (KIP-584). v1 adds
//! upgrade types and `validate_only` (KIP-778); v2 drops the per-feature results.

use super::{Call, Handler};
use crate::ControllerApis;
use crate::convert::wire_str;
use crate::error_mapping;
use crate::forwarding::ForwardedHandler;
use ottla_base::common::BrokerId;
use ottla_controller::{FeatureUpdate, UpdateFeaturesParams};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::update_features_response::UpdatableFeatureResult;
use ottla_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

impl Handler<ControllerApis> for UpdateFeaturesRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let request = &call.request;
        let voters = controller.quorum.describe().voters;
        let params = UpdateFeaturesParams {
            updates: request.feature_updates.iter().map(to_feature_update).collect(),
            voters: voters.iter().map(|voter| BrokerId(voter.key.node_id)).collect(),
            validate_only: request.validate_only,
        };
        let response = UpdateFeaturesResponse::default();
        match controller.submit(params).await {
            Ok(Ok(())) if call.header.version <= 1 => {
                let results = request.feature_updates.iter().map(|update| {
                    UpdatableFeatureResult::default()
                        .with_feature(update.feature.clone())
                        // Kafka sends this message on success.
                        .with_error_message(Some(wire_str("NONE")))
                });
                response.with_error_message(None).with_results(results.collect())
            }
            Ok(Ok(())) => response.with_error_message(None),
            Ok(Err(error)) => {
                let message = format!(
                    "The update failed for all features since the following feature had an \
                     error: {error}"
                );
                response
                    .with_error_code(error_mapping::controller_code(&error) as i16)
                    .with_error_message(Some(wire_str(&message)))
            }
            Err(error) => Self::error_response(call, error_mapping::controller_call_code(&error)),
        }
    }
}

impl ForwardedHandler for UpdateFeaturesRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
        UpdateFeaturesResponse::default().with_error_code(code as i16).with_error_message(None)
    }
}

/// v0 has no upgrade type, so the default (an upgrade) applies. Like Kafka's controller, this
/// ignores `allow_downgrade`.
fn to_feature_update(update: &FeatureUpdateKey) -> FeatureUpdate {
    FeatureUpdate {
        feature: update.feature.to_string(),
        level: update.max_version_level,
        upgrade_type: update.upgrade_type,
    }
}
