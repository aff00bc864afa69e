//! Provides the log for a new replica: one that was loaded at startup, or a newly created one.
//!
//! After an interrupted move or a recreated topic, the disks can hold several logs with the same
//! partition name. One becomes the replica. Another is deleted only if no record is lost:
//! - it has no records, or the metadata records the deletion of its topic, or
//! - it is a duplicate, and the log in the assigned directory contains its last batch, or
//! - it is a surplus future log, and the replica contains its last batch.
//!
//! Any other is renamed to `…-stray`, which the broker never removes. So is a log that the metadata does
//! not give this broker although it knows the topic. Those of unknown topics are left untouched.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use uuid::Uuid;

use super::creation::NewLog;
use super::directories::{LogDirectories, NO_DIR};
use super::directory::{ManagedLogDir, is_assigned_directory};
use super::shutdown::CleanShutdown;
use crate::partition::{FutureLog, LogPolicy, PartitionLogs, Refill, SharedLogConfig, Writer};
use ottla_base::common::{CompactSort, Offset, TopicId, TopicPartition};
use ottla_metadata::{Image, LOST_DIRECTORY_ID, MetadataDelta, PartitionRegistration, TopicImage};
use ottla_protocol::batch::BatchHeader;
use ottla_storage::{Cut, CutCause, Log};

/// A log that was loaded at startup and does not belong to a replica yet.
pub(super) struct UnclaimedLog {
    pub dir_index: usize,
    pub is_future: bool,
    /// `None` if `partition.metadata` is missing or unreadable.
    pub topic_id: Option<TopicId>,
    pub log: Box<Log>,
    /// The checkpointed one, which may be above the log's end.
    pub high_watermark: Offset,
    pub damaged_from: Option<Offset>,
    /// See [`ottla_storage::LoadedLog::is_unused`].
    pub is_unused: bool,
}

/// Keeping logs that no replica uses.
impl LogDirectories {
    fn mark_stray(&self, dir_index: usize, name: &TopicPartition, log: &Log, what: &str) {
        match self.opened()[dir_index].storage().mark_stray(name, log) {
            Ok(path) => {
                self.record_log_removed(dir_index);
                tracing::warn!(
                    partition = %name, to = %path.display(), end = log.end_offset(),
                    "{what} was renamed as stray; delete it if its records are not needed"
                );
            }
            Err(error) => self.handle_dir_error(dir_index, &error),
        }
    }

    /// Keeps the records of a log that an operator has given up as lost, and removes the log.
    pub(crate) fn set_aside_log(&self, dir_index: usize, name: &TopicPartition, log: &mut Log) {
        let cut = Cut::End { offset: log.segment_base_for(0), cause: CutCause::GivenUp };
        if let Err(error) = log.cut(&cut, self.now_ms()) {
            // Only a startup can tell how far the cut got.
            return self.take_offline(dir_index, &error.to_string());
        }
        if let Some(cuts) = log.committed_cuts()
            && let Err(error) = self.opened()[dir_index].storage().collect_cuts(&cuts)
        {
            self.handle_dir_error(dir_index, &error);
        }
        match log.size_bytes() {
            0 => self.delete_log(dir_index, name, log),
            _ => self.mark_stray(dir_index, name, log, "a log that was given up as lost"),
        }
    }
}

/// Ordered, so that a shutdown closes the logs in the same order in every run of a simulation.
pub(super) type LogsByPartition = BTreeMap<TopicPartition, Vec<UnclaimedLog>>;

/// The logs and the directory preferences of partitions that have no replica on this broker yet.
pub struct UnclaimedLogs {
    logs: LogsByPartition,
    /// The partitions whose log was removed while the broker was stopped.
    vanished: BTreeSet<TopicPartition>,
    /// Directories requested by AlterReplicaLogDirs before the replica existed.
    preferred_dirs: HashMap<TopicPartition, usize>,
    /// The outcomes of [`Self::create_ahead`], with their directories.
    created: BTreeMap<TopicPartition, (usize, Option<Box<Log>>)>,
    changes: DirectoryChanges,
}

/// How the directories differ from the broker's last registration in the metadata.
pub(super) struct DirectoryChanges {
    /// One of the registration is missing, and may hold more logs.
    pub has_missing_dir: bool,
    /// The ids of those that the registration lacks.
    pub added: Vec<Uuid>,
    /// The ids of the missing ones for which an error was logged.
    pub reported: BTreeSet<Uuid>,
    /// One has seen a registration, a partition or a leader epoch that the metadata has lost.
    pub has_newer_dir: bool,
}

