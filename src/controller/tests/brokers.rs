//! Tests of heartbeats, fencing, elections and producer ids.

use super::*;

fn heartbeat(id: i32, broker_epoch: i64, metadata_offset: i64) -> BrokerHeartbeatParams {
    BrokerHeartbeatParams {
        id: BrokerId(id),
        broker_epoch,
        metadata_offset,
        wants_fence: false,
        wants_shutdown: false,
        is_draining: false,
    }
}

/// Creates topic `one` on broker 1, `two` on brokers 1 and 2, and `three` on brokers 1 to 3. Broker
/// 1 leads all of them.
fn with_topics(mut fixture: ControllerFixture) -> ControllerFixture {
    let topic = |name: &str, ids: &[i32]| NewTopic {
        assignments: vec![(0, ids.iter().copied().map(BrokerId).collect())],
        ..NewTopic::with_defaults(name)
    };
    let topics = vec![topic("one", &[1]), topic("two", &[1, 2]), topic("three", &[1, 2, 3])];
    fixture.submit(CreateTopicsParams { topics, ..Default::default() });
    fixture
}

#[test]
fn a_broker_is_fenced_until_it_has_caught_up() {
    let mut fixture = ControllerFixture::new(1);
    let epoch = fixture
        .submit(RegisterBrokerParams { is_caught_up: false, ..registration(2, 1) })
        .unwrap()
        .broker_epoch;
    #[rustfmt::skip] // columns
    let table = [
        // heartbeat                                                                 caught up, fenced, stop
        (heartbeat(2, epoch, epoch - 1),                                             false,     true,   false),
        (BrokerHeartbeatParams { wants_fence: true, ..heartbeat(2, epoch, epoch) },  true,      true,   false),
        (heartbeat(2, epoch, epoch),                                                 true,      false,  false),
        (heartbeat(2, epoch, epoch - 1),                                             false,     false,  false),
        (BrokerHeartbeatParams { wants_fence: true, ..heartbeat(2, epoch, epoch) },  true,      true,   false),
        (BrokerHeartbeatParams { wants_shutdown: true, ..heartbeat(2, epoch, 99) },  true,      true,   true),
    ];
    for (request, is_caught_up, is_fenced, should_shut_down) in table {
        let state = BrokerHeartbeatResult { is_caught_up, is_fenced, should_shut_down };
        assert_eq!(fixture.submit(request), Ok(state), "{request:?}");
        assert_eq!(
            fixture.image().broker(BrokerId(2)).unwrap().is_fenced,
            is_fenced,
            "{request:?}"
        );
    }
    let stale = fixture.submit(heartbeat(2, epoch - 1, 9));
    let message = format!("Expected broker epoch {epoch}, but got broker epoch {}", epoch - 1);
    assert_eq!(code_and_message(&stale), (77, message));
    let unknown = fixture.submit(heartbeat(5, 1, 9));
    assert_eq!(
        code_and_message(&unknown),
        (77, "No broker registration found for broker id 5".into())
    );
}

#[test]
fn a_broker_that_alone_applies_nothing_for_a_minute_is_fenced_until_it_has_caught_up() {
    for is_alone in [true, false] {
        let fixture = ControllerFixture::new(3);
        let stuck = [1, 2, 3].map(|id| fixture.heartbeat(id));
        let mut fixture = with_topics(fixture);
        for second in 0..70 {
            fixture.advance_to(second);
            let others = [2, 3]
                .map(|id| if is_alone { fixture.heartbeat(id) } else { stuck[id as usize - 1] });
            for request in others.into_iter().chain([stuck[0]]) {
                fixture.submit(request).unwrap();
            }
            assert_eq!(fixture.broker(1).is_fenced, is_alone && second > 60, "at second {second}");
        }
        fixture.keep_alive(&[1]);
        assert!(!fixture.broker(1).is_fenced);
    }
}

