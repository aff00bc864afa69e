//! Creates, updates and removes this broker's replicas so that they match the metadata image
//! (Kafka: `ReplicaManager.applyDelta`).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use super::table::TopicTable;
use super::topic::{PartitionSlot, Topic, TopicCounters};
use crate::error::ReplicaError;
use crate::log_dirs::{
    CleanShutdown, FlushedTopics, LogClaim, LogDirectories, NewLog, ReplicaMover, UnclaimedLogs,
};
use crate::partition::{
    FlushScope, LogPolicy, Partition, PartitionCloseReason, ReplicaRole, flushes_every_append,
};
use crate::replication::{IsrManager, ReplicaFollower};
use ottla_base::common::{BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition, lock};
use ottla_base::env::{Clock, Env};
use ottla_base::telemetry::Metrics;
use ottla_config::TopicConfig;
use ottla_metadata::{Image, MetadataDelta, PartitionChange, TopicImage};
use ottla_storage::DiskError;

/// The warning about logs of unknown partitions names this many.
const STRAYS_NAMED_MAX: usize = 100;
/// The creation of this many logs is timed as one call to a disk, and must not look like a slow one.
const CREATION_BATCH: usize = 64;

/// Serializes every change to the set of replicas on this broker.
pub struct ReplicaLifecycle {
    broker_id: BrokerId,
    pub(super) schemas_topic: Option<&'static str>,
    clock: Clock,
    metrics: Arc<Metrics>,
    pub(super) topics: Arc<TopicTable>,
    log_dirs: Arc<LogDirectories>,
    pub(crate) mover: Arc<ReplicaMover>,
    pub(crate) follower: Arc<ReplicaFollower>,
    pub(crate) isr_manager: Arc<IsrManager>,
    /// This lock is held during every change, even one that does not use the value.
    unclaimed: Mutex<UnclaimedLogs>,
    pub(super) flushed_topics: Mutex<FlushedTopics>,
    /// The broker's defaults have changed since the last delta.
    pub(super) has_new_defaults: AtomicBool,
}

impl ReplicaLifecycle {
    pub(crate) fn new(
        broker_id: BrokerId,
        env: &Env,
        metrics: &Arc<Metrics>,
        topics: &Arc<TopicTable>,
        follower: &Arc<ReplicaFollower>,
        unclaimed: UnclaimedLogs,
    ) -> Self {
        let log_dirs = &follower.log_dirs;
        Self {
            broker_id,
            schemas_topic: None,
            clock: env.clock.clone(),
            metrics: metrics.clone(),
            topics: topics.clone(),
            log_dirs: log_dirs.clone(),
            mover: Arc::new(ReplicaMover::new(env, topics, log_dirs)),
            follower: follower.clone(),
            isr_manager: Arc::new(IsrManager::new(topics, &log_dirs.disks)),
            unclaimed: Mutex::new(unclaimed),
            flushed_topics: Mutex::default(),
            has_new_defaults: AtomicBool::new(false),
        }
    }

    pub(crate) fn with_schemas_topic(self, schemas_topic: Option<&'static str>) -> Self {
        Self { schemas_topic, ..self }
    }

