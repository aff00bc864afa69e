//! Keeps each directory's list of the topics with `flush.messages=1`, whose replicas stay eligible
//! to lead after a crash. The list is stored with the broker epoch, under which alone it holds.
//!
//! A topic leaves the list before its new config applies. It enters once the records from before
//! that config are flushed too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::directories::LogDirectories;
use crate::partition::{FlushScope, Partition};
use ottla_base::common::{Offset, TopicId};
use ottla_storage::Log;

#[derive(Default)]
pub struct FlushedTopics {
    /// The epoch of this broker's registration, once partitions may have other replicas. Before
    /// that, nothing is stored.
    broker_epoch: Option<i64>,
    listed: BTreeSet<TopicId>,
    /// The topics that are not listed yet, with the offset that each replica must be flushed to.
    pending: BTreeMap<TopicId, Vec<(Arc<Partition>, Offset)>>,
    needs_store: bool,
}

impl FlushedTopics {
    pub fn set_broker_epoch(&mut self, broker_epoch: i64) {
        self.needs_store |= self.broker_epoch.is_none();
        self.broker_epoch.get_or_insert(broker_epoch);
    }

    /// Call it after `flush.messages=1` has begun to apply to `replicas`.
    pub fn add(
        &mut self,
        log_dirs: &Arc<LogDirectories>,
        id: TopicId,
        replicas: &[Arc<Partition>],
    ) {
        if self.listed.contains(&id) || self.pending.contains_key(&id) {
            return;
        }
        let mut unflushed = Vec::new();
        for partition in replicas {
            let end_offset = match partition.is_responsive() {
                true => partition.with_log(Log::end_offset).unwrap_or(0),
                false => Offset::MAX,
            };
            if !is_flushed_to(partition, end_offset) {
                log_dirs.schedule_flush(partition, FlushScope::WholeLog);
                unflushed.push((partition.clone(), end_offset));
            }
        }
        self.pending.insert(id, unflushed);
    }

    pub fn remove(&mut self, id: TopicId) {
        self.pending.remove(&id);
        self.needs_store |= self.listed.remove(&id);
    }

    /// Lists the topics that are ready, and writes the list if it has changed. Blocks on the disk.
    pub fn store(&mut self, log_dirs: &Arc<LogDirectories>) {
        self.pending.retain(|id, replicas| {
            let is_ready = replicas.iter().all(|it| is_flushed_to(&it.0, it.1));
            self.needs_store |= is_ready && self.listed.insert(*id);
            !is_ready
        });
        let Some(broker_epoch) = self.broker_epoch.filter(|_| self.needs_store) else { return };
        self.needs_store = false;
        for dir_index in (0..log_dirs.opened().len()).filter(|it| !log_dirs.is_offline(*it)) {
            let listed = self.listed.clone();
            // A stalled directory takes no records until the job is done.
            let job = move |log_dirs: &LogDirectories| {
                write_list(log_dirs, dir_index, broker_epoch, &listed)
            };
            self.needs_store |= log_dirs.run_job(dir_index, job).timely_result() == Some(false);
        }
    }
}

/// Returns `false` if the directory is left without a list.
fn write_list(
    log_dirs: &LogDirectories,
    dir_index: usize,
    broker_epoch: i64,
    listed: &BTreeSet<TopicId>,
) -> bool {
    let dir = log_dirs.opened()[dir_index].storage();
    let Err(error) = dir.write_registration(broker_epoch, listed) else { return true };
    log_dirs.handle_dir_error(dir_index, &error);
    if let Err(error) = dir.remove_registration() {
        log_dirs.take_offline(dir_index, &error.to_string());
    }
    false
}

/// A log that is gone or was cut has nothing left to flush there.
fn is_flushed_to(partition: &Arc<Partition>, offset: Offset) -> bool {
    partition.is_responsive()
        && partition
            .with_log(|log| log.durable_until() >= offset.min(log.end_offset()))
            .unwrap_or(true)
}