#[test]
fn an_offset_beyond_the_log_makes_no_other_broker_look_stalled() {
    let mut fixture = ControllerFixture::new(2);
    for second in 0..70 {
        fixture.advance_to(second);
        let ahead = BrokerHeartbeatParams { metadata_offset: 1_000_000, ..fixture.heartbeat(2) };
        fixture.submit(ahead).unwrap();
        fixture.keep_alive(&[1]);
        assert!(!fixture.broker(1).is_fenced, "at second {second}");
    }
}

#[test]
fn a_broker_without_heartbeats_is_fenced_and_loses_its_leaderships() {
    #[rustfmt::skip] // columns
    let table = [
        ("without ELR", ControllerFixture::new(3),      "isr 1 elr  leader none epoch 1", "isr 1 elr  leader 1 epoch 2"),
        ("with ELR",    ControllerFixture::with_elr(3), "isr  elr 1 leader none epoch 1", "isr 1 elr  leader 1 epoch 2"),
    ];
    for (case, fixture, while_fenced, after_return) in table {
        let mut fixture = with_topics(fixture);
        assert_eq!(fixture.partition_summary("three", 0), "isr 123 elr  leader 1 epoch 0");
        assert!(fixture.advance_to(8).is_empty(), "{case}: too early");
        fixture.keep_alive(&[2, 3]);
        assert!(!fixture.advance_to(9).is_empty(), "{case}");
        assert!(fixture.image().broker(BrokerId(1)).unwrap().is_fenced, "{case}");
        assert_eq!(fixture.partition_summary("one", 0), while_fenced, "{case}");
        assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1", "{case}");
        assert_eq!(fixture.partition_summary("three", 0), "isr 23 elr  leader 2 epoch 1", "{case}");
        fixture.keep_alive(&[1, 2, 3]); // unfences 1
        assert_eq!(fixture.partition_summary("one", 0), after_return, "{case}");
        assert_eq!(
            fixture.partition_summary("two", 0),
            "isr 2 elr  leader 2 epoch 1",
            "{case}: unfencing does not restore ISR membership"
        );
        assert!(fixture.advance_to(17).is_empty(), "{case}: no session has expired");
    }
}

#[test]
fn below_min_isr_the_last_members_stay_eligible() {
    let mut fixture = with_topics(ControllerFixture::with_elr(3));
    let key =
        ConfigEdit { key: "min.insync.replicas".into(), operation: 0, value: Some("2".into()) };
    let resources = vec![ConfigEdits { kind: 2, name: "two".into(), edits: vec![key] }];
    fixture.submit(AlterConfigsParams {
        recipient: Recipient::Broker(BrokerId(1)),
        resources,
        replaces_all: false,
        validate_only: false,
    });
    fixture.advance_to(8);
    fixture.keep_alive(&[2, 3]);
    fixture.advance_to(9);
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr 1 leader 2 epoch 1");
    fixture.keep_alive(&[3]);
    fixture.advance_to(17);
    assert_eq!(fixture.partition_summary("two", 0), "isr  elr 12 leader none epoch 2");
    fixture.keep_alive(&[1]);
    assert_eq!(fixture.partition_summary("two", 0), "isr 1 elr 2 leader 1 epoch 3");
}

#[test]
fn leadership_after_a_restart_depends_on_whether_the_shutdown_was_clean() {
    #[rustfmt::skip] // columns
    let table = [
        // fixture, unfenced immediately, clean shutdown, expected `one`, expected `two`
        (ControllerFixture::new(3),      true,  true,  "isr 1 elr  leader 1 epoch 1", "isr 2 elr  leader 2 epoch 1"),
        (ControllerFixture::new(3),      true,  false, "isr 1 elr  leader 1 epoch 1", "isr 2 elr  leader 2 epoch 1"),
        (ControllerFixture::new(3),      false, true,  "isr 1 elr  leader none epoch 1", "isr 2 elr  leader 2 epoch 1"),
        (ControllerFixture::with_elr(3), false, true,  "isr  elr 1 leader none epoch 1", "isr 2 elr  leader 2 epoch 1"),
        (ControllerFixture::with_elr(3), false, false, "isr  elr  leader none epoch 1",  "isr 2 elr  leader 2 epoch 1"),
    ];
    for (fixture, is_caught_up, is_clean, one, two) in table {
        let mut fixture = with_topics(fixture);
        let previous_broker_epoch = if is_clean { fixture.broker(1).epoch } else { -1 };
        let request =
            RegisterBrokerParams { is_caught_up, previous_broker_epoch, ..registration(1, 2) };
        fixture.submit(request).unwrap();
        let case = format!("caught up {is_caught_up}, clean {is_clean}");
        assert_eq!(fixture.partition_summary("one", 0), one, "{case}");
        assert_eq!(fixture.partition_summary("two", 0), two, "{case}");
        fixture.fire_timers();
        fixture.keep_alive(&[1]);
        let epoch = if is_caught_up { 1 } else { 2 };
        let leads_again = format!("isr 1 elr  leader 1 epoch {epoch}");
        assert_eq!(fixture.partition_summary("one", 0), leads_again, "{case}");
    }
}