    /// Applies one metadata change: deleted topics first, then topic configs, then partitions.
    ///
    /// Deltas must be applied in order. This blocks on the disk to create and rename partition
    /// directories, but syncs them in the background.
    pub fn apply_delta(&self, delta: &MetadataDelta) {
        let mut unclaimed = lock(&self.unclaimed);
        let is_startup = delta.is_initial();
        if is_startup || delta.deleted_topics().next().is_some() {
            unclaimed.delete_logs_of_deleted_topics(&self.log_dirs, &delta.after);
        }
        let mut topics = self.topics.snapshot();
        for deleted in delta.deleted_topics() {
            lock(&self.flushed_topics).remove(deleted.id);
            if let Some(topic) = topics.remove(deleted.id) {
                self.delete_topic(&topic);
            }
        }
        let reconfigured = self.reconfigured_topics(delta);
        let deferred_configs = self.reconfigure_ahead_of_roles(&reconfigured, &delta.after);

        let changes = Vec::from_iter(delta.changed_partitions().map(|change| {
            let topic = topics.get(change.topic.id).cloned().unwrap_or_else(|| {
                let topic = self.new_topic_entry(change.topic, &delta.after);
                topics.insert(topic.clone());
                topic
            });
            (topic, change)
        }));
        let mut new_slots: BTreeMap<TopicId, Vec<PartitionSlot>> = BTreeMap::new();
        let mut removed = Vec::new();
        for batch in changes.chunks(CREATION_BATCH) {
            let new_replicas = batch.iter().filter(|(_, change)| {
                !is_startup
                    && change.before.is_none()
                    && change.after.replicas.contains(&self.broker_id)
            });
            let claims = new_replicas.map(|(topic, change)| self.claim(topic, change, delta));
            unclaimed.create_ahead(&self.log_dirs, claims);
            for (topic, change) in batch {
                let slots = new_slots.entry(topic.id).or_insert_with(|| Vec::clone(&topic.slots()));
                removed.extend(self.update_slot(topic, slots, change, &mut unclaimed, delta));
            }
        }
        for (id, slots) in new_slots {
            if let Some(topic) = topics.get(id) {
                topic.set_slots(slots);
            }
        }
        // The fetches that this wakes must find the new leader in the slot.
        removed.iter().for_each(|partition| self.delete_replica(partition));
        self.topics.replace(topics);

        for (topic, config) in deferred_configs {
            self.reconfigure_topic(&topic, config);
        }
        self.list_flushed_topics(delta, reconfigured);
        let restored = delta.ends_restore().then(|| delta.after.topics().iter());
        let changed = delta.deleted_topics().chain(delta.topics_with_changed_partitions());
        for topic in changed.chain(restored.into_iter().flatten()) {
            unclaimed.set_aside_unassigned(&self.log_dirs, topic, delta);
        }
        if is_startup {
            self.finish_startup(&unclaimed);
        } else {
            let cut = changes.iter().filter(|it| it.1.after.cut_after(LeaderEpoch::NONE).is_some());
            let replicas = cut.filter_map(|(topic, change)| topic.replica(change.index).ok());
            self.follower.start_cutting_mirrors(replicas.collect());
        }
        self.log_dirs.schedule_entry_sync();
        // A directory may have failed after a replica was created in it, but before that replica
        // was visible in the table.
        self.log_dirs.drop_offline_logs();
    }

    fn finish_startup(&self, unclaimed: &UnclaimedLogs) {
        self.follower.cut_mirrors(self.topics.local_partitions());
        if unclaimed.partition_count() > 0 {
            tracing::warn!(
                strays = unclaimed.partition_count(),
                first = unclaimed.first_partitions(STRAYS_NAMED_MAX),
                "logs that belong to no known partition are left untouched"
            );
        }
    }

    fn list_flushed_topics(&self, delta: &MetadataDelta, reconfigured: Vec<Arc<Topic>>) {
        let mut flushed = lock(&self.flushed_topics);
        let created = delta
            .created_topics()
            .filter_map(|topic| self.topics.by_id(topic.id).as_deref().cloned());
        for topic in created.chain(reconfigured).filter(|it| flushes_every_append(&it.config())) {
            flushed.add(&self.log_dirs, topic.id, &topic.local_partitions());
        }
        if let Some(own) = delta.after.broker(self.broker_id)
            && delta.after.has_replication()
        {
            flushed.set_broker_epoch(own.epoch);
        }
        flushed.store(&self.log_dirs);
    }

    /// See [`FlushedTopics::store`].
    pub(crate) fn store_flushed_topics(&self) {
        lock(&self.flushed_topics).store(&self.log_dirs);
    }

