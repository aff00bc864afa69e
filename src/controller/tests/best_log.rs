//! Elections after all replicas have stopped or crashed, and leader epochs after a restore.

use super::replication::fixture;
use super::*;
use crate::placement::Placement;
use ottla_base::common::LeaderEpoch;
use ottla_metadata::{LogCompleteness, LogReport, REMOTE_STORAGE_KEY};
use ottla_protocol::records::metadata::ConfigRecord;

impl ControllerFixture {
    /// A whole log of `t-0` whose epochs end at these offsets, the newest first.
    fn log(&self, epoch_ends: &[(i32, Offset)]) -> LogReport {
        let last_epochs: Vec<_> = epoch_ends.iter().map(|it| (LeaderEpoch(it.0), it.1)).collect();
        let (highest_epoch, end_offset) =
            last_epochs.first().copied().unwrap_or((LeaderEpoch::NONE, 0));
        LogReport {
            topic_id: self.image().topic("t").unwrap().id,
            index: 0,
            leader_epoch: self.partition().leader_epoch,
            highest_epoch,
            high_watermark: 0,
            end_offset,
            is_damaged: false,
            completeness: LogCompleteness::Complete,
            last_epochs,
        }
    }

    pub(super) fn report(&mut self, id: i32, log: LogReport) {
        let broker_epoch = self.broker(id).epoch;
        self.submit(ReportLogsParams { broker: BrokerId(id), broker_epoch, logs: vec![log] })
            .unwrap();
    }

    pub(super) fn report_end(&mut self, id: i32, end_offset: Offset) {
        self.report(id, self.log(&[(0, end_offset)]));
    }

    pub(super) fn report_damaged_end(&mut self, id: i32, end_offset: Offset) {
        self.report(id, LogReport { is_damaged: true, ..self.log(&[(0, end_offset)]) });
    }

    /// Reports an empty log for each partition of each topic.
    pub(super) fn report_empty_logs(&mut self, id: i32) {
        let empty_log = |topic_id, index, leader_epoch| LogReport {
            topic_id,
            index,
            leader_epoch,
            highest_epoch: LeaderEpoch::NONE,
            high_watermark: 0,
            end_offset: 0,
            is_damaged: false,
            completeness: LogCompleteness::Unknown,
            last_epochs: Vec::new(),
        };
        let logs: Vec<_> = (self.image().topics().partitions())
            .map(|(topic, index, partition)| empty_log(topic.id, index, partition.leader_epoch))
            .collect();
        let (broker, broker_epoch) = (BrokerId(id), self.broker(id).epoch);
        for logs in logs.chunks(ReportLogsParams::LOGS_MAX) {
            self.submit(ReportLogsParams { broker, broker_epoch, logs: logs.to_vec() }).unwrap();
        }
    }

    fn register_again(&mut self, id: i32) {
        self.submit(remote_registration(id, self.end_offset() as u128)).unwrap();
    }

    fn return_from_crash(&mut self, id: i32, end_offset: Offset) {
        self.register_again(id);
        self.report_end(id, end_offset);
        self.keep_alive(&[id]);
    }

    fn return_replaced(&mut self, id: i32) {
        self.register_again(id);
        self.report_damage(id);
        self.report(id, LogReport { is_damaged: true, ..self.log(&[]) });
        self.keep_alive(&[id]);
    }

    fn return_from_clean_stop(&mut self, id: i32) {
        let previous_broker_epoch = self.broker(id).epoch;
        self.submit(RegisterBrokerParams { previous_broker_epoch, ..remote_registration(id, 2) })
            .unwrap();
        self.keep_alive(&[id]);
    }

    fn return_flushed(&mut self, id: i32) {
        let flushed_topics = [self.log(&[]).topic_id].into();
        self.submit(RegisterBrokerParams { flushed_topics, ..remote_registration(id, 2) }).unwrap();
        self.keep_alive(&[id]);
    }

    fn leader(&self) -> Option<i32> {
        self.partition().leader.map(|id| id.0)
    }

    fn waits(&mut self) -> String {
        let waits = self.with_context(|it, soft, cx| soft.describe_waits(&it.image, cx));
        waits.join("\n")
    }
}

