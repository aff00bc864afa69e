//! While a reset, a snapshot or a restore does its work, clients' requests are held,
//! and what they had begun comes to rest. Each wait here ends with a reason that a user can act on.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use futures_util::FutureExt;

use super::TestError;
use super::brokers::RunningBrokers;
use super::restore::read_applied_image;
use ottla_base::common::{BrokerId, Offset};
use ottla_broker::{Broker, GateHold};
use ottla_coordinator::group::{GroupOffset, ListGroupsParams};
use ottla_metadata::{GROUP_TOPIC, Image, PartitionRegistration, TXN_TOPIC};
use ottla_replica::Partition;

/// The replicas of each of the users' partitions that a call works on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplicaScope {
    /// Those that could lead without fetching first.
    Electable,
    All,
}

/// A partition of a user's topic whose records are all committed.
pub(super) struct SettledPartition {
    pub leader_id: BrokerId,
    pub leader: Arc<Partition>,
    pub end_offset: Offset,
}

impl RunningBrokers<'_> {
    /// Waits until the replicas of `scope` can be worked on, and then holds the clients.
    ///
    /// # Errors
    /// [`TestError::Conflict`], at once if a stopped node is needed.
    pub async fn hold(&self, scope: ReplicaScope) -> Result<GateHold, TestError> {
        let mut ids = self.control.config.process_node_ids().map(BrokerId);
        if let Some(id) = ids.find(|id| scope == ReplicaScope::All && self.broker(*id).is_none()) {
            return Err(TestError::Conflict(format!("node {id} is stopped; start it first")));
        }
        self.wait_for_partitions(scope).await?;
        let hold = self.control.hooks.gate.hold();
        let drained = self.retry(|| hold.drained().map(Ok)).await;
        drained.map_err(|_| TestError::Conflict("a client's request does not end".to_owned()))?;
        if scope == ReplicaScope::All && self.image().has_replication() {
            // A reassignment may have begun just before the hold, and be known to the controller alone.
            self.retry(|| read_applied_image(self, &[])).await.map_err(TestError::Conflict)?;
            self.wait_for_partitions(scope).await?;
        }
        Ok(hold)
    }

    async fn wait_for_partitions(&self, scope: ReplicaScope) -> Result<(), TestError> {
        let checked = self.retry(|| ready(self.check_partitions(scope))).await;
        checked.unwrap_or_else(Some).map_or(Ok(()), |reason| Err(TestError::Conflict(reason)))
    }

    /// Returns an obstacle that lasts as `Ok`, and one that may pass as `Err`.
    fn check_partitions(&self, scope: ReplicaScope) -> Result<Option<String>, String> {
        let is_final = !self.has_majority() && self.is_caught_up();
        let image = self.image();
        let is_running = |id: &BrokerId| self.broker(*id).is_some();
        let mut passing = Ok(None);
        for (topic, index, partition) in image.topics().partitions() {
            let PartitionRegistration { replicas, isr, elr, leader, .. } = partition;
            let name = || format!("{}-{index}", topic.name);
            for id in replicas.iter().filter(|id| !is_running(id)) {
                let reason = || format!("node {id} is stopped, and {} needs it; start it", name());
                if isr.contains(id) && is_final || elr.contains(id) || !isr.iter().any(is_running) {
                    return Ok(Some(reason()));
                } else if isr.contains(id) {
                    passing = Err(reason());
                }
            }
            let replica = |id: &BrokerId| self.replica(*id, &topic.name, index);
            let is_ready = |id: &BrokerId| {
                isr.contains(id) && replica(id).is_some_and(|it| it.is_restorable())
            };
            let needs_all = scope == ReplicaScope::All && !topic.is_internal();
            let explain = |reason| self.explain_missing_log(&topic.name, index).unwrap_or(reason);
            if !leader.as_ref().and_then(replica).is_some_and(|it| it.is_leading()) {
                passing = passing.and(Err(explain(format!("{} has no leader", name()))));
            } else if needs_all && (partition.is_reassigning() || !replicas.iter().all(is_ready)) {
                let reason = format!("a replica of {} is out of sync, or being moved", name());
                passing = passing.and(Err(explain(reason)));
            }
        }
        passing
    }

    /// Writes all pending markers, and waits until all records are committed. Returns the metadata,
    /// and the partitions of the users' topics in its order.
    pub async fn settle(
        &self,
        aborts_open_txns: bool,
    ) -> Result<(Arc<Image>, Vec<SettledPartition>), String> {
        let end_txns = move |broker: Arc<Broker>, shard| {
            let hooks = self.control.hooks();
            async move {
                let found = broker.txns.find_unsettled(shard, aborts_open_txns).await;
                let found = found.map_err(|error| error.to_string())?;
                let completing = found.completing.first().map(|(id, _)| id);
                let unsettled = found.aborted.first().or(completing).cloned();
                hooks.aborted_txns.extend(found.aborted);
                unsettled
                    .map_or(Ok(()), |id| Err(format!("the transaction of `{id}` does not end")))
            }
        };
        self.retry(|| self.ask_shards(TXN_TOPIC, end_txns)).await?;
        self.retry(|| async {
            let image = self.image();
            let partitions = image.topics().partitions().filter(|it| !it.0.is_internal());
            let settled = partitions.map(|(topic, index, partition)| {
                let settled = partition.leader.and_then(|leader_id| {
                    let leader = self.replica(leader_id, &topic.name, index)?;
                    let end_offset = leader.committed_end_offset()?;
                    Some(SettledPartition { leader_id, leader, end_offset })
                });
                settled.ok_or_else(|| format!("{}-{index} does not commit its records", topic.name))
            });
            Ok((image.clone(), settled.collect::<Result<_, String>>()?))
        })
        .await
    }

    /// Call this before groups without members may be deleted.
    pub async fn note_empty_groups(&self) -> Result<(), String> {
        let list = |broker: &Arc<Broker>| {
            let groups = broker.groups.clone();
            let states = vec!["Empty".to_owned()];
            let params = ListGroupsParams { states, ..ListGroupsParams::default() };
            broker.env.tasks.spawn_data(async move { groups.list_groups(&params).await })
        };
        let lists = self.retry(|| self.on_each_broker(list)).await?;
        self.control.hooks.emptied_groups.extend(lists.into_iter().flatten().map(|it| it.group_id));
        Ok(())
    }

    /// All committed offsets, each with whether its group has members.
    pub async fn list_offsets(&self) -> Result<Vec<(GroupOffset, bool)>, String> {
        let list = |broker: Arc<Broker>, shard| async move {
            broker.groups.list_offsets(shard).await.map_err(|error| error.to_string())
        };
        let lists = self.retry(|| self.ask_shards(GROUP_TOPIC, list)).await?;
        Ok(lists.into_iter().flatten().collect())
    }

    /// Makes `offsets` the only ones, and deletes the groups that have neither offsets nor members.
    pub async fn replace_offsets(&self, offsets: Vec<GroupOffset>) -> Result<(), String> {
        self.control.hooks.positions.begin_anew(&offsets);
        let mut by_shard: BTreeMap<i32, Vec<GroupOffset>> = BTreeMap::new();
        for offset in offsets {
            let shard = self.brokers[0].groups.coordinator_partition(&offset.group_id);
            by_shard.entry(shard).or_default().push(offset);
        }
        let replace = |broker: Arc<Broker>, shard| {
            let offsets = Arc::from(by_shard.get(&shard).map_or(&[][..], Vec::as_slice));
            async move {
                broker.groups.replace_offsets(shard, offsets).await.map_err(|it| it.to_string())
            }
        };
        self.retry(|| self.ask_shards(GROUP_TOPIC, replace)).await.map(drop)
    }
}
