//! What the balancer does, and when it waits.

use super::*;
use ottla_config::{BrokerConfig, ReplicationKeys};
use ottla_metadata::{MAINTENANCE_KEY, RETIRED_KEY};

/// Five brokers, of which the first three have 20 partitions of 10 bytes each.
struct Cluster {
    controller: ControllerFixture,
    balancer: Balancer,
    keys: ReplicationKeys,
    min_isr: usize,
    /// What each broker can hold.
    capacity_bytes: u64,
    /// Whether new replicas catch up.
    can_copy: bool,
    /// This broker reports no room.
    full_broker: Option<i32>,
    /// Strays take this much of the fifth broker's capacity.
    stray_bytes: u64,
    /// The reports stay as they were with these counts.
    reported_counts: Option<[u64; 5]>,
}

impl Cluster {
    fn new() -> Self {
        let mut controller = ControllerFixture::with_elr(3);
        controller.create_topic("t", 20, 3);
        for id in [4, 5] {
            controller
                .submit(RegisterBrokerParams { rack: Some(id.to_string()), ..registration(id, 1) })
                .unwrap();
        }
        let keys = ReplicationKeys {
            balancer_enable: true,
            balancer_delay_ms: 10_000,
            balancer_throttled_rate: 40,
            balancer_dead_broker_timeout_ms: 50_000,
            ..BrokerConfig::default().replication
        };
        Self {
            controller,
            balancer: Balancer::default(),
            keys,
            min_isr: 1,
            capacity_bytes: 1000,
            can_copy: true,
            full_broker: None,
            stray_bytes: 0,
            reported_counts: None,
        }
    }

    fn counts(&self) -> [u64; 5] {
        let partitions = || self.controller.image().topics().partitions();
        [1, 2, 3, 4, 5].map(|id| {
            partitions().filter(|it| it.2.replicas.contains(&BrokerId(id))).count() as u64
        })
    }

    fn catch_up(&mut self) {
        let image = self.controller.image().clone();
        for (topic, index, partition) in
            image.topics().partitions().filter(|it| it.2.is_reassigning())
        {
            let isr = partition
                .replicas
                .iter()
                .filter(|id| crate::placement::is_active(&image, **id))
                .filter(|id| {
                    partition.is_in_online_directory(**id, &image.broker(**id).unwrap().log_dirs)
                })
                .map(|id| (*id, -1))
                .collect();
            let (leader_epoch, partition_epoch) =
                (partition.leader_epoch, partition.partition_epoch);
            let changes = vec![IsrChange {
                topic_id: topic.id,
                index,
                leader_epoch,
                partition_epoch,
                isr,
                is_recovering: false,
                next_leader: None,
            }];
            let leader = image.broker(partition.leader.unwrap()).unwrap();
            self.controller
                .submit(AlterPartitionParams {
                    broker: leader.id,
                    broker_epoch: leader.epoch,
                    changes,
                })
                .unwrap();
        }
    }

    fn run(&mut self, seconds: u64) -> ([u64; 5], BalancerStatus) {
        for _ in 0..seconds {
            let counts = self.reported_counts.unwrap_or(self.counts());
            let reports = (1..).map(BrokerId).zip(counts).map(|(id, count)| {
                let capacity_bytes =
                    if self.full_broker == Some(id.0) { 0 } else { self.capacity_bytes };
                let stray_bytes = if id.0 == 5 { self.stray_bytes } else { 0 };
                let space = PlanSpace::new(
                    10 * count,
                    capacity_bytes.saturating_sub(10 * count + stray_bytes),
                );
                (
                    id,
                    Arc::new(DiskReport {
                        space,
                        stray_bytes,
                        other_log_bytes: 10,
                        ..Default::default()
                    }),
                )
            });
            let (image, now) = (self.controller.image(), self.controller.now);
            let moves = self.balancer.step(&BalancerInput {
                image,
                reports: &reports.collect(),
                keys: &self.keys,
                min_isr: self.min_isr,
                now,
            });
            self.controller.submit(moves);
            if self.can_copy {
                self.catch_up();
            }
            self.controller.pass_second();
        }
        (self.counts(), self.balancer.status)
    }
}

const UNTOUCHED: [u64; 5] = [20, 20, 20, 0, 0];

#[test]
fn new_brokers_are_filled_after_the_delay_and_a_few_replicas_at_a_time() {
    let mut it = Cluster { can_copy: false, ..Cluster::new() };
    assert_eq!(it.run(10), (UNTOUCHED, BalancerStatus::Settling));
    let ([.., fourth, fifth], _) = it.run(30);
    assert_eq!(fourth.max(fifth), 8);
    assert_eq!(it.run(600).1, BalancerStatus::Stuck);
    it.can_copy = true;
    assert_eq!(it.run(9), ([12; 5], BalancerStatus::Idle));
    assert!(
        it.controller
            .image()
            .topics()
            .partitions()
            .all(|(.., it)| it.leader == Some(it.replicas[0]))
    );
    let end_offset = it.controller.end_offset();
    it.run(100);
    assert_eq!(it.controller.end_offset(), end_offset);
}