/// All nodes have ended at once, the controller too, and nothing of that is in the metadata.
fn stopped_cluster(min_isr: &str) -> ControllerFixture {
    let mut fixture = fixture(min_isr);
    fixture.replace_controller();
    fixture
}

#[test]
fn the_most_complete_log_leads_in_whatever_order_the_brokers_return() {
    let orders = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];
    for (order, min_isr) in orders.into_iter().flat_map(|order| [(order, "1"), (order, "2")]) {
        // A controller that has outlived the brokers has fenced them one by one.
        for has_seen_crash in [false, true] {
            let mut fixture = fixture(min_isr);
            match has_seen_crash {
                true => [2, 1, 3].into_iter().for_each(|id| fixture.fence(id)),
                false => fixture.replace_controller(),
            }
            for id in order {
                assert!(id == order[0] || fixture.leader().is_none(), "{order:?}");
                fixture.return_from_crash(id, [90, 100, 10][id as usize - 1]);
            }
            assert_eq!(fixture.leader(), Some(2), "{order:?} {min_isr} {has_seen_crash}");
        }
    }
}

#[test]
fn a_last_member_that_has_restarted_first_has_not_outlived_the_others() {
    (0..2).for_each(elect_after_restarts_of_the_last_member);
}

#[test]
fn a_new_controller_waits_for_an_eligible_replica_that_crashed_just_before_the_leader() {
    let mut fixture = fixture("2");
    fixture.set_isr(&[1, 2]);
    fixture.fence(2);
    fixture.register_again(2);
    fixture.replace_controller();
    fixture.return_from_crash(3, 10);
    fixture.return_from_crash(1, 90);
    fixture.report_end(3, 10);
    assert_eq!(fixture.leader(), None);
    fixture.report_end(2, 100);
    fixture.keep_alive(&[2]);
    assert_eq!(fixture.leader(), Some(2));
}

fn elect_after_restarts_of_the_last_member(further_restarts: usize) {
    let mut fixture = fixture("2");
    fixture.set_isr(&[1, 3]);
    fixture.replace_controller();
    fixture.return_from_crash(3, 10);
    fixture.register_again(1);
    fixture.register_again(2);
    fixture.keep_alive(&[1, 3]);
    fixture.keep_alive(&[1, 3]);
    for _ in 0..further_restarts {
        fixture.return_from_crash(3, 10);
    }
    fixture.report_end(3, 10);
    fixture.report_end(1, 90);
    assert_eq!(fixture.leader(), None);
    fixture.report_end(2, 100);
    fixture.keep_alive(&[2]);
    assert_eq!(fixture.leader(), Some(2));
}

#[test]
fn the_most_complete_log_leads_without_eligible_leader_replicas_too() {
    let mut fixture = stopped_cluster("2");
    fixture.set_feature("eligible.leader.replicas.version", 0);
    for (id, end_offset) in [(1, 90), (2, 100), (3, 10)] {
        fixture.return_from_crash(id, end_offset);
    }
    assert_eq!(fixture.leader(), None);
    [(1, 90), (2, 100)].into_iter().for_each(|(id, end_offset)| fixture.report_end(id, end_offset));
    assert_eq!(fixture.leader(), Some(2));
}

#[test]
fn the_wait_names_the_missing_node_and_the_command_that_ends_it() {
    let mut fixture = stopped_cluster("2");
    fixture.return_from_crash(1, 10);
    fixture.return_from_crash(2, 100);
    fixture.fence(3);
    assert_eq!(
        fixture.waits(),
        "partition t-0 has no leader: waiting for node 3, which may have more records. To go on \
         with the most complete log that is up, and lose what it lacks, run: ottla tools \
         leader-election --bootstrap-server localhost:9092 --election-type unclean --topic t \
         --partition 0"
    );
    assert_eq!(fixture.elect(1), 0);
    assert_eq!((fixture.leader(), fixture.waits()), (Some(2), String::new()));
}

