//! ISR changes, elections and reassignments of replicated partitions.

use super::*;
use ottla_base::common::LeaderEpoch;
use ottla_metadata::{LOST_DIRECTORY_ID, PartitionRegistration, REPLICATION_FEATURE};
use ottla_protocol::error::ErrorCode;

fn ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}

/// Four brokers and the partition `t-0` on the first three, led by broker 1.
pub(super) fn fixture(min_isr: &str) -> ControllerFixture {
    let mut fixture = ControllerFixture::with_elr(4);
    let topic = NewTopic {
        assignments: vec![(0, ids(&[1, 2, 3]))],
        configs: vec![("min.insync.replicas".into(), Some(min_isr.into()))],
        ..NewTopic::with_defaults("t")
    };
    fixture.submit(CreateTopicsParams { topics: vec![topic], ..Default::default() });
    fixture
}

impl ControllerFixture {
    pub(super) fn partition(&self) -> &PartitionRegistration {
        self.image().topic("t").unwrap().partition(0).unwrap()
    }

    pub(super) fn isr_change(&self, isr: &[i32]) -> IsrChange {
        IsrChange {
            topic_id: self.image().topic("t").unwrap().id,
            index: 0,
            leader_epoch: self.partition().leader_epoch,
            partition_epoch: self.partition().partition_epoch,
            isr: isr.iter().map(|id| (BrokerId(*id), -1)).collect(),
            is_recovering: false,
            next_leader: None,
        }
    }

    pub(super) fn alter_as(&mut self, id: i32, change: IsrChange) -> ErrorCode {
        let broker_epoch = self.broker(id).epoch;
        let request =
            AlterPartitionParams { broker: BrokerId(id), broker_epoch, changes: vec![change] };
        self.submit(request).unwrap().remove(0).err().unwrap_or(ErrorCode::None)
    }

    pub(super) fn set_isr(&mut self, isr: &[i32]) -> ErrorCode {
        self.alter_as(self.partition().leader.unwrap().0, self.isr_change(isr))
    }

    pub(super) fn fence(&mut self, id: i32) {
        let broker_epoch = self.broker(id).epoch;
        self.submit(FenceBrokerParams { id: BrokerId(id), broker_epoch }).unwrap();
    }

    pub(super) fn report_damage(&mut self, id: i32) {
        let replicas = vec![(self.image().topic("t").unwrap().id, 0, LOST_DIRECTORY_ID)];
        let broker_epoch = self.broker(id).epoch;
        self.submit(AssignDirectoriesParams { broker: BrokerId(id), broker_epoch, replicas })
            .unwrap();
        self.fire_timers();
    }

    pub(super) fn reassign(&mut self, replicas: Option<&[i32]>) -> i16 {
        let reassignment = Reassignment { index: 0, replicas: replicas.map(ids) };
        let topics = vec![("t".into(), vec![reassignment])];
        let results = self.submit(ReassignPartitionsParams { topics, may_change_factor: true });
        code_and_message(&results.unwrap()[0].partitions[0].1).0
    }

    pub(super) fn elect(&mut self, election_type: i8) -> i16 {
        let topics = Some(vec![("t".into(), vec![0])]);
        let elected = Default::default();
        let request = ElectLeadersParams { election_type, topics, may_wait: true, elected };
        let Ok(ElectLeadersResult::Finished(results)) = self.submit(request) else {
            panic!("the election was put off")
        };
        code_and_message(&results[0].partitions[0].1).0
    }

    pub(super) fn summary(&self) -> String {
        self.partition_summary("t", 0)
    }
}

#[test]
fn a_change_of_the_isr_is_checked_in_kafkas_order() {
    let mut fixture = fixture("1");
    fixture.fence(3);
    let valid = fixture.isr_change(&[1, 2]);
    let with = |isr: &[i32]| IsrChange {
        isr: isr.iter().map(|id| (BrokerId(*id), -1)).collect(),
        ..valid.clone()
    };
    let restarted = vec![(BrokerId(1), -1), (BrokerId(2), fixture.broker(2).epoch - 1)];
    #[rustfmt::skip] // columns
    let table = [
        (1, IsrChange { index: 1, ..with(&[]) },                        ErrorCode::UnknownTopicOrPartition),
        (2, IsrChange { leader_epoch: LeaderEpoch(1), ..with(&[]) },    ErrorCode::NotController),
        (2, IsrChange { leader_epoch: LeaderEpoch(-1), ..with(&[]) },   ErrorCode::FencedLeaderEpoch),
        (2, IsrChange { partition_epoch: 0, ..with(&[2]) },             ErrorCode::InvalidRequest),
        (1, IsrChange { partition_epoch: 0, ..with(&[]) },              ErrorCode::InvalidUpdateVersion),
        (1, with(&[]),                                                  ErrorCode::InvalidRequest),
        (1, with(&[1, 4]),                                              ErrorCode::InvalidRequest),
        (1, with(&[1, 1]),                                              ErrorCode::InvalidRequest),
        (1, IsrChange { is_recovering: true, ..with(&[1]) },            ErrorCode::InvalidRequest),
        (1, with(&[1, 2, 3]),                                           ErrorCode::IneligibleReplica),
        (1, IsrChange { isr: restarted, ..with(&[]) },                  ErrorCode::IneligibleReplica),
        // Even an unchanged ISR ends the partition epoch.
        (1, valid.clone(),                                              ErrorCode::None),
        (1, valid.clone(),                                              ErrorCode::InvalidUpdateVersion),
    ];
    for (row, (broker, change, expected)) in table.into_iter().enumerate() {
        assert_eq!(fixture.alter_as(broker, change), expected, "row {row}");
    }
}