    /// Changes the broker-level defaults. The [`Self::apply_delta`] that follows applies them to
    /// every topic.
    pub fn set_topic_defaults(&self, defaults: TopicConfig) {
        let _guard = lock(&self.unclaimed);
        self.topics.set_defaults(defaults);
        self.has_new_defaults.store(true, Ordering::Relaxed);
    }

    /// Serves AlterReplicaLogDirs: starts moving a replica to the directory `path`. Blocks on the
    /// disk.
    ///
    /// # Errors
    /// Fails if the directory is unknown, cordoned or offline, or if the topic's name is too long.
    /// If this broker has no such replica, the error is `UnknownPartition` or `NotLeader`, and
    /// `path` will be used if the replica is created later.
    pub fn move_replica(&self, name: &TopicPartition, path: &str) -> Result<(), ReplicaError> {
        let dir_index = self.mover.resolve_target(name, path)?;
        // If the replica's disk hangs, this request waits for it before it takes the lock of all.
        if let Some(partition) = self.topics.partition(&name.topic, name.partition) {
            partition.check_disk()?;
            partition.with_log(|_| ())?;
        }
        let mut unclaimed = lock(&self.unclaimed);
        let topic = self.topics.by_name(&name.topic).ok_or_else(ReplicaError::unknown_partition);
        match topic.and_then(|topic| topic.partition(name.partition)) {
            Ok(partition) => self.mover.start_move(&partition, dir_index),
            Err(error) => {
                unclaimed.set_preferred_dir(name.clone(), dir_index);
                Err(error)
            }
        }
    }

    /// Retries the creation of logs that failed because of a full or stalled disk, or a shortage.
    pub(crate) fn create_missing_logs(&self, dir_index: usize) {
        // The partitions of a change that is under way are not in the table yet.
        drop(lock(&self.unclaimed));
        for partition in self.topics.partitions_in(dir_index).filter(|it| it.needs_log()) {
            let _guard = lock(&self.unclaimed);
            if !self.create_missing_log(&partition) {
                break;
            }
        }
        self.log_dirs.sync_entries_in(dir_index);
    }

    /// Returns `false` if the log is still missing.
    fn create_missing_log(&self, partition: &Partition) -> bool {
        let dir_index = partition.dir_index();
        if !partition.needs_log() || self.log_dirs.is_offline(dir_index) {
            return true;
        }
        let log = NewLog::of(partition);
        self.log_dirs.create_log(dir_index, log).map(|log| partition.install_log(log)).is_some()
    }

    /// Closes all replicas, flushes their logs and writes the clean-shutdown markers.
    ///
    /// # Errors
    /// The first [`DiskError`]. The affected directory gets no marker, so the next startup recovers
    /// it.
    pub fn close(&self, broker_epoch: i64) -> Result<(), DiskError> {
        let mut shutdown = CleanShutdown::new(&self.log_dirs);
        for partition in self.topics.local_partitions() {
            if shutdown.leaves_out(partition.dir_index()) {
                continue;
            }
            let closed = partition.close(PartitionCloseReason::Shutdown);
            for (dir_index, mut log) in closed.logs {
                // The copy of a move would otherwise seem to have lost its end.
                let limit =
                    if dir_index == partition.dir_index() { Offset::MAX } else { log.end_offset() };
                let high_watermark = closed.high_watermark.min(limit);
                shutdown.close_log(dir_index, &mut log, partition.name(), high_watermark);
            }
        }
        lock(&self.unclaimed).close(&mut shutdown);
        shutdown.finish(broker_epoch)
    }

    fn new_topic_entry(&self, topic: &TopicImage, image: &Image) -> Arc<Topic> {
        let config = self.resolve_config(&topic.name, image, &[]);
        let counters = TopicCounters::new(&self.metrics, &topic.name);
        Arc::new(Topic::new(topic, config, counters))
    }