impl UnclaimedLogs {
    pub(super) fn new(
        logs: LogsByPartition,
        vanished: BTreeSet<TopicPartition>,
        changes: DirectoryChanges,
    ) -> Self {
        if changes.has_newer_dir {
            tracing::warn!(
                "this broker's logs are newer than the cluster's metadata; those of partitions that \
                 another broker leads are set aside and fetched anew"
            );
        }
        Self { logs, vanished, preferred_dirs: HashMap::new(), created: BTreeMap::new(), changes }
    }

    pub fn partition_count(&self) -> usize {
        self.logs.len()
    }

    /// The first `count_max` partitions by name, for a log line.
    pub fn first_partitions(&self, count_max: usize) -> String {
        self.logs.keys().take(count_max).map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    pub fn set_preferred_dir(&mut self, name: TopicPartition, dir_index: usize) {
        self.preferred_dirs.insert(name, dir_index);
    }

    /// Creates the logs that `claims` are about to need, with one job for each directory. A job for
    /// each log would take twice as long, for the changes of threads.
    pub fn create_ahead<'a>(
        &mut self,
        log_dirs: &Arc<LogDirectories>,
        claims: impl Iterator<Item = LogClaim<'a>>,
    ) {
        let mut planned = Vec::from_iter(log_dirs.opened().iter().map(|_| Vec::new()));
        for claim in claims {
            if !self.logs.contains_key(&claim.name)
                && !claim.may_be_offline(self.changes.has_missing_dir)
            {
                let preferred =
                    self.preferred_dirs.get(&claim.name).copied().or(claim.assigned_index());
                let dir_index = log_dirs.select_for_new_log(preferred, &planned);
                planned[dir_index].push(claim.new_log());
            }
        }
        for (dir_index, logs) in planned.into_iter().enumerate() {
            for (name, log) in log_dirs.create_logs(dir_index, logs) {
                self.created.insert(name, (dir_index, log.map(Box::new)));
            }
        }
    }

    /// Returns the replica's existing logs, or creates an empty log.
    ///
    /// The result has no log if creation failed, in which case housekeeping retries it, or if the
    /// log may be in an offline directory, in which case an empty log would hide its records. But a
    /// replicated partition whose directory is no longer configured starts anew, as damaged.
    pub fn claim_or_create(&mut self, claim: &LogClaim<'_>) -> PartitionLogs {
        let (log_dirs, log_config) = (claim.log_dirs, claim.log_config.clone());
        let created = self.created.remove(&claim.name);
        let may_be_offline =
            created.is_none() && claim.may_be_offline(self.changes.has_missing_dir);
        let mut candidates = self.logs.remove(&claim.name).unwrap_or_default();
        if may_be_offline && !claim.is_replicated() {
            claim.discard_abandoned(&mut candidates, &mut self.changes.reported);
        }
        let (mut current, future) = claim.select_logs(candidates, may_be_offline);
        if let Some(current) = &mut current {
            current.damaged_from = claim.settle_lost_start(current);
        }

        let configure = |mut log: Box<Log>| {
            log.set_config(log_config.clone());
            log
        };
        let high_watermark = current.as_ref().map_or(0, |current| current.high_watermark);
        let has_vanished = self.vanished.remove(&claim.name) && claim.is_startup;
        let damaged_from = match &current {
            _ if !claim.is_replicated() => claim.find_sole_damage(current.as_ref()),
            Some(current) => claim.find_damage(current, &self.changes),
            // The log may have been in a directory that is gone, and no other can bring it back.
            None if may_be_offline && !log_dirs.has_offline_dirs() => Some(0),
            None => (claim.is_dir_gone() || has_vanished).then_some(0),
        };
        let is_damaged = damaged_from.is_some() && claim.is_replicated();
        let (dir_index, log) = match current {
            Some(current) => (current.dir_index, Some(configure(current.log))),
            None if may_be_offline && (!is_damaged || log_dirs.has_offline_dirs()) => {
                (NO_DIR, None)
            }
            None => {
                let preferred = self.preferred_dirs.remove(&claim.name).or(claim.assigned_index());
                let for_move = || log_dirs.select_for_move().filter(|_| claim.is_adding);
                created.unwrap_or_else(|| claim.create_log(preferred.or_else(for_move)))
            }
        };
        let log = log.filter(|_| !log_dirs.is_offline(dir_index));
        let future = future.map(|future| FutureLog::new(future.dir_index, configure(future.log)));
        if is_damaged && log.is_some() {
            tracing::warn!(partition = %claim.name, "a replica has lost records, and will not lead before it has fetched them");
        }
        PartitionLogs {
            disks: log_dirs.disks.clone(),
            dir_index,
            log,
            log_config,
            high_watermark,
            future,
            damaged_from,
        }
    }

