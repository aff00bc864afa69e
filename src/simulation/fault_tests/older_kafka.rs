//! `--as-kafka`. The compat suite `as-kafka` compares the versions with Kafka's own.

use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::Decodable;

use super::*;
use crate::test_client::response_frame;

const AS_KAFKA: &str = "ottla.test.as.kafka";

fn max_version(response: &ApiVersionsResponse, key: ApiKey) -> Option<i16> {
    response.api_keys.iter().find(|it| it.api_key == key as i16).map(|it| it.max_version)
}

#[test]
fn the_apis_and_features_are_those_of_the_release() {
    with_settings(&[(AS_KAFKA, "3.6")], async |bench| {
        let request = ApiVersionsRequest::default().with_client_software_name("a".into());
        let response =
            bench.client.call(&request.with_client_software_version("1".into()), 3).await;
        let keys = [ApiKey::Produce, ApiKey::Heartbeat, ApiKey::ConsumerGroupHeartbeat];
        assert_eq!(keys.map(|key| max_version(&response, key)), [Some(9), Some(4), None]);
        let supported = response.supported_features.iter().map(|it| (&*it.name, it.max_version));
        let finalized =
            response.finalized_features.iter().map(|it| (&*it.name, it.max_version_level));
        assert_eq!(Vec::from_iter(supported.chain(finalized)), [("metadata.version", 14); 2]);
        assert_eq!(bench.node.broker().image().feature_level("transaction.version"), 0);
    });
}

#[test]
fn what_the_release_lacks_is_treated_like_any_unsupported_version() {
    with_settings(&[(AS_KAFKA, "3.6")], async |bench| {
        assert!(matches!(bench.send_any(ApiKey::Produce, 9).await, Reply::Frame { .. }));
        for (key, version) in [(ApiKey::Produce, 10), (ApiKey::ConsumerGroupHeartbeat, 0)] {
            assert!(matches!(bench.send_any(key, version).await, Reply::Close(_)), "{key}");
        }
        let mut body = response_frame(bench.send_any(ApiKey::ApiVersions, 4).await).slice(4..);
        let response = ApiVersionsResponse::decode(&mut body, 0).unwrap();
        assert_eq!(response.error_code, ErrorCode::UnsupportedVersion as i16);
        assert_eq!(max_version(&response, ApiKey::ApiVersions), Some(3));
        let fault = Fault::disconnect(RequestMatch::api("ConsumerGroupHeartbeat"));
        assert!(bench.control.inject(&fault).unwrap_err().to_string().contains("Kafka 3.6"));
    });
}

#[test]
fn an_unknown_release_and_a_directory_of_a_newer_one_stop_the_start() {
    let settings = |release| [("ottla.test", "true"), (AS_KAFKA, release)];
    let mut host = TestHost::new();
    assert!(host.startup_error(&settings("2.8")).contains("choose from 3.0, 3.1"));
    for _ in 0..2 {
        host.start(&settings("3.9"), async |_| (), Ending::Shutdown).unwrap();
    }
    assert!(host.startup_error(&settings("3.8")).contains("a newer Kafka than 3.8"));
}