#[test]
fn the_last_leader_of_several_replicas_recovers_after_an_unclean_shutdown() {
    let mut fixture = with_topics(ControllerFixture::with_elr(3));
    fixture.submit(BrokerHeartbeatParams { wants_fence: true, ..fixture.heartbeat(2) }).unwrap();
    fixture.keep_alive(&[1]);
    fixture.submit(remote_registration(1, 2)).unwrap();
    fixture.report_empty_logs(1);
    fixture.keep_alive(&[1]);
    assert_eq!(fixture.partition_summary("two", 0), "isr 1 elr  leader 1 epoch 2 recovering");
}

#[test]
fn a_sole_replica_leads_again_even_if_elr_was_enabled_while_it_was_down() {
    let mut fixture = with_topics(ControllerFixture::new(3));
    fixture.advance_to(9);
    fixture.set_feature("eligible.leader.replicas.version", 1);
    fixture.submit(remote_registration(1, 2)).unwrap();
    fixture.keep_alive(&[1]);
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader 1 epoch 2");
}

#[test]
fn controlled_shutdown_moves_leaderships_before_the_broker_may_stop() {
    let mut fixture = with_topics(ControllerFixture::new(3));
    let epoch = fixture.broker(1).epoch;
    let stop = BrokerHeartbeatParams { wants_shutdown: true, ..heartbeat(1, epoch, 99) };
    let must_wait =
        BrokerHeartbeatResult { is_caught_up: true, is_fenced: false, should_shut_down: false };
    assert_eq!(fixture.submit(stop), Ok(must_wait));
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1");
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader none epoch 1");
    assert_eq!(fixture.submit(stop), Ok(must_wait), "the other brokers have not caught up");
    let last_offset = fixture.end_offset() - 1;
    fixture.keep_alive(&[2]);
    fixture.submit(heartbeat(3, fixture.broker(3).epoch, last_offset - 1)).unwrap();
    assert_eq!(fixture.submit(stop), Ok(must_wait), "broker 3 lacks the last record");
    fixture.keep_alive(&[3]);
    let may_stop = BrokerHeartbeatResult { is_fenced: true, should_shut_down: true, ..must_wait };
    assert_eq!(fixture.submit(stop), Ok(may_stop));
    let log_dirs = vec![Uuid::from_u128(1 << 90)];
    let successor = RegisterBrokerParams { log_dirs, ..remote_registration(1, 2) };
    assert!(fixture.submit(successor).is_ok(), "the old session is no obstacle");
}

#[test]
fn a_leaving_broker_waits_neither_for_other_leaving_ones_nor_for_one_without_heartbeats() {
    let mut fixture = ControllerFixture::new(2);
    fixture.submit(registration(3, 1)).unwrap();
    fixture.create_topic("t", 3, 1);
    assert_eq!([1, 2, 2, 1].map(|id| fixture.ask_to_shut_down(id)), [false, false, true, true]);
}

