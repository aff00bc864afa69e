//! A planned change of leader waits until the leader names a successor that has all its records.

use super::*;
use ottla_protocol::error::ErrorCode;

/// Four brokers and the partition `t-0` on the first three, led by broker 1.
fn fixture() -> ControllerFixture {
    let mut fixture = ControllerFixture::without_settings(4);
    let assignments = vec![(0, [1, 2, 3].map(BrokerId).to_vec())];
    let topic = NewTopic { assignments, ..NewTopic::with_defaults("t") };
    fixture.submit(CreateTopicsParams { topics: vec![topic], ..Default::default() });
    fixture
}

impl ControllerFixture {
    fn leader_and_successors(&self) -> (i32, Vec<i32>) {
        let partition = self.partition();
        (partition.leader.unwrap().0, partition.successors.iter().map(|id| id.0).collect())
    }

    fn name_next_leader(&mut self, id: i32) -> ErrorCode {
        let change = IsrChange { next_leader: Some(BrokerId(id)), ..self.isr_change(&[]) };
        self.alter_as(self.partition().leader.unwrap().0, change)
    }

    fn elect_preferred_successor(&mut self, id: i32) {
        let topics = Some(vec![("t".into(), vec![0])]);
        let elected = Default::default();
        self.submit(ElectLeadersParams { election_type: 0, topics, may_wait: false, elected })
            .unwrap();
        self.name_next_leader(id);
        assert_eq!(self.partition().leader, Some(BrokerId(id)));
    }

    /// Stops a broker, which first hands over if it has to.
    fn stop(&mut self, id: i32) {
        self.ask_to_shut_down(id);
        if let Some(successor) = self.partition().successors.first() {
            self.name_next_leader(successor.0);
        }
        self.fence(id);
    }

    fn start_after_stop(&mut self, id: i32) {
        let previous_broker_epoch = self.broker(id).epoch;
        let features = super::defaults::features(&[]);
        self.submit(RegisterBrokerParams {
            features,
            previous_broker_epoch,
            ..registration(id, 2)
        })
        .unwrap();
        self.keep_alive(&[id]);
    }

    fn stays_for_shutdown(&mut self, id: i32) -> bool {
        self.ask_to_shut_down(id);
        self.keep_alive(&[2, 3, 4]);
        !self.ask_to_shut_down(id)
    }
}

#[test]
fn a_broker_that_stops_leads_until_it_names_a_successor() {
    let mut fixture = fixture();
    assert!(fixture.stays_for_shutdown(1));
    assert_eq!(fixture.leader_and_successors(), (1, vec![2, 3]));
    assert_eq!(fixture.name_next_leader(3), ErrorCode::NewLeaderElected);
    assert_eq!(fixture.summary(), "isr 23 elr  leader 3 epoch 1");
    assert!(!fixture.stays_for_shutdown(1));
}

#[test]
fn a_leader_that_dies_during_its_handover_is_replaced_at_once() {
    let mut fixture = fixture();
    fixture.ask_to_shut_down(1);
    fixture.fence(1);
    assert_eq!(fixture.leader_and_successors(), (2, vec![]));
}

#[test]
fn a_successor_that_has_left_the_isr_is_not_elected() {
    let mut fixture = fixture();
    fixture.reassign(Some(&[2, 3]));
    fixture.fence(2);
    assert_eq!(fixture.leader_and_successors(), (1, vec![3]));
    fixture.name_next_leader(2);
    assert_eq!(fixture.partition().leader, Some(BrokerId(1)));
}

#[test]
fn a_reassignment_that_removes_the_leader_ends_with_its_handover() {
    let mut fixture = fixture();
    fixture.reassign(Some(&[4, 2, 3]));
    fixture.set_isr(&[1, 2, 3, 4]);
    assert_eq!(fixture.leader_and_successors(), (1, vec![4, 2, 3]));
    fixture.name_next_leader(1);
    assert_eq!(fixture.leader_and_successors(), (1, vec![4, 2, 3]), "it is tried again");
    fixture.name_next_leader(4);
    assert_eq!(fixture.leader_and_successors(), (4, vec![]));
    assert_eq!(fixture.partition().replicas, [4, 2, 3].map(BrokerId));
}

#[test]
fn a_preferred_election_is_answered_with_the_outcome_of_its_handover() {
    for (next_leader, code) in [(2, 0), (1, 80)] {
        let mut fixture = fixture();
        fixture.reassign(Some(&[2, 1, 3]));
        let topics = Some(vec![("t".into(), vec![0])]);
        let elected = Default::default();
        let request = ElectLeadersParams { election_type: 0, topics, may_wait: true, elected };
        let Ok(ElectLeadersResult::Unfinished { elected }) = fixture.decide(&request).0 else {
            panic!("the election did not wait")
        };
        assert_eq!(fixture.leader_and_successors(), (1, vec![2]));
        fixture.name_next_leader(next_leader);
        let request = ElectLeadersParams { elected, ..request };
        let Ok(ElectLeadersResult::Finished(results)) = fixture.decide(&request).0 else {
            panic!("the election still waits")
        };
        assert_eq!(code_and_message(&results[0].partitions[0].1).0, code);
        assert_eq!(fixture.leader_and_successors(), (next_leader, vec![]));
    }
}

#[test]
fn cancelling_waits_for_the_handover_of_an_added_leader_while_an_original_is_out_of_sync() {
    let mut fixture = fixture();
    fixture.join(5, super::defaults::features(&[]));
    fixture.reassign(Some(&[4, 5, 3]));
    fixture.set_isr(&[1, 3, 4]);
    fixture.elect_preferred_successor(4);
    assert_eq!(fixture.reassign(None), 0);
    assert_eq!(fixture.leader_and_successors(), (4, vec![3, 1]));
    fixture.set_isr(&[4]);
    assert_eq!(fixture.leader_and_successors(), (4, vec![]), "only it has all records");
    fixture.set_isr(&[4, 1]);
    fixture.name_next_leader(1);
    assert_eq!(fixture.leader_and_successors(), (1, vec![]));
    assert_eq!(fixture.partition().replicas, [3, 1, 2].map(BrokerId));
    assert!(!fixture.partition().is_reassigning());
}

#[test]
fn after_brokers_have_stopped_one_by_one_the_partition_waits_for_the_last() {
    for (order, sets_minimum) in [([3, 2, 1], false), ([3, 1, 2], false), ([3, 2, 1], true)] {
        let mut fixture = fixture();
        if sets_minimum {
            fixture.set_min_isr(ConfigResourceType::Topic, "t", "2");
        }
        order.into_iter().for_each(|id| fixture.stop(id));
        let [_, second, last] = order;
        fixture.start_after_stop(second);
        assert_eq!(fixture.partition().leader, None, "{order:?}");
        fixture.start_after_stop(last);
        assert_eq!(fixture.partition().leader, Some(BrokerId(last)), "{order:?}");
    }
}

#[test]
fn a_replica_that_was_only_cut_off_still_replaces_a_leader_that_was_left_alone() {
    let mut fixture = fixture();
    [3, 2, 1].into_iter().for_each(|id| fixture.fence(id));
    fixture.keep_alive(&[2]);
    assert_eq!(fixture.partition().leader, Some(BrokerId(2)));
}
