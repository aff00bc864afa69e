//! Tests of registration, heartbeats, fencing, elections and producer ids.

use super::*;
use crate::machine::Decision;

fn heartbeat(id: i32, broker_epoch: i64, metadata_offset: i64) -> BrokerHeartbeatParams {
    BrokerHeartbeatParams {
        id: BrokerId(id),
        broker_epoch,
        metadata_offset,
        wants_fence: false,
        wants_shutdown: false,
    }
}

fn current_epoch(fixture: &ControllerFixture, id: i32) -> i64 {
    fixture.image().broker(BrokerId(id)).unwrap().epoch
}

/// Creates topic `one` on broker 1, `two` on brokers 1 and 2, and `three` on brokers 1 to 3. Broker
/// 1 leads all of them.
fn with_topics(mut fixture: ControllerFixture) -> ControllerFixture {
    let topic = |name: &str, ids: &[i32]| NewTopic {
        assignments: vec![(0, ids.iter().copied().map(BrokerId).collect())],
        ..NewTopic::with_defaults(name)
    };
    let topics = vec![topic("one", &[1]), topic("two", &[1, 2]), topic("three", &[1, 2, 3])];
    fixture.submit(CreateTopicsParams { topics, validate_only: false });
    fixture
}

fn keep_alive(fixture: &mut ControllerFixture, ids: &[i32]) {
    for id in ids {
        let epoch = current_epoch(fixture, *id);
        let end = fixture.end_offset();
        fixture.submit(heartbeat(*id, epoch, end)).unwrap();
    }
}

#[test]
fn a_broker_epoch_is_the_offset_of_its_registration() {
    let mut fixture = ControllerFixture::new(2);
    assert_eq!((current_epoch(&fixture, 1), current_epoch(&fixture, 2)), (0, 1));
    fixture.config.session_timeout = None; // As in a single-node cluster.
    let again = fixture.submit(registration(1, 2)).unwrap();
    assert_eq!(again.broker_epoch, 2);
    let amended = fixture
        .submit(RegisterBrokerParams { rack: Some("r".into()), ..registration(1, 2) })
        .unwrap();
    assert_eq!(amended.broker_epoch, 2, "the same process keeps its epoch");
    assert_eq!(fixture.image().broker(BrokerId(1)).unwrap().rack.as_deref(), Some("r"));
}

#[test]
fn invalid_registrations_are_rejected() {
    let duplicate = registration(1, 9);
    let dirs = |ids: &[u128]| RegisterBrokerParams {
        log_dirs: ids.iter().copied().map(Uuid::from_u128).collect(),
        ..registration(3, 9)
    };
    #[rustfmt::skip] // columns
    let table = [
        (duplicate, 101, "Another broker is registered with that broker id. If the broker was recently restarted this should self-resolve once the heartbeat manager expires the broker's session."),
        (dirs(&[]),               42, "No directories specified in request"),
        (dirs(&[0]),              42, "Reserved directory ID in request"),
        (dirs(&[1 << 90, 99]),    42, "Reserved directory ID in request"),
        (dirs(&[1 << 90, 1 << 90]), 42, "Duplicate directory ID in request"),
        (RegisterBrokerParams { features: vec![], ..registration(3, 9) }, 35, "Unable to register because the broker does not support finalized version 1 of eligible.leader.replicas.version. The broker wants a version between 0 and 0, inclusive."),
    ];
    let mut fixture = ControllerFixture::with_elr(2);
    for (request, code, message) in table {
        let case = format!("{request:?}");
        assert_eq!(
            code_and_message(&fixture.submit(request)),
            (code, message.to_owned()),
            "{case}"
        );
    }
    fixture.now = Instant(Duration::from_secs(10));
    assert!(fixture.submit(registration(1, 9)).is_ok(), "the previous session has expired");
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
fn a_broker_without_heartbeats_is_fenced_and_loses_its_leaderships() {
    #[rustfmt::skip] // columns
    let table = [
        ("without ELR", ControllerFixture::new(3),      "isr 1 elr  leader none epoch 1", "isr 1 elr  leader 1 epoch 2"),
        ("with ELR",    ControllerFixture::with_elr(3), "isr  elr 1 leader none epoch 1", "isr 1 elr  leader 1 epoch 2"),
    ];
    for (case, fixture, while_fenced, after_return) in table {
        let mut fixture = with_topics(fixture);
        assert_eq!(fixture.partition_summary("three", 0), "isr 123 elr  leader 1 epoch 0");
        fixture.now = Instant(Duration::from_secs(8));
        keep_alive(&mut fixture, &[2, 3]);
        assert!(fixture.fire_timers().is_empty(), "{case}: too early");
        fixture.now = Instant(Duration::from_secs(9));
        assert!(!fixture.fire_timers().is_empty(), "{case}");
        assert!(fixture.image().broker(BrokerId(1)).unwrap().is_fenced, "{case}");
        assert_eq!(fixture.partition_summary("one", 0), while_fenced, "{case}");
        assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1", "{case}");
        assert_eq!(fixture.partition_summary("three", 0), "isr 23 elr  leader 2 epoch 1", "{case}");
        keep_alive(&mut fixture, &[1, 2, 3]); // unfences 1
        assert_eq!(fixture.partition_summary("one", 0), after_return, "{case}");
        assert_eq!(
            fixture.partition_summary("two", 0),
            "isr 2 elr  leader 2 epoch 1",
            "{case}: unfencing does not restore ISR membership"
        );
        fixture.now = Instant(Duration::from_secs(17));
        assert!(fixture.fire_timers().is_empty(), "{case}: no session has expired");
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
        validate_only: false,
    });
    fixture.now = Instant(Duration::from_secs(9));
    keep_alive(&mut fixture, &[2, 3]);
    fixture.fire_timers();
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr 1 leader 2 epoch 1");
    fixture.now = Instant(Duration::from_secs(18));
    keep_alive(&mut fixture, &[3]);
    fixture.fire_timers();
    assert_eq!(fixture.partition_summary("two", 0), "isr  elr 12 leader none epoch 2");
    keep_alive(&mut fixture, &[1]);
    assert_eq!(fixture.partition_summary("two", 0), "isr 1 elr 2 leader 1 epoch 3");
}

