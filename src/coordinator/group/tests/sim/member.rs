//! A simulated client, which runs several sessions in a row, and the steps common to both
//! protocols.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use super::super::fixture::commit_as;
use super::super::*;
use super::GroupSim;
use ottla_base::common::{Offset, TopicId};
use ottla_base::env::Random;

/// Longer than any time for which a join or sync may be parked.
const RESPONSE_TIMEOUT_MS: u64 = 45_000;

/// The protocols that the members of a group use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProtocolMix {
    Classic,
    Consumer,
    /// Each session picks a protocol at random, so the group migrates back and forth.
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
    /// Set for a static member, which keeps this id across sessions.
    pub instance_id: Option<InstanceId>,
}

impl SimMember {
    pub fn new(
        sim: Arc<GroupSim>,
        id: u64,
        group_id: GroupId,
        protocols: ProtocolMix,
        random: Random,
    ) -> Self {
        let is_static = random.below(3) == 0;
        let instance_id = is_static.then(|| format!("i{id}").into());
        Self { sim, id, group_id, random, protocols, instance_id }
    }

    pub async fn run(self) {
        for _ in 0..=self.random.below(4) {
            let uses_classic = match self.protocols {
                ProtocolMix::Classic => true,
                ProtocolMix::Consumer => false,
                ProtocolMix::Mixed => self.one_in(2),
            };
            if uses_classic {
                self.run_classic_session().await;
            } else {
                self.run_consumer_session().await;
            }
            self.release_partitions();
            self.sleep_up_to_ms(8_000).await;
        }
    }

    pub fn one_in(&self, n: u64) -> bool {
        self.random.below(n) == 0
    }

    pub async fn sleep_up_to_ms(&self, ms: u64) {
        self.sim.sleep_ms(self.random.below(ms)).await;
    }

    /// Stops consuming, which allows other members to acquire this member's partitions.
    pub fn release_partitions(&self) {
        self.sim.model().release_all(self.id);
    }

    pub fn trace(&self, label: &str) {
        self.sim.trace(&format!("{} of {}: {label}", self.id, self.group_id));
    }

    /// Awaits a response and panics if it is overdue. Occasionally the member gives up early
    /// instead, and `None` is returned.
    pub async fn await_response<T>(
        &self,
        label: &str,
        request: impl Future<Output = T>,
    ) -> Option<T> {
        let clock = &self.sim.env.clock;
        if self.one_in(25) {
            let timeout = Duration::from_millis(self.random.below(300));
            return clock.timeout_at(clock.deadline_in(timeout), request).await;
        }
        let response = clock
            .timeout_at(clock.deadline_in(Duration::from_millis(RESPONSE_TIMEOUT_MS)), request)
            .await;
        assert!(response.is_some(), "{label} of {} in {} timed out", self.id, self.group_id);
        response
    }

    /// Picks one of `partitions` at random and commits an offset or verifies the committed one.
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
        let params = self.commit_params(member_id, epoch, *partition, offset);
        let coordinator = self.sim.coordinator();
        let Some(results) =
            self.await_response("a commit", coordinator.commit_offsets(params)).await
        else {
            return;
        };
        self.trace(&format!("commit {results:?}"));
        if results[0].partitions[0].1.is_ok() {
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
        let mut params = commit_as(member_id, epoch, offset);
        params.topics[0].partitions[0].partition = partition;
        OffsetCommitParams {
            group_id: self.group_id.clone(),
            group_instance_id: self.instance_id.clone(),
            ..params
        }
    }

    async fn verify_committed_offset(&self, partition: i32) {
        let acknowledged = self.sim.model().acknowledged_offset(&self.group_id, partition);
        let params = OffsetFetchParams {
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
        let fetched =
            self.await_response("an offset fetch", coordinator.fetch_offsets(params)).await;
        let Some(Ok(topics)) = fetched else { return };
        let committed = topics[0].partitions[0].offset;
        self.trace(&format!("committed {committed}"));
        let minimum = acknowledged.unwrap_or(-1);
        assert!(
            committed >= minimum,
            "{partition}: fetched {committed}, but {minimum} was acknowledged"
        );
        if committed >= 0 {
            self.sim.model().acknowledge(&self.group_id, partition, committed);
        }
    }
}