#[test]
fn the_steady_reports_of_a_broker_do_not_look_at_the_partitions() {
    let mut fixture = with_topics(ControllerFixture::new(3));
    // Whoever looked would find that the fenced broker 1 still leads.
    fixture.replay(&[crate::brokers::fence_record(fixture.broker(1))]);
    let heartbeat = fixture.heartbeat(2);
    let failure = FailDirectoriesParams {
        broker: heartbeat.id,
        broker_epoch: heartbeat.broker_epoch,
        failed_dirs: vec![Uuid::from_u128(1 << 90)],
    };
    assert_eq!((fixture.decide(&heartbeat).1, fixture.decide(&failure).1), (vec![], vec![]));
    fixture.replace_controller();
    assert_eq!(fixture.fire_timers().len(), 3);
}

#[test]
fn a_leaving_broker_that_asks_to_be_fenced_waits_no_longer() {
    let mut fixture = with_topics(ControllerFixture::new(3));
    assert!(!fixture.ask_to_shut_down(1));
    let request =
        BrokerHeartbeatParams { wants_fence: true, wants_shutdown: true, ..fixture.heartbeat(1) };
    assert!(fixture.submit(request).unwrap().should_shut_down && fixture.broker(1).is_fenced);
}

#[test]
fn a_paused_controller_counts_sessions_anew() {
    // The second pause ends just after the sessions would have, so no expiry is very late.
    for (pause_end, is_heartbeat_first) in [(30, false), (30, true), (10, false)] {
        let mut fixture = ControllerFixture::new(2);
        fixture.advance_to(2);
        fixture.now = Instant(Duration::from_secs(pause_end));
        if is_heartbeat_first {
            fixture.keep_alive(&[1]);
        }
        assert_eq!(fixture.advance_to(pause_end + 8), []);
        fixture.keep_alive(&[1]);
        fixture.advance_to(pause_end + 9);
        assert_eq!([1, 2].map(|id| fixture.broker(id).is_fenced), [false, true]);
    }
}

#[test]
fn the_session_of_a_broker_in_this_process_cannot_expire_before_its_first_heartbeat() {
    let mut fixture = ControllerFixture::new(0);
    fixture.config.local_broker = Some(BrokerId(1));
    fixture.submit(registration(1, 1)).unwrap();
    assert_eq!(fixture.advance_to(100), []);
    fixture.replace_controller();
    assert_eq!(fixture.advance_to(200), []);
    assert_eq!(fixture.controller.next_deadline(&fixture.soft), None, "an idle node has no timer");
    fixture.keep_alive(&[1]);
    fixture.advance_to(209);
    assert!(fixture.broker(1).is_fenced);
}

#[test]
fn a_copy_of_a_live_brokers_directory_does_not_evict_it() {
    let mut fixture = ControllerFixture::new(2);
    fixture.keep_alive(&[2]);
    let mut copy = remote_registration(2, 7);
    copy.endpoints[0].port += 1;
    assert_eq!(code_and_message(&fixture.submit(copy)).0, 101);
    assert!(fixture.submit(remote_registration(2, 8)).is_ok(), "a restart at its own address");
}

#[test]
fn an_unregistered_broker_leaves_its_partitions() {
    let mut fixture = with_topics(ControllerFixture::new(3));
    assert_eq!(fixture.submit(UnregisterBrokerParams { id: BrokerId(1) }), Ok(()));
    fixture.fire_timers();
    assert!(fixture.image().broker(BrokerId(1)).is_none());
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1");
    let again = fixture.submit(UnregisterBrokerParams { id: BrokerId(1) });
    assert_eq!(code_and_message(&again), (102, "Broker ID 1 is not currently registered".into()));
}

#[test]
fn producer_ids_come_in_blocks_of_a_thousand() {
    let mut fixture = ControllerFixture::new(2);
    let request_for = |fixture: &ControllerFixture, id| AllocateProducerIdsParams {
        broker: BrokerId(id),
        broker_epoch: fixture.broker(id).epoch,
    };
    for (id, first) in [(1, 0), (2, 1_000), (1, 2_000)] {
        let request = request_for(&fixture, id);
        let block = fixture.submit(request).unwrap();
        assert_eq!((block.first.0, block.count), (first, 1_000));
    }
    let stale = AllocateProducerIdsParams { broker_epoch: 77, ..request_for(&fixture, 1) };
    assert_eq!(code_and_message(&fixture.submit(stale)).0, 77);
    let unknown = AllocateProducerIdsParams { broker: BrokerId(9), broker_epoch: 0 };
    assert_eq!(code_and_message(&fixture.submit(unknown)).0, 77);
    let record = ottla_protocol::records::metadata::ProducerIdsRecord {
        broker_id: 1,
        broker_epoch: 0,
        next_producer_id: i64::MAX - 10,
        ..Default::default()
    };
    fixture.replay(&[record.into()]);
    let request = request_for(&fixture, 1);
    assert!(fixture.submit(request).is_err());
}

