//! `assigned`: waits until a group would get each record that is written from now on.

use serde::Deserialize;

use super::{STABLE_STATE, check_topics, default_wait_ms, read_topics};
use crate::test_control::wait::{Obstacle, list};
use crate::test_control::{TestControl, TestFuture};
use ottla_base::common::{TopicPartition, quoted};
use ottla_coordinator::group::{GroupOverview, GroupPartition};

/// A consumer that seeks by itself, or has paused a partition, never asks where to read. It counts as
/// ready this long after it has asked for its offset, or else after the call has found its group stable.
const POSITION_TIMEOUT_MS: i64 = 3000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AssignmentParams {
    pub group: String,
    /// The least number of members. It is at least one.
    #[serde(default)]
    pub members: usize,
    #[serde(default = "default_wait_ms")]
    pub wait_ms: u64,
}

impl TestControl {
    /// Waits until each partition of the group's topics has an owner that knows where to read.
    ///
    /// # Errors
    /// [`crate::TestError::Timeout`] says what is missing, for each partition.
    pub fn wait_for_assignment(&self, params: AssignmentParams) -> TestFuture<'_, ()> {
        Box::pin(async move {
            let (wait, mut stable_ms) = (self.begin_wait(params.wait_ms)?, None);
            while wait.try_once(self.check_assignment(&params, &mut stable_ms)).await?.is_none() {}
            Ok(())
        })
    }

    /// `stable_ms` is the time since which each attempt has found all partitions assigned.
    async fn check_assignment(
        &self,
        params: &AssignmentParams,
        stable_ms: &mut Option<i64>,
    ) -> Result<(), Obstacle> {
        let earlier_ms = stable_ms.take();
        let running = self.inspect()?;
        let group = running.group(&params.group).await?;
        let (id, count, min) = (quoted(&group.id), group.members.len(), params.members.max(1));
        if count < min {
            return Err(Obstacle::Application(format!("group {id} has {count} of {min} members")));
        }
        check_topics(&group)?;
        let state = &group.state;
        let heading = format!("group {id} is {state}, and lacks partitions");
        check_partitions(&group, &heading, |_, it| {
            it.owner.is_none().then_some("no member has it")
        })?;
        if state != STABLE_STATE {
            return Err(Obstacle::Application(format!("group {id} is still {state}")));
        }
        let now_ms = self.env.clock.wall_ms();
        let rebalance_ms = group.rebalances.first().map_or(i64::MIN, |it| it.time_ms);
        let stable_ms = *stable_ms.insert(earlier_ms.unwrap_or(now_ms));
        let heading = format!("group {id} has its partitions, but does not read them");
        check_partitions(&group, &heading, |name, partition| {
            let position = self.hooks.positions.get(&group.id, name);
            let asked_ms = position.asked_ms.filter(|it| *it >= rebalance_ms);
            let since_ms = asked_ms.map_or(stable_ms, |it| it.min(stable_ms));
            let has_had_time = since_ms + POSITION_TIMEOUT_MS <= now_ms && !position.is_listing;
            let is_ready = match partition.offset {
                committed if group.is_share() => committed.is_some(),
                // Below the log's start, the consumer has yet to find that it must look for another.
                Some(offset) => {
                    has_had_time || running.leader(name).is_ok_and(|it| it.offsets.start <= offset)
                }
                None => has_had_time || position.answered_ms >= Some(rebalance_ms),
            };
            (!is_ready).then_some("its member has not asked where to begin")
        })
    }
}

fn check_partitions(
    group: &GroupOverview,
    heading: &str,
    find_flaw: impl Fn(&TopicPartition, &GroupPartition) -> Option<&'static str>,
) -> Result<(), Obstacle> {
    let mut lines = Vec::new();
    for (topic, partitions) in read_topics(group) {
        for partition in partitions {
            let name = TopicPartition::new(topic.as_str(), partition.index);
            lines.extend(find_flaw(&name, partition).map(|flaw| format!("{name}: {flaw}")));
        }
    }
    match lines.is_empty() {
        true => Ok(()),
        false => Err(Obstacle::Application(format!("{heading}:\n  {}", list(lines, "\n  ")))),
    }
}
