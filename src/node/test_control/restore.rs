//! `restore` and `--from`: give the running brokers the topics, records and offsets of a snapshot.
//!
//! Records and offsets may go back, but identities never do: topic ids, leader epochs, producer ids
//! and members (D32). That is what lets clients stay connected.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::brokers::RunningBrokers;
use super::hold::ReplicaScope;
use super::setup::SetupRecord;
use super::share_groups::GroupShare;
use super::snapshot::SnapshotParams;
use super::snapshot_store::{self, Snapshot, TopicEntry};
use super::{START_SNAPSHOT, TestControl, TestError, TestFuture};
use ottla_base::common::{IntoBTree, LeaderEpoch, TopicPartition};
use ottla_base::env::Env;
use ottla_broker::Broker;
use ottla_controller::security::{CopyRecordsParams, SecurityChange};
use ottla_controller::{
    ControllerRequest, NewTopic, ReadImageParams, RestoreTopicsParams, RestoredTopic,
};
use ottla_coordinator::group::GroupOffset;
use ottla_metadata::{GROUP_TOPIC, Image, SCHEMAS_TOPIC, SHARE_TOPIC};
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_replica::{LogRestore, RestoredLog};
use ottla_storage::LogSnapshot;

/// The error for an unknown snapshot names this many others.
const NAMES_SHOWN_MAX: usize = 20;
const SETUP_RECORDS_PER_BATCH: usize = 500;

/// What each partition is to have, with the first leader epoch after the restore.
type RestoredLogs = BTreeMap<TopicPartition, (Arc<LogSnapshot>, LeaderEpoch)>;

