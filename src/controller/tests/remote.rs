//! The claim to the remote store, and the settings of tiered topics.

use super::*;
use ottla_base::common::TopicId;
use ottla_config::{BrokerConfig, StartupSources, load};
use ottla_metadata::{GROUP_TOPIC, READ_ONLY_GENERATION, REMOTE_FEATURE};
use ottla_protocol::records::metadata::{
    PartitionRecord, RemoteStateRecord, RemoveTopicRecord, RestorePoint, TopicRecord,
};

fn renewal(landed: u128, new: u128, purged: &[TopicId]) -> RenewRemoteTokenParams {
    let [landed_token, new_token] = [landed, new].map(Uuid::from_u128);
    RenewRemoteTokenParams { landed_token, new_token, purged_topics: purged.to_vec() }
}

#[test]
fn the_first_token_needs_a_url_on_every_node() {
    let mut fixture = ControllerFixture::new(1);
    let features = supported_features(&BrokerConfig::default());
    let without_url = RegisterControllerParams { features, ..controller_registration(2) };
    fixture.set_feature(METADATA_FEATURE, 33);
    fixture.submit(without_url.clone()).unwrap();
    let error = fixture.submit(renewal(0, 1, &[])).unwrap_err().to_string();
    assert!(error.contains("Controller 2 has no ottla.remote.url"), "{error}");
    fixture.submit(controller_registration(2)).unwrap();
    fixture.submit(renewal(0, 1, &[])).unwrap();
    assert_eq!(fixture.image().feature_level(REMOTE_FEATURE), 2);
    assert!(fixture.submit(without_url).is_err());
}

#[test]
fn a_bucket_of_format_1_takes_up_format_2_although_a_broker_of_that_time_never_returns() {
    let mut fixture = ControllerFixture::new(1);
    let mut gone = registration(2, 1).to_registration(1);
    gone.features.iter_mut().filter(|it| *it.name == *REMOTE_FEATURE).for_each(|it| it.max = 1);
    let level = FeatureLevelRecord { name: REMOTE_FEATURE.into(), feature_level: 1 };
    fixture.replay(&[gone.to_record().into(), level.into()]);
    fixture.submit(renewal(0, 1, &[])).unwrap();
    assert_eq!(fixture.image().feature_level(REMOTE_FEATURE), 2);
}

#[test]
fn only_the_pending_token_renews_the_claim_and_forgets_deleted_topics() {
    let mut fixture = ControllerFixture::new(1);
    fixture.submit(renewal(0, 1, &[])).unwrap();
    fixture.create_topic("t", 1, 1);
    let id = fixture.image().topic("t").unwrap().id;
    fixture.replay(&[RemoveTopicRecord { topic_id: id.0 }.into()]);
    let offset = fixture.end_offset();
    fixture.submit(renewal(0, 9, &[id])).unwrap();
    assert!(fixture.image().remote().deleted_topics.contains(&id));
    fixture.submit(renewal(1, 2, &[id])).unwrap();
    let remote = fixture.image().remote();
    assert_eq!([remote.confirmed_token, remote.pending_token], [1, 2].map(Uuid::from_u128));
    assert_eq!((remote.generation, remote.pending_offset), (1, offset));
    assert!(remote.deleted_topics.is_empty());
}

#[test]
fn tiering_is_for_ordinary_topics_and_ends_only_with_consent_to_delete() {
    let file = Some(("server.properties".to_owned(), "ottla.remote.url=file:///store".into()));
    let (config, _) = load(&StartupSources { file, ..StartupSources::default() }).unwrap();
    let mut fixture = ControllerFixture::new(1);
    fixture.config.rules = ControllerConfig::new(&config, None).rules;
    ["t", "_schemas"].into_iter().for_each(|name| fixture.create_topic(name, 1, 1));
    #[rustfmt::skip] // columns
    let steps = [
        // topic     key                             value            legacy code
        ("_schemas", "remote.storage.enable",        Some("true"),    false, 40),
        ("t",        "remote.storage.enable",        Some("true"),    false, 0),
        ("t",        "retention.ms",                 Some("5"),       false, 0),
        ("t",        "cleanup.policy",               Some("compact"), false, 40),
        ("t",        "remote.storage.enable",        Some("false"),   false, 40),
        ("t",        "remote.storage.enable",        None,            false, 40),
        ("t",        "retention.ms",                 Some("5"),       true,  40),
        ("t",        "remote.log.delete.on.disable", Some("true"),    true,  0),
    ];
    for (topic, key, value, replaces_all, code) in steps {
        let operation = i8::from(value.is_none());
        let edits = vec![ConfigEdit { key: key.into(), operation, value: value.map(Into::into) }];
        let results = fixture.submit(AlterConfigsParams {
            recipient: Recipient::Forwarded,
            resources: vec![ConfigEdits { kind: 2, name: topic.into(), edits }],
            replaces_all,
            validate_only: false,
        });
        assert_eq!(code_and_message(&results[0].result).0, code, "{topic} {key} {value:?}");
    }
}

#[test]
fn a_restore_takes_several_batches_and_can_be_repeated() {
    let mut fixture = ControllerFixture::new(1);
    fixture.batch_bytes_max = 1_000;
    for end_offset in [5, 6] {
        let point = RestorePoint { end_offset, last_epoch: 0, next_epoch: 9 };
        let all = Vec::from_iter((0..50).flat_map(|index| -> [MetadataRecord; 2] {
            let topic_id = Uuid::from_u128(100 + index);
            let partition = PartitionRecord {
                topic_id,
                partition_id: 0,
                replicas: vec![1],
                leader_epoch: 9,
                restore_point: vec![point],
                ..Default::default()
            };
            [
                TopicRecord { name: format!("t{index}").into(), topic_id, ..Default::default() }
                    .into(),
                partition.into(),
            ]
        }));
        let mut records = &all[..];
        while !records.is_empty() {
            let count = fixture.submit(RestoreMetadataParams { records });
            assert!((1..all.len()).contains(&count));
            assert!(fixture.image().topics().iter().all(|it| it.partition_count() == 1));
            records = &records[count..];
        }
        let points = fixture.image().topics().partitions().map(|it| it.2.restore_point.as_deref());
        assert_eq!(Vec::from_iter(points), [Some(&point); 50]);
    }
    assert_eq!(fixture.partition_summary("t49", 0), "isr 1 elr  leader 1 epoch 10");
}

#[test]
fn an_opened_bucket_gets_internal_topics_and_no_other_change() {
    let mut it = ControllerFixture::new(1);
    it.create_topic("t", 1, 1);
    let generation = READ_ONLY_GENERATION;
    it.replay(&[RemoteStateRecord { generation, ..Default::default() }.into()]);
    it.create_topic(GROUP_TOPIC, 1, 1);
    let topics = vec![NewTopic::with_defaults("u")];
    let results = it.submit(CreateTopicsParams { topics, ..Default::default() });
    assert_eq!(code_and_message(&results[0].result).0, 44);
    let topics = vec![NewPartitions { name: "t".into(), count: 2, assignments: None }];
    let results = it.submit(CreatePartitionsParams { topics, ..Default::default() });
    assert_eq!(code_and_message(&results[0].result).0, 44);
    let topics = vec![TopicReference { name: Some("t".into()), ..Default::default() }];
    let results = it.submit(DeleteTopicsParams { topics, ..Default::default() });
    assert_eq!(code_and_message(&results[0].result).0, 44);
}