#[test]
fn only_an_unclean_election_prefers_a_shorter_log_that_has_all_its_keys() {
    use LogCompleteness::{Complete, Incomplete, Unknown};
    // Node 2 has more than node 1, but lacks records that it was compacted against.
    for (shorter, is_unclean, leader) in
        [(Complete, true, 1), (Incomplete, true, 2), (Unknown, true, 2), (Complete, false, 2)]
    {
        let mut fixture = stopped_cluster("2");
        for (id, end_offset, completeness) in [(1, 10, shorter), (2, 100, Incomplete)] {
            fixture.register_again(id);
            fixture.report(id, LogReport { completeness, ..fixture.log(&[(0, end_offset)]) });
            fixture.keep_alive(&[id]);
        }
        if is_unclean {
            fixture.fence(3);
            assert_eq!(fixture.elect(1), 0);
        } else {
            fixture.return_from_crash(3, 10);
        }
        assert_eq!(fixture.leader(), Some(leader), "{shorter:?} {is_unclean}");
    }
}

#[test]
fn a_replaced_or_unregistered_broker_has_answered() {
    for is_replaced in [true, false] {
        let mut fixture = stopped_cluster("2");
        fixture.return_from_crash(1, 10);
        fixture.return_from_crash(2, 100);
        match is_replaced {
            true => fixture.return_replaced(3),
            false => fixture.submit(UnregisterBrokerParams { id: BrokerId(3) }).unwrap(),
        }
        assert_eq!(fixture.leader(), Some(2));
    }
}

#[test]
fn a_tiered_leader_recovers_unless_all_replicas_are_whole() {
    for fate in ["whole", "replaced", "unregistered", "given up"] {
        let mut fixture = stopped_cluster("2");
        fixture.replay(&[MetadataRecord::from(ConfigRecord {
            resource_type: ConfigResourceType::Topic as i8,
            resource_name: "t".into(),
            name: REMOTE_STORAGE_KEY.into(),
            value: Some("true".into()),
            ..Default::default()
        })]);
        fixture.return_from_crash(1, 10);
        fixture.return_from_crash(2, 100);
        match fate {
            "whole" => fixture.return_from_crash(3, 10),
            "replaced" => fixture.return_replaced(3),
            "unregistered" => fixture.submit(UnregisterBrokerParams { id: BrokerId(3) }).unwrap(),
            _ => {
                fixture.fence(3);
                assert_eq!(fixture.elect(1), 0);
            }
        }
        let expected = (Some(2), fate != "whole");
        assert_eq!((fixture.leader(), fixture.partition().is_recovering), expected, "{fate}");
        if fate == "unregistered" {
            fixture.return_from_crash(2, 100);
            fixture.report_end(1, 10);
            assert_eq!((fixture.leader(), fixture.partition().is_recovering), expected);
        }
    }
}

#[test]
fn a_damaged_log_counts_for_what_it_has() {
    for (end_offset, expected) in [(101, 3), (100, 2)] {
        let mut fixture = stopped_cluster("2");
        fixture.return_from_crash(1, 10);
        fixture.return_from_crash(2, 100);
        fixture.register_again(3);
        fixture.report_damage(3);
        fixture.report_damaged_end(3, end_offset);
        fixture.keep_alive(&[3]);
        assert_eq!(fixture.leader(), Some(expected));
    }
}

#[test]
fn a_replica_that_was_behind_does_not_replace_one_whose_directory_may_return() {
    let mut fixture = fixture("1");
    fixture.set_isr(&[1]);
    fixture.fence(1);
    [2, 3].into_iter().for_each(|id| fixture.report_end(id, 10));
    fixture.return_replaced(1);
    assert!(fixture.waits().contains("has lost records or its directory"), "{}", fixture.waits());

    fixture.register_again(1);
    fixture.return_from_crash(1, 100);
    let replicas = vec![(fixture.log(&[]).topic_id, 0, fixture.broker(1).log_dirs[0])];
    let broker_epoch = fixture.broker(1).epoch;
    fixture
        .submit(AssignDirectoriesParams { broker: BrokerId(1), broker_epoch, replicas })
        .unwrap();
    assert_eq!(fixture.leader(), Some(1));
}