impl TestControl {
    /// Brings back a snapshot of this process, and closes the clients' connections.
    ///
    /// # Errors
    /// There is no such snapshot, a node is stopped, or a disk fails.
    pub fn restore(&self, params: SnapshotParams) -> TestFuture<'_, ()> {
        Box::pin(self.run_restore(params))
    }

    async fn run_restore(&self, params: SnapshotParams) -> Result<(), TestError> {
        let path = self.snapshot_path(&params.name)?;
        let running = self.running_brokers().await?;
        let (dir, defaults) = (self.dir.clone(), self.config.topic_defaults.clone());
        let opening = self.run_blocking(move |env| {
            if snapshot_store::exists(&env.files, &path)? {
                return Snapshot::open(&env.files, &path, &defaults).map_err(TestError::Invalid);
            }
            let names =
                Vec::from_iter(snapshot_store::names(&env.files, &dir).take(NAMES_SHOWN_MAX))
                    .join(", ");
            let reason = format!("there is no snapshot `{}`; there are: {names}", params.name);
            Err(TestError::Invalid(reason))
        });
        self.restore_snapshot(&running, &opening.await?, false).await
    }

    /// Restores the snapshot of another process. Its files are linked here first, in the least
    /// possible time, because that process may replace or remove them.
    /// With `is_start`, they then become the snapshot `start`. Otherwise taking that removes them.
    pub(super) async fn fork(&self, from: &Path, is_start: bool) -> Result<(), TestError> {
        let running = self.running_brokers().await?;
        let (from, to) = (from.to_owned(), self.dir.join(START_SNAPSHOT));
        let defaults = self.config.topic_defaults.clone();
        let explain = |reason| TestError::Invalid(format!("`--from`: {reason}"));
        let import = move |env: &Env| Snapshot::import(env, &from, &to, &defaults).map_err(explain);
        let mut snapshot = self.run_blocking(import).await?;
        self.restore_snapshot(&running, &snapshot, true).await?;
        let copied = copy_setup(&running, &snapshot.manifest.setup).await;
        copied.map_err(|reason| TestError::Failure(format!("`--from`: {reason}")))?;
        if is_start {
            self.run_blocking(move |_| snapshot.commit().map_err(TestError::Failure)).await?;
        }
        Ok(())
    }

    async fn restore_snapshot(
        &self,
        running: &RunningBrokers<'_>,
        snapshot: &Snapshot,
        is_fork: bool,
    ) -> Result<(), TestError> {
        let new_topics = Vec::from_iter(snapshot.manifest.topics.iter().map(|topic| NewTopic {
            partitions: topic.partitions.len() as i32,
            replication_factor: self.replication_factor(topic, snapshot) as i16,
            ..NewTopic::with_defaults(topic.name.as_str())
        }));
        let reservation = running.brokers[0].reserve_topics(&new_topics);
        let _reservation = reservation.map_err(|error| TestError::Conflict(error.to_string()))?;
        let _hold = running.hold(ReplicaScope::All).await?;
        let restoring = async {
            running.unload_shares();
            running.settle(true).await?;
            self.save_highest_schema_ids(running).await?;
            if !is_fork {
                self.hooks.gate.disconnect_clients();
            }
            let begin = |broker: &Arc<Broker>| LogRestore::begin(&broker.env, &broker.replicas);
            let restores = Vec::from_iter(running.brokers.iter().map(begin));
            let (offsets, mut shares) = group_states(snapshot);
            let internal_topics: &[_] = match (offsets.is_empty(), shares.is_empty()) {
                (true, true) => &[],
                (false, true) => &[GROUP_TOPIC],
                (_, false) => &[GROUP_TOPIC, SHARE_TOPIC],
            };
            let logs = self.restore_topics(running, snapshot, internal_topics).await?;
            restores.iter().for_each(LogRestore::include_new_replicas);
            // The directory of such a fork is new, and is removed if the start fails.
            let is_in_place = is_fork && self.skips_syncs();
            replace_logs(running, restores, &logs, snapshot, is_in_place).await?;
            shares.extend(shares_at_end(running.list_shares().await?, &shares, &logs));
            running.replace_groups(offsets, shares).await
        };
        let explain = |reason| format!("the restore is incomplete, so repeat it: {reason}");
        restoring.await.map_err(|reason: String| TestError::Failure(explain(reason)))
    }

    /// Serializers remember their ids, so no other schema may get one after the restore.
    async fn save_highest_schema_ids(&self, running: &RunningBrokers<'_>) -> Result<(), String> {
        if !self.config.ottla.registry {
            return Ok(());
        }
        let save = |broker: Arc<Broker>, index| async move {
            match index {
                0 => broker.save_highest_schema_ids().await.map_err(|it| it.message),
                _ => Ok(()),
            }
        };
        running.retry(|| running.ask_shards(SCHEMAS_TOPIC, save)).await?;
        running.brokers.iter().for_each(|broker| broker.registry.unload());
        Ok(())
    }

    /// A topic that was on every node of a smaller cluster gets this one's default, if that is more.
    fn replication_factor(&self, topic: &TopicEntry, snapshot: &Snapshot) -> i32 {
        let (node_count, earlier) =
            (self.config.process_node_count(), snapshot.manifest.node_count);
        let factor = topic.replication_factor.clamp(1, node_count) as i32;
        match earlier < node_count && topic.replication_factor == earlier {
            true => self.config.topics.default_replication_factor.clamp(factor, node_count as i32),
            false => factor,
        }
    }

    /// Changes the metadata in one request, and waits until all brokers have applied that.
    async fn restore_topics(
        &self,
        running: &RunningBrokers<'_>,
        snapshot: &Snapshot,
        internal_topics: &[&'static str],
    ) -> Result<RestoredLogs, String> {
        let before = submit(running, ReadImageParams).await?;
        let mut logs = RestoredLogs::new();
        let mut topics = Vec::new();
        // What the snapshot lacks is empty from now on, even if it is deleted and created again.
        for (topic, index, _) in before.topics().partitions().filter(|it| !it.0.is_internal()) {
            let epoch = self.deleted_topics.epoch_after(topic);
            logs.insert(TopicPartition::new(topic.name.clone(), index), (Arc::default(), epoch));
        }
        for entry in &snapshot.manifest.topics {
            let topic = self.plan_topic(entry, snapshot, &before);
            let added_since = before.topic(&entry.name).map_or(0, |live| live.partition_count());
            for index in 0..topic.partitions.max(added_since) {
                let log = entry.partitions.get(index as usize).map(|it| it.log.clone());
                let name = TopicPartition::new(topic.name.clone(), index);
                logs.insert(name, (Arc::new(log.unwrap_or_default()), topic.leader_epoch));
            }
            topics.push(topic);
        }
        let next_producer_id = snapshot.manifest.next_producer_id;
        let changed = submit(running, RestoreTopicsParams { topics, next_producer_id }).await?;
        changed.map_err(|error| error.to_string())?;
        let after = running.retry(|| read_applied_image(running, internal_topics)).await?;
        for (name, (log, epoch)) in &logs {
            if let Some(id) = after.topics().id(&name.topic).or(before.topics().id(&name.topic)) {
                self.hooks.restored_ends.set(id, name.partition, *epoch, log.restored_end_offset());
            }
        }
        Ok(logs)
    }

    /// Connected clients know a topic by its latest id and epochs, which may not be the snapshot's.
    fn plan_topic(&self, entry: &TopicEntry, snapshot: &Snapshot, image: &Image) -> RestoredTopic {
        let known = self.deleted_topics.identity(&entry.name, image);
        let (id, epoch) = known.unwrap_or((entry.topic_id(), LeaderEpoch(0)));
        let epochs = entry.partitions.iter().map(|it| LeaderEpoch(it.leader_epoch + 1));
        RestoredTopic {
            name: entry.name.as_str().into(),
            id,
            replication_factor: self.replication_factor(entry, snapshot),
            partitions: entry.partitions.len() as i32,
            configs: entry.configs.clone(),
            leader_epoch: epochs.fold(epoch, Ord::max),
        }
    }
}

