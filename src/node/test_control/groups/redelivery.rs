//! `redeliver`: gives a group its records again, as after a crash before its commit.

use serde::Serialize;

use super::progress::Goal;
use super::{GroupParams, STABLE_STATE, is_own_topic, read_topics};
use crate::test_control::brokers::RunningBrokers;
use crate::test_control::wait::Obstacle;
use crate::test_control::{TestControl, TestError, TestFuture};
use ottla_base::common::{TopicPartition, quoted};
use ottla_coordinator::group::{GroupOffset, GroupOverview};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Redelivery {
    /// By how many offsets the group went back, in all its partitions.
    pub offsets: u64,
}

impl TestControl {
    /// Waits until the group has caught up, expires its members, rewinds it to where it began, and waits
    /// until it has caught up again.
    ///
    /// # Errors
    /// [`TestError::Conflict`] if the group would not follow, or Kafka would never repeat its records.
    pub fn redeliver(&self, params: GroupParams) -> TestFuture<'_, Redelivery> {
        Box::pin(async move {
            let wait = self.begin_wait(params.wait_ms)?;
            let mut goal = Goal::new(&params.group);
            goal.reach(self, &wait).await?;
            let redelivery = loop {
                if let Some(redelivery) = wait.try_once(self.rewind(&params.group)).await? {
                    break redelivery;
                }
            };
            goal.reach(self, &wait).await.map_err(|error| match error {
                TestError::Timeout(reason) => TestError::Timeout(format!("once rewound: {reason}")),
                other => other,
            })?;
            Ok(redelivery)
        })
    }

    async fn rewind(&self, group_id: &str) -> Result<Redelivery, Obstacle> {
        let _turn = self.take_turn().await;
        let running = self.inspect()?;
        let group = running.group(group_id).await?;
        self.check_rewind(&group)?;
        let (offsets, redelivery) = self.plan_rewind(&running, &group)?;
        if redelivery.offsets == 0 {
            let reason = format!("group {} has read nothing to deliver again", quoted(group_id));
            return Err(TestError::Conflict(reason).into());
        }
        let broker = running.coordinator(group_id)?;
        let rewound =
            broker.groups.rewind_group(group_id, &offsets, || self.hooks.gate.hold()).await;
        rewound.map_err(|error| TestError::Failure(format!("the rewind has failed: {error}")))?;
        Ok(redelivery)
    }

    fn check_rewind(&self, group: &GroupOverview) -> Result<(), Obstacle> {
        let id = quoted(&group.id);
        let refusal = if group.is_share() {
            format!("{id} is a share group, whose acknowledged records never come again")
        } else if self.hooks.positions.is_transactional(&group.id) {
            format!("group {id} commits in transactions, so Kafka would never repeat its records")
        } else if group.members.is_empty() {
            format!(
                "group {id} has no members; Flink, Spark and other users of `assign` would not \
                 follow a rewind"
            )
        } else if group.state != STABLE_STATE {
            // A member that waits in a rebalance cannot expire, and may keep its positions.
            return Err(Obstacle::Application(format!("group {id} is still {}", group.state)));
        } else {
            return Ok(());
        };
        Err(TestError::Conflict(refusal).into())
    }

    fn plan_rewind(
        &self,
        running: &RunningBrokers<'_>,
        group: &GroupOverview,
    ) -> Result<(Vec<GroupOffset>, Redelivery), Obstacle> {
        let (mut offsets, mut redelivery) = (Vec::new(), Redelivery { offsets: 0 });
        // A Streams application fills its own topics again by itself.
        for (topic, partitions) in read_topics(group).filter(|it| !is_own_topic(&group.id, &it.0)) {
            for (index, committed) in
                partitions.iter().filter_map(|it| Some((it.index, it.offset?)))
            {
                let partition = TopicPartition::new(topic.as_str(), index);
                let position = self.hooks.positions.get(&group.id, &partition);
                if position.is_ambiguous {
                    let reason = format!(
                        "{partition}: consumers of several groups with one client id have begun at \
                         different offsets; give each its own `client.id`"
                    );
                    return Err(TestError::Conflict(reason).into());
                }
                let start_offset = running.leader(&partition)?.offsets.start;
                let offset = position.first_offset.unwrap_or(0).max(start_offset);
                if offset < committed {
                    redelivery.offsets =
                        redelivery.offsets.saturating_add(committed.abs_diff(offset));
                    let (group_id, metadata) = (group.id.as_str().into(), "".into());
                    offsets.push(GroupOffset {
                        group_id,
                        partition,
                        offset,
                        leader_epoch: -1,
                        metadata,
                    });
                }
            }
        }
        Ok((offsets, redelivery))
    }
}
