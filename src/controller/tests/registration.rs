//! The registration of brokers and controllers.

use super::*;
use ottla_metadata::{FeatureRange, MIRROR_FEATURE};

fn with_dirs(id: i32, dirs: impl IntoIterator<Item = u128>) -> RegisterBrokerParams {
    let log_dirs = dirs.into_iter().map(Uuid::from_u128).collect();
    RegisterBrokerParams { log_dirs, ..remote_registration(id, 9) }
}

#[test]
fn a_broker_epoch_is_the_offset_of_its_registration() {
    let mut fixture = ControllerFixture::new(2);
    assert_eq!((fixture.broker(1).epoch, fixture.broker(2).epoch), (0, 1));
    // The record that enables replication follows the second registration.
    assert_eq!(fixture.submit(registration(1, 2)).unwrap().broker_epoch, 3);
    let amended = RegisterBrokerParams { rack: Some("r".into()), ..remote_registration(1, 2) };
    assert_eq!(
        fixture.submit(amended).unwrap().broker_epoch,
        3,
        "the same process keeps its epoch"
    );
    assert_eq!(
        (fixture.broker(1).rack.as_deref(), fixture.broker(1).is_fenced),
        (Some("r"), false)
    );
}

#[test]
fn invalid_registrations_are_rejected() {
    let valid = || remote_registration(3, 9);
    let long: Arc<str> = "x".repeat(256).into();
    let endpoint = valid().endpoints[0].clone();
    let with_endpoints = |endpoints| RegisterBrokerParams { endpoints, ..valid() };
    let with_more_features = |name: &str, min, count| {
        let more = vec![FeatureRange { name: name.into(), min, max: 1 }; count];
        RegisterBrokerParams { features: [valid().features, more].concat(), ..valid() }
    };
    #[rustfmt::skip] // columns
    let table = [
        (with_dirs(1, [1 << 90]),          101, "Another broker is registered with that broker id. If the broker was recently restarted this should self-resolve once the heartbeat manager expires the broker's session."),
        (with_dirs(3, []),                 119, "No directories specified in request"),
        (with_dirs(3, [0]),                119, "Reserved directory ID in request"),
        (with_dirs(3, [1 << 90, 99]),      119, "Reserved directory ID in request"),
        (with_dirs(3, [1 << 90, 1 << 90]), 119, "Duplicate directory ID in request"),
        (with_dirs(3, [1_002]),            119, "Broker 2 is already registered with directory AAAAAAAAAAAAAAAAAAAD6g"),
        (with_dirs(3, 2_000..2_257),       119, "There may be at most 256 log directories."),
        (with_dirs(-1, [1 << 90]),         119, "Node id -1 is negative."),
        (with_endpoints(vec![endpoint.clone(); 33]),                                  119, "There may be at most 32 listeners."),
        (with_endpoints(vec![Endpoint { host: long.clone(), ..endpoint.clone() }]),   119, "A host may have at most 255 bytes."),
        (with_endpoints(vec![Endpoint { name: long.clone(), ..endpoint.clone() }]),   119, "A listener name may have at most 255 bytes."),
        (with_endpoints(vec![Endpoint { security_protocol: 4, ..endpoint.clone() }]), 119, "Unknown security protocol 4"),
        (RegisterBrokerParams { rack: Some(long.to_string()), ..valid() },            119, "A rack may have at most 255 bytes."),
        (with_more_features("f", 0, 32),   119, "There may be at most 32 features."),
        (with_more_features(&long, 0, 1),  119, "A feature name may have at most 255 bytes."),
        (with_more_features("f", 1, 1),    35,  "Unable to register because the broker does not support finalized version 0 of f. The broker wants a version between 1 and 1, inclusive."),
        (RegisterBrokerParams { features: vec![], ..valid() }, 119, "Request features do not contain 'metadata.version'"),
    ];
    let mut fixture = ControllerFixture::with_elr(2);
    for (request, code, message) in table {
        let (response, records) = fixture.decide(&request);
        assert_eq!((code_and_message(&response), records), ((code, message.to_owned()), vec![]));
    }
    fixture.advance_to(9);
    assert!(fixture.submit(with_dirs(1, [1 << 90])).is_ok(), "the previous session has expired");
}

