//! A member between its lives, and what both protocols share.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use super::super::super::*;
use super::super::bench::commit_as;
use super::GroupSim;
use crate::common::{Offset, TopicId};
use crate::env::Random;

/// Longer than every deadline that a join or sync may be held for.
const RESPONSE_TIMEOUT_MS: u64 = 45_000;

/// Which protocols a group's members speak.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProtocolMix {
    Classic,
    Consumer,
    /// Each life anew, so that the group changes its kind.
    Mixed,
}

impl ProtocolMix {
    pub fn choose(random: &Random) -> Self {
        [Self::Classic, Self::Consumer, Self::Mixed][random.below(3) as usize]
    }
}

pub struct SimMember {
    pub sim: Arc<GroupSim>,
    pub id: u64,
    pub group_id: GroupId,
    pub random: Random,
    pub protocols: ProtocolMix,
    /// A static member, in all its lives.
    pub instance_id: Option<InstanceId>,
}

impl SimMember {
    pub fn new(
        lab: Arc<GroupSim>,
        id: u64,
        (group_id, plan): (GroupId, ProtocolMix),
        random: Random,
    ) -> Self {
        let is_static = random.below(3) == 0;
        let instance_id = is_static.then(|| format!("i{id}").into());
        Self { sim: lab, id, group_id, random, protocols: plan, instance_id }
    }

    pub async fn run(self) {
        for _ in 0..=self.random.below(4) {
            let speaks_classic = match self.protocols {
                ProtocolMix::Classic => true,
                ProtocolMix::Consumer => false,
                ProtocolMix::Mixed => self.one_in(2),
            };
            if speaks_classic {
                self.run_classic_session().await;
            } else {
                self.run_consumer_session().await;
            }
            self.release_partitions();
            self.sleep_up_to_ms(8_000).await;
        }
    }

    pub fn one_in(&self, of: u64) -> bool {
        self.random.below(of) == 0
    }

    pub async fn sleep_up_to_ms(&self, ms: u64) {
        self.sim.sleep_ms(self.random.below(ms)).await;
    }

    /// From here on others may read what this member read.
    pub fn release_partitions(&self) {
        self.sim.model().release_all(self.id);
    }

    pub fn trace(&self, what: &str) {
        self.sim.trace(&format!("{} of {}: {what}", self.id, self.group_id));
    }

    /// The answer, which must come in time; `None` where this member does not wait for it.
    pub async fn await_response<T>(&self, what: &str, work: impl Future<Output = T>) -> Option<T> {
        let clock = &self.sim.env.clock;
        if self.one_in(25) {
            let patience = Duration::from_millis(self.random.below(300));
            return clock.timeout_at(clock.deadline_in(patience), work).await;
        }
        let answer = clock
            .timeout_at(clock.deadline_in(Duration::from_millis(RESPONSE_TIMEOUT_MS)), work)
            .await;
        assert!(answer.is_some(), "{what} of {} in {} is not answered", self.id, self.group_id);
        answer
    }

    /// Commits for one of `partitions` as a member of `epoch`, or looks what is committed.
    pub async fn commit_or_verify_offset(
        &self,
        member_id: &MemberId,
        epoch: i32,
        partitions: &[i32],
    ) {
        let Some(partition) =
            partitions.get(self.random.below(partitions.len() as u64 + 1) as usize)
        else {
            return;
        };
        if self.one_in(3) {
            self.verify_committed_offset(*partition).await;
            return;
        }
        let offset = self.sim.model().next_offset();
        let ask = self.commit_params(member_id, epoch, *partition, offset);
        let coordinator = self.sim.coordinator();
        let Some(outcomes) = self.await_response("a commit", coordinator.commit_offsets(ask)).await
        else {
            return;
        };
        self.trace(&format!("commit {outcomes:?}"));
        if outcomes[0].partitions[0].1.is_ok() {
            let mut model = self.sim.model();
            model.stats.commits += 1;
            model.acknowledge(&self.group_id, *partition, offset);
        }
    }

    fn commit_params(
        &self,
        member_id: &MemberId,
        epoch: i32,
        partition: i32,
        offset: Offset,
    ) -> OffsetCommitParams {
        let mut ask = commit_as(member_id, epoch, offset);
        ask.topics[0].partitions[0].partition = partition;
        OffsetCommitParams {
            group_id: self.group_id.clone(),
            group_instance_id: self.instance_id.clone(),
            ..ask
        }
    }

    async fn verify_committed_offset(&self, partition: i32) {
        let promised = self.sim.model().acknowledged_offset(&self.group_id, partition);
        let ask = OffsetFetchParams {
            group_id: self.group_id.clone(),
            topics: Some(vec![OffsetFetchTopic {
                id: TopicId::NONE,
                name: "t".into(),
                partitions: vec![partition],
            }]),
            member_id: None,
            member_epoch: -1,
            require_stable: true,
            by_topic_id: false,
        };
        let coordinator = self.sim.coordinator();
        let fetched = self.await_response("a look", coordinator.fetch_offsets(ask)).await;
        let Some(Ok(topics)) = fetched else { return };
        let found = topics[0].partitions[0].offset;
        self.trace(&format!("committed {found}"));
        let least = promised.unwrap_or(-1);
        assert!(found >= least, "{partition}: {found} is committed, {least} was promised");
        if found >= 0 {
            self.sim.model().acknowledge(&self.group_id, partition, found);
        }
    }
}
