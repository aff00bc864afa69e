//! Tests of the image, of deltas (against a naive comparison) and of the publisher.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use uuid::Uuid;

use super::publisher::image_from_records;
use super::*;
use ottla_base::common::{BrokerId, LeaderEpoch, TopicId};
use ottla_base::machine::{CommitSink, EntryKind, JournalEntry, JournalRecord, Position, Record};
use ottla_protocol::records::metadata as records;
use records::MetadataRecord;

pub(crate) fn broker(id: i32, epoch: i64) -> MetadataRecord {
    MetadataRecord::RegisterBroker(records::RegisterBrokerRecord {
        broker_id: id,
        broker_epoch: epoch,
        incarnation_id: Uuid::from_u128(id as u128 + 100),
        end_points: vec![records::NodeEndpoint {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            security_protocol: 0,
        }],
        rack: Some(format!("rack{id}").into()),
        fenced: true,
        ..Default::default()
    })
}

fn controller(id: i32) -> MetadataRecord {
    let registration = ControllerRegistration {
        id: BrokerId(id),
        incarnation_id: Uuid::from_u128(id as u128 + 200),
        endpoints: vec![Endpoint {
            name: "CONTROLLER".into(),
            host: "localhost".into(),
            port: 9093,
            security_protocol: 1,
        }],
        features: vec![FeatureRange { name: "metadata.version".into(), min: 7, max: 33 }],
    };
    registration.to_record().into()
}

pub(crate) fn topic(name: &str, id: u128) -> MetadataRecord {
    MetadataRecord::Topic(records::TopicRecord {
        name: name.into(),
        topic_id: Uuid::from_u128(id),
        ..Default::default()
    })
}

pub(crate) fn partition(topic: u128, index: i32, replicas: &[i32]) -> MetadataRecord {
    MetadataRecord::Partition(records::PartitionRecord {
        partition_id: index,
        topic_id: Uuid::from_u128(topic),
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader: replicas[0],
        directories: vec![Uuid::nil(); replicas.len()],
        leader_epoch: 0,
        partition_epoch: 0,
        ..Default::default()
    })
}

fn change(topic: u128, index: i32) -> records::PartitionChangeRecord {
    records::PartitionChangeRecord {
        partition_id: index,
        topic_id: Uuid::from_u128(topic),
        leader: -2,
        leader_recovery_state: -1,
        ..Default::default()
    }
}

pub(crate) fn config(
    kind: ConfigResourceType,
    name: &str,
    key: &str,
    value: Option<&str>,
) -> MetadataRecord {
    MetadataRecord::Config(records::ConfigRecord {
        resource_type: kind as i8,
        resource_name: name.into(),
        name: key.into(),
        value: value.map(Into::into),
        ..Default::default()
    })
}

/// One step of a random history. The numbers select brokers, topics, keys and features.
#[derive(Debug, Clone)]
enum HistoryStep {
    Register(i32),
    Fence(i32, bool),
    Controller(i32, bool),
    Topic(usize, i32),
    Remove(usize),
    Shrink(usize, i32),
    Config(usize, usize, bool),
    Feature(usize, i16),
    ProducerIds(i64),
}

fn any_step() -> impl Strategy<Value = HistoryStep> {
    prop_oneof![
        (0..4).prop_map(HistoryStep::Register),
        (0..4, any::<bool>()).prop_map(|(id, is_fenced)| HistoryStep::Fence(id, is_fenced)),
        (0..4, any::<bool>()).prop_map(|(id, joins)| HistoryStep::Controller(id, joins)),
        (0..20usize, 1..70).prop_map(|(name, partitions)| HistoryStep::Topic(name, partitions)),
        (0..20usize).prop_map(HistoryStep::Remove),
        (0..20usize, 0..70).prop_map(|(name, index)| HistoryStep::Shrink(name, index)),
        (0..20usize, 0..3usize, any::<bool>()).prop_map(|(a, b, c)| HistoryStep::Config(a, b, c)),
        (0..3usize, 0..3i16).prop_map(|(name, level)| HistoryStep::Feature(name, level)),
        (0..9_000i64).prop_map(HistoryStep::ProducerIds),
    ]
}

