//! What the bucket gets of the metadata, and what a restore makes of that.

use super::plan::{RestoreKind, RestorePlan, check_authorizer};
use super::snapshot::snapshot_records;
use ottla_config::BrokerConfig;
use ottla_metadata::{ConfigResourceType, Image};
use ottla_protocol::records::metadata::{
    AccessControlEntryRecord, ConfigRecord, MirrorCut, PartitionMirror, PartitionRecord,
    TopicRecord,
};
use ottla_remote::Cleanup;
use uuid::Uuid;

/// A cluster with the topic `t`. Each setting is `NAME:KEY=VALUE`, for that topic or for brokers.
fn image(settings: &str) -> Image {
    let mut image = Image::default();
    image.apply_record(&TopicRecord { name: "t".into(), ..Default::default() }.into());
    for setting in settings.split_whitespace() {
        let parts = Vec::from_iter(setting.split([':', '=']));
        let kind =
            if parts[0] == "t" { ConfigResourceType::Topic } else { ConfigResourceType::Broker };
        let (resource_name, name, value) =
            (parts[0].into(), parts[1].into(), Some(parts[2].into()));
        image.apply_record(
            &ConfigRecord {
                resource_type: kind as i8,
                resource_name,
                name,
                value,
                ..Default::default()
            }
            .into(),
        );
    }
    image
}

fn empty_plan<'a>(
    kind: RestoreKind,
    config: &'a BrokerConfig,
    current: &'a Image,
) -> RestorePlan<'a> {
    RestorePlan {
        kind,
        config,
        current,
        target: Image::default(),
        brokers: None,
        newest_ms: 0,
        ends: Default::default(),
        kept_generations: Vec::new(),
    }
}

fn restore(kind: RestoreKind, current: &Image, old: &Image, cleanup: Option<Cleanup>) -> Image {
    let config = BrokerConfig::default();
    let mut plan = empty_plan(kind, &config, current);
    plan.add_snapshot(snapshot_records(old).collect());
    plan.keep_cleanups(Vec::from_iter(cleanup.map(|it| ("t".into(), it))));
    plan.target
}

#[test]
fn no_password_is_uploaded() {
    let secrets = "1:listener.name.a.ssl.key.password=x :listener.name.a.plain.sasl.jaas.config=x";
    let old = image(&format!("{secrets} :plugin.token=x :log.retention.ms=5"));
    let expected = Vec::from_iter(image(":log.retention.ms=5").to_records());
    assert_eq!(Vec::from_iter(snapshot_records(&old)), expected);
}

#[test]
fn acls_need_an_authorizer_unless_the_bucket_is_only_opened() {
    let mut old = image("t:retention.ms=7 :log.retention.ms=5");
    let acl = AccessControlEntryRecord {
        resource_type: 2,
        resource_name: "t".into(),
        pattern_type: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    old.apply_record(&acl.into());
    assert_eq!(restore(RestoreKind::Rebuild, &Image::default(), &old, None), old);
    assert!(check_authorizer(&old, &BrokerConfig::default()).is_err());
    assert_eq!(
        restore(RestoreKind::Open, &Image::default(), &old, None),
        image("t:retention.ms=7")
    );
}

#[test]
fn new_defaults_never_shorten_a_retention() {
    #[rustfmt::skip] // columns
    let cases = [
        (5,  "",                            ""),
        (-1, "",                            "t:retention.ms=-1"),
        (5,  ":log.retention.bytes=9",      "t:retention.bytes=-1"),
        (-1, ":log.cleanup.policy=compact", "t:retention.ms=-1 t:retention.bytes=-1 t:cleanup.policy=delete"),
    ];
    for (retention_ms, defaults, kept) in cases {
        let cleanup = Some(Cleanup { retention_ms, retention_bytes: -1, ..Cleanup::default() });
        let new = restore(RestoreKind::Rebuild, &Image::default(), &image(defaults), cleanup);
        assert_eq!(new.topic_configs("t"), image(kept).topic_configs("t"));
    }
}

#[test]
fn older_metadata_does_not_end_a_topics_tiering() {
    let own = image("t:remote.storage.enable=false t:remote.log.delete.on.disable=true");
    let newer = image("t:remote.storage.enable=true");
    assert!(restore(RestoreKind::OlderDisks, &own, &newer, None).is_tiered("t"));
}

#[test]
fn the_nodes_of_a_restored_cluster_are_not_retired() {
    let restored =
        restore(RestoreKind::Rebuild, &Image::default(), &image(":ottla.retired.nodes=1"), None);
    assert_eq!(restored.node_marks().retired().count(), 0);
}

#[test]
fn older_disks_take_no_setting_that_would_delete_their_records() {
    let newer = image("t:retention.ms=1 t:cleanup.policy=compact t:segment.ms=9");
    let target = restore(RestoreKind::OlderDisks, &image(""), &newer, None);
    assert_eq!(target.topic_configs("t"), image("t:segment.ms=9").topic_configs("t"));
}

#[test]
fn a_partition_that_is_newer_than_the_snapshot_gets_no_cuts_of_another() {
    let (config, current, mut old) = (BrokerConfig::default(), Image::default(), image(""));
    let topic_id = Uuid::from_u128(9);
    let creation = TopicRecord { name: "copy".into(), topic_id, ..Default::default() }.into();
    let cuts = vec![MirrorCut { leader_epoch: 1_001, offset: 50 }];
    let mirror = vec![PartitionMirror { cuts, ..Default::default() }];
    old.apply_record(&creation);
    old.apply_record(
        &PartitionRecord { topic_id, partition_id: 0, mirror, ..Default::default() }.into(),
    );
    let mut plan = empty_plan(RestoreKind::Rebuild, &config, &current);
    plan.target.apply_record(&creation);
    for index in [0, 1] {
        plan.add_partition(old.topic("copy").unwrap(), index, Default::default());
    }
    let partitions = plan.target.topic("copy").unwrap().partitions.values();
    assert_eq!(Vec::from_iter(partitions.map(|it| it.mirror.as_ref().unwrap().cuts.len())), [1, 0]);
}