async fn copy_setup(running: &RunningBrokers<'_>, setup: &[SetupRecord]) -> Result<(), String> {
    // A stored password would override the one that this broker was given.
    let accounts = running.control.config.scram_accounts();
    let mut records = Vec::from_iter(setup.iter().map(|it| it.0.clone()));
    records.retain(|record| match record {
        MetadataRecord::UserScramCredential(user) => {
            accounts.iter().all(|it| *it.name != *user.name)
        }
        _ => true,
    });
    for batch in records.chunks(SETUP_RECORDS_PER_BATCH) {
        let request = CopyRecordsParams(batch.to_vec());
        let result = submit(running, SecurityChange { request, has_free_memory: true }).await?;
        result.map_err(|error| error.to_string())?;
        running.retry(|| read_applied_image(running, &[])).await?;
    }
    Ok(())
}

/// Has the active controller decide `request`, which must be harmless to repeat.
async fn submit<R>(running: &RunningBrokers<'_>, request: R) -> Result<R::Response, String>
where
    R: ControllerRequest + Clone + Send + Sync + 'static,
{
    let request = &request;
    let attempt = || async move {
        let mut result = Err("no controller runs".to_owned());
        for broker in &running.brokers {
            let Some(apis) = broker.local_controller.clone() else { continue };
            let request = request.clone();
            let task =
                broker.env.tasks.spawn_data(async move { apis.handle.submit(request).await });
            result = match task.await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => Err(format!("no controller is active: {error}")),
                Err(error) => Err(error.to_string()),
            };
        }
        result
    };
    running.retry(attempt).await
}

