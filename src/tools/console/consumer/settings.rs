//! The properties of Java's consumer.

use std::time::Duration;

use jiff::Timestamp;

use super::assignor::Assignor;
use crate::admin::{EARLIEST, LATEST, RESPONSE_BYTES_MAX};
use crate::client::ClientError;
use crate::client::properties::ClientProperties;
use ottla_base::common::millis;
use ottla_config::parse_iso_duration;

pub struct ConsumerSettings {
    pub group_id: String,
    pub instance_id: Option<String>,
    pub rack: Option<String>,
    pub protocol: GroupProtocol,
    pub session_timeout_ms: i32,
    pub heartbeat_interval: Duration,
    /// How long printing may block, and so how long a rebalance waits for this member.
    pub poll_interval_ms_max: i32,
    pub poll_records_max: usize,
    /// `None` if nothing is committed.
    pub commit_interval: Option<Duration>,
    /// The timestamp at which a partition starts if it has no valid offset.
    pub reset_timestamp: Option<i64>,
    pub creates_topics: bool,
    pub excludes_internal_topics: bool,
    pub isolation_level: i8,
    pub checks_crcs: bool,
    pub request_timeout: Duration,
    pub fetch_wait_ms_max: i32,
    pub fetch_bytes_min: i32,
    pub fetch_bytes_max: i32,
    pub partition_bytes_max: i32,
}

pub enum GroupProtocol {
    Classic { assignors: Vec<Assignor> },
    Consumer { assignor: Option<String> },
}

impl ConsumerSettings {
    pub fn new(properties: &ClientProperties) -> Result<Self, ClientError> {
        let text = |key| properties.non_empty(key).map(str::to_owned);
        let flag = |key| properties.boolean(key, true);
        let session_timeout_ms = properties.int("session.timeout.ms", 45_000)?;
        let commit_interval = properties.millis("auto.commit.interval.ms", 5000)?;
        let level =
            properties.choice("isolation.level", &["read_uncommitted", "read_committed"])?;
        let fetch_bytes_max = properties.int("fetch.max.bytes", 1 << 20)?;
        Ok(Self {
            group_id: text("group.id").unwrap_or_default(),
            instance_id: text("group.instance.id"),
            rack: text("client.rack"),
            protocol: match properties.choice("group.protocol", &["classic", "consumer"])? {
                "classic" => GroupProtocol::Classic { assignors: Assignor::read_list(properties)? },
                _ => GroupProtocol::Consumer { assignor: text("group.remote.assignor") },
            },
            session_timeout_ms,
            heartbeat_interval: properties.millis("heartbeat.interval.ms", 3000)?,
            poll_interval_ms_max: properties
                .int("max.poll.interval.ms", 300_000)?
                .max(session_timeout_ms),
            poll_records_max: properties.at_least("max.poll.records", 1, 500)? as usize,
            commit_interval: flag("enable.auto.commit")?.then_some(commit_interval),
            reset_timestamp: reset_timestamp(properties)?,
            creates_topics: flag("allow.auto.create.topics")?,
            excludes_internal_topics: properties.flag("exclude.internal.topics").unwrap_or(true),
            isolation_level: (level == "read_committed").into(),
            checks_crcs: flag("check.crcs")?,
            request_timeout: properties.millis("request.timeout.ms", 30_000)?,
            // A partition that is assigned during a fetch waits for its end.
            fetch_wait_ms_max: properties.int("fetch.max.wait.ms", 100)?,
            fetch_bytes_min: properties.int("fetch.min.bytes", 1)?.max(1),
            fetch_bytes_max: fetch_bytes_max.min(RESPONSE_BYTES_MAX as i32 / 2),
            partition_bytes_max: properties.int("max.partition.fetch.bytes", 1 << 20)?,
        })
    }

    pub fn poll_interval_max(&self) -> Duration {
        millis(self.poll_interval_ms_max)
    }
}

fn reset_timestamp(properties: &ClientProperties) -> Result<Option<i64>, ClientError> {
    match properties.get("auto.offset.reset").unwrap_or("latest") {
        "earliest" => Ok(Some(EARLIEST)),
        "latest" => Ok(Some(LATEST)),
        "none" => Ok(None),
        other => start_time(other).map(Some).ok_or_else(|| {
            let reason = "The value must be either 'earliest', 'latest', 'none' or of the format \
                          'by_duration:<PnDTnHnMn.nS.>'.";
            ClientError::invalid_value("auto.offset.reset", other, reason)
        }),
    }
}

fn start_time(reset: &str) -> Option<i64> {
    let age = parse_iso_duration(reset.strip_prefix("by_duration:")?)?;
    let age = i64::try_from(age.as_millis()).ok().filter(|age| *age >= 0)?;
    Some((Timestamp::now().as_millisecond() - age).max(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_switch_is_refused() {
        for key in ["enable.auto.commit", "allow.auto.create.topics", "check.crcs"] {
            let mut properties = ClientProperties::default();
            properties.set(key, "ture");
            let error = ConsumerSettings::new(&properties).err().unwrap();
            assert!(error.to_string().contains(key), "{error}");
        }
    }
}
