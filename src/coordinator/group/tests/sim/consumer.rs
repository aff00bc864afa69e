//! A member that speaks the consumer protocol (KIP-848).

use super::super::super::consumer::{
    Assignment, ConsumerGroupError, ConsumerHeartbeatParams, ConsumerHeartbeatResult, LEAVE_EPOCH,
    STATIC_LEAVE_EPOCH,
};
use super::super::super::*;
use super::REBALANCE_TIMEOUT_MS;
use super::member::SimMember;
use crate::common::TopicId;

/// What a member knows of itself.
struct SimConsumerState {
    member_id: MemberId,
    epoch: i32,
    owned: Vec<i32>,
    /// The coordinator may not know what this member last said, or the member not its answer.
    needs_full_heartbeat: bool,
    /// It may be put out: it was silent, or did not hear an answer.
    may_be_fenced: bool,
}

impl SimMember {
    pub async fn run_consumer_session(&self) {
        let mut known = SimConsumerState {
            member_id: self.random.uuid().to_string().into(),
            epoch: 0,
            owned: Vec::new(),
            needs_full_heartbeat: true,
            may_be_fenced: false,
        };
        let by_regex = self.one_in(4);
        for _ in 0..3 + self.random.below(40) {
            let ask = self.heartbeat_params(&known, by_regex);
            let coordinator = self.sim.coordinator();
            let beat =
                self.await_response("a heartbeat", coordinator.consumer_heartbeat(ask)).await;
            self.trace(&format!("heartbeat {beat:?}"));
            match beat {
                Some(Ok(told)) => self.apply_response(&mut known, told),
                None | Some(Err(GroupError::Retriable(_))) => {
                    (known.needs_full_heartbeat, known.may_be_fenced) = (true, true);
                }
                Some(Err(error)) => {
                    if !self.reset_after_error(&mut known, &error) {
                        return;
                    }
                }
            }
            self.commit_or_verify_offset(&known.member_id, known.epoch, &known.owned).await;
            self.sim.sleep_ms(100 + self.random.below(1_200)).await;
            if self.one_in(25) {
                self.release_partitions();
                (known.owned, known.needs_full_heartbeat, known.may_be_fenced) =
                    (Vec::new(), true, true);
                self.sleep_up_to_ms(15_000).await;
            }
        }
        self.release_partitions();
        self.leave_or_crash(&known).await;
    }

    fn heartbeat_params(
        &self,
        known: &SimConsumerState,
        by_regex: bool,
    ) -> ConsumerHeartbeatParams {
        let SimConsumerState { needs_full_heartbeat: says_all, .. } = *known;
        let owned: Assignment = match known.owned.is_empty() {
            true => Assignment::new(),
            false => [(topic_t(), known.owned.iter().copied().collect())].into(),
        };
        let topics = if by_regex { Vec::new() } else { vec!["t".into()] };
        ConsumerHeartbeatParams {
            group_id: self.group_id.clone(),
            member_id: known.member_id.clone(),
            member_epoch: known.epoch,
            instance_id: self.instance_id.clone(),
            rack_id: None,
            rebalance_timeout_ms: if says_all { REBALANCE_TIMEOUT_MS } else { -1 },
            topics: says_all.then_some(topics),
            regex: (says_all && by_regex).then(|| "t.*".into()),
            assignor: None,
            owned: Some(owned),
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            requires_member_id: true,
        }
    }

    fn apply_response(&self, known: &mut SimConsumerState, told: ConsumerHeartbeatResult) {
        let (before, epoch) = (known.epoch, told.member_epoch);
        assert!(epoch >= before, "{}: its epoch goes from {before} to {epoch}", self.id);
        known.epoch = epoch;
        (known.needs_full_heartbeat, known.may_be_fenced) = (false, false);
        let Some(assignment) = told.assignment else { return };
        let target = assignment.get(&topic_t());
        let target: Vec<i32> = target.into_iter().flatten().copied().collect();
        let new: Vec<i32> = target.iter().copied().filter(|p| !known.owned.contains(p)).collect();
        let mut model = self.sim.model();
        model.release_all_except(self.id, &target);
        model.acquire(self.id, &self.group_id, &new);
        known.owned = target;
    }

    /// Whether a refused member may.
    fn reset_after_error(&self, known: &mut SimConsumerState, error: &GroupError) -> bool {
        use ConsumerGroupError::*;
        let GroupError::Consumer(fault) = error else {
            panic!("{} of {}: {error:?}", self.id, self.group_id);
        };
        match fault {
            InstanceUnreleased { .. } => false,
            // The group may be a classic one by now.
            GroupNotFound(_)
            | Fenced { .. }
            | UnknownMember { .. }
            | UnknownState
            | UnknownInstance(_) => {
                assert!(known.may_be_fenced, "{} of {} is out: {error}", self.id, self.group_id);
                self.release_partitions();
                (known.epoch, known.owned, known.needs_full_heartbeat) = (0, Vec::new(), true);
                true
            }
            _ => panic!("{} of {}: {error:?}", self.id, self.group_id),
        }
    }

    async fn leave_or_crash(&self, known: &SimConsumerState) {
        let member_epoch = match self.random.below(3) {
            0 => return,
            1 if self.instance_id.is_some() => STATIC_LEAVE_EPOCH,
            _ => LEAVE_EPOCH,
        };
        let ask = ConsumerHeartbeatParams { member_epoch, ..self.heartbeat_params(known, false) };
        let coordinator = self.sim.coordinator();
        let left = self.await_response("a leave", coordinator.consumer_heartbeat(ask)).await;
        self.trace(&format!("leave {left:?}"));
    }
}

fn topic_t() -> TopicId {
    TopicId(uuid::Uuid::from_u128(2))
}
