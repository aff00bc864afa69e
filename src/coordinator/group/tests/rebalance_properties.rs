//! Property tests that drive a classic group with random requests, timeouts and failovers.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::fixture::*;
use super::*;

/// One step of the property tests. A `usize` is the index of the client that acts.
#[derive(Debug, Clone, Copy)]
enum RebalanceStep {
    Join(usize),
    JoinStatic(usize),
    Sync(usize),
    Heartbeat(usize),
    Leave(usize),
    AdvanceMs(u64),
    FailOver,
}

fn any_step() -> impl Strategy<Value = RebalanceStep> {
    prop_oneof![
        4 => (0..4usize).prop_map(RebalanceStep::Join),
        2 => (0..2usize).prop_map(RebalanceStep::JoinStatic),
        4 => (0..6usize).prop_map(RebalanceStep::Sync),
        2 => (0..6usize).prop_map(RebalanceStep::Heartbeat),
        1 => (0..6usize).prop_map(RebalanceStep::Leave),
        4 => prop_oneof![Just(0), Just(100), Just(3_000), Just(20_000), Just(60_000)]
            .prop_map(RebalanceStep::AdvanceMs),
        1 => Just(RebalanceStep::FailOver),
    ]
}

#[derive(Clone, Copy)]
enum PendingRequest {
    Join(JoinTicket),
    Sync(SyncTicket),
}

/// A client's view of its membership, and its outstanding request.
#[derive(Default, Clone)]
struct ModelClient {
    member_id: MemberId,
    generation_id: i32,
    is_leader: bool,
    pending: Option<PendingRequest>,
}

impl ModelClient {
    fn poll_response(&mut self, fixture: &mut GroupFixture) {
        match self.pending {
            Some(PendingRequest::Join(ticket)) => {
                let Some(response) = fixture.take_response(ticket) else { return };
                self.apply_join_response(response);
            }
            Some(PendingRequest::Sync(ticket)) => {
                let Some(response) = fixture.take_response(ticket) else { return };
                if response == Err(GroupClientError::UnknownMember.into()) {
                    *self = Self::default();
                }
            }
            None => {}
        }
        self.pending = None;
    }

    fn apply_join_response(&mut self, response: Result<JoinResult, JoinGroupError>) {
        match response {
            Ok(joined) => {
                self.is_leader = joined.leader == joined.member_id;
                assert_eq!(
                    joined.members.is_empty(),
                    !self.is_leader,
                    "only the leader gets members"
                );
                self.member_id = joined.member_id;
                self.generation_id = joined.generation_id;
            }
            Err(rejection) => match rejection.error {
                GroupError::Retriable(RetriableGroupError::MemberIdRequired) => {
                    self.member_id = rejection.member_id;
                }
                GroupError::Client(_) => *self = Self::default(),
                _ => {}
            },
        }
    }
}

fn run_steps(steps: &[RebalanceStep]) -> GroupFixture {
    let mut fixture = GroupFixture::new();
    let mut clients = vec![ModelClient::default(); 6];
    let mut generation_id = 0;
    for step in steps {
        match *step {
            RebalanceStep::Join(index) if clients[index].pending.is_none() => {
                let params = join_as(&clients[index].member_id.clone());
                clients[index].pending = Some(PendingRequest::Join(fixture.join(params)));
            }
            RebalanceStep::JoinStatic(index) => {
                let name = ["i", "j"][index];
                clients[index + 4] = ModelClient {
                    pending: Some(PendingRequest::Join(fixture.join(static_join_as("", name)))),
                    ..ModelClient::default()
                };
            }
            RebalanceStep::Sync(index) if clients[index].pending.is_none() => {
                let client = &clients[index];
                let params = sync_as(&client.member_id, client.generation_id);
                clients[index].pending = Some(PendingRequest::Sync(fixture.submit(params)));
            }
            RebalanceStep::Heartbeat(index) => {
                fixture.heartbeat(&clients[index].member_id.clone(), clients[index].generation_id);
            }
            RebalanceStep::Leave(index) => {
                fixture.call(leave_request(vec![leaving_member(
                    &clients[index].member_id.clone(),
                    None,
                )]));
            }
            RebalanceStep::AdvanceMs(ms) => fixture.advance_ms(ms),
            RebalanceStep::FailOver => {
                fixture.fail_over();
                generation_id =
                    fixture.machine.classic_metadata("g").map_or(0, |group| group.generation_id);
                clients.iter_mut().for_each(|client| client.pending = None);
            }
            RebalanceStep::Join(_) | RebalanceStep::Sync(_) => {}
        }
        clients.iter_mut().for_each(|client| client.poll_response(&mut fixture));
        if let Some(classic) = fixture.soft.classic_groups.get("g") {
            assert!(classic.generation_id >= generation_id, "the generation decreased");
            generation_id = classic.generation_id;
            let waiting = classic.members.values().filter(|m| m.awaiting_join.is_some()).count();
            assert_eq!(classic.awaiting_join_count(), waiting, "wrong count of parked joins");
            assert_eq!(
                classic.members.is_empty(),
                classic.leader.is_none(),
                "a group has one leader"
            );
            assert!(classic.leader.iter().all(|leader| classic.members.contains_key(leader)));
        }
    }
    fixture
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(256) })]
    /// After any sequence of steps the group's counters are correct, its generation has not
    /// decreased and no request got two responses. Left alone, it ends up empty or deleted.
    #[test]
    fn group_stays_consistent_and_eventually_empties(steps in prop::collection::vec(any_step(), 0..60)) {
        let mut fixture = run_steps(&steps);
        fixture.advance_ms(2 * 1_800_000);
        prop_assert!(["Empty", "Dead"].contains(&fixture.state()));
        prop_assert!(fixture.soft.classic_groups.is_empty(), "nothing lingers in memory");
    }

    /// Decisions are deterministic for given seeds.
    #[test]
    fn the_same_steps_write_the_same_log(steps in prop::collection::vec(any_step(), 0..40)) {
        prop_assert_eq!(run_steps(&steps).log, run_steps(&steps).log);
    }
}