#[test]
fn a_damaged_sole_replica_still_leads_while_those_that_are_being_added_have_nothing() {
    let (blank, filled) = (&[][..], &[(0, 10)][..]);
    for (own, added, expected) in
        [(filled, blank, Some(1)), (filled, &[(0, 5)], None), (blank, blank, None)]
    {
        let mut fixture = fixture("1");
        fixture.reassign(Some(&[1]));
        fixture.reassign(Some(&[1, 2]));
        fixture.register_again(1);
        fixture.report_damage(1);
        fixture.report(1, LogReport { is_damaged: true, ..fixture.log(own) });
        fixture.keep_alive(&[1]);
        assert_eq!(fixture.leader(), None);
        fixture.report(2, fixture.log(added));
        assert_eq!(fixture.leader(), expected);
    }
}

#[test]
fn a_log_that_has_lost_its_first_records_beats_an_empty_one() {
    let mut fixture = fixture("1");
    fixture.reassign(Some(&[1]));
    // The second one leaves node 2 among the replicas, although it never had a record.
    fixture.reassign(Some(&[1, 2]));
    fixture.reassign(Some(&[1, 3]));
    fixture.register_again(1);
    fixture.report_damage(1);
    let highest_epoch = LeaderEpoch(0);
    fixture.report(1, LogReport { is_damaged: true, highest_epoch, ..fixture.log(&[]) });
    fixture.keep_alive(&[1]);
    [2, 3].into_iter().for_each(|id| fixture.report(id, fixture.log(&[])));
    assert_eq!(fixture.leader(), None);
    assert_eq!(fixture.elect(1), 0);
    assert_eq!(fixture.leader(), Some(1));
}

#[test]
fn a_broker_that_was_gone_earlier_is_awaited_only_if_committed_records_are_missing() {
    for (high_watermark, expected) in [(100, Some(1)), (101, None)] {
        let mut fixture = fixture("1");
        [2, 3].into_iter().for_each(|id| fixture.fence(id));
        fixture.keep_alive(&[1]);
        fixture.register_again(1);
        fixture.report(1, LogReport { high_watermark, ..fixture.log(&[(0, 100)]) });
        fixture.keep_alive(&[1]);
        assert_eq!(fixture.leader(), expected);
    }
}

#[test]
fn a_later_epoch_wins_only_with_the_records_of_the_last_leader() {
    for (shared_end, expected) in [(90, 1), (100, 2)] {
        let mut fixture = fixture("1");
        fixture.set_isr(&[1]);
        fixture.fence(1);
        fixture.report(2, fixture.log(&[(1, 120), (0, shared_end)]));
        fixture.report_end(3, 10);
        fixture.return_from_crash(1, 100);
        assert_eq!(fixture.leader(), Some(expected));
    }
}

#[test]
fn a_report_counts_only_for_its_process_and_its_controller() {
    let mut fixture = stopped_cluster("2");
    fixture.return_from_crash(1, 100);
    fixture.return_from_crash(2, 50);
    fixture.register_again(1);
    fixture.keep_alive(&[1]);
    fixture.return_from_crash(3, 10);
    assert_eq!(fixture.leader(), None);
    fixture.replace_controller();
    fixture.report_end(1, 20);
    fixture.report_end(3, 10);
    assert_eq!(fixture.leader(), None);
    fixture.report_end(2, 50);
    assert_eq!(fixture.leader(), Some(2));
}

#[test]
fn a_replica_that_stopped_cleanly_leads_at_once() {
    for id in [1, 3] {
        let mut fixture = stopped_cluster("1");
        fixture.return_from_clean_stop(id);
        assert_eq!(fixture.leader(), Some(id));
        assert!(!fixture.partition().is_recovering);
    }
}

#[test]
fn a_flushed_replica_leads_after_a_crash_once_the_others_are_fenced_or_have_crashed_too() {
    for (id, other) in [(1, 2), (2, 1)] {
        let mut fixture = stopped_cluster("1");
        fixture.return_flushed(id);
        fixture.register_again(other);
        fixture.fence(3);
        assert_eq!(fixture.leader(), Some(id));
        assert!(!fixture.partition().is_recovering);
    }
}

