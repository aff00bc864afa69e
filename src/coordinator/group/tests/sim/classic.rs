//! A simulated member that uses the classic protocol.

use bytes::Bytes;

use super::super::fixture::{join_as, leaving_member, sync_as};
use super::super::*;
use super::member::{ProtocolMix, SimMember};
use super::{PARTITIONS, REBALANCE_TIMEOUT_MS, SESSION_TIMEOUT_MS};
use ottla_protocol::records::consumer_protocol::{ConsumerProtocolAssignment, TopicPartition};

/// How a generation ended for a member.
enum GenerationEnd {
    Rejoin,
    /// The coordinator no longer knows the member.
    Evicted,
    Crash,
}

impl SimMember {
    pub async fn run_classic_session(&self) {
        let mut member_id = MemberId::from("");
        for _ in 0..3 + self.random.below(8) {
            self.release_partitions();
            let coordinator = self.sim.coordinator();
            let joining = coordinator.join_group(self.join_params(&member_id));
            let Some(result) = self.await_response("a join", joining).await else { continue };
            self.trace(&format!("join {result:?}"));
            match result {
                Ok(joined) => {
                    member_id = joined.member_id.clone();
                    match self.run_generation(&joined).await {
                        GenerationEnd::Rejoin => {}
                        GenerationEnd::Evicted => member_id = "".into(),
                        GenerationEnd::Crash => return,
                    }
                }
                Err(JoinGroupError { member_id: issued_id, error }) => match error {
                    GroupError::Retriable(RetriableGroupError::MemberIdRequired) => {
                        member_id = issued_id;
                    }
                    GroupError::Retriable(_) => self.sleep_up_to_ms(300).await,
                    // An earlier join, whose response was dropped, may have taken the instance id.
                    GroupError::Client(
                        GroupClientError::FencedInstance | GroupClientError::UnknownMember,
                    )
                    | GroupError::Membership(MembershipError::UnknownInstance(_)) => {
                        member_id = "".into();
                    }
                    error => panic!("join of {} in {}: {error:?}", self.id, self.group_id),
                },
            }
        }
        self.release_partitions();
        if !member_id.is_empty() && self.one_in(2) {
            self.leave(&member_id).await;
        }
    }

    fn join_params(&self, member_id: &MemberId) -> JoinParams {
        JoinParams {
            group_id: self.group_id.clone(),
            group_instance_id: self.instance_id.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            ..join_as(member_id)
        }
    }

    async fn run_generation(&self, joined: &JoinResult) -> GenerationEnd {
        match self.random.below(12) {
            0 => {
                self.sleep_up_to_ms(15_000).await;
                return if self.one_in(2) { GenerationEnd::Rejoin } else { GenerationEnd::Crash };
            }
            1 => self.sync_with_future_generation(joined).await,
            _ => {}
        }
        let coordinator = self.sim.coordinator();
        let syncing = coordinator.sync_group(self.sync_params(joined, joined.generation_id));
        let Some(result) = self.await_response("a sync", syncing).await else {
            return GenerationEnd::Rejoin;
        };
        self.trace(&format!("sync {result:?}"));
        let synced = match result {
            Ok(synced) => synced,
            Err(GroupError::Retriable(_)) => return GenerationEnd::Rejoin,
            Err(GroupError::Client(GroupClientError::IllegalGeneration { .. })) => {
                return GenerationEnd::Rejoin;
            }
            Err(GroupError::Client(GroupClientError::UnknownMember)) => {
                return GenerationEnd::Evicted;
            }
            Err(error) => panic!("sync of {} in {}: {error:?}", self.id, self.group_id),
        };
        let partitions = decode_assignment(&synced.assignment);
        self.sim.model().acquire(self.id, &self.group_id, &partitions);
        self.consume(joined, &partitions).await
    }