#[test]
fn a_leader_that_leaves_the_isr_is_replaced_and_not_preferred() {
    let mut fixture = fixture("2");
    assert_eq!(fixture.set_isr(&[2, 3]), ErrorCode::NewLeaderElected);
    assert_eq!(fixture.summary(), "isr 23 elr  leader 2 epoch 1");
    assert_eq!(fixture.elect(0), 80);
}

#[test]
fn a_replica_that_leaves_a_small_isr_stays_eligible_until_it_restarts_uncleanly() {
    let mut fixture = fixture("2");
    fixture.set_isr(&[1, 2]);
    fixture.set_isr(&[1]);
    assert_eq!(fixture.summary(), "isr 1 elr 2 leader 1 epoch 0");
    fixture.fence(1);
    assert_eq!(fixture.summary(), "isr 2 elr 1 leader 2 epoch 1");
    fixture.submit(remote_registration(1, 2)).unwrap();
    assert_eq!(fixture.summary(), "isr 2 elr  leader 2 epoch 1");
}

#[test]
fn a_partition_without_a_leader_keeps_its_eligible_replicas_when_its_minimum_changes() {
    let mut fixture = fixture("2");
    for id in [3, 2, 1] {
        fixture.fence(id);
    }
    let key = "min.insync.replicas".to_owned();
    let edits = vec![ConfigEdit { key, operation: 0, value: Some("1".to_owned()) }];
    fixture.submit(AlterConfigsParams {
        recipient: Recipient::Broker(BrokerId(4)),
        resources: vec![ConfigEdits { kind: 2, name: "t".to_owned(), edits }],
        replaces_all: false,
        validate_only: false,
    });
    assert_eq!(fixture.summary(), "isr  elr 21 leader none epoch 1");
    fixture.keep_alive(&[3, 2]);
    assert_eq!(fixture.summary(), "isr 2 elr  leader 2 epoch 2");
}

#[test]
fn a_replica_that_has_lost_records_does_not_stay_eligible() {
    let mut fixture = fixture("2");
    fixture.set_isr(&[1, 2]);
    fixture.report_damage(1);
    assert_eq!(fixture.summary(), "isr 2 elr  leader 2 epoch 1");
}

#[test]
fn the_broker_of_a_sole_voter_gives_up_its_replicated_partitions_after_a_crash() {
    let mut fixture = fixture("1");
    fixture.submit(registration(1, 2)).unwrap();
    assert_eq!(fixture.summary(), "isr 23 elr  leader 2 epoch 1");
}

#[test]
fn only_an_operator_elects_a_replica_that_is_behind_or_has_lost_records() {
    let mut fixture = fixture("1");
    fixture.set_isr(&[1]);
    assert_eq!(fixture.elect(1), 84);
    fixture.report_damage(1);
    fixture.report_damaged_end(1, 5);
    [2, 3].into_iter().for_each(|id| fixture.report_end(id, 10));
    assert_eq!(fixture.summary(), "isr  elr  leader none epoch 1");
    assert_eq!(fixture.elect(1), 0);
    assert_eq!(fixture.summary(), "isr 2 elr  leader 2 epoch 2 recovering");

    fixture.fence(3);
    fixture.fence(2);
    fixture.report_damaged_end(1, 5);
    assert_eq!(fixture.elect(1), 0);
    assert_eq!(fixture.summary(), "isr 1 elr  leader 1 epoch 4 recovering");
    assert!(fixture.partition().replica_directory(BrokerId(1)).is_nil());
}

#[test]
fn the_preferred_replica_leads_again_once_it_is_in_sync() {
    for is_by_operator in [true, false] {
        let mut fixture = fixture("1");
        fixture.fence(1);
        fixture.keep_alive(&[1]);
        assert_eq!(fixture.elect(0), 80);
        fixture.set_isr(&[2, 3, 1]);
        if is_by_operator {
            assert_eq!(fixture.elect(0), 0);
        }
        for second in (5..=300).step_by(5).filter(|_| !is_by_operator) {
            assert_eq!(fixture.partition().leader, Some(BrokerId(2)));
            fixture.keep_alive(&[1, 2, 3, 4]);
            fixture.advance_to(second);
        }
        assert_eq!(fixture.summary(), "isr 231 elr  leader 1 epoch 2");
    }
}

