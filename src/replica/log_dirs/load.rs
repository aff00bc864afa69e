//! Loads the logs of all directories at startup, before the metadata image is applied.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;
use uuid::Uuid;

use super::directory::{DeletedFiles, ManagedLogDir, is_assigned_directory};
use super::unclaimed::{DirectoryChanges, LogsByPartition, UnclaimedLog, UnclaimedLogs};
use crate::replicas::ReplicasConfig;
use ottla_base::common::{BrokerId, TopicId, TopicPartition, format_uuid};
use ottla_base::env::Env;
use ottla_config::TopicConfig;
use ottla_metadata::{Image, LOST_DIRECTORY_ID, LogReport};
use ottla_storage::{
    LoadLogsParams, LoadedLog, LogConfig, LogDir, StorageError, StoredRegistration,
};

/// The state of the log directories after loading.
pub struct LoadedDirectories {
    pub dirs: Vec<ManagedLogDir>,
    /// The absolute paths of the directories that could not be opened or loaded.
    pub unopened_paths: Vec<String>,
    pub had_clean_shutdown: bool,
    pub flushed_topics: BTreeSet<TopicId>,
}

/// Loads all logs in `dirs`. A directory whose disk fails is left offline, unless all of them fail.
pub fn load_directories(
    env: &Env,
    config: &ReplicasConfig,
    image: &Image,
    dirs: Vec<LogDir>,
    last_broker_epoch: Option<i64>,
) -> Result<(LoadedDirectories, UnclaimedLogs), StorageError> {
    let mut opened = Vec::with_capacity(dirs.len());
    let mut unopened_paths = config.unopened_dirs.clone();
    let mut had_clean_shutdown = true;
    let mut logs = LogsByPartition::new();
    let (mut vanished, mut maybe_vanished) = (BTreeSet::new(), Vec::new());
    let mut registrations = Vec::new();
    let mut last_failure = None;
    let log_config = |name: &TopicPartition| {
        Arc::new(ArcSwap::from_pointee(initial_log_config(&config.topic_defaults, image, name)))
    };
    let id_to_refetch = refetched_ids(env, config, image, &dirs);
    for storage in dirs {
        let path = absolute_path(env, &storage);
        let params = LoadLogsParams {
            last_broker_epoch,
            now_ms: env.clock.wall_ms(),
            threads: config.recovery_threads,
            config: &log_config,
            id_to_refetch: &id_to_refetch,
        };
        storage.set_producer_expiration(config.directories.producer_expiration_ms);
        let load = || Ok((storage.read_registration()?, storage.load(&params)?));
        let (registration, loaded) = match load() {
            Ok(loaded) => loaded,
            Err(StorageError::Disk(error)) if !error.is_shortage() => {
                tracing::error!(dir = path, %error, "log directory offline");
                unopened_paths.push(path);
                last_failure = Some(error);
                continue;
            }
            Err(error) => return Err(error),
        };
        had_clean_shutdown &= loaded.had_clean_shutdown;
        registrations.push(registration);
        vanished.extend(loaded.vanished);
        maybe_vanished.extend(loaded.maybe_vanished);
        let dir = ManagedLogDir::new(&env.files, storage, path, loaded.logs.len());
        loaded.logs.into_iter().for_each(|log| add_unclaimed(&mut logs, log, opened.len()));
        for log in loaded.deleted {
            dir.schedule_removal(env.clock.now(), DeletedFiles::Log(log));
        }
        opened.push(dir);
    }
    if let Some(error) = last_failure.filter(|_| opened.is_empty()) {
        return Err(error.into());
    }
    had_clean_shutdown &= unopened_paths.is_empty();
    if unopened_paths.is_empty() {
        report_vanished(config.broker_id, image, &logs, vanished.iter().chain(&maybe_vanished));
    }

    let mut changes = compare_with_registration(config.broker_id, image, &opened, &logs);
    let last_epoch = last_broker_epoch.filter(|_| image.has_replication());
    let (flushed_topics, is_later) =
        last_epoch.map(|epoch| merge_registrations(registrations, epoch)).unwrap_or_default();
    changes.has_newer_dir = is_later || (last_epoch.is_some() && has_newer_log(image, &logs));
    let flushed_topics = verify_flushed_topics(flushed_topics, config.broker_id, image, &logs);
    let loaded =
        LoadedDirectories { dirs: opened, unopened_paths, had_clean_shutdown, flushed_topics };
    Ok((loaded, UnclaimedLogs::new(logs, vanished, changes)))
}

