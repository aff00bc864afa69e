//! Waits for topics as Java's clients do; librdkafka would only retry a missing topic minutes
//! later. These calls block, so the tools run them on a separate thread.

use std::thread::sleep;
use std::time::Duration;

use rdkafka::client::Client;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::metadata::Metadata;

use super::monitor::{ClientMonitor, exception_for_code};
use crate::client::properties::ClientProperties;
use crate::{Exception, ToolResult};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

pub fn max_age(properties: &ClientProperties) -> ToolResult<Duration> {
    let millis = properties.number("metadata.max.age.ms")?.unwrap_or(300_000);
    Ok(Duration::from_millis(millis).max(BACKOFF_MIN))
}

/// Fetches metadata for one topic or all topics, retrying until a broker responds.
pub fn fetch<R: Send + Sync>(client: &Client<ClientMonitor<R>>, topic: Option<&str>) -> Metadata {
    loop {
        match client.fetch_metadata(topic, REQUEST_TIMEOUT) {
            Ok(metadata) => return metadata,
            Err(_) => sleep(BACKOFF_MIN),
        }
    }
}

/// Waits until a partition of the topic has a leader, and returns all that have one.
pub fn await_partitions<R: Send + Sync>(
    client: &Client<ClientMonitor<R>>,
    name: &str,
) -> Result<Vec<i32>, Exception> {
    let mut backoff = BACKOFF_MIN;
    loop {
        let metadata = fetch(client, Some(name));
        let partitions = metadata.topics().iter().flat_map(|topic| topic.partitions());
        let partitions: Vec<_> =
            partitions.filter(|it| it.leader() >= 0).map(|it| it.id()).collect();
        if !partitions.is_empty() {
            return Ok(partitions);
        }
        let error = metadata.topics().first().and_then(|topic| topic.error());
        let code = error.map_or(RDKafkaErrorCode::LeaderNotAvailable, RDKafkaErrorCode::from);
        let fail = |text| Err(exception_for_code(code, Some(&format!("{text}: [{name}]"))));
        match code {
            RDKafkaErrorCode::InvalidTopic => return fail("Invalid topics"),
            RDKafkaErrorCode::TopicAuthorizationFailed => {
                return fail("Not authorized to access topics");
            }
            // An auto-created topic is briefly missing, so the first retries do not warn.
            _ if backoff < BACKOFF_MAX => {}
            _ => client.context().warn(&format!("Waiting for the topic {name}: {code}")),
        }
        sleep(backoff);
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}