#[test]
fn a_replica_that_kept_running_leads_before_a_flushed_one_that_crashed() {
    let mut fixture = stopped_cluster("1");
    fixture.return_flushed(1);
    fixture.keep_alive(&[3]);
    assert_eq!(fixture.leader(), Some(3));
}

#[test]
fn brokers_whose_sessions_expire_together_all_stay_eligible() {
    let mut fixture = stopped_cluster("1");
    fixture.advance_to(10);
    assert_eq!(fixture.summary(), "isr  elr 123 leader none epoch 1");
}

#[test]
fn brokers_that_shut_down_together_all_stay_eligible() {
    let mut fixture = fixture("1");
    fixture.config.shutdown_window = Duration::from_secs(1);
    for id in [1, 2, 3, 1] {
        assert!(!fixture.ask_to_shut_down(id));
    }
    assert_eq!(fixture.summary(), "isr 123 elr  leader 1 epoch 0");
    fixture.advance_to(1);
    fixture.ask_to_shut_down(2);
    assert_eq!(fixture.summary(), "isr  elr 123 leader none epoch 1");
    fixture.keep_alive(&[4]);
    assert!([1, 2, 3].into_iter().all(|id| fixture.ask_to_shut_down(id)));
    fixture.return_from_clean_stop(1);
    assert_eq!(fixture.leader(), Some(1));
}

#[test]
fn brokers_that_shut_down_wait_two_seconds_for_one_that_is_draining() {
    for (seconds, summary) in
        [(1, "isr  elr 123 leader none epoch 1"), (2, "isr  elr 1 leader none epoch 1")]
    {
        let mut fixture = fixture("1");
        let draining = BrokerHeartbeatParams { is_draining: true, ..fixture.heartbeat(1) };
        fixture.submit(draining).unwrap();
        assert!(!fixture.ask_to_shut_down(2) && !fixture.ask_to_shut_down(3));
        fixture.advance_to(seconds);
        fixture.ask_to_shut_down(2);
        fixture.ask_to_shut_down(1);
        assert_eq!(fixture.summary(), summary);
    }
}

#[test]
fn followers_that_shut_down_before_they_have_caught_up_wait_for_their_leader() {
    let mut fixture = fixture("2");
    let draining = BrokerHeartbeatParams { is_draining: true, ..fixture.heartbeat(1) };
    fixture.submit(draining).unwrap();
    assert!(!fixture.ask_to_shut_down(2) && !fixture.ask_to_shut_down(3));
    fixture.submit(BrokerHeartbeatParams { wants_shutdown: true, ..draining }).unwrap();
    assert_eq!(fixture.summary(), "isr  elr 1 leader none epoch 1");
}

#[test]
fn an_operator_waits_for_the_reports_of_brokers_that_are_up() {
    let mut fixture = fixture("1");
    fixture.set_isr(&[1]);
    fixture.fence(1);
    fixture.report_end(2, 10);
    let request = ElectLeadersParams {
        election_type: 1,
        topics: None,
        may_wait: true,
        elected: Default::default(),
    };
    let result = fixture.submit(request.clone());
    assert_eq!(result, Ok(ElectLeadersResult::Unfinished { elected: Default::default() }));
    fixture.report_end(3, 20);
    assert!(matches!(fixture.submit(request), Ok(ElectLeadersResult::Finished(_))));
    assert_eq!(fixture.leader(), Some(3));
}

#[test]
fn an_operator_elects_more_leaders_than_fit_in_one_batch() {
    let mut fixture = super::replication::wide_fixture();
    fixture.replace_controller();
    fixture.register_again(1);
    fixture.advance_to(10);
    fixture.report_empty_logs(1);
    fixture.keep_alive(&[1]);
    let request =
        |elected| ElectLeadersParams { election_type: 1, topics: None, may_wait: true, elected };
    let Ok(ElectLeadersResult::Unfinished { elected }) =
        fixture.submit(request(Default::default()))
    else {
        panic!("one batch was enough")
    };
    let Ok(ElectLeadersResult::Finished(results)) = fixture.submit(request(elected)) else {
        panic!("two batches were not enough")
    };
    let elected = results.iter().flat_map(|it| &it.partitions).filter(|it| it.1.is_ok());
    assert_eq!(elected.count(), 12_000);
    assert!(fixture.image().topics().partitions().all(|(.., it)| it.leader == Some(BrokerId(1))));
}

