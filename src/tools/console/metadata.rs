//! Waiting for topics as Java's clients do. librdkafka would look for a missing topic again only
//! minutes later. These calls block, so the tools make them on a thread of their own.

use std::thread::sleep;
use std::time::Duration;

use rdkafka::client::Client;
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::metadata::Metadata;

use super::monitor::{Monitor, exception_of_code};
use crate::tools::client::properties::ClientProperties;
use crate::tools::{Exception, ToolResult};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

pub fn max_age(properties: &ClientProperties) -> ToolResult<Duration> {
    let millis = properties.number("metadata.max.age.ms")?.unwrap_or(300_000);
    Ok(Duration::from_millis(millis).max(BACKOFF_MIN))
}

/// Of one topic or of all, as soon as a broker answers.
pub fn fetch<R: Send + Sync>(client: &Client<Monitor<R>>, topic: Option<&str>) -> Metadata {
    loop {
        match client.fetch_metadata(topic, REQUEST_TIMEOUT) {
            Ok(metadata) => return metadata,
            Err(_) => sleep(BACKOFF_MIN),
        }
    }
}

/// The partitions of the topic that have a leader, as soon as there is one.
pub fn await_partitions<R: Send + Sync>(
    client: &Client<Monitor<R>>,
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
        let code = error.map_or(Code::LeaderNotAvailable, Code::from);
        let refusal = |text| Err(exception_of_code(code, Some(&format!("{text}: [{name}]"))));
        match code {
            Code::InvalidTopic => return refusal("Invalid topics"),
            Code::TopicAuthorizationFailed => return refusal("Not authorized to access topics"),
            // A topic that this very request creates is missing for a moment, which is no news.
            _ if backoff < BACKOFF_MAX => {}
            _ => client.context().warn(&format!("Waiting for the topic {name}: {code}")),
        }
        sleep(backoff);
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}