#[test]
fn a_new_leader_restarts_all_session_timeouts() {
    let mut fixture = ControllerFixture::new(2);
    fixture.advance_to(8);
    fixture.replace_controller();
    assert_eq!(fixture.advance_to(16), []);
    assert_eq!(fixture.advance_to(17).len(), 2);
}

#[test]
fn bootstrap_records_match_those_of_a_new_kafka_cluster() {
    let records = bootstrap(Some(&registration(1, 1)), 1, &default_feature_levels(), &[]);
    let mut fixture = ControllerFixture::new(0);
    fixture.replay(&records);
    let image = fixture.image();
    let features: Vec<_> = image.features().map(|(name, level)| (&**name, level)).collect();
    let expected = [
        ("eligible.leader.replicas.version", 1),
        ("group.version", 1),
        ("metadata.version", 33),
        ("share.version", 2),
        ("streams.version", 1),
        ("transaction.version", 2),
    ];
    assert_eq!(features, expected);
    let broker = image.broker(BrokerId(1)).unwrap();
    assert_eq!((broker.epoch, broker.is_fenced), (records.len() as i64 - 1, false));
    let all = image.configs(&ConfigResource::all_brokers()).unwrap();
    assert_eq!(all.get("min.insync.replicas").map(String::as_str), Some("1"));
    assert!(
        matches!(&records[0], MetadataRecord::FeatureLevel(record) if &*record.name == "metadata.version")
    );
}

#[test]
fn a_formatted_cluster_begins_at_the_levels_it_was_given() {
    let levels = [("metadata.version", 30), ("eligible.leader.replicas.version", 0)].into();
    let mut fixture = ControllerFixture::new(0);
    fixture.replay(&bootstrap(Some(&registration(1, 1)), 1, &levels, &[]));
    let image = fixture.image();
    let features: Vec<_> = image.features().map(|(name, level)| (&**name, level)).collect();
    assert_eq!(features, [("metadata.version", 30)]);
    // Without ELR, no cluster-wide `min.insync.replicas` is written.
    assert_eq!(image.configs(&ConfigResource::all_brokers()), None);
    assert!(image.broker(BrokerId(1)).is_some());
}