#[test]
fn a_process_with_a_directory_of_the_previous_one_need_not_wait_for_its_session() {
    let mut fixture = ControllerFixture::new(2);
    let old_heartbeat = fixture.heartbeat(1);
    assert!(fixture.submit(with_dirs(1, [1 << 90, 1_001])).is_ok());
    assert_eq!(code_and_message(&fixture.submit(old_heartbeat)).0, 77);
    let in_process = RegisterBrokerParams { is_caught_up: true, ..with_dirs(2, [1 << 91]) };
    assert!(fixture.submit(in_process).is_ok());
}

#[test]
fn the_number_of_registered_nodes_is_bounded() {
    let mut fixture = ControllerFixture::new(0);
    fixture.set_feature(METADATA_FEATURE, 33);
    let brokers = (0..).take_while(|id| fixture.submit(remote_registration(*id, 1)).is_ok());
    assert_eq!(brokers.count(), 1_000);
    assert!(fixture.submit(remote_registration(7, 2)).is_ok(), "a known broker may restart");
    let controllers = (0..).take_while(|id| fixture.submit(controller_registration(*id)).is_ok());
    assert_eq!(controllers.count(), 100);
}

#[test]
fn controllers_register_and_unregister_at_the_metadata_versions_that_have_the_records() {
    let mut fixture = ControllerFixture::new(0);
    let unregister = |fixture: &mut ControllerFixture, id| {
        code_and_message(&fixture.submit(UnregisterControllerParams { id: BrokerId(id) }))
    };
    let too_old = |what| (35, format!("The current MetadataVersion is too old to support {what}."));
    fixture.set_feature(METADATA_FEATURE, 14);
    let refused = fixture.submit(controller_registration(2));
    assert_eq!(code_and_message(&refused), too_old("controller registrations"));
    fixture.set_feature(METADATA_FEATURE, 15);
    assert_eq!(fixture.submit(controller_registration(2)), Ok(()));
    assert_eq!(fixture.image().controller(BrokerId(2)).unwrap().endpoints[0].port, 9092);
    assert_eq!(fixture.decide(&controller_registration(2)), (Ok(()), vec![]), "nothing is new");
    assert_eq!(code_and_message(&fixture.submit(controller_registration(-1))).0, 119);
    assert_eq!(unregister(&mut fixture, 2), too_old("controller unregistration"));
    fixture.set_feature(METADATA_FEATURE, 33);
    let is_active = "Controller cannot unregister itself while it is active.";
    assert_eq!(unregister(&mut fixture, 1), (42, is_active.into()));
    assert_eq!(unregister(&mut fixture, 2).0, 0);
    let is_unknown = "Controller ID 2 is not currently registered.";
    assert_eq!(unregister(&mut fixture, 2), (136, is_unknown.into()));
}

#[test]
fn a_report_about_directories_is_bounded_and_written_once() {
    let mut fixture = ControllerFixture::new(1);
    fixture.set_feature(METADATA_FEATURE, 33);
    let (broker, broker_epoch, dir) = (BrokerId(1), 0, fixture.broker(1).log_dirs[0]);
    let cordon =
        |count| CordonDirectoriesParams { broker, broker_epoch, cordoned_dirs: vec![dir; count] };
    assert_eq!([1, 1, 257].map(|count| fixture.decide(&cordon(count)).1.len()), [1, 0, 0]);
    let replicas = vec![(ottla_base::common::TopicId::NONE, 0, dir); 10_001];
    assert!(fixture.submit(AssignDirectoriesParams { broker, broker_epoch, replicas }).is_err());
}

#[test]
fn a_node_from_before_the_previous_release_is_refused_but_may_return_upgraded() {
    let mut fixture = ControllerFixture::with_newest_metadata();
    let mut broker = remote_registration(2, 1);
    broker.features.retain(|range| *range.name != *MIRROR_FEATURE);
    let controller = RegisterControllerParams {
        features: broker.features.clone(),
        ..controller_registration(2)
    };
    fixture.replay(&[broker.to_registration(1).to_record().into()]);

    let refusal = code_and_message(&fixture.submit(broker));
    assert_eq!(refusal.0, 35);
    assert!(refusal.1.starts_with("node 2 runs a release before 0."), "{refusal:?}");
    assert_eq!(code_and_message(&fixture.submit(controller)), refusal);
    fixture.submit(remote_registration(2, 2)).unwrap();
    fixture.submit(controller_registration(2)).unwrap();
}
