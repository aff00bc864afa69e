//! Looks at the committed offsets of the copying groups again and again; they may never go back.

use crate::places::RunContext;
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

/// Partition and committed offset as time went by, by group.
pub type OffsetHistory = BTreeMap<String, Vec<(i32, i64)>>;

pub struct OffsetWatcher {
    stop_requested: Arc<AtomicBool>,
    thread: JoinHandle<OffsetHistory>,
}

impl OffsetWatcher {
    pub fn start(
        places: &RunContext,
        bootstrap: String,
        groups: Vec<String>,
    ) -> Result<OffsetWatcher, String> {
        let schemas = Schemas::load(&places.schemas_dir())?;
        let over = Arc::new(AtomicBool::new(false));
        let flag = over.clone();
        let thread = std::thread::spawn(move || {
            let (mut seen, mut connection) = (OffsetHistory::new(), None);
            while !flag.load(Ordering::Relaxed) {
                std::thread::sleep(POLL_INTERVAL);
                if connection.is_none() {
                    connection = Connection::open(&bootstrap, RESPONSE_TIMEOUT).ok();
                }
                let Some(open) = &mut connection else { continue };
                match fetch_offsets(&schemas, open, &groups) {
                    // The broker is gone for now.
                    None => connection = None,
                    Some(found) => found.into_iter().for_each(|(group, partition, offset)| {
                        seen.entry(group).or_default().push((partition, offset));
                    }),
                }
            }
            seen
        });
        Ok(OffsetWatcher { stop_requested: over, thread })
    }

    pub fn stop(self) -> Result<OffsetHistory, String> {
        self.stop_requested.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| "the look at the offsets broke off".into())
    }
}

/// What the groups have committed now.
pub fn fetch_current(
    places: &RunContext,
    bootstrap: &str,
    groups: &[String],
) -> Result<OffsetHistory, String> {
    let schemas = Schemas::load(&places.schemas_dir())?;
    let mut connection = Connection::open(bootstrap, RESPONSE_TIMEOUT)?;
    let found =
        fetch_offsets(&schemas, &mut connection, groups).ok_or("no answer to OffsetFetch")?;
    let mut seen = OffsetHistory::new();
    for (group, partition, offset) in found {
        seen.entry(group).or_default().push((partition, offset));
    }
    Ok(seen)
}

fn fetch_offsets(
    schemas: &Schemas,
    connection: &mut Connection,
    groups: &[String],
) -> Option<Vec<(String, i32, i64)>> {
    let group = |id: &String| json!({ "groupId": id, "memberEpoch": -1, "topics": null });
    let groups: Vec<Value> = groups.iter().map(group).collect();
    let asked = json!({ "groups": groups, "requireStable": false });
    let Ok(Response::Body(answer)) = connection.call(schemas, "OffsetFetch", 9, &asked) else {
        return None;
    };
    let mut found = Vec::new();
    for group in answer["groups"].as_array().into_iter().flatten() {
        let id = group["groupId"].as_str()?;
        let topics = group["topics"].as_array().into_iter().flatten();
        for one in topics.flat_map(|topic| topic["partitions"].as_array().into_iter().flatten()) {
            let (partition, offset) = (&one["partitionIndex"], &one["committedOffset"]);
            if one["errorCode"] == 0 && offset.as_i64() >= Some(0) {
                found.push((id.to_string(), partition.as_i64()? as i32, offset.as_i64()?));
            }
        }
    }
    Some(found)
}
