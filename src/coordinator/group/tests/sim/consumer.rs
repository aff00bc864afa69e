//! A simulated member that uses the consumer protocol (KIP-848).

use super::super::*;
use super::REBALANCE_TIMEOUT_MS;
use super::member::SimMember;
use ottla_base::common::TopicId;
use ottla_security::{ClientIdentity, Principal};

/// The client-side state of a member.
struct SimConsumerState {
    member_id: MemberId,
    epoch: i32,
    owned: Vec<i32>,
    /// The last request or its response may have been lost, so all fields must be sent again.
    needs_full_heartbeat: bool,
    /// The member paused or missed a response, so the coordinator may legitimately fence it.
    may_be_fenced: bool,
}

impl SimMember {
    pub async fn run_consumer_session(&self) {
        let mut state = SimConsumerState {
            member_id: self.random.uuid().to_string().into(),
            epoch: 0,
            owned: Vec::new(),
            needs_full_heartbeat: true,
            may_be_fenced: false,
        };
        let by_regex = self.one_in(4);
        for _ in 0..3 + self.random.below(40) {
            let params = self.heartbeat_params(&state, by_regex);
            let coordinator = self.sim.coordinator();
            let response =
                self.await_response("a heartbeat", coordinator.consumer_heartbeat(params)).await;
            self.trace(&format!("heartbeat {response:?}"));
            match response {
                Some(Ok(result)) => self.apply_response(&mut state, result),
                None | Some(Err(GroupError::Retriable(_))) => {
                    state.needs_full_heartbeat = true;
                    state.may_be_fenced = true;
                }
                Some(Err(error)) => {
                    if !self.reset_after_error(&mut state, &error) {
                        return;
                    }
                }
            }
            self.commit_or_verify_offset(&state.member_id, state.epoch, &state.owned).await;
            self.sim.sleep_ms(100 + self.random.below(1_200)).await;
            if self.one_in(25) {
                self.release_partitions();
                state.owned = Vec::new();
                state.needs_full_heartbeat = true;
                state.may_be_fenced = true;
                self.sleep_up_to_ms(15_000).await;
            }
        }
        self.release_partitions();
        self.leave_or_crash(&state).await;
    }

    fn heartbeat_params(
        &self,
        state: &SimConsumerState,
        by_regex: bool,
    ) -> ConsumerHeartbeatParams {
        let SimConsumerState { needs_full_heartbeat, .. } = *state;
        let owned: Assignment = match state.owned.is_empty() {
            true => Assignment::new(),
            false => [(topic_t(), state.owned.iter().copied().collect())].into(),
        };
        let topics = if by_regex { Vec::new() } else { vec!["t".into()] };
        ConsumerHeartbeatParams {
            group_id: self.group_id.clone(),
            member_id: state.member_id.clone(),
            member_epoch: state.epoch,
            instance_id: self.instance_id.clone(),
            rack_id: None,
            rebalance_timeout_ms: if needs_full_heartbeat { REBALANCE_TIMEOUT_MS } else { -1 },
            topics: needs_full_heartbeat.then_some(topics),
            regex: (needs_full_heartbeat && by_regex).then(|| "t.*".into()),
            assignor: None,
            owned: Some(owned),
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            pace: HeartbeatPace::Quick,
            client: ClientIdentity {
                principal: Principal::anonymous(),
                host: [127, 0, 0, 1].into(),
            },
            requires_member_id: true,
        }
    }

    fn apply_response(&self, state: &mut SimConsumerState, result: ConsumerHeartbeatResult) {
        let previous = state.epoch;
        let epoch = result.member_epoch;
        assert!(epoch >= previous, "{}: its epoch fell from {previous} to {epoch}", self.id);
        state.epoch = epoch;
        state.needs_full_heartbeat = false;
        state.may_be_fenced = false;
        let Some(assignment) = result.assignment else { return };
        let target = assignment.get(&topic_t());
        let target: Vec<i32> = target.into_iter().flatten().copied().collect();
        let new: Vec<i32> = target.iter().copied().filter(|p| !state.owned.contains(p)).collect();
        let mut model = self.sim.model();
        model.release_all_except(self.id, &target);
        model.acquire(self.id, &self.group_id, &new);
        state.owned = target;
    }

    /// Checks that `error` is legitimate and prepares to rejoin. Returns `false` if it cannot.
    fn reset_after_error(&self, state: &mut SimConsumerState, error: &GroupError) -> bool {
        use MembershipError::*;
        let GroupError::Membership(consumer_error) = error else {
            panic!("{} of {}: {error:?}", self.id, self.group_id);
        };
        match consumer_error {
            InstanceUnreleased { .. } => false,
            // The group may have been downgraded in the meantime.
            GroupNotFound(_)
            | Fenced { .. }
            | UnknownMember { .. }
            | UnknownState { .. }
            | UnknownInstance(_) => {
                assert!(
                    state.may_be_fenced,
                    "{} of {} was evicted: {error}",
                    self.id, self.group_id
                );
                self.release_partitions();
                state.epoch = 0;
                state.owned = Vec::new();
                state.needs_full_heartbeat = true;
                true
            }
            _ => panic!("{} of {}: {error:?}", self.id, self.group_id),
        }
    }

    async fn leave_or_crash(&self, state: &SimConsumerState) {
        let member_epoch = match self.random.below(3) {
            0 => return,
            1 if self.instance_id.is_some() => STATIC_LEAVE_EPOCH,
            _ => LEAVE_EPOCH,
        };
        let params =
            ConsumerHeartbeatParams { member_epoch, ..self.heartbeat_params(state, false) };
        let coordinator = self.sim.coordinator();
        let response = self.await_response("a leave", coordinator.consumer_heartbeat(params)).await;
        self.trace(&format!("leave {response:?}"));
    }
}

fn topic_t() -> TopicId {
    TopicId(uuid::Uuid::from_u128(2))
}
