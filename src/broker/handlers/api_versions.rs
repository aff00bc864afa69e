//! ApiVersions (key 18): lists the supported APIs and the cluster's finalized features. v3 adds the
//! client's software name (KIP-511) and features (KIP-584); v5 adds the cluster and node that the
//! client expects to reach (KIP-1242).

use super::{Call, Handler};
use crate::Role;
use crate::convert::wire_str;
use ottla_base::common::{java_hash, sort_in_hash_order, sort_in_sized_hash_order};
use ottla_controller::FEATURES;
use ottla_metadata::{
    AUTOMATIC_FEATURES, ConfigResourceType, Image, RELEASE_FEATURE, REPLICATION_FEATURE,
};
use ottla_protocol::api::{self, ApiKey, ApiSpec};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::api_versions::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use ottla_protocol::messages::ottla_mirror::MIRROR_SOFTWARE_NAME;
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_protocol::releases::KafkaRelease;

impl<S: Role> Handler<S> for ApiVersionsRequest {
    async fn handle(role: &S, call: &Call<Self>) -> Self::Response {
        let version = call.header.version;
        if let Some(code) = validation_error(role, call) {
            return ApiVersionsResponse::default().with_error_code(code as i16);
        }
        if version >= 3 {
            let Self { client_software_name, client_software_version, .. } = &call.request;
            call.session.set_software(client_software_name, client_software_version);
        }
        let image = role.image();
        let served = api::supported_apis().filter(|spec| match call.listener.is_controller {
            true => spec.scope.has_controller(),
            false => spec.scope.has_broker() && is_advertised(spec.key, &image),
        });
        let release = imitated_release(role).filter(|_| !call.listener.is_controller);
        let serves_removed = role.config().ottla.removed_api_versions;
        let api_keys = served.filter_map(|spec| {
            let range = version_range(spec, release)?;
            let is_from_first = serves_removed && spec.has_removed_versions();
            Some(if is_from_first { range.with_min_version(0) } else { range })
        });
        let mut response = with_features(&image, version).with_api_keys(api_keys.collect());
        if call.request.client_software_name.as_str() == MIRROR_SOFTWARE_NAME {
            response
                .api_keys
                .extend(ApiKey::OttlaMirror.spec().and_then(|it| version_range(it, None)));
            let own_release = SupportedFeatureKey::default().with_name(wire_str(RELEASE_FEATURE));
            response.supported_features.push(own_release);
        }
        if let Some(release) = release {
            limit_features(&mut response, release);
        }
        response
    }
}

/// Clients that see the APIs of telemetry keep asking what to push, even if nobody wants anything.
fn is_advertised(key: ApiKey, image: &Image) -> bool {
    !matches!(key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry)
        || image.configs_of(ConfigResourceType::ClientMetrics).next().is_some()
}

/// The release of `--as-kafka`.
fn imitated_release(role: &impl Role) -> Option<KafkaRelease> {
    role.config().ottla.test_as_kafka.as_deref()?.parse().ok()
}

/// `None` if the `release` does not have the API.
fn version_range(spec: &ApiSpec, release: Option<KafkaRelease>) -> Option<ApiVersion> {
    let max_version = release.map_or(Some(spec.max_version), |it| it.max_version(spec.key))?;
    let range = ApiVersion::default().with_api_key(spec.key as i16);
    Some(range.with_min_version(spec.advertised_min_version()).with_max_version(max_version))
}

/// Leaves out the features and levels that the `release` does not know, and so Ottla's own.
fn limit_features(response: &mut ApiVersionsResponse, release: KafkaRelease) {
    response.finalized_features.retain_mut(|feature| {
        feature.max_version_level = feature.max_version_level.min(release.max_level(&feature.name));
        feature.min_version_level = feature.max_version_level;
        feature.max_version_level > 0
    });
    response.supported_features.retain_mut(|feature| {
        feature.max_version = feature.max_version.min(release.max_level(&feature.name));
        feature.max_version > 0
    });
}

/// The response to an unsupported version. It is encoded as v0 and lists the supported versions of
/// ApiVersions (KIP-511).
pub fn unsupported_version_response(role: &impl Role) -> ApiVersionsResponse {
    let spec = ApiKey::ApiVersions.spec();
    let api_keys = spec.and_then(|spec| version_range(spec, imitated_release(role)));
    ApiVersionsResponse::default()
        .with_error_code(ErrorCode::UnsupportedVersion as i16)
        .with_api_keys(api_keys.into_iter().collect())
}

fn validation_error(role: &impl Role, call: &Call<ApiVersionsRequest>) -> Option<ErrorCode> {
    let (request, version) = (&call.request, call.header.version);
    let has_valid_software = is_software_name(&request.client_software_name)
        && is_software_name(&request.client_software_version);
    if version >= 3 && !has_valid_software {
        return Some(ErrorCode::InvalidRequest);
    }
    if request.cluster_id.is_some() != (request.node_id != -1) {
        return Some(ErrorCode::InvalidRequest);
    }
    let other_cluster = request.cluster_id.as_ref().is_some_and(|id| **id != *role.cluster_id());
    let other_node = request.node_id != -1 && request.node_id != role.id().0;
    // As in Kafka, only brokers check whom the client expects.
    ((other_cluster || other_node) && !call.listener.is_controller)
        .then_some(ErrorCode::RebootstrapRequired)
}

/// Whether `name` matches `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`.
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let inner = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    bytes.first().is_some_and(u8::is_ascii_alphanumeric)
        && bytes.last().is_some_and(u8::is_ascii_alphanumeric)
        && bytes.iter().all(inner)
}

/// Before v4, features with a minimum level of 0 are omitted, because older clients fail on them.
fn with_features(image: &Image, version: i16) -> ApiVersionsResponse {
    // The controller finalizes the automatic features, so no tool needs to see them.
    let finalized = image
        .features()
        .filter(|(name, level)| *level > 0 && !AUTOMATIC_FEATURES.contains(&&***name));
    let finalized = finalized.map(|(name, level)| {
        FinalizedFeatureKey::default()
            .with_name(wire_str(name))
            .with_max_version_level(level)
            .with_min_version_level(level)
    });
    // Replication is no subject for a single broker, which thus lists only features of Kafka.
    let is_cluster = image.has_replication() || image.brokers().nth(1).is_some();
    let supported = FEATURES.iter().filter(|feature| {
        (version >= 4 || feature.min > 0)
            && (is_cluster || feature.name != REPLICATION_FEATURE)
            && !AUTOMATIC_FEATURES.contains(&feature.name)
    });
    let supported = supported.map(|feature| {
        SupportedFeatureKey::default()
            .with_name(wire_str(feature.name))
            .with_min_version(feature.min)
            .with_max_version(feature.max)
    });
    let mut supported: Vec<_> = supported.collect();
    sort_in_hash_order(&mut supported, |feature| java_hash(&feature.name));
    let mut finalized: Vec<_> = finalized.collect();
    sort_in_sized_hash_order(&mut finalized, 8, |feature| java_hash(&feature.name));
    ApiVersionsResponse::default()
        .with_supported_features(supported)
        .with_finalized_features_epoch(image.end_offset - 1)
        .with_finalized_features(finalized)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_follow_kip_511() {
        #[rustfmt::skip]
        let table = [
            ("librdkafka", true), ("a", true), ("a-1.b", true),
            ("", false), ("-a", false), ("a.", false), ("a b", false), ("ä", false),
        ];
        for (name, valid) in table {
            assert_eq!(is_software_name(name), valid, "{name:?}");
        }
    }
}