/// The records that perform `step` on `image`, or none if the step does not apply.
fn step_records(image: &Image, step: &HistoryStep) -> Vec<MetadataRecord> {
    let offset = image.end_offset;
    let find_topic = |name: &usize| image.topic(&format!("topic-{name}"));
    match step {
        HistoryStep::Register(id) => vec![broker(*id, offset)],
        HistoryStep::Fence(id, is_fenced) => match image.broker(BrokerId(*id)) {
            Some(broker) if *is_fenced => {
                vec![MetadataRecord::FenceBroker(records::FenceBrokerRecord {
                    id: *id,
                    epoch: broker.epoch,
                })]
            }
            Some(broker) => vec![MetadataRecord::UnfenceBroker(records::UnfenceBrokerRecord {
                id: *id,
                epoch: broker.epoch,
            })],
            None => Vec::new(),
        },
        HistoryStep::Controller(id, true) => vec![controller(*id)],
        HistoryStep::Controller(id, false) => {
            vec![records::UnregisterControllerRecord { controller_id: *id }.into()]
        }
        HistoryStep::Topic(name, partitions) if find_topic(name).is_none() => {
            let id = (offset as u128 + 1) << 32;
            let partitions = (0..*partitions).map(|index| partition(id, index, &[1, 2, 3]));
            std::iter::once(topic(&format!("topic-{name}"), id)).chain(partitions).collect()
        }
        HistoryStep::Topic(..) => Vec::new(),
        HistoryStep::Remove(name) => find_topic(name).map_or(Vec::new(), |topic| {
            vec![MetadataRecord::RemoveTopic(records::RemoveTopicRecord { topic_id: topic.id.0 })]
        }),
        HistoryStep::Shrink(name, index) => {
            let Some(topic) = find_topic(name).filter(|item| item.partition(*index).is_some())
            else {
                return Vec::new();
            };
            let change = change(topic.id.0.as_u128(), *index);
            vec![MetadataRecord::PartitionChange(records::PartitionChangeRecord {
                isr: Some(vec![2]),
                leader: 2,
                eligible_leader_replicas: Some(vec![3]),
                ..change
            })]
        }
        HistoryStep::Config(name, key, set) => {
            let name = format!("topic-{name}");
            let key = format!("key-{key}");
            vec![config(ConfigResourceType::Topic, &name, &key, set.then_some("value"))]
        }
        HistoryStep::Feature(name, level) => {
            let name = ["metadata.version", "group.version", "a.version"][*name].into();
            vec![MetadataRecord::FeatureLevel(records::FeatureLevelRecord {
                name,
                feature_level: *level,
            })]
        }
        HistoryStep::ProducerIds(next) => {
            vec![MetadataRecord::ProducerIds(records::ProducerIdsRecord {
                broker_id: 1,
                broker_epoch: 2,
                next_producer_id: *next,
                ..Default::default()
            })]
        }
    }
}

fn apply_steps(image: &mut Image, steps: &[HistoryStep]) {
    for step in steps {
        for record in step_records(image, step) {
            image.apply(&record, Position(image.end_offset));
        }
    }
}

type FlatPartitions = BTreeSet<(TopicId, i32, String)>;

fn flatten_partitions(image: &Image) -> FlatPartitions {
    let partitions = |topic: &Arc<TopicImage>| {
        let id = topic.id;
        let partitions = topic.partitions.clone();
        partitions.into_iter().map(move |(index, item)| (id, index, format!("{item:?}")))
    };
    image.topics().iter().flat_map(partitions).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    /// A snapshot loses nothing, and records survive their encoding.
    #[test]
    fn an_image_round_trips_through_its_records(steps in prop::collection::vec(any_step(), 0..80)) {
        let mut image = Image::default();
        apply_steps(&mut image, &steps);
        let mut rebuilt = Image::default();
        for record in image.to_records() {
            let decoded = <MetadataRecord as Record>::decode(&Record::encode(&record));
            prop_assert_eq!(&decoded, &Ok(Some(record)));
            rebuilt.apply_record(&decoded.unwrap().unwrap());
        }
        rebuilt.end_offset = image.end_offset;
        prop_assert_eq!(rebuilt, image);
    }

    /// Applying a delta to the old partitions yields the new ones, and the delta lists no unchanged
    /// partition.
    #[test]
    fn a_delta_lists_exactly_the_changes(
        first in prop::collection::vec(any_step(), 0..60),
        second in prop::collection::vec(any_step(), 0..20),
    ) {
        let mut before = Image::default();
        apply_steps(&mut before, &first);
        let mut after = before.clone();
        apply_steps(&mut after, &second);
        let (old, new) = (flatten_partitions(&before), flatten_partitions(&after));
        let delta = MetadataDelta::between(Arc::new(before), Arc::new(after));
        let deleted: BTreeSet<_> = delta.deleted_topics().map(|topic| topic.id).collect();
        let changed: FlatPartitions = delta.changed_partitions()
            .map(|change| (change.topic.id, change.index, format!("{:?}", change.after)))
            .collect();
        prop_assert_eq!(&changed, &new.difference(&old).cloned().collect());
        let keys: BTreeSet<_> = changed.iter().map(|(id, index, _)| (*id, *index)).collect();
        let is_unchanged = |(id, index, _): &&(TopicId, i32, String)| {
            !deleted.contains(id) && !keys.contains(&(*id, *index))
        };
        let unchanged = old.iter().filter(is_unchanged).cloned();
        prop_assert_eq!(unchanged.chain(changed).collect::<FlatPartitions>(), new);
        let created: Vec<_> = delta.created_topics().map(|topic| topic.id).collect();
        prop_assert!(created.iter().all(|id| delta.before.topics().by_id(*id).is_none()));
        for (resource, _) in delta.after.all_configs() {
            let same = delta.before.configs(resource) == delta.after.configs(resource);
            prop_assert_eq!(same, !delta.changed_configs().any(|item| item == resource));
        }
    }
}