    async fn sync_with_future_generation(&self, joined: &JoinResult) {
        let params = self.sync_params(joined, joined.generation_id + 1);
        let coordinator = self.sim.coordinator();
        let Some(result) =
            self.await_response("a wrong sync", coordinator.sync_group(params)).await
        else {
            return;
        };
        assert!(result.is_err(), "a sync with a future generation succeeded: {result:?}");
    }

    fn sync_params(&self, joined: &JoinResult, generation_id: i32) -> SyncParams {
        let all: Vec<i32> = (0..PARTITIONS as i32).collect();
        let count = joined.members.len();
        let share =
            |index: usize| all.iter().copied().skip(index).step_by(count).collect::<Vec<_>>();
        let must_assign = !joined.skip_assignment;
        let members = joined.members.iter().enumerate().filter(|_| must_assign);
        SyncParams {
            group_id: self.group_id.clone(),
            group_instance_id: self.instance_id.clone(),
            assignments: members
                .map(|(index, member)| (member.member_id.clone(), encode_assignment(&share(index))))
                .collect(),
            ..sync_as(&joined.member_id, generation_id)
        }
    }

    /// Consumes `partitions`, with periodic heartbeats and commits, until the generation ends.
    async fn consume(&self, joined: &JoinResult, partitions: &[i32]) -> GenerationEnd {
        let mut is_in_time = true;
        for _ in 0..self.random.below(25) {
            self.sim.sleep_ms(300 + self.random.below(1_000)).await;
            if self.one_in(25) {
                self.release_partitions();
                is_in_time = false;
                self.sleep_up_to_ms(15_000).await;
            }
            let params = HeartbeatParams {
                group_id: self.group_id.clone(),
                generation_id: joined.generation_id,
                member_id: joined.member_id.clone(),
                group_instance_id: self.instance_id.clone(),
            };
            let coordinator = self.sim.coordinator();
            let response = self.await_response("a heartbeat", coordinator.heartbeat(params)).await;
            self.trace(&format!("heartbeat {response:?}"));
            match response {
                Some(Ok(())) => {}
                // The dropped response may have been a request to rejoin.
                None => is_in_time = false,
                Some(Err(GroupError::Retriable(RetriableGroupError::RebalanceInProgress))) => {
                    return GenerationEnd::Rejoin;
                }
                Some(Err(GroupError::Retriable(_))) => {}
                // A group that changes its type may be a generation ahead of its members.
                Some(Err(GroupError::Client(GroupClientError::IllegalGeneration { .. })))
                    if self.protocols == ProtocolMix::Mixed =>
                {
                    return GenerationEnd::Rejoin;
                }
                Some(Err(error)) => {
                    assert!(!is_in_time, "{} of {} was evicted: {error}", self.id, self.group_id);
                    return GenerationEnd::Evicted;
                }
            }
            self.commit_or_verify_offset(&joined.member_id, joined.generation_id, partitions).await;
        }
        if self.one_in(2) { GenerationEnd::Rejoin } else { GenerationEnd::Crash }
    }

    async fn leave(&self, member_id: &MemberId) {
        let member = leaving_member(member_id, self.instance_id.as_deref());
        let params = LeaveParams { group_id: self.group_id.clone(), members: vec![member] };
        let coordinator = self.sim.coordinator();
        let response = self.await_response("a leave", coordinator.leave_group(params)).await;
        self.trace(&format!("leave {response:?}"));
    }
}

/// Encodes an assignment of partitions of topic `t`, as a group leader does.
fn encode_assignment(partitions: &[i32]) -> Bytes {
    let partitions = TopicPartition { topic: "t".into(), partitions: partitions.to_vec() };
    let assigned_partitions = vec![partitions];
    let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
    assignment.to_bytes(0).expect("short names")
}

/// Decodes the assigned partitions of topic `t`. The leader may have sent no assignment.
fn decode_assignment(assignment: &[u8]) -> Vec<i32> {
    if assignment.is_empty() {
        return Vec::new();
    }
    let assignment = ConsumerProtocolAssignment::parse(assignment).expect("an assignment");
    assignment.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
}