#[test]
fn a_broker_is_replaced_only_when_it_has_been_down_for_the_set_time() {
    let mut it = Cluster::new();
    it.controller.fence(1);
    assert_eq!(it.run(50), (UNTOUCHED, BalancerStatus::Awaiting(BrokerId(1))));
    assert_eq!(it.run(5).0, [0, 20, 20, 10, 10]);
    assert_eq!(it.run(20), ([0, 15, 15, 15, 15], BalancerStatus::Idle));
}

#[test]
fn a_broker_in_maintenance_is_never_taken_for_dead() {
    let mut it = Cluster::new();
    it.controller.mark(MAINTENANCE_KEY, "1");
    it.controller.fence(1);
    assert_eq!(it.run(100).0, UNTOUCHED);
}

#[test]
fn nothing_moves_while_a_third_is_down_until_the_operator_decides() {
    let mut it = Cluster::new();
    [1, 2].into_iter().for_each(|id| it.controller.fence(id));
    assert_eq!(it.run(100), (UNTOUCHED, BalancerStatus::Halted { down: 2, all: 5 }));
    it.controller.mark(RETIRED_KEY, "1,2");
    assert_eq!(it.run(10).0, [0, 0, 20, 20, 20]);
}

#[test]
fn full_disks_leave_replicas_on_a_dead_broker() {
    let mut it = Cluster { capacity_bytes: 55, ..Cluster::new() };
    it.controller.fence(1);
    assert_eq!(it.run(100), ([10, 20, 20, 5, 5], BalancerStatus::Stranded(BrokerId(1))));
}

#[test]
fn an_operators_move_and_an_excluded_topic_are_left_alone() {
    let mut it = Cluster { can_copy: false, ..Cluster::new() };
    it.controller.reassign(Some(&[1, 2, 4]));
    assert_eq!(it.run(50), ([20, 20, 20, 1, 0], BalancerStatus::Yielding));
    it.can_copy = true;
    it.keys.balancer_excluded_topics = vec!["t".into()];
    assert_eq!(it.run(50), ([20, 20, 19, 1, 0], BalancerStatus::Idle));
}

#[test]
fn the_next_controller_redirects_the_moves_to_a_broker_that_has_died() {
    let mut it = Cluster { can_copy: false, ..Cluster::new() };
    it.run(12);
    it.controller.fence(5);
    it.controller.replace_controller();
    (it.balancer, it.can_copy) = (Balancer::default(), true);
    assert_eq!(it.run(100), ([15, 15, 15, 15, 0], BalancerStatus::Idle));
}

#[test]
fn no_move_is_worth_a_pause_of_the_commits_or_a_guess_about_racks() {
    assert_eq!(Cluster { min_isr: 4, ..Cluster::new() }.run(20), (UNTOUCHED, BalancerStatus::Idle));
    let mut it = Cluster::new();
    it.controller.submit(registration(6, 1)).unwrap();
    assert_eq!(it.run(20), (UNTOUCHED, BalancerStatus::MixedRacks));
}

#[test]
fn a_copy_takes_room_until_the_reports_can_show_it() {
    let mut it = Cluster { capacity_bytes: 55, reported_counts: Some(UNTOUCHED), ..Cluster::new() };
    it.keys.balancer_delay_ms = 1_000;
    assert_eq!(it.run(8).0[3..], [5, 5]);
}

#[test]
fn moves_to_a_broker_that_fills_up_are_cancelled_and_go_elsewhere() {
    let mut it = Cluster { can_copy: false, ..Cluster::new() };
    it.controller.fence(1);
    assert!(it.run(55).0[4] > 0);
    it.full_broker = Some(5);
    assert_eq!(it.run(1).0[4], 0);
    it.can_copy = true;
    assert_eq!(it.run(30), ([0, 20, 20, 20, 0], BalancerStatus::NoRoom(BrokerId(5))));
}

#[test]
fn a_needless_move_drops_no_copy_while_one_that_should_stay_is_down() {
    let mut it = Cluster { can_copy: false, ..Cluster::new() };
    it.run(12);
    it.controller.fence(1);
    it.run(1);
    for (.., partition) in it.controller.image().topics().partitions() {
        assert!(!partition.is_reassigning() || partition.removing_replicas.contains(&BrokerId(1)));
    }
}

#[test]
fn a_changed_setting_ends_the_plan() {
    let mut it = Cluster { can_copy: false, ..Cluster::new() };
    let (begun, _) = it.run(12);
    it.keys.balancer_excluded_topics = vec!["t".into()];
    it.can_copy = true;
    assert_eq!(it.run(20).0[3..], begun[3..]);
}

#[test]
fn a_long_delay_does_not_put_off_a_replacement_once_there_is_room() {
    let mut it = Cluster { capacity_bytes: 0, ..Cluster::new() };
    it.keys.balancer_delay_ms = 86_400_000;
    it.controller.fence(1);
    assert_eq!(it.run(55).0, UNTOUCHED);
    it.capacity_bytes = 1000;
    assert_eq!(it.run(70).0[0], 0);
}