#[test]
fn replicas_in_a_failed_directory_cannot_lead_until_it_is_back() {
    let dirs = [1_u128 << 70, 1 << 71].map(Uuid::from_u128);
    let register_with = |id: i32, incarnation: u128, log_dirs: &[Uuid]| RegisterBrokerParams {
        log_dirs: log_dirs.to_vec(),
        ..registration(id, incarnation)
    };
    let mut fixture = ControllerFixture::new(3);
    fixture.submit(register_with(1, 2, &dirs)).unwrap();
    let mut fixture = with_topics(fixture);
    fixture.create_topic("new", 1, 3);
    let broker = BrokerId(1);
    let id = |fixture: &ControllerFixture, name: &str| fixture.image().topic(name).unwrap().id;
    let first = id(&fixture, "one");
    let second = id(&fixture, "two");
    let replicas =
        vec![(first, 0, dirs[0]), (second, 0, dirs[0]), (id(&fixture, "three"), 0, dirs[1])];
    let broker_epoch = fixture.broker(1).epoch;
    assert_eq!(fixture.submit(AssignDirectoriesParams { broker, broker_epoch, replicas }), Ok(3));
    let fail = |fixture: &ControllerFixture, failed: &[Uuid]| FailDirectoriesParams {
        broker,
        broker_epoch: fixture.broker(1).epoch,
        failed_dirs: failed.to_vec(),
    };
    let before = fixture.partition_summary("new", 0);
    let request = fail(&fixture, &dirs[..1]);
    assert_eq!(fixture.submit(request.clone()), Ok(true));
    assert_eq!(fixture.image().broker(broker).unwrap().log_dirs, dirs[1..]);
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader none epoch 1");
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1");
    assert_eq!(
        fixture.partition_summary("three", 0),
        "isr 123 elr  leader 1 epoch 0",
        "another directory"
    );
    assert_eq!(fixture.partition_summary("new", 0), before, "the directory is unassigned");
    let online = |fixture: &ControllerFixture, name: &str| {
        let partition = fixture.image().topic(name).unwrap().partition(0).unwrap();
        fixture.image().has_online_replica(partition, broker)
    };
    assert_eq!(
        ["one", "two", "three", "new"].map(|name| online(&fixture, name)),
        [false, false, true, true]
    );
    assert_eq!(fixture.submit_with_records(request), (Ok(true), vec![]), "a repeated report");
    let all = fail(&fixture, &dirs);
    assert_eq!(
        fixture.submit_with_records(all),
        (Ok(true), vec![]),
        "a broker without directories shuts itself down"
    );
    let stale = FailDirectoriesParams { broker_epoch: 0, ..fail(&fixture, &dirs[1..]) };
    assert_eq!(code_and_message(&fixture.submit(stale)).0, 77);
    // The broker restarts without the directory, and then with it.
    fixture.submit(register_with(1, 3, &dirs[1..])).unwrap();
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader none epoch 1");
    assert_eq!(fixture.partition_summary("three", 0), "isr 23 elr  leader 2 epoch 1");
    fixture.submit(register_with(1, 4, &dirs)).unwrap();
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader 1 epoch 2");
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1");
}

#[test]
fn a_replica_reassigned_to_an_online_directory_leads_again() {
    let dirs = [1_u128 << 70, 1 << 71].map(Uuid::from_u128);
    let mut fixture = ControllerFixture::new(1);
    fixture.submit(RegisterBrokerParams { log_dirs: dirs.to_vec(), ..registration(1, 2) }).unwrap();
    fixture.create_topic("one", 1, 1);
    let broker = BrokerId(1);
    let topic = fixture.image().topic("one").unwrap().id;
    let broker_epoch = fixture.broker(1).epoch;
    let assign = |dir: Uuid| AssignDirectoriesParams {
        broker,
        broker_epoch,
        replicas: vec![(topic, 0, dir)],
    };
    assert_eq!(fixture.submit(assign(dirs[0])), Ok(1));
    let failed = dirs[..1].to_vec();
    assert_eq!(
        fixture.submit(FailDirectoriesParams { broker, broker_epoch, failed_dirs: failed }),
        Ok(true)
    );
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader none epoch 1");
    assert_eq!(fixture.submit(assign(dirs[1])), Ok(1));
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader 1 epoch 2");
}

#[test]
fn the_highest_schema_id_of_each_context_only_rises() {
    let mut fixture = ControllerFixture::new(1);
    for (context, id) in [("", 5), (":.east:", 2), ("", 3)] {
        let ids = [(context.into(), id)].into();
        let request = crate::RaiseSchemaIdsParams { broker: BrokerId(1), broker_epoch: 0, ids };
        fixture.submit(request).unwrap();
    }
    let highest = ["", ":.east:", ":.west:"].map(|it| fixture.image().highest_schema_id(it));
    assert_eq!(highest, [5, 2, 0]);
}

#[test]
fn contexts_beyond_a_thousand_share_one_highest_schema_id() {
    let mut fixture = ControllerFixture::new(1);
    for first in (0..1200).step_by(100) {
        let ids = (first..first + 100).map(|it| (format!(":.{it}:").into(), it + 1)).collect();
        let request = crate::RaiseSchemaIdsParams { broker: BrokerId(1), broker_epoch: 0, ids };
        fixture.submit(request).unwrap();
    }
    let highest = [":.999:", ":.1000:"].map(|it| fixture.image().highest_schema_id(it));
    assert_eq!(highest, [1000, 1200]);
}