#[test]
fn a_reassignment_completes_when_its_new_replica_is_in_sync() {
    let mut fixture = fixture("2");
    assert_eq!(fixture.reassign(Some(&[4, 2, 3])), 0);
    assert_eq!(fixture.partition().replicas, ids(&[4, 2, 3, 1]));
    assert_eq!(fixture.summary(), "isr 123 elr  leader 1 epoch 0");
    assert_eq!(fixture.set_isr(&[1, 2, 3, 4]), ErrorCode::NewLeaderElected);
    assert_eq!(fixture.summary(), "isr 234 elr  leader 4 epoch 1");
    assert_eq!(fixture.partition().replicas, ids(&[4, 2, 3]));
    assert_eq!(fixture.reassign(None), 85);
}

#[test]
fn a_partition_shrinks_only_to_replicas_that_are_in_sync() {
    let mut fixture = fixture("1");
    fixture.set_isr(&[1, 2]);
    assert_eq!(fixture.reassign(Some(&[1, 3])), 0);
    assert_eq!(fixture.partition().replicas, ids(&[1, 3, 2]));
    assert_eq!(fixture.set_isr(&[1, 2, 3]), ErrorCode::None);
    assert_eq!(fixture.summary(), "isr 13 elr  leader 1 epoch 1");
}

#[test]
fn a_reassignment_is_cancelled_unless_only_new_replicas_have_the_records() {
    let mut fixture = fixture("1");
    fixture.reassign(Some(&[1, 2]));
    fixture.reassign(Some(&[3, 4]));
    assert_eq!(fixture.reassign(None), 0);
    assert_eq!(fixture.partition().replicas, ids(&[1, 2]));

    fixture.reassign(Some(&[3, 4]));
    fixture.set_isr(&[1, 3]);
    fixture.fence(1);
    assert_eq!(fixture.reassign(None), 39);
}

#[test]
fn replication_begins_with_the_second_broker_and_ends_only_without_replicated_topics() {
    assert!(!ControllerFixture::new(1).image().has_replication());
    let mut fixture = ControllerFixture::new(2);
    assert!(fixture.image().has_replication());

    let set_level = |fixture: &mut ControllerFixture, level, upgrade_type| {
        let updates =
            vec![FeatureUpdate { feature: REPLICATION_FEATURE.into(), level, upgrade_type }];
        fixture.submit(UpdateFeaturesParams { updates, ..Default::default() }).is_ok()
    };
    assert!(set_level(&mut fixture, 0, 2));
    fixture.submit(registration(2, 2)).unwrap();
    assert!(!fixture.image().has_replication(), "a restart leaves the level alone");
    assert!(set_level(&mut fixture, 1, 1));
    fixture.create_topic("t", 1, 2);
    assert!(!set_level(&mut fixture, 0, 2));
}

/// Three brokers with a replica each of more partitions than one batch can change.
pub(super) fn wide_fixture() -> ControllerFixture {
    let mut fixture = ControllerFixture::with_elr(3);
    for name in ["a", "b"] {
        let topic = NewTopic {
            partitions: 6_000,
            replication_factor: 3,
            configs: vec![("min.insync.replicas".into(), Some("3".into()))],
            ..NewTopic::with_defaults(name)
        };
        fixture.submit(CreateTopicsParams { topics: vec![topic], ..Default::default() });
    }
    fixture
}

/// How many partitions have broker 1 in their ISR, and how many in their ELR.
fn memberships_of_first_broker(fixture: &ControllerFixture) -> (usize, usize) {
    let partitions = || fixture.image().topics().iter().flat_map(|it| it.partitions.values());
    let id = BrokerId(1);
    (
        partitions().filter(|partition| partition.isr.contains(&id)).count(),
        partitions().filter(|partition| partition.elr.contains(&id)).count(),
    )
}

#[test]
fn another_controller_finishes_an_unclean_restart_that_takes_several_batches() {
    let mut fixture = wide_fixture();
    let restart = remote_registration(1, 8);
    assert!(fixture.decide(&restart).0.is_err());
    assert!((1..12_000).contains(&memberships_of_first_broker(&fixture).0));
    fixture.replace_controller();
    fixture.fire_timers();
    fixture.submit(restart).unwrap();
    fixture.keep_alive(&[1]);
    assert_eq!(memberships_of_first_broker(&fixture), (0, 0));
}

#[test]
fn another_controller_finishes_a_controlled_shutdown_that_takes_several_batches() {
    let mut fixture = wide_fixture();
    assert!(!fixture.ask_to_shut_down(1));
    assert!((1..12_000).contains(&memberships_of_first_broker(&fixture).0));
    fixture.replace_controller();
    assert!(!fixture.ask_to_shut_down(1));
    fixture.fire_timers();
    fixture.keep_alive(&[2, 3]);
    assert!(fixture.ask_to_shut_down(1));
    assert_eq!(memberships_of_first_broker(&fixture), (0, 12_000));
}