/// See [`LoadLogsParams::id_to_refetch`].
fn refetched_ids<'a>(
    env: &'a Env,
    config: &'a ReplicasConfig,
    image: &'a Image,
    dirs: &[LogDir],
) -> impl Fn(&TopicPartition) -> Option<TopicId> + use<'a> {
    let paths = Vec::from_iter(dirs.iter().map(|dir| dir.path().to_owned()));
    let is_settled = OnceCell::new();
    move |name| {
        let is_settled =
            is_settled.get_or_init(|| config.unopened_dirs.is_empty() && has_no_moves(env, &paths));
        let is_gone = *is_settled && has_no_log(env, &paths, name);
        replicated_topic_id(image, config.broker_id, name).filter(|_| is_gone)
    }
}

/// A log that was deleted on purpose is no longer assigned to this broker, and one that was moved is among `logs`.
fn report_vanished<'a>(
    broker_id: BrokerId,
    image: &Image,
    logs: &LogsByPartition,
    names: impl Iterator<Item = &'a TopicPartition>,
) {
    for name in names.filter(|it| !logs.contains_key(it)) {
        let partition = image.topic(&name.topic).and_then(|it| it.partition(name.partition));
        if partition.is_some_and(|it| it.replicas.contains(&broker_id)) {
            tracing::warn!(partition = %name, "the folder of a replica is gone, so it has only what other replicas, a bucket or a mirror's source give back");
        }
    }
}

fn compare_with_registration(
    broker_id: BrokerId,
    image: &Image,
    opened: &[ManagedLogDir],
    logs: &LogsByPartition,
) -> DirectoryChanges {
    let opened_ids: Vec<Uuid> = opened.iter().map(ManagedLogDir::id).collect();
    let registration = image.broker(broker_id);
    let has_missing_dir = registration
        .is_some_and(|broker| broker.log_dirs.iter().any(|id| !opened_ids.contains(id)));
    let reported = report_missing_dirs(broker_id, image, &opened_ids, logs);
    let mut added = opened_ids;
    added.retain(|id| registration.is_some_and(|broker| !broker.log_dirs.contains(id)));
    DirectoryChanges { has_missing_dir, added, reported, has_newer_dir: false }
}

/// The operator may have moved the log to another directory.
fn has_no_log(env: &Env, dirs: &[PathBuf], name: &TopicPartition) -> bool {
    dirs.iter().all(|dir| matches!(env.files.try_exists(&dir.join(name.to_string())), Ok(false)))
}

fn absolute_path(env: &Env, dir: &LogDir) -> String {
    env.files.absolute(dir.path()).as_deref().unwrap_or(dir.path()).display().to_string()
}

/// The copy of a move can stand in for a log that has vanished.
fn has_no_moves(env: &Env, dirs: &[PathBuf]) -> bool {
    let has_copy =
        |dir: &PathBuf| env.files.has_entry(dir, |entry| LogDir::is_future_dir_name(&entry.name));
    dirs.iter().all(|dir| matches!(has_copy(dir), Ok(false)))
}

/// The topic's id, if the partition has a replica here and one elsewhere.
fn replicated_topic_id(
    image: &Image,
    broker_id: BrokerId,
    name: &TopicPartition,
) -> Option<TopicId> {
    let topic = image.topic(&name.topic)?;
    let replicas = &topic.partition(name.partition)?.replicas;
    (replicas.len() > 1 && replicas.contains(&broker_id)).then_some(topic.id)
}

fn add_unclaimed(logs: &mut LogsByPartition, loaded: LoadedLog, dir_index: usize) {
    let high_watermark = loaded.high_watermark.max(loaded.committed_offset);
    let LoadedLog { partition, topic_id, log, is_future, damaged_from, is_unused, .. } = loaded;
    let log = UnclaimedLog {
        dir_index,
        is_future,
        topic_id,
        log,
        high_watermark,
        damaged_from,
        is_unused,
    };
    logs.entry(partition).or_insert_with(|| Vec::with_capacity(1)).push(log);
}

/// Returns the topics that all directories list as flushed under `last_epoch`, and whether one was used
/// under a later registration.
fn merge_registrations(
    stored: Vec<Option<StoredRegistration>>,
    last_epoch: i64,
) -> (BTreeSet<TopicId>, bool) {
    let mut is_later = false;
    let lists = stored.into_iter().map(|stored| match stored {
        Some(StoredRegistration { broker_epoch, flushed_topics }) if broker_epoch == last_epoch => {
            flushed_topics
        }
        stored => {
            is_later |= stored.is_some_and(|stored| stored.broker_epoch > last_epoch);
            BTreeSet::new()
        }
    });
    (lists.reduce(|all, list| &all & &list).unwrap_or_default(), is_later)
}