#[test]
fn leadership_after_a_restart_depends_on_whether_the_shutdown_was_clean() {
    #[rustfmt::skip] // columns
    let table = [
        // fixture, unfenced immediately, clean shutdown, expected `one`, expected `two`
        (ControllerFixture::new(3),      true,  true,  "isr 1 elr  leader 1 epoch 1", "isr 12 elr  leader 1 epoch 1"),
        (ControllerFixture::new(3),      true,  false, "isr 1 elr  leader 1 epoch 1", "isr 12 elr  leader 1 epoch 1"),
        (ControllerFixture::new(3),      false, true,  "isr 1 elr  leader none epoch 1", "isr 2 elr  leader 2 epoch 1"),
        (ControllerFixture::with_elr(3), false, true,  "isr  elr 1 leader none epoch 1", "isr 2 elr  leader 2 epoch 1"),
        (ControllerFixture::with_elr(3), false, false, "isr  elr  leader none epoch 1",  "isr 2 elr  leader 2 epoch 1"),
    ];
    for (fixture, is_caught_up, is_clean, one, two) in table {
        let mut fixture = with_topics(fixture);
        fixture.now = Instant(Duration::from_secs(20));
        keep_alive(&mut fixture, &[2, 3]);
        let previous_broker_epoch = if is_clean { current_epoch(&fixture, 1) } else { -1 };
        let request =
            RegisterBrokerParams { is_caught_up, previous_broker_epoch, ..registration(1, 2) };
        fixture.submit(request).unwrap();
        let case = format!("caught up {is_caught_up}, clean {is_clean}");
        assert_eq!(fixture.partition_summary("one", 0), one, "{case}");
        assert_eq!(fixture.partition_summary("two", 0), two, "{case}");
        fixture.fire_timers();
        keep_alive(&mut fixture, &[1]);
        let recovers = !is_clean && !is_caught_up;
        assert_eq!(fixture.partition_summary("one", 0).contains("recovering"), recovers, "{case}");
        assert!(fixture.partition_summary("one", 0).contains("leader 1"), "{case}");
    }
}

#[test]
fn controlled_shutdown_moves_leaderships_before_the_broker_may_stop() {
    let mut fixture = with_topics(ControllerFixture::new(3));
    let epoch = current_epoch(&fixture, 1);
    let stop = BrokerHeartbeatParams { wants_shutdown: true, ..heartbeat(1, epoch, 99) };
    let must_wait =
        BrokerHeartbeatResult { is_caught_up: true, is_fenced: false, should_shut_down: false };
    assert_eq!(fixture.submit(stop), Ok(must_wait));
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1");
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader none epoch 1");
    assert_eq!(fixture.submit(stop), Ok(must_wait), "the other brokers have not caught up");
    keep_alive(&mut fixture, &[2, 3]);
    let may_stop = BrokerHeartbeatResult { is_fenced: true, should_shut_down: true, ..must_wait };
    assert_eq!(fixture.submit(stop), Ok(may_stop));
    assert!(fixture.submit(registration(1, 2)).is_ok(), "the old session is no obstacle");
}