#[test]
fn a_partition_change_bumps_the_leader_epoch_only_if_it_names_a_leader() {
    let unset = change(1, 0);
    #[rustfmt::skip] // columns
    let table = [
        // change                                                     leader   leader epoch, partition epoch, isr
        ("isr",        records::PartitionChangeRecord { isr: Some(vec![1]), ..unset.clone() },      Some(1), 0, 1, 1),
        ("new leader", records::PartitionChangeRecord { leader: 2, ..unset.clone() },               Some(2), 1, 1, 2),
        ("same leader",records::PartitionChangeRecord { leader: 1, ..unset.clone() },               Some(1), 1, 1, 2),
        ("no leader",  records::PartitionChangeRecord { leader: -1, ..unset.clone() },              None,    1, 1, 2),
    ];
    for (case, change, leader, leader_epoch, partition_epoch, isr) in table {
        let image = image_from_records(&[
            topic("t", 1),
            partition(1, 0, &[1, 2]),
            MetadataRecord::PartitionChange(change),
        ]);
        let partition = image.topic("t").unwrap().partition(0).unwrap().clone();
        assert_eq!(partition.leader, leader.map(BrokerId), "{case}");
        assert_eq!(partition.leader_epoch, LeaderEpoch(leader_epoch), "{case}");
        assert_eq!(partition.partition_epoch, partition_epoch, "{case}");
        assert_eq!(partition.isr.len(), isr, "{case}");
    }
}

#[test]
fn removing_a_topic_removes_its_configs() {
    let image = image_from_records(&[
        topic("t", 1),
        partition(1, 0, &[1]),
        config(ConfigResourceType::Topic, "t", "retention.ms", Some("1")),
        config(ConfigResourceType::Topic, "other", "retention.ms", Some("1")),
        MetadataRecord::RemoveTopic(records::RemoveTopicRecord { topic_id: Uuid::from_u128(1) }),
    ]);
    assert!(image.topics().is_empty() && image.topic("t").is_none());
    assert_eq!(image.topic_configs("t"), None);
    assert!(image.topic_configs("other").is_some());
}

#[test]
#[should_panic(expected = "broken")]
fn a_record_for_an_unknown_topic_breaks_an_invariant() {
    image_from_records(&[partition(1, 0, &[1])]);
}

fn entries(base_offset: i64, records: &[MetadataRecord]) -> Vec<JournalEntry> {
    let entry = |(index, record): (usize, &MetadataRecord)| JournalEntry {
        position: Position(base_offset + index as i64),
        timestamp_ms: 0,
        kind: EntryKind::Plain,
        record: Some(Record::encode(record)),
    };
    records.iter().enumerate().map(entry).collect()
}

#[test]
fn subscribers_are_notified_in_order_before_readers_see_the_image() {
    let publisher = Arc::new(Publisher::new());
    let notifications = Arc::new(Mutex::new(Vec::new()));
    for name in ["first", "second"] {
        let notifications = notifications.clone();
        let publisher = Arc::downgrade(&publisher);
        publisher.upgrade().unwrap().subscribe(move |delta: &MetadataDelta| {
            let visible_offset = publisher.upgrade().unwrap().image().end_offset;
            let created =
                delta.created_topics().map(|topic| topic.name.to_string()).collect::<Vec<_>>();
            notifications.lock().unwrap().push((
                name,
                created,
                delta.after.end_offset,
                visible_offset,
            ));
        });
    }
    let log = entries(0, &[topic("a", 1), topic("b", 2)]);
    publisher.publish(&log[..1]).unwrap();
    publisher.publish(&log).unwrap(); // The first entry is skipped.
    publisher.publish(&log).unwrap(); // Nothing is new, so no subscriber is notified.
    let expected = [
        ("first", vec!["a".to_owned()], 1, 0),
        ("second", vec!["a".to_owned()], 1, 0),
        ("first", vec!["b".to_owned()], 2, 1),
        ("second", vec!["b".to_owned()], 2, 1),
    ];
    assert_eq!(*notifications.lock().unwrap(), expected);
    assert_eq!(*publisher.applied_offset().borrow(), 2);
}

