//! `reset`: empties the topics and groups. Offsets only go forward, so every client copes (D32).

use serde::Deserialize;

use super::brokers::RunningBrokers;
use super::hold::ReplicaScope;
use super::{PauseParams, TestControl, TestError, TestFuture};
use ottla_base::common::IntoBTree;
use ottla_coordinator::group::GroupOffset;

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResetParams {
    /// The topics that keep their records.
    #[serde(default)]
    pub keep: Vec<String>,
}

impl TestControl {
    /// Aborts open transactions, deletes all records and all groups without members, moves the
    /// offsets of the other groups to the ends of the logs, and clears faults and the journal.
    ///
    /// # Errors
    /// A topic to keep does not exist, or a partition needs a node that is stopped.
    pub fn reset(&self, params: ResetParams) -> TestFuture<'_, ()> {
        Box::pin(self.run_reset(params))
    }

    async fn run_reset(&self, mut params: ResetParams) -> Result<(), TestError> {
        // A test that has failed during its outage must not fail the next one.
        self.resume(PauseParams::default())?;
        let running = self.running_brokers().await?;
        if let Some(name) = params.keep.iter().find(|name| running.image().topic(name).is_none()) {
            return Err(TestError::Invalid(format!("`keep`: there is no topic `{name}`")));
        }
        // Serializers remember their ids, and would not register the schemas again.
        params
            .keep
            .extend(self.config.ottla.registry.then(|| ottla_metadata::SCHEMAS_TOPIC.to_owned()));
        let _hold = running.hold(ReplicaScope::Electable).await?;
        let result = discard_records_and_offsets(&running, &params.keep).await;
        self.hooks.clear_faults_and_journal();
        result.map_err(|reason| TestError::Failure(format!("the reset is incomplete: {reason}")))
    }
}

async fn discard_records_and_offsets(
    running: &RunningBrokers<'_>,
    keep: &[String],
) -> Result<(), String> {
    running.unload_shares();
    let (image, mut partitions) = running.settle(true).await?;
    partitions.retain(|it| !keep.iter().any(|name| **name == *it.leader.topic));
    // The mirror tool would go on at the end, and never copy the deleted records again.
    partitions.retain(|it| image.topic(&it.leader.topic).is_none_or(|topic| !topic.is_closed()));
    let ends = partitions.iter().map(|it| (it.leader.name(), it.end_offset)).into_btree_map();
    // Followers would learn the new start with their next fetch, but one may lead before that.
    let discarding = running.on_each_disk(|broker| {
        let in_sync = ends.iter().filter_map(|(name, end_offset)| {
            let partition = image.topic(&name.topic)?.partition(name.partition)?;
            let replica = running.replica(broker.id, &name.topic, name.partition)?;
            partition.isr.contains(&broker.id).then_some((replica, *end_offset))
        });
        let (in_sync, replicas) = (Vec::from_iter(in_sync), broker.replicas.clone());
        let now_ms = broker.env.clock.wall_ms();
        move || replicas.discard_records(&in_sync, now_ms).map_err(|error| error.to_string())
    });
    discarding.await?;
    let of_members =
        running.list_offsets().await?.into_iter().filter(|(_, has_members)| *has_members);
    let offsets = of_members.map(|(committed, _)| match ends.get(&committed.partition) {
        Some(&offset) if offset != committed.offset => {
            GroupOffset { offset, leader_epoch: -1, ..committed }
        }
        _ => committed,
    });
    let offsets = offsets.collect();
    let mut shares = Vec::new();
    for (mut share, has_members) in running.list_shares().await? {
        if let Some(&end_offset) = ends.get(&share.partition) {
            (share.state.start_offset, share.state.batches) = (end_offset, Vec::new());
        }
        shares.extend(has_members.then_some(share));
    }
    running.replace_groups(offsets, shares).await
}