    /// Deletes the logs of the topics that were deleted while this broker was away.
    pub fn delete_logs_of_deleted_topics(&mut self, log_dirs: &Arc<LogDirectories>, image: &Image) {
        let deleted_ids = LazyCell::new(|| image.deleted_topic_ids());
        let is_deleted = |log: &mut UnclaimedLog| {
            !log_dirs.is_offline(log.dir_index)
                && log.topic_id.is_some_and(|id| deleted_ids.contains(&id))
        };
        self.logs.retain(|name, logs| {
            for UnclaimedLog { dir_index, log, .. } in logs.extract_if(.., is_deleted) {
                tracing::info!(partition = %name, "deleting the log of a topic that was deleted meanwhile");
                let name = name.clone();
                log_dirs.run_job(dir_index, move |dirs| dirs.delete_log(dir_index, &name, &log));
            }
            !logs.is_empty()
        });
    }

    /// Sets aside the logs of a new, changed or deleted `topic` that no replica has claimed. They are not
    /// deleted, because the metadata may have lost a reassignment or new partitions in a restore. They
    /// do not stay either, because a later replica would take their records for its own.
    pub fn set_aside_unassigned(
        &mut self,
        log_dirs: &Arc<LogDirectories>,
        topic: &TopicImage,
        delta: &MetadataDelta,
    ) {
        let [first, last] = [0, i32::MAX].map(|it| TopicPartition::new(topic.name.clone(), it));
        let current = delta.after.topic(&topic.name).filter(|it| it.id == topic.id);
        let may_be_needed = |name: &TopicPartition| {
            current.is_some_and(|topic| match topic.partition(name.partition) {
                // An election may yet need the log, once an operator has assigned it here again.
                Some(partition) => partition.leader.is_none(),
                // A restore writes a large topic in several steps.
                None => !delta.is_initial() && !delta.ends_restore(),
            })
        };
        let names = self.logs.range(first..=last).map(|(name, _)| name.clone());
        for name in Vec::from_iter(names.filter(|it| !may_be_needed(it))) {
            let mut logs = self.logs.remove(&name).unwrap_or_default();
            let what = "a log that the metadata does not assign to this broker, as after a \
                reassignment, a deletion or a restore,";
            let surplus = logs.extract_if(.., |log| log.topic_id == Some(topic.id));
            for log in surplus.filter(|it| !log_dirs.is_offline(it.dir_index)) {
                let name = name.clone();
                log_dirs.run_job(log.dir_index, move |dirs| log.set_aside(dirs, &name, what));
            }
            if !logs.is_empty() {
                self.logs.insert(name, logs);
            }
        }
    }

    /// Includes the remaining logs in the shutdown, which preserves their checkpoint entries.
    pub fn close(&mut self, shutdown: &mut CleanShutdown<'_>) {
        for (name, logs) in &mut self.logs {
            for UnclaimedLog { dir_index, log, high_watermark, .. } in logs {
                let high_watermark = log.end_offset().min(*high_watermark);
                shutdown.close_log(*dir_index, log, name.clone(), high_watermark);
            }
        }
    }
}

impl UnclaimedLog {
    /// Marks it as stray, or deletes it if it is empty.
    fn set_aside(&self, log_dirs: &LogDirectories, name: &TopicPartition, what: &str) {
        match self.log.size_bytes() {
            0 => log_dirs.delete_log(self.dir_index, name, &self.log),
            _ => log_dirs.mark_stray(self.dir_index, name, &self.log, what),
        }
    }
}

