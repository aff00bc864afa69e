//! Samples the committed offsets of the copiers' groups, which must never decrease.

use crate::context::RunContext;
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::Schemas;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Chronological samples of partition and committed offset, by group.
pub type OffsetHistory = BTreeMap<String, Vec<(i32, i64)>>;

pub struct OffsetWatcher {
    stop_requested: Arc<AtomicBool>,
    thread: JoinHandle<OffsetHistory>,
}

impl OffsetWatcher {
    pub fn start(
        context: &RunContext,
        bootstrap: String,
        groups: Vec<String>,
    ) -> Result<OffsetWatcher, String> {
        let schemas = Schemas::load(&context.schemas_dir())?;
        let stop_requested = Arc::new(AtomicBool::new(false));
        let stop_flag = stop_requested.clone();
        let thread = std::thread::spawn(move || {
            let mut history = OffsetHistory::new();
            let mut connection = None;
            while !stop_flag.load(Ordering::Relaxed) {
                std::thread::sleep(POLL_INTERVAL);
                if connection.is_none() {
                    connection = Connection::open(&bootstrap, RESPONSE_TIMEOUT).ok();
                }
                let Some(open) = &mut connection else { continue };
                match fetch_offsets(&schemas, open, &groups) {
                    // The broker is down. Reconnect on the next poll.
                    None => connection = None,
                    Some(offsets) => offsets.into_iter().for_each(|(group, partition, offset)| {
                        history.entry(group).or_default().push((partition, offset));
                    }),
                }
            }
            history
        });
        Ok(OffsetWatcher { stop_requested, thread })
    }

    pub fn stop(self) -> Result<OffsetHistory, String> {
        self.stop_requested.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| "the offset watcher panicked".into())
    }
}

/// Takes a single sample of the groups' committed offsets.
pub fn fetch_current(
    context: &RunContext,
    bootstrap: &str,
    groups: &[String],
) -> Result<OffsetHistory, String> {
    let schemas = Schemas::load(&context.schemas_dir())?;
    let mut connection = Connection::open(bootstrap, RESPONSE_TIMEOUT)?;
    let offsets =
        fetch_offsets(&schemas, &mut connection, groups).ok_or("no response to OffsetFetch")?;
    let mut history = OffsetHistory::new();
    for (group, partition, offset) in offsets {
        history.entry(group).or_default().push((partition, offset));
    }
    Ok(history)
}

fn fetch_offsets(
    schemas: &Schemas,
    connection: &mut Connection,
    groups: &[String],
) -> Option<Vec<(String, i32, i64)>> {
    let group = |id: &String| json!({ "groupId": id, "memberEpoch": -1, "topics": null });
    let groups: Vec<Value> = groups.iter().map(group).collect();
    let request = json!({ "groups": groups, "requireStable": false });
    let Ok(Response::Body(response)) = connection.call(schemas, "OffsetFetch", 9, &request) else {
        return None;
    };
    let mut offsets = Vec::new();
    for group in response["groups"].as_array().into_iter().flatten() {
        let id = group["groupId"].as_str()?;
        let topics = group["topics"].as_array().into_iter().flatten();
        for entry in topics.flat_map(|topic| topic["partitions"].as_array().into_iter().flatten()) {
            let partition = &entry["partitionIndex"];
            let offset = &entry["committedOffset"];
            if entry["errorCode"] == 0 && offset.as_i64() >= Some(0) {
                offsets.push((id.to_string(), partition.as_i64()? as i32, offset.as_i64()?));
            }
        }
    }
    Some(offsets)
}
