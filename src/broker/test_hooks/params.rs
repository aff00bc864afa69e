//! The parameters and results of faults and of the journal. They are the JSON of the routes and
//! part of the Rust interface, so their fields have only types of the standard library.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Selects requests of clients. All given fields must hold, and a field that a request lacks never
/// does. The default selects every request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RequestMatch {
    /// Kafka's name of the API, such as `Produce` or `OffsetCommit`.
    pub api: Option<String>,
    /// The id of the node that receives the request.
    pub node: Option<i32>,
    pub client_id: Option<String>,
    /// The topic's name, also where the request has only its id.
    pub topic: Option<String>,
    pub partition: Option<i32>,
    pub group: Option<String>,
    pub transactional_id: Option<String>,
}

impl RequestMatch {
    /// Selects the requests of one API.
    pub fn api(name: &str) -> Self {
        Self { api: Some(name.to_owned()), ..Self::default() }
    }

    #[must_use]
    pub fn node(self, id: i32) -> Self {
        Self { node: Some(id), ..self }
    }

    #[must_use]
    pub fn client_id(self, id: &str) -> Self {
        Self { client_id: Some(id.to_owned()), ..self }
    }

    #[must_use]
    pub fn topic(self, name: &str) -> Self {
        Self { topic: Some(name.to_owned()), ..self }
    }

    #[must_use]
    pub fn partition(self, index: i32) -> Self {
        Self { partition: Some(index), ..self }
    }

    #[must_use]
    pub fn group(self, id: &str) -> Self {
        Self { group: Some(id.to_owned()), ..self }
    }

    #[must_use]
    pub fn transactional_id(self, id: &str) -> Self {
        Self { transactional_id: Some(id.to_owned()), ..self }
    }
}

/// A rule that makes requests fail. It has exactly one of `error`, `delay_ms` and `disconnect`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Fault {
    #[serde(rename = "match")]
    pub matching: RequestMatch,
    /// Kafka's name of an error, such as `NOT_LEADER_OR_FOLLOWER`.
    pub error: Option<String>,
    pub delay_ms: Option<u64>,
    pub disconnect: bool,
    /// Whether the work is done first, so that only the response is affected.
    pub after: bool,
    pub count: FaultCount,
}

impl Fault {
    /// Fails what matches in the next such request with the error of this `name`.
    pub fn error(matching: RequestMatch, name: &str) -> Self {
        Self { matching, error: Some(name.to_owned()), ..Self::default() }
    }

    /// Delays the next request that matches.
    pub fn delay(matching: RequestMatch, duration: Duration) -> Self {
        Self { matching, delay_ms: Some(whole_millis(duration)), ..Self::default() }
    }

    /// Closes the connection of the next request that matches.
    pub fn disconnect(matching: RequestMatch) -> Self {
        Self { matching, disconnect: true, ..Self::default() }
    }

    /// Lets the broker do the work first.
    #[must_use]
    pub fn after_work(self) -> Self {
        Self { after: true, ..self }
    }

    /// Affects this many requests instead of one.
    #[must_use]
    pub fn times(self, count: u64) -> Self {
        Self { count: FaultCount::Requests(count), ..self }
    }

    /// Affects requests until the rule is cleared.
    #[must_use]
    pub fn forever(self) -> Self {
        Self { count: FaultCount::Forever, ..self }
    }
}

/// A rule that removes a member from its group just before its commit is served.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Eviction {
    pub group: String,
    pub client_id: Option<String>,
    #[serde(default)]
    pub count: FaultCount,
}

/// How many requests a [`Fault`] affects. The default is one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(expecting = "`count` must be a number of requests or \"forever\"")]
pub enum FaultCount {
    #[serde(rename = "forever")]
    Forever,
    #[serde(untagged)]
    Requests(u64),
}

impl Default for FaultCount {
    fn default() -> Self {
        Self::Requests(1)
    }
}

/// Searches the journal of requests. The default returns all entries without waiting.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JournalQuery {
    #[serde(rename = "match")]
    pub matching: RequestMatch,
    /// Only requests that met the rule with this id.
    pub fault: Option<u64>,
    /// Only entries whose `seq` is above this, which is usually the `last` of an earlier result.
    pub after: u64,
    /// The number of entries to wait for, for at most `wait_ms`.
    pub min: Option<usize>,
    pub wait_ms: u64,
}

impl JournalQuery {
    pub fn new(matching: RequestMatch) -> Self {
        Self { matching, ..Self::default() }
    }

    /// Searches for the requests that met the rule with this `id`.
    pub fn fault(id: u64) -> Self {
        Self { fault: Some(id), ..Self::default() }
    }

    #[must_use]
    pub fn after(self, seq: u64) -> Self {
        Self { after: seq, ..self }
    }

    /// Waits until there are `min` entries, or until `timeout` is over.
    #[must_use]
    pub fn wait_for(self, min: usize, timeout: Duration) -> Self {
        Self { min: Some(min), wait_ms: whole_millis(timeout), ..self }
    }
}

fn whole_millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// What a [`JournalQuery`] has found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalResult {
    /// The entries, oldest first.
    pub requests: Vec<JournalEntry>,
    /// The `seq` of the journal's newest entry, whether or not it matches.
    pub last: u64,
    /// How many entries since `after` the journal had no room to keep. They may have matched.
    pub dropped: u64,
}

impl JournalResult {
    /// Says why an assertion on these entries cannot hold, if there are to be `min` of them.
    pub fn check(&self, min: Option<usize>) -> Result<(), String> {
        let min = min.unwrap_or(0);
        match (self.dropped, self.requests.len()) {
            (0, count) if count >= min => Ok(()),
            (0, count) => Err(format!("only {count} of {min} requests came")),
            (dropped, _) => Err(format!(
                "the journal has dropped {dropped} requests; ask with `after`, which is now {}",
                self.last
            )),
        }
    }
}

/// One request of a client, and how it ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JournalEntry {
    pub seq: u64,
    /// When the request arrived, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    pub node: i32,
    /// Empty if the client sent none.
    pub client_id: String,
    pub api: String,
    pub version: i16,
    /// The id of the rule that the request met.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<u64>,
    pub items: Vec<JournalItem>,
    /// How many items of a huge request were left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted_items: Option<usize>,
}

/// One thing that a request names, such as a partition or a group, with its result.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalItem {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactional_id: Option<String>,
    /// The number of records in a Produce.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<i32>,
    /// The size of the records that were produced or fetched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<usize>,
    /// The offset that was produced to, fetched from, committed or looked up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    /// Kafka's name of the error, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A rule or query that cannot take effect. The text names the cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidParams(pub String);