/// Whether a log has a partition or a leader epoch that its topic lacks in `image`. One is enough to
/// doubt them all, since the epochs of the others may have been used again.
fn has_newer_log(image: &Image, logs: &LogsByPartition) -> bool {
    let is_newer = |name: &TopicPartition, found: &UnclaimedLog| {
        let topic = image.topic(&name.topic).filter(|topic| found.topic_id == Some(topic.id));
        topic.is_some_and(|topic| {
            topic.partition(name.partition).is_none_or(|partition| {
                let last_epoch = found.log.last_epoch();
                last_epoch.is_some_and(|it| LogReport::is_epoch_ahead(it, partition.leader_epoch))
            })
        })
    };
    logs.iter().any(|(name, logs)| logs.iter().any(|found| is_newer(name, found)))
}

/// Drops the topics of which a log is gone, or ends before its high watermark.
fn verify_flushed_topics(
    mut topics: BTreeSet<TopicId>,
    broker_id: BrokerId,
    image: &Image,
    logs: &LogsByPartition,
) -> BTreeSet<TopicId> {
    let is_whole = |it: &UnclaimedLog| !it.is_future && it.log.end_offset() >= it.high_watermark;
    topics.retain(|id| {
        image.topics().by_id(*id).is_some_and(|topic| {
            let mut local = topic.partitions.iter().filter(|it| it.1.replicas.contains(&broker_id));
            local.all(|(index, _)| {
                let found = logs.get(&TopicPartition::new(topic.name.clone(), *index));
                found.is_some_and(|found| found.iter().any(is_whole))
            })
        })
    });
    topics
}

/// Logs an error for each missing directory that holds the only log of some partition, and returns their ids.
fn report_missing_dirs(
    broker_id: BrokerId,
    image: &Image,
    opened_ids: &[Uuid],
    logs: &LogsByPartition,
) -> BTreeSet<Uuid> {
    let mut missing: BTreeMap<Uuid, Vec<TopicPartition>> = BTreeMap::new();
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            let directory_id = partition.replica_directory(broker_id);
            // A replicated partition is fetched anew from its leader.
            if partition.replicas.len() > 1
                || !is_assigned_directory(directory_id)
                || opened_ids.contains(&directory_id)
            {
                continue;
            }
            let name = TopicPartition { topic: topic.name.clone(), partition: *index };
            if !logs.contains_key(&name) {
                missing.entry(directory_id).or_default().push(name);
            }
        }
    }
    for (&directory_id, partitions) in &missing {
        let first = &partitions[0];
        if directory_id == LOST_DIRECTORY_ID {
            // Kafka before 3.7 records no directory ids, so a log in a missing directory looks the
            // same as one that Kafka had not created yet when it was killed.
            tracing::error!(
                partitions = partitions.len(), %first,
                "partitions are offline because no directory in `log.dirs` has their logs; if \
                 Kafka had no other directory, they were never written to: delete and recreate \
                 their topics"
            );
        } else {
            tracing::error!(
                directory.id = format_uuid(directory_id), partitions = partitions.len(), %first,
                "a log directory is missing; its partitions are offline until it is back in \
                 `log.dirs`. To begin one anew, empty, run: ottla tools leader-election \
                 --bootstrap-server HOST:PORT --election-type unclean --topic {} --partition {}",
                first.topic, first.partition
            );
        }
    }
    missing.into_keys().collect()
}

/// The config that a log is loaded with. The log of an unknown topic is treated as compacted,
/// because it may legitimately have offset gaps.
pub(super) fn initial_log_config(
    defaults: &TopicConfig,
    image: &Image,
    name: &TopicPartition,
) -> LogConfig {
    let overrides = image.topic_configs(&name.topic).map(|configs| configs.iter());
    let overrides = overrides.into_iter().flatten().map(|(key, value)| (&**key, &**value));
    let mut config = to_log_config(&defaults.with_stored(overrides));
    config.compacted |= image.topic(&name.topic).is_none();
    config
}

/// Extracts the settings that `storage` needs from a topic's config.
pub fn to_log_config(config: &TopicConfig) -> LogConfig {
    let size = |bytes: i32| u32::try_from(bytes).unwrap_or(0);
    LogConfig {
        segment_bytes: size(config.segment_size_bytes()),
        segment_ms: config.segment_age_ms(),
        segment_jitter_ms: config.segment_jitter_ms,
        segment_index_bytes: size(config.segment_index_bytes),
        index_interval_bytes: size(config.index_interval_bytes),
        // If the cleanup policy is unknown, offset gaps may stem from compaction.
        compacted: config.cleanup_policy.compact || config.retains_all_records(),
        preallocate: config.preallocate,
    }
}