    fn delete_topic(&self, topic: &Topic) {
        topic.mark_deleted();
        for partition in topic.local_partitions() {
            self.delete_replica(&partition);
        }
        self.metrics.remove_topic(&topic.name);
    }

    /// Returns the replica that has lost its slot, if any.
    fn update_slot(
        &self,
        topic: &Topic,
        slots: &mut Vec<PartitionSlot>,
        change: &PartitionChange<'_>,
        unclaimed: &mut UnclaimedLogs,
        delta: &MetadataDelta,
    ) -> Option<Arc<Partition>> {
        let index = usize::try_from(change.index).ok()?;
        let remote =
            PartitionSlot::Remote { leader: change.after.leader, epoch: change.after.leader_epoch };
        if slots.len() <= index {
            slots.resize(index + 1, remote.clone());
        }
        let is_assigned_here = change.after.replicas.contains(&self.broker_id);
        match (&slots[index], is_assigned_here) {
            (PartitionSlot::Local(partition), true) => {
                if change.after.restart_epoch() > change.before.and_then(|it| it.restart_epoch())
                    || self.can_refetch_lost_log(partition, change)
                {
                    self.restart_empty(partition);
                }
                self.apply_role(partition, change);
            }
            (PartitionSlot::Remote { .. }, true) => {
                let partition = self.create_replica(topic, change, unclaimed, delta);
                self.apply_role(&partition, change);
                slots[index] = PartitionSlot::Local(partition);
            }
            (_, false) => {
                if let PartitionSlot::Local(old) = std::mem::replace(&mut slots[index], remote) {
                    return Some(old);
                }
            }
        }
        None
    }

    /// A sole replica waits for its missing directory, but only until another broker leads without it.
    fn can_refetch_lost_log(&self, partition: &Partition, change: &PartitionChange<'_>) -> bool {
        let is_dir_missing =
            self.log_dirs.is_offline(partition.dir_index()) && !self.log_dirs.has_offline_dirs();
        let is_electable = change.after.isr.contains(&self.broker_id)
            || change.after.elr.contains(&self.broker_id);
        is_dir_missing && change.after.leader.is_some() && !is_electable
    }

    fn restart_empty(&self, partition: &Arc<Partition>) {
        // The copy of an unfinished move is all that is left of the old records.
        if partition.is_responsive()
            && partition.with_log(|_| ()).is_err()
            && let Some(mut copy) = partition.cancel_move()
        {
            let (dir_index, name) = (copy.dir_index(), partition.name());
            self.log_dirs
                .run_job(dir_index, move |it| it.set_aside_log(dir_index, &name, copy.log_mut()));
        }
        partition.give_up_lost_log(self.log_dirs.select_for_new_log(None, &[]));
        self.create_missing_log(partition);
    }

    fn create_replica(
        &self,
        topic: &Topic,
        change: &PartitionChange<'_>,
        unclaimed: &mut UnclaimedLogs,
        delta: &MetadataDelta,
    ) -> Arc<Partition> {
        let claim = self.claim(topic, change, delta);
        let logs = unclaimed.claim_or_create(&claim);
        if logs.future.is_some() {
            self.log_dirs.notify_placement_changed();
        }
        let config = topic.shared_config();
        Arc::new(Partition::new(
            claim.name,
            topic.id,
            topic.folder_id,
            self.broker_id,
            config,
            logs,
        ))
    }

