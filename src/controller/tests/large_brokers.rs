//! Events that change more partitions than fit in one batch. In each test, another controller takes
//! over after the first batch.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::*;

/// Broker 1 has the only replica of 12 000 partitions, and broker 2 has none.
fn large_cluster() -> ControllerFixture {
    static CONTROLLER: LazyLock<Controller> = LazyLock::new(|| {
        let mut fixture = ControllerFixture::with_elr(1);
        fixture.create_topic("a", 6_000, 1);
        fixture.create_topic("b", 6_000, 1);
        fixture.submit(registration(2, 1)).unwrap();
        fixture.controller
    });
    let mut fixture = ControllerFixture::new(0);
    fixture.controller = CONTROLLER.clone();
    fixture.replace_controller();
    assert_eq!(fixture.fire_timers(), []);
    fixture
}

/// Asserts that all partitions are in the same state.
#[track_caller]
fn assert_all(fixture: &ControllerFixture, summary: &str) {
    let partitions = fixture.image().topics().iter().flat_map(|it| it.partitions.values());
    let states: BTreeSet<_> =
        partitions.map(|it| (it.leader, it.leader_epoch, &it.isr, &it.elr)).collect();
    assert_eq!(states.len(), 1, "{states:?}");
    assert_eq!(fixture.partition_summary("b", 5_999), summary);
}

fn finish_under_new_controller(fixture: &mut ControllerFixture) {
    fixture.replace_controller();
    assert!(!fixture.fire_timers().is_empty(), "the first batch left nothing to do");
}

#[test]
fn fencing_and_unfencing_are_continued() {
    let mut fixture = large_cluster();
    fixture.submit(BrokerHeartbeatParams { wants_fence: true, ..fixture.heartbeat(1) }).unwrap();
    finish_under_new_controller(&mut fixture);
    assert_all(&fixture, "isr  elr 1 leader none epoch 1");
    fixture.keep_alive(&[1]);
    finish_under_new_controller(&mut fixture);
    assert_all(&fixture, "isr 1 elr  leader 1 epoch 2");
}

#[test]
fn an_expired_session_is_handled_to_the_end_by_the_same_controller() {
    let mut fixture = large_cluster();
    fixture.advance_to(9);
    assert_all(&fixture, "isr  elr 1 leader none epoch 1");
}

#[test]
fn a_restart_is_registered_only_when_no_partition_is_left_from_the_previous_process() {
    for (is_caught_up, is_clean, expected) in [
        (false, true, "isr  elr 1 leader none epoch 1"),
        (false, false, "isr  elr  leader none epoch 1"),
        (true, false, "isr 1 elr  leader 1 epoch 2"),
    ] {
        let mut fixture = large_cluster();
        let old_epoch = fixture.broker(1).epoch;
        let previous_broker_epoch = if is_clean { old_epoch } else { -1 };
        let request =
            RegisterBrokerParams { is_caught_up, previous_broker_epoch, ..registration(1, 2) };
        assert!(RegisterBrokerParams::is_in_progress(&fixture.decide(&request).0));
        assert_eq!((fixture.broker(1).epoch, fixture.broker(1).is_fenced), (old_epoch, true));
        finish_under_new_controller(&mut fixture);
        assert_eq!(fixture.submit(request).unwrap().broker_epoch, fixture.broker(1).epoch);
        assert_all(&fixture, expected);
    }
}

#[test]
fn a_single_node_gets_a_new_epoch_for_each_partition_however_its_restart_is_interrupted() {
    type Interruption = fn(&mut ControllerFixture);
    let table: [(Interruption, u128, [i32; 2]); 4] = [
        (|fixture| assert_eq!(fixture.fire_timers(), []), 2, [1, 1]),
        (|fixture| fixture.replace_controller(), 2, [2, 1]),
        (|_| {}, 3, [2, 1]),
        (|fixture| drop(fixture.advance_to(9)), 2, [3, 2]),
    ];
    for (interrupt, incarnation, [first, last]) in table {
        let mut fixture = large_cluster();
        fixture.submit(UnregisterBrokerParams { id: BrokerId(2) }).unwrap();
        fixture.set_feature(ottla_metadata::REPLICATION_FEATURE, 0);
        assert!(RegisterBrokerParams::is_in_progress(&fixture.decide(&registration(1, 2)).0));
        interrupt(&mut fixture);
        fixture.submit(registration(1, incarnation)).unwrap();
        let partitions = fixture.image().topics().partitions();
        let states = partitions.map(|(_, _, it)| (it.leader, it.leader_epoch.0));
        let expected = [first, last].map(|epoch| (Some(BrokerId(1)), epoch));
        assert_eq!(BTreeSet::from_iter(states), BTreeSet::from(expected));
    }
}

#[test]
fn a_controlled_shutdown_ends_when_the_others_know_its_last_batch() {
    let mut fixture = large_cluster();
    fixture.keep_alive(&[2]);
    assert!(!fixture.ask_to_shut_down(1));
    fixture.keep_alive(&[2]);
    assert!(!fixture.ask_to_shut_down(1), "it still has leaderships");
    fixture.replace_controller();
    fixture.keep_alive(&[2]);
    assert!(!fixture.ask_to_shut_down(1), "it still has leaderships");
    fixture.fire_timers();
    assert_all(&fixture, "isr  elr 1 leader none epoch 1");
    assert!(!fixture.ask_to_shut_down(1), "broker 2 knows only the first batch");
    fixture.keep_alive(&[2]);
    assert!(fixture.ask_to_shut_down(1));
}

#[test]
fn an_unregistration_is_continued() {
    let mut fixture = large_cluster();
    fixture.submit(UnregisterBrokerParams { id: BrokerId(1) }).unwrap();
    finish_under_new_controller(&mut fixture);
    assert_all(&fixture, "isr  elr  leader none epoch 1");
}

#[test]
fn a_directory_failure_is_continued() {
    let mut fixture = large_cluster();
    let failed_dirs = fixture.broker(1).log_dirs.clone();
    let log_dirs = vec![failed_dirs[0], Uuid::from_u128(1 << 90)];
    let amended = fixture.submit(RegisterBrokerParams { log_dirs, ..registration(1, 1) }).unwrap();
    let broker_epoch = amended.broker_epoch;
    let request = FailDirectoriesParams { broker: BrokerId(1), broker_epoch, failed_dirs };
    assert_eq!(fixture.decide(&request).0, Ok(false));
    fixture.replace_controller();
    assert_eq!(fixture.submit(request), Ok(true));
    assert_all(&fixture, "isr  elr 1 leader none epoch 1");
}