/// Identifies a replica that needs its log.
pub struct LogClaim<'a> {
    pub log_dirs: &'a Arc<LogDirectories>,
    pub name: TopicPartition,
    pub log_config: &'a SharedLogConfig,
    pub topic_id: TopicId,
    /// The id of the directory that the image assigns to the replica.
    pub assigned_id: Uuid,
    /// The replica is part of the first image. Otherwise it is new and has never had a log.
    pub is_startup: bool,
    pub has_several_brokers: bool,
    pub policy: LogPolicy,
    pub has_other_leader: bool,
    /// A reassignment is adding the replica.
    pub is_adding: bool,
    /// The partition has just been created, so a log of its name is of one that a restore has lost.
    pub is_created: bool,
    pub partition: &'a PartitionRegistration,
}

impl LogClaim<'_> {
    fn is_replicated(&self) -> bool {
        self.policy.refill == Refill::Replicas
    }

    fn assigned_index(&self) -> Option<usize> {
        self.log_dirs.index_of(self.assigned_id)
    }

    fn new_log(&self) -> NewLog {
        NewLog { name: self.name.clone(), topic_id: self.topic_id, config: self.log_config.clone() }
    }

    /// Returns the directory too. If that turns out to be stalled or full, the next one is tried.
    fn create_log(&self, preferred: Option<usize>) -> (usize, Option<Box<Log>>) {
        loop {
            let dir_index = self.log_dirs.select_for_new_log(preferred, &[]);
            let is_last_resort = self.log_dirs.refuses_new_logs(dir_index);
            let log = self.log_dirs.create_log(dir_index, self.new_log());
            if log.is_some() || is_last_resort || !self.log_dirs.refuses_new_logs(dir_index) {
                return (dir_index, log.map(Box::new));
            }
        }
    }

    fn dir_of(&self, log: &UnclaimedLog) -> &ManagedLogDir {
        &self.log_dirs.opened()[log.dir_index]
    }

    fn is_dir_gone(&self) -> bool {
        is_assigned_directory(self.assigned_id) && self.assigned_index().is_none()
    }

    /// The offset from which a replicated log has to be fetched again, if there is one.
    fn find_damage(&self, current: &UnclaimedLog, changes: &DirectoryChanges) -> Option<Offset> {
        let (log, dir_id) = (&current.log, self.dir_of(current).id());
        // The cluster has gone on from older metadata, and may have used this log's epochs again
        // for other records. No fetch would show that.
        if self.has_other_leader && changes.has_newer_dir && log.end_offset() > 0 {
            return Some(0);
        }
        // The broker ran without this directory, and no other one has caught up in its place. Had
        // the log been damaged before, its directory would say so.
        let has_returned = self.assigned_id == LOST_DIRECTORY_ID && changes.added.contains(&dir_id);
        let is_outdated = self.is_dir_gone() && !has_returned;
        current.damaged_from.or(is_outdated.then(|| log.end_offset()))
    }

    /// Returns the known damage, with the loss of first segments if something can make that good.
    fn settle_lost_start(&self, current: &mut UnclaimedLog) -> Option<Offset> {
        let log = &mut current.log;
        let mut offsets = vec![current.damaged_from];
        // The copy has what a sole replica gives up here, and must not delete that too.
        let is_recopied =
            self.policy.refill == Refill::Nothing && self.policy.writer == Writer::Source;
        if self.policy.refill == Refill::Download || is_recopied {
            offsets.push(log.lost_start());
        }
        offsets.push(log.settle_lost_start(self.is_replicated(), self.log_dirs.now_ms()));
        offsets.into_iter().flatten().min()
    }

    /// A sole replica goes on with what it has, unless another copy may have more.
    fn find_sole_damage(&self, current: Option<&UnclaimedLog>) -> Option<Offset> {
        let is_refilled = self.policy.can_reconcile(current.map(|it| &*it.log));
        let Some(UnclaimedLog { log, damaged_from, .. }) = current else {
            // The first log after a restore has lost nothing, and its restore point has it wait.
            let is_restored = self.partition.restore_point.is_some();
            let is_first = !self.is_startup || (is_restored && self.assigned_id.is_nil());
            return (is_refilled && !is_first).then_some(0);
        };
        // A mirror is incomplete until it has caught up with its source.
        let has_source = self.policy.writer == Writer::Source;
        let lacks_values = log.is_incomplete() && !has_source;
        let may_be_short =
            is_refilled && (log.has_cut_torn_write() || lacks_values || self.is_dir_gone());
        let Some(from) = damaged_from.or(may_be_short.then(|| log.end_offset())) else {
            // Only the leader syncs before an upload, so a former follower may have less than the bucket
            // after a power loss.
            let may_have_followed = self.has_several_brokers && log.follows_crash();
            return (is_refilled && may_have_followed).then(|| log.end_offset());
        };
        tracing::warn!(partition = %self.name, from, "a sole replica may have lost records");
        (is_refilled || has_source).then_some(from)
    }

    /// Whether the replica may have a log in a directory that is offline or no longer configured.
    fn may_be_offline(&self, has_missing_dir: bool) -> bool {
        match self.assigned_index() {
            Some(dir_index) => self.log_dirs.is_offline(dir_index),
            None if is_assigned_directory(self.assigned_id) => true,
            None if self.partition.restart_epoch().is_some() => false,
            // An existing replica whose directory was never reported could be anywhere.
            None => self.is_startup && (has_missing_dir || self.log_dirs.has_offline_dirs()),
        }
    }

    /// Selects the current and the future log among `logs`, and discards the others.
    ///
    /// This also completes a move that was interrupted between its two renames, because the image
    /// names the target directory before either of them happens.
    fn select_logs(
        &self,
        mut logs: Vec<UnclaimedLog>,
        may_be_offline: bool,
    ) -> (Option<UnclaimedLog>, Option<UnclaimedLog>) {
        let is_this_topic = |log: &UnclaimedLog| {
            let is_other_copy = log.log.copy_id().is_some_and(|id| Some(id) < self.policy.copy_id);
            let is_left_over = self.is_created
                || log.log.last_epoch().is_some_and(|it| self.partition.is_newer_than(it));
            !is_other_copy
                && !is_left_over
                && log.topic_id.map_or(self.is_startup, |id| id.is_near_match(self.topic_id))
        };
        // The stale logs belong to a topic of the same name that was deleted during downtime.
        logs.extract_if(.., |log| !is_this_topic(log)).for_each(|stale| self.discard(&stale, None));
        if self.partition.epoch_floor().0 > 0 {
            self.set_aside_given_up(&mut logs);
        }
        let mut futures = Vec::from_iter(logs.extract_if(.., |log| log.is_future));
        let is_assigned = |log: &UnclaimedLog| self.assigned_index() == Some(log.dir_index);

        // A log that never had a record ranks last: it was created while the real log was missing.
        logs.compact_sort_by_key(|candidate| {
            let end_offset = candidate.log.end_offset();
            (end_offset == 0, !is_assigned(candidate), Reverse(end_offset))
        });
        let mut logs = logs.into_iter();
        let mut current = logs.next();
        let authoritative = current.as_ref().filter(|log| is_assigned(log));
        logs.for_each(|duplicate| self.discard(&duplicate, authoritative));

        futures.compact_sort_by_key(|log| !is_assigned(log));
        let mut futures = futures.into_iter();
        let mut future = futures.next();
        if current.is_none() && (future.as_ref().is_some_and(is_assigned) || !may_be_offline) {
            // The future log had caught up, or it is all that remains of the partition.
            current = future.take().and_then(|log| self.promote(log));
        }
        futures.for_each(|surplus| self.discard(&surplus, current.as_ref()));
        if let Some(current) = &mut current {
            // If a crash has left the copy longer than the log, the leader may have other records
            // at those offsets, and the move would continue the copy after the wrong ones.
            // Nor would the move fill a hole that a power loss has left in the copy.
            let is_surplus = |copy: &mut UnclaimedLog| {
                copy.dir_index == current.dir_index
                    || copy.damaged_from.is_some()
                    || copy.topic_id.is_none()
                    || (self.is_replicated() && copy.log.end_offset() > current.log.end_offset())
            };
            if let Some(surplus) = future.take_if(is_surplus) {
                // The only log may have a hole too, which its last batches do not show.
                let may_be_needed = surplus.damaged_from.is_some() && !self.is_replicated();
                self.discard(&surplus, (!may_be_needed).then_some(current));
            }
            self.repair_topic_id(current);
        }
        (current, future)
    }

    /// Removes the empty logs of creations that went on in another directory, and that a crash kept
    /// from being undone. They would hide the records there.
    fn discard_abandoned(&self, logs: &mut Vec<UnclaimedLog>, reported_dirs: &mut BTreeSet<Uuid>) {
        // The startup has reported only the partitions that it knew, and that had no log of their name.
        let has_no_log = logs.iter().all(|it| it.topic_id.is_some_and(|id| id != self.topic_id));
        let is_unreported = has_no_log
            && self.is_dir_gone()
            && !self.log_dirs.has_offline_dirs()
            && reported_dirs.insert(self.assigned_id);
        if is_unreported || (!logs.is_empty() && logs.iter().all(|it| it.is_unused)) {
            tracing::error!(
                partition = %self.name,
                "a partition is offline because its records may be in a log directory that is \
                 missing; bring that back. To begin it anew, empty, run: ottla tools leader-election \
                 --bootstrap-server HOST:PORT --election-type unclean --topic {} --partition {}",
                self.name.topic, self.name.partition
            );
        }
        logs.extract_if(.., |it| it.is_unused).for_each(|it| self.discard(&it, None));
    }

    /// Removes those of `logs` that date from before an operator gave the partition up as lost.
    fn set_aside_given_up(&self, logs: &mut Vec<UnclaimedLog>) {
        // Further replicas clear the mark of a restart. The epoch alone only speaks against copies.
        let is_assigned =
            |it: &UnclaimedLog| !it.is_future && self.assigned_index() == Some(it.dir_index);
        let has_assigned = logs.iter().any(is_assigned);
        let is_given_up = |it: &mut UnclaimedLog| {
            // The new log gets old epochs too, if a copy from outside fills it.
            let is_refilled =
                is_assigned(it) && (self.policy.has_outside_copy() || it.log.copy_id().is_some());
            it.log.last_epoch().is_some_and(|last| last < self.partition.epoch_floor())
                && !is_refilled
                && (self.partition.restart_epoch().is_some() || (has_assigned && !is_assigned(it)))
        };
        for mut returned in logs.extract_if(.., is_given_up) {
            self.log_dirs.set_aside_log(returned.dir_index, &self.name, &mut returned.log);
        }
    }

    /// Deletes a log if it is empty or `retained` has its records, and marks it as stray otherwise.
    fn discard(&self, surplus: &UnclaimedLog, retained: Option<&UnclaimedLog>) {
        let UnclaimedLog { dir_index, log, .. } = surplus;
        if retained.is_some_and(|retained| contains_last_batch_of(&retained.log, log)) {
            return self.log_dirs.delete_log(*dir_index, &self.name, log);
        }
        let what = "a duplicate log, or the log of a deleted topic,";
        surplus.set_aside(self.log_dirs, &self.name, what);
    }

    fn promote(&self, mut future: UnclaimedLog) -> Option<UnclaimedLog> {
        // The log that is gone took records until the swap, which may never have come.
        future.damaged_from = future.damaged_from.or(Some(future.log.end_offset()));
        match self.dir_of(&future).storage().promote_future(&self.name, &mut future.log) {
            Ok(()) => {
                self.log_dirs.mark_entries_unsynced(future.dir_index);
                Some(future)
            }
            Err(error) => {
                self.log_dirs.handle_dir_error(future.dir_index, &error);
                // The log can serve under its present name. The next startup renames it.
                (!error.fails_directory()).then_some(future)
            }
        }
    }

    /// Rewrites `partition.metadata` if its topic id is missing or corrupt.
    fn repair_topic_id(&self, current: &mut UnclaimedLog) {
        if current.topic_id == Some(self.topic_id) {
            return;
        }
        let dir = self.dir_of(current);
        if let Some(id) = current.topic_id {
            tracing::error!(
                dir = dir.absolute_path(), topic = &*self.name.topic, %id,
                "the topic id in partition.metadata is corrupt, rewriting it"
            );
        }
        // With its state, a log that evicts has lost its start. Leading would make the first segment's count.
        if self.policy.may_evict()
            && current.log.history().is_none()
            && current.log.start_offset() > 0
        {
            current.damaged_from = Some(0);
            current.log.set_damaged_from(Some(0));
        }
        if let Err(error) = current.log.set_topic_id(self.topic_id) {
            self.log_dirs.handle_dir_error(current.dir_index, &error);
        }
    }
}

/// Whether `log` has the last batch of `other` at the same offset, and hence all earlier batches.
fn contains_last_batch_of(log: &Log, other: &Log) -> bool {
    let last_offset = other.end_offset() - 1;
    let fingerprint = |log: &Log| {
        let bytes = log.read(last_offset, log.end_offset(), 0, true).ok()?.read().ok()?;
        BatchHeader::parse(&bytes).ok().map(|header| (header.base_offset, header.crc))
    };
    fingerprint(other).is_some_and(|last_batch| fingerprint(log) == Some(last_batch))
}