#[test]
fn a_snapshot_is_published_as_a_delta_and_a_late_subscriber_catches_up() {
    let publisher = Publisher::new();
    publisher.publish(&entries(0, &[topic("a", 1), topic("b", 2)])).unwrap();
    let notifications = Arc::new(Mutex::new(Vec::new()));
    let sink = notifications.clone();
    publisher.subscribe(move |delta: &MetadataDelta| {
        let names = |topics: Vec<&Arc<TopicImage>>| {
            topics.iter().map(|item| item.name.to_string()).collect()
        };
        let names: (Vec<_>, Vec<String>) =
            (names(delta.created_topics().collect()), names(delta.deleted_topics().collect()));
        sink.lock().unwrap().push(names);
    });
    let other = image_from_records(&[topic("b", 2), topic("c", 3)]);
    let records: Vec<_> = other.to_records().map(|record| Record::encode(&record)).collect();
    CommitSink::install_snapshot(&publisher, &records, 10);
    let expected = [
        (vec!["a".to_owned(), "b".to_owned()], vec![]),
        (vec!["c".to_owned()], vec!["a".to_owned()]),
    ];
    assert_eq!(*notifications.lock().unwrap(), expected);
    assert_eq!(publisher.snapshot(), records);
    assert_eq!(publisher.image().end_offset, 10);
}

#[test]
fn a_publisher_adopts_only_newer_images_of_another() {
    let (source, publisher) = (Publisher::new(), Publisher::new());
    let created = Arc::new(Mutex::new(Vec::new()));
    let sink = created.clone();
    publisher.subscribe(move |delta: &MetadataDelta| {
        sink.lock().unwrap().push(delta.created_topics().count());
    });
    source.publish(&entries(0, &[topic("a", 1)])).unwrap();
    let older = source.image();
    source.publish(&entries(1, &[topic("b", 2)])).unwrap();
    for image in [source.image(), older, source.image()] {
        publisher.publish_image(image);
    }
    assert_eq!(*created.lock().unwrap(), [2]);
    assert!(Arc::ptr_eq(&publisher.image(), &source.image()));
    assert_eq!(*publisher.applied_offset().borrow(), 2);
}

#[test]
fn a_record_of_an_unknown_type_publishes_nothing() {
    let publisher = Publisher::new();
    let mut log = entries(0, &[topic("a", 1), topic("b", 2)]);
    log[1].record = Some(JournalRecord { key: None, value: Some(b"\x01\x7f\x00".as_ref().into()) });
    assert_eq!(publisher.publish(&log).unwrap_err().offset, 1);
    assert!(publisher.image().topics().is_empty());
    publisher.on_commit(&log);
    publisher.on_commit(&log[..1]); // Nothing is applied after a failure.
    assert_eq!(publisher.failure().borrow().as_ref().map(|error| error.offset), Some(1));
    assert!(publisher.image().topics().is_empty());
}

#[test]
fn clear_elr_applies_to_one_topic_or_to_all() {
    let with_elr = |topic| {
        MetadataRecord::PartitionChange(records::PartitionChangeRecord {
            eligible_leader_replicas: Some(vec![2]),
            last_known_elr: Some(vec![1]),
            ..change(topic, 0)
        })
    };
    for (cleared, expected) in [("t", [0, 2]), ("", [0, 0]), ("gone", [2, 2])] {
        let mut image = Image::default();
        for (name, id) in [("t", 1), ("u", 2)] {
            let setup = [topic(name, id), partition(id, 0, &[1, 2]), with_elr(id)];
            setup.iter().for_each(|record| image.apply_record(record));
        }
        let record = records::ClearElrRecord { topic_name: cleared.into() };
        image.apply_record(&record.into());
        let remaining = ["t", "u"].map(|name| {
            let partition = image.topic(name).unwrap().partition(0).unwrap();
            partition.elr.len() + partition.last_known_elr.len()
        });
        assert_eq!(remaining, expected, "{cleared}");
    }
}

#[test]
fn a_resources_configs_are_copied_once_for_any_number_of_records() {
    let resource = ConfigResource::all_brokers();
    let set = |image: &mut Image, key: &str| {
        image.apply_record(&MetadataRecord::Config(records::ConfigRecord {
            resource_type: resource.kind as i8,
            resource_name: "".into(),
            name: key.into(),
            value: Some("1".into()),
            ..Default::default()
        }));
        Arc::as_ptr(image.configs(&resource).unwrap())
    };
    let mut image = Image::default();
    set(&mut image, "a");
    let earlier = image.clone();
    assert_eq!(set(&mut image, "b"), set(&mut image, "c"));
    assert_eq!([&earlier, &image].map(|it| it.configs(&resource).unwrap().len()), [1, 3]);
}