    fn claim<'a>(
        &'a self,
        topic: &'a Topic,
        change: &PartitionChange<'a>,
        delta: &MetadataDelta,
    ) -> LogClaim<'a> {
        LogClaim {
            log_dirs: &self.log_dirs,
            name: TopicPartition { topic: topic.name.clone(), partition: change.index },
            log_config: &topic.log_config,
            topic_id: topic.id,
            assigned_id: change.after.replica_directory(self.broker_id),
            is_startup: delta.is_initial(),
            has_several_brokers: delta.after.has_several_brokers(),
            partition: change.after,
            policy: LogPolicy::new(&topic.config(), change.after),
            is_adding: change.after.adding_replicas.contains(&self.broker_id),
            is_created: !delta.is_initial()
                && change.before.is_none()
                && change.after.restore_point.is_none()
                && delta.before.topics().by_id(topic.id).is_some(),
            has_other_leader: change.after.leader.is_some_and(|id| id != self.broker_id),
        }
    }

    fn delete_replica(&self, partition: &Arc<Partition>) {
        let partition = partition.clone();
        if partition.is_responsive()
            && let Some(future) = partition.cancel_move()
        {
            self.mover.delete_future(&partition, future);
        }
        self.log_dirs.run_job(partition.dir_index(), move |log_dirs| {
            for (dir_index, mut log) in partition.close(PartitionCloseReason::Removed).logs {
                if let Err(error) = log.keep_unreturned_cuts(log_dirs.now_ms()) {
                    log_dirs.handle_dir_error(dir_index, &error);
                }
                log_dirs.delete_log(dir_index, &partition.name(), &log);
            }
        });
    }

    fn apply_role(&self, partition: &Arc<Partition>, change: &PartitionChange<'_>) {
        let role = ReplicaRole::for_broker(change.after, self.broker_id);
        let assigned_id = role.directory_id;
        let is_handing_over = role.is_elected && !change.after.successors.is_empty();
        partition.apply_role(role);
        if is_handing_over {
            self.isr_manager.watch(partition);
        }
        // The mover must see the new role, which may have ended the replica's damage. One that counted
        // on its bucket reports its damage once it has company or has lost the leadership.
        let dir = self.log_dirs.get(partition.dir_index());
        let may_report = change.before.is_some_and(|it| {
            let is_deposed = it.leader == Some(self.broker_id) && it.leader != change.after.leader;
            it.replicas.len() < change.after.replicas.len()
                || (is_deposed && partition.config().bucket_mode().has_copy())
        });
        if may_report || dir.is_some_and(|dir| dir.id() != assigned_id) {
            self.log_dirs.notify_placement_changed();
        }
        // Only the uploader has flushed what the bucket has, and an election relies on that copy. It
        // is gone if a replica has left, or if this one had it and has caught up on another disk.
        let mut old_replicas = change.before.into_iter().flat_map(|it| &it.replicas);
        let has_one_left = old_replicas.any(|id| !change.after.replicas.contains(id));
        let has_joined = change.before.is_some_and(|it| !it.isr.contains(&self.broker_id))
            && change.after.isr.contains(&self.broker_id);
        if (has_one_left || has_joined) && partition.config().bucket_mode().has_copy() {
            self.log_dirs.schedule_flush(partition, FlushScope::WholeLog);
        }
        self.flush_if_waiting(partition);
        self.finish_opening(partition);
    }

    /// Housekeeping repeats this, because a full or slow disk may have put it off.
    pub(crate) fn finish_opening(&self, partition: &Arc<Partition>) {
        if !partition.has_mirror() || !partition.is_responsive() {
            return;
        }
        match partition.finish_opening(self.clock.wall_ms()) {
            Ok(true) => self.log_dirs.schedule_flush(partition, FlushScope::WholeLog),
            Ok(false) => {}
            Err(error) => self.log_dirs.take_offline_if_failed(partition.dir_index(), &error),
        }
    }

    /// With `flush.messages=1`, records left unflushed by a crash or by an earlier config hold back
    /// the high watermark. The next append would flush them, but it may never come.
    pub(super) fn flush_if_waiting(&self, partition: &Arc<Partition>) {
        let may_wait = || !partition.is_responsive() || partition.is_waiting_for_flush();
        if flushes_every_append(&partition.config()) && may_wait() {
            self.log_dirs.schedule_flush(partition, FlushScope::WholeLog);
        }
    }
}

#[cfg(test)]
#[path = "lifecycle_tests.rs"]
mod tests;