#[test]
fn a_log_that_is_newer_than_the_metadata_raises_the_epoch_and_voids_the_elr() {
    let mut fixture = stopped_cluster("2");
    fixture.register_again(3);
    fixture.report(3, fixture.log(&[(7, 100), (0, 10)]));
    assert_eq!(fixture.summary(), "isr  elr  leader none epoch 1007");
    fixture.report(3, fixture.log(&[(7, 100), (0, 10)]));
    fixture.keep_alive(&[3]);
    fixture.return_from_clean_stop(1);
    fixture.report_end(1, 10);
    fixture.return_from_crash(2, 10);
    assert_eq!(fixture.summary(), "isr 3 elr  leader 3 epoch 1008 recovering");
}

#[test]
fn a_late_log_that_is_newer_than_the_metadata_moves_no_leader() {
    for (epoch, expected) in [(7, 1007), (i32::MAX, 0)] {
        let mut fixture = fixture("2");
        fixture.report(3, fixture.log(&[(epoch, 100)]));
        assert_eq!(fixture.summary(), format!("isr 123 elr  leader 1 epoch {expected}"));
    }
}

#[test]
fn after_a_recovery_the_most_complete_log_leads_in_an_epoch_that_no_lost_change_has_used() {
    for elr_level in [0, 1] {
        let mut fixture = fixture("1");
        fixture.set_feature("eligible.leader.replicas.version", elr_level);
        fixture.replay(&crate::recovery_records(fixture.image(), BrokerId(1), 0));
        fixture.replace_controller();
        for (id, end_offset) in [(1, 10), (2, 100), (3, 90)] {
            assert_eq!(fixture.leader(), None);
            fixture.return_from_clean_stop(id);
            fixture.report_end(id, end_offset);
        }
        assert_eq!(fixture.summary(), "isr 2 elr  leader 2 epoch 1001 recovering");
    }
}

#[test]
fn a_sole_replica_goes_on_leading_after_a_recovery_and_reuses_no_epoch() {
    let mut fixture = fixture("1");
    let sole = ottla_metadata::PartitionRegistration {
        replicas: vec![BrokerId(1)],
        isr: vec![BrokerId(1)],
        directories: fixture.partition().directories[..1].to_vec(),
        ..fixture.partition().clone()
    };
    fixture.replay(&[sole.to_record(fixture.log(&[]).topic_id.0, 0).into()]);
    fixture.replay(&crate::recovery_records(fixture.image(), BrokerId(1), 0));
    assert_eq!(fixture.summary(), "isr 1 elr  leader 1 epoch 1000");
}

#[test]
fn two_recoveries_of_the_same_metadata_hand_out_different_producer_ids() {
    let [first, second] = [1_800_000_000_000, 1_800_000_060_000].map(|now_ms| {
        let mut fixture = fixture("1");
        fixture.replay(&crate::recovery_records(fixture.image(), BrokerId(1), now_ms));
        fixture.image().next_producer_id()
    });
    assert!(first + 1_000_000 < second && second < 1 << 53, "{first} {second}");
}

#[test]
fn a_partition_that_is_added_after_a_recovery_skips_the_epochs_of_one_that_was_lost() {
    let mut fixture = fixture("1");
    fixture.replay(&crate::recovery_records(fixture.image(), BrokerId(1), 0));
    let placement = Placement { partitions: vec![vec![BrokerId(1)]], wanted_replicas: 0 };
    let records = crate::placement::new_partition_records(
        fixture.image(),
        fixture.log(&[]).topic_id,
        1,
        placement,
        LeaderEpoch(0),
    );
    fixture.replay(&records.unwrap());
    let added = fixture.image().topic("t").unwrap().partition(1).unwrap();
    // One that was added after an earlier recovery may have been lost too.
    assert!(fixture.partition().leader_epoch > LeaderEpoch(0));
    assert_eq!(added.leader_epoch.0, fixture.partition().leader_epoch.0 + 1_000);
    assert_eq!(added.first_epoch, added.leader_epoch);
}