#[test]
fn turning_the_balancer_off_restores_the_factor_even_after_a_target_has_died() {
    let mut it = Cluster { can_copy: false, ..Cluster::new() };
    it.run(12);
    it.controller.fence(5);
    it.run(70);
    it.keys.balancer_enable = false;
    assert_eq!((it.run(20).0, it.balancer.move_count()), (UNTOUCHED, 0));
}

#[test]
fn small_replicas_move_as_fast_as_the_throttle_allows() {
    let mut it = Cluster { can_copy: false, ..Cluster::new() };
    it.keys.balancer_throttled_rate = 1000;
    assert_eq!(it.run(11).0[3..], [12, 12]);
}

#[test]
fn strays_are_reported_only_if_they_keep_a_broker_from_being_filled() {
    assert_eq!(
        Cluster { stray_bytes: 100, ..Cluster::new() }.run(30),
        ([12; 5], BalancerStatus::Idle)
    );
    let mut it = Cluster { stray_bytes: 960, ..Cluster::new() };
    assert_eq!(it.run(30).1, BalancerStatus::Strays(BrokerId(5)));
    it.stray_bytes = 0;
    assert_eq!(it.run(30), ([12; 5], BalancerStatus::Idle));
}

#[test]
fn new_topics_avoid_a_replaced_broker_until_the_balancer_is_turned_off() {
    let mut it = Cluster::new();
    it.controller.fence(1);
    assert_eq!(it.run(70).0[0], 0);
    it.controller.create_topic("avoiding", 10, 4);
    assert_eq!(it.counts()[0], 0);
    it.keys.balancer_enable = false;
    it.run(1);
    it.controller.create_topic("as-in-kafka", 10, 4);
    assert!(it.counts()[0] > 0);
}

#[test]
fn a_replaced_broker_that_gets_replicas_again_is_not_waited_for_again() {
    let mut it = Cluster::new();
    it.controller.fence(1);
    it.run(70);
    it.controller.reassign(Some(&[2, 3, 1]));
    assert_eq!(it.run(5).0[0], 0);
}

#[test]
fn the_replicas_of_a_failed_directory_are_replaced_after_the_time_for_dead_brokers() {
    let (mut it, broker) = (Cluster::new(), BrokerId(1));
    let topic = it.controller.image().topic("t").unwrap().id;
    let broker_epoch = it.controller.broker(1).epoch;
    let replicas = (0..4).map(|index| (topic, index, Uuid::from_u128(1 << 70))).collect();
    it.controller.submit(AssignDirectoriesParams { broker, broker_epoch, replicas }).unwrap();
    assert_eq!(it.run(50), (UNTOUCHED, BalancerStatus::AwaitingDirectory(broker)));
    it.capacity_bytes = 0;
    assert_eq!(it.run(5), (UNTOUCHED, BalancerStatus::StrandedDirectory(broker)));
    it.capacity_bytes = 1000;
    assert_eq!(it.run(30), ([12; 5], BalancerStatus::Idle));
    assert_eq!(it.controller.image().topics().under_replicated_count(), 0);
}

#[test]
fn marks_survive_a_replacement_of_the_cluster_s_settings() {
    let mut it = Cluster::new().controller;
    it.mark(MAINTENANCE_KEY, "1");
    it.mark(RETIRED_KEY, "2");
    let edit = |key: &str| ConfigEdit { key: key.into(), operation: 0, value: Some("1".into()) };
    let resources = vec![ConfigEdits {
        kind: 4,
        name: String::new(),
        edits: vec![edit("min.insync.replicas")],
    }];
    let recipient = Recipient::Forwarded;
    let request =
        AlterConfigsParams { recipient, resources, replaces_all: true, validate_only: false };
    it.submit(request).remove(0).result.unwrap();
    let marks = it.image().node_marks();
    assert!(marks.is_in_maintenance(BrokerId(1)) && marks.is_retired(BrokerId(2)));
}

#[test]
fn a_partition_awaits_a_lagging_broker_only_if_that_one_is_its_spare_replica() {
    let mut it = Cluster::new().controller;
    it.fence(1);
    let awaiting = |id, min_isr| it.image().count_awaiting(BrokerId(id), min_isr, &[]);
    assert_eq!([1, 2, 3].map(|min_isr| awaiting(1, min_isr)), [0, 20, 0]);
    assert_eq!(awaiting(2, 2), 0);
}

#[test]
fn a_broker_that_is_cut_off_does_not_trust_its_place_in_the_isr() {
    let it = Cluster::new().controller;
    let followed = it.image().topics().partitions().filter(|it| it.2.leader == Some(BrokerId(2)));
    let awaiting = |lost: &[BrokerId]| it.image().count_awaiting(BrokerId(1), 2, lost);
    assert_eq!((awaiting(&[]), awaiting(&[BrokerId(2)])), (0, followed.count()));
}