#[test]
fn more_partitions_than_one_batch_holds_move_in_steps() {
    let mut fixture = ControllerFixture::new(2);
    for number in 0..3 {
        let assignments = (0..9_000).map(|index| (index, vec![BrokerId(1), BrokerId(2)])).collect();
        let topic = NewTopic { assignments, ..NewTopic::with_defaults(format!("t{number}")) };
        fixture.submit(CreateTopicsParams { topics: vec![topic], validate_only: false });
    }
    fixture.now = Instant(Duration::from_secs(9));
    keep_alive(&mut fixture, &[2]);
    let written = fixture.fire_timers();
    assert_eq!(written.len(), 27_001);
    assert!(matches!(written.last(), Some(MetadataRecord::FenceBroker(_))));
    assert!(written.len() > 2 * Decision::<Controller>::RECORDS_MAX);
}

#[test]
fn an_unregistered_broker_leaves_its_partitions() {
    let mut fixture = with_topics(ControllerFixture::new(3));
    assert_eq!(fixture.submit(UnregisterBrokerParams { id: BrokerId(1) }), Ok(()));
    fixture.fire_timers();
    assert!(fixture.image().broker(BrokerId(1)).is_none());
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1");
    let again = fixture.submit(UnregisterBrokerParams { id: BrokerId(1) });
    assert_eq!(code_and_message(&again).1, "No broker registration found for broker id 1");
}

#[test]
fn producer_ids_come_in_blocks_of_a_thousand() {
    let mut fixture = ControllerFixture::new(2);
    let request_for = |fixture: &ControllerFixture, id| AllocateProducerIdsParams {
        broker: BrokerId(id),
        broker_epoch: current_epoch(fixture, id),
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
    let record = crate::protocol::records::metadata::ProducerIdsRecord {
        broker_id: 1,
        broker_epoch: 0,
        next_producer_id: i64::MAX - 10,
    };
    fixture.replay(&[record.into()]);
    let request = request_for(&fixture, 1);
    assert!(fixture.submit(request).is_err());
}

#[test]
fn a_new_leader_restarts_all_session_timeouts() {
    let mut fixture = ControllerFixture::new(2);
    fixture.now = Instant(Duration::from_secs(100));
    let (soft, decision) = fixture.with_context(|controller, _, cx| controller.on_elected(cx));
    assert!(decision.records.is_empty() && decision.responses.is_empty());
    fixture.soft = soft;
    assert!(fixture.fire_timers().is_empty());
    fixture.now = Instant(Duration::from_secs(109));
    assert_eq!(fixture.fire_timers().len(), 2);
}

#[test]
fn bootstrap_records_match_those_of_a_new_kafka_cluster() {
    let records = bootstrap(&registration(1, 1), 1, &default_feature_levels());
    let mut fixture = ControllerFixture::new(0);
    fixture.replay(&records);
    let image = fixture.image();
    let features: Vec<_> = image.features().map(|(name, level)| (&**name, level)).collect();
    let expected = [
        ("eligible.leader.replicas.version", 1),
        ("group.version", 1),
        ("metadata.version", 33),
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
    fixture.replay(&bootstrap(&registration(1, 1), 1, &levels));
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
    let mut fixture = ControllerFixture::new(1);
    fixture.config.session_timeout = None;
    for id in 1..=3 {
        fixture.submit(register_with(id, 2, &dirs)).unwrap();
    }
    let mut fixture = with_topics(fixture);
    fixture.create_topic("new", 1, 3);
    let broker = BrokerId(1);
    let id = |fixture: &ControllerFixture, name: &str| fixture.image().topic(name).unwrap().id;
    let first = id(&fixture, "one");
    let second = id(&fixture, "two");
    let replicas =
        vec![(first, 0, dirs[0]), (second, 0, dirs[0]), (id(&fixture, "three"), 0, dirs[1])];
    let broker_epoch = current_epoch(&fixture, 1);
    assert_eq!(fixture.submit(AssignDirectoriesParams { broker, broker_epoch, replicas }), Ok(3));
    let fail = |fixture: &ControllerFixture, failed: &[Uuid]| FailDirectoriesParams {
        broker,
        broker_epoch: current_epoch(fixture, 1),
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
    assert_eq!(fixture.partition_summary("three", 0), "isr 123 elr  leader 1 epoch 1");
    fixture.submit(register_with(1, 4, &dirs)).unwrap();
    assert_eq!(fixture.partition_summary("one", 0), "isr 1 elr  leader 1 epoch 2");
    assert_eq!(fixture.partition_summary("two", 0), "isr 2 elr  leader 2 epoch 1");
}

#[test]
fn a_replica_reassigned_to_an_online_directory_leads_again() {
    let dirs = [1_u128 << 70, 1 << 71].map(Uuid::from_u128);
    let mut fixture = ControllerFixture::new(1);
    fixture.config.session_timeout = None;
    fixture.submit(RegisterBrokerParams { log_dirs: dirs.to_vec(), ..registration(1, 2) }).unwrap();
    fixture.create_topic("one", 1, 1);
    let broker = BrokerId(1);
    let topic = fixture.image().topic("one").unwrap().id;
    let broker_epoch = current_epoch(&fixture, 1);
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
