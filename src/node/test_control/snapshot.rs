//! `snapshot`: keeps the users' topics, their records and the committed offsets under a name (D32).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::TestError::{self, Failure};
use super::brokers::RunningBrokers;
use super::hold::{ReplicaScope, SettledPartition};
use super::setup::setup_records;
use super::snapshot_store::{
    self, FORMAT, Manifest, OffsetEntry, PartitionEntry, ShareEntry, Snapshot, TopicEntry,
};
use super::{TestControl, TestFuture};
use ottla_base::common::{IntoBTree, TopicPartition};
use ottla_base::env::Env;
use ottla_broker::{Broker, GateHold};
use ottla_config::BrokerConfig;
use ottla_coordinator::group::GroupOffset;
use ottla_metadata::Image;
use ottla_storage::SnapshotDir;

const NAME_CHARS_MAX: usize = 64;

/// Names the snapshot to take or to restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotParams {
    /// 1 to 64 letters, digits, `-` or `_`.
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SnapshotResult {
    /// What `--from` takes.
    pub path: PathBuf,
}

impl TestControl {
    /// Takes a snapshot, which replaces one of the same name once it is whole.
    ///
    /// # Errors
    /// The name is not valid, a partition needs a node that is stopped, or the disk fails.
    pub fn snapshot(&self, params: SnapshotParams) -> TestFuture<'_, SnapshotResult> {
        Box::pin(self.run_snapshot(params))
    }

    async fn run_snapshot(&self, params: SnapshotParams) -> Result<SnapshotResult, TestError> {
        let path = self.snapshot_path(&params.name)?;
        let running = self.running_brokers().await?;
        let hold = running.hold(ReplicaScope::Electable).await?;
        let taken = self.take_snapshot(&running, hold, &path).await;
        self.remove_leftovers(path.clone(), taken.is_ok()).await;
        taken.map_err(|reason| Failure(format!("no snapshot was taken: {reason}")))?;
        Ok(SnapshotResult { path })
    }

    /// Blocks on the disk.
    pub(crate) fn snapshot_names(&self) -> Vec<String> {
        snapshot_store::names(&self.env.files, &self.dir).collect()
    }

    /// Where the snapshot of this name is, or would be.
    pub fn snapshot_path(&self, name: &str) -> Result<PathBuf, TestError> {
        check_no_bucket(&self.config)?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if (1..=NAME_CHARS_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
            return Ok(self.dir.join(name));
        }
        Err(TestError::Invalid(format!(
            "`name` must be 1 to {NAME_CHARS_MAX} ASCII letters, digits, `-` or `_`, not {name:?}"
        )))
    }

    /// Freeing a replaced snapshot's records takes a while, which the caller need not wait for.
    /// What cannot be removed is left to the next snapshot of this name.
    async fn remove_leftovers(&self, path: PathBuf, is_in_background: bool) {
        let listing =
            self.run_blocking(move |env| Ok(snapshot_store::leftovers(&env.files, &path)));
        let (dirs, files) = (listing.await.unwrap_or_default(), self.env.files.clone());
        let remove = move || dirs.iter().for_each(|dir| drop(files.remove_dir_all(dir)));
        let removal = self.env.tasks.spawn_blocking(remove);
        if !is_in_background {
            drop(removal.await);
        }
    }

    async fn take_snapshot(
        &self,
        running: &RunningBrokers<'_>,
        hold: GateHold,
        path: &Path,
    ) -> Result<(), TestError> {
        let path = path.to_owned();
        let create = move |env: &Env| snapshot_store::create_folder(env, &path).map_err(Failure);
        let logs = self.run_blocking(create).await?;
        let (image, partitions) = running.settle(false).await.map_err(Failure)?;
        let offsets = running.list_offsets().await.map_err(Failure)?;
        let offsets = offsets.into_iter().map(|(offset, _)| offset);
        let shares = running.list_shares().await.map_err(Failure)?;
        let linking = running.on_each_disk(|broker| link_logs(broker, &partitions, &logs));
        let linked = linking.await.map_err(Failure)?;
        drop(hold);
        let mut entries = linked.into_iter().flatten().into_btree_map();
        for (share, _) in shares {
            if let Some(entry) = entries.get_mut(&share.partition) {
                entry.shares.insert(share.group_id.to_string(), ShareEntry::new(&share.state));
            }
        }
        let manifest = Manifest {
            format: FORMAT,
            folder: String::new(),
            node_count: self.config.process_node_count(),
            next_producer_id: image.next_producer_id(),
            topics: describe_topics(&image, entries, offsets),
            setup: setup_records(&image),
        };
        self.run_blocking(move |_| Snapshot { manifest, logs }.commit().map_err(Failure)).await
    }
}

pub(super) fn check_no_bucket(config: &BrokerConfig) -> Result<(), TestError> {
    let reason = "snapshots, restores and `--from` do not work with ottla.remote.url, because \
                  they would take back offsets that the bucket has; use `reset`";
    if config.remote.url.is_some() { Err(TestError::Invalid(reason.to_owned())) } else { Ok(()) }
}

/// Returns the work of linking the partitions that `broker` leads.
fn link_logs(
    broker: &Arc<Broker>,
    partitions: &[SettledPartition],
    target: &SnapshotDir,
) -> impl FnOnce() -> Result<Vec<(TopicPartition, PartitionEntry)>, String> + use<> {
    let led = partitions.iter().enumerate().filter(|(_, it)| it.leader_id == broker.id);
    let led = Vec::from_iter(led.map(|(number, it)| (number, it.leader.clone())));
    let (target, now_ms) = (target.clone(), broker.env.clock.wall_ms());
    move || {
        let mut entries = Vec::new();
        for (number, replica) in led {
            let taken = replica.take_snapshot(&target, number, now_ms);
            let taken = taken.ok_or_else(|| format!("the log of {} is offline", replica.name()))?;
            let log = taken.map_err(|error| error.to_string())?;
            let (leader_epoch, (offsets, shares)) = (replica.leader_epoch().0, Default::default());
            entries.push((replica.name(), PartitionEntry { leader_epoch, log, offsets, shares }));
        }
        Ok(entries)
    }
}

fn describe_topics(
    image: &Image,
    mut partitions: BTreeMap<TopicPartition, PartitionEntry>,
    offsets: impl Iterator<Item = GroupOffset>,
) -> Vec<TopicEntry> {
    for GroupOffset { group_id, partition, offset, leader_epoch, metadata } in offsets {
        if let Some(entry) = partitions.get_mut(&partition) {
            let committed = OffsetEntry { offset, leader_epoch, metadata: metadata.to_string() };
            entry.offsets.insert(group_id.to_string(), committed);
        }
    }
    let topics = image.topics().iter().filter(|topic| !topic.is_internal());
    Vec::from_iter(topics.map(|topic| {
        let take =
            |index: &i32| partitions.remove(&TopicPartition::new(topic.name.clone(), *index));
        TopicEntry {
            name: topic.name.to_string(),
            id: topic.id.to_string(),
            replication_factor: topic.replication_factor(),
            configs: image.topic_configs(&topic.name).map(|it| (**it).clone()).unwrap_or_default(),
            partitions: topic.partitions.keys().filter_map(take).collect(),
        }
    }))
}