/// Returns the active controller's image once all brokers have applied it, with `internal_topics`.
pub(super) async fn read_applied_image(
    running: &RunningBrokers<'_>,
    internal_topics: &[&'static str],
) -> Result<Image, String> {
    for &name in internal_topics {
        if running.image().topic(name).is_some() {
            continue;
        }
        let (broker, tasks) = (running.brokers[0].clone(), &running.brokers[0].env.tasks);
        drop(tasks.spawn_data(async move { broker.ensure_internal_topic(name).await }).await);
    }
    let image = submit(running, ReadImageParams).await?;
    if let Some(name) = internal_topics.iter().find(|name| image.topic(name).is_none()) {
        return Err(format!("{name} cannot be created; the broker's log says why"));
    }
    for broker in &running.brokers {
        let mut applied = broker.applied_metadata.applied_offset();
        drop(applied.wait_for(|offset| *offset >= image.end_offset).await);
    }
    Ok(image)
}

/// Takes each step on all brokers before the next, so that a full disk leaves all logs as they are.
async fn replace_logs(
    running: &RunningBrokers<'_>,
    restores: Vec<LogRestore>,
    logs: &RestoredLogs,
    snapshot: &Snapshot,
    is_in_place: bool,
) -> Result<(), String> {
    let build = if is_in_place { LogRestore::fill } else { LogRestore::stage };
    let mut restores = restores.into_iter();
    let staging = running.on_each_disk(|broker| {
        let local = logs.iter().filter_map(|(name, (log, leader_epoch))| {
            let partition = running.replica(broker.id, &name.topic, name.partition)?;
            Some(RestoredLog { partition, snapshot: log.clone(), leader_epoch: *leader_epoch })
        });
        let (local, source) = (Vec::from_iter(local), snapshot.logs.clone());
        step(restores.next(), move |restore| build(restore, &local, &source))
    });
    let mut restores = staging.await?.into_iter().flatten();
    let replacing = running.on_each_disk(|_| step(restores.next(), LogRestore::replace_logs));
    let mut restores = replacing.await?.into_iter().flatten();
    running.on_each_disk(|_| step(restores.next(), LogRestore::finish)).await.map(drop)
}

/// Returns work that hands `restore` back.
fn step<E: ToString>(
    mut restore: Option<LogRestore>,
    work: impl FnOnce(&mut LogRestore) -> Result<(), E>,
) -> impl FnOnce() -> Result<Option<LogRestore>, String> {
    move || {
        restore.as_mut().map(work).transpose().map_err(|error| error.to_string())?;
        Ok(restore)
    }
}

/// A running share group that has no start in the snapshot goes on from the restored end. At `latest`
/// it would otherwise miss what is written before its next fetch.
fn shares_at_end(
    live: Vec<(GroupShare, bool)>,
    restored: &[GroupShare],
    logs: &RestoredLogs,
) -> Vec<GroupShare> {
    let started = restored.iter().filter(|share| share.state.start_offset >= 0);
    let started = started.map(|share| (&share.group_id, &share.partition)).into_btree_set();
    Vec::from_iter(live.into_iter().filter_map(|(mut share, has_members)| {
        let is_reading = has_members && share.state.start_offset >= 0;
        let end_offset = logs.get(&share.partition)?.0.restored_end_offset();
        (share.state.start_offset, share.state.batches) = (end_offset, Vec::new());
        (is_reading && !started.contains(&(&share.group_id, &share.partition))).then_some(share)
    }))
}

fn group_states(snapshot: &Snapshot) -> (Vec<GroupOffset>, Vec<GroupShare>) {
    let (mut offsets, mut shares) = (Vec::new(), Vec::new());
    for topic in &snapshot.manifest.topics {
        for (index, partition) in (0..).zip(&topic.partitions) {
            offsets.extend(partition.offsets.iter().map(|(group_id, entry)| GroupOffset {
                group_id: group_id.as_str().into(),
                partition: TopicPartition::new(topic.name.as_str(), index),
                offset: entry.offset,
                leader_epoch: entry.leader_epoch,
                metadata: entry.metadata.as_str().into(),
            }));
            shares.extend(partition.shares.iter().map(|(group_id, entry)| GroupShare {
                group_id: group_id.as_str().into(),
                partition: TopicPartition::new(topic.name.as_str(), index),
                state: entry.to_state(),
            }));
        }
    }
    (offsets, shares)
}
