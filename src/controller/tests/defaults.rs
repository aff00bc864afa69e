//! The replicas and the minimum ISR of topics for which nobody has set them.

use super::*;
use ottla_metadata::{
    FeatureRange, MIN_ISR_KEY, RELEASE_FEATURE, StatedSetting, THROWAWAY_FEATURE,
};
use ottla_protocol::records::metadata::{PartitionRecord, TopicRecord};

/// The features of a node of this release, whose file has the `stated` settings.
pub(super) fn features(stated: &[(StatedSetting, i32)]) -> Vec<FeatureRange> {
    let mut features = Vec::from_iter(FEATURES.iter().map(SupportedFeature::range));
    features.push(FeatureRange { name: RELEASE_FEATURE.into(), min: 0, max: 0 });
    features.extend(stated.iter().map(|(setting, value)| setting.to_feature(*value)));
    features
}

impl ControllerFixture {
    /// Like [`Self::with_elr`], with nodes of this release whose files set nothing.
    pub(super) fn without_settings(brokers: i32) -> Self {
        let mut fixture = Self::with_elr(0);
        fixture.config.default_replication_factor = None;
        fixture.config.features = features(&[]);
        (1..=brokers).for_each(|id| fixture.join(id, features(&[])));
        fixture
    }

    pub(super) fn join(&mut self, id: i32, features: Vec<FeatureRange>) {
        self.submit(RegisterBrokerParams { features, ..registration(id, 1) }).unwrap();
        self.keep_alive(&[id]);
    }

    fn replica_counts(&self) -> (usize, i16) {
        (self.partition().replicas.len(), self.partition().wanted_replicas)
    }

    fn effective_min_isr(&self) -> usize {
        let inherited = self.config.rules.min_insync_replicas(self.image());
        let min_isr = self.image().min_isr("t", self.partition(), inherited);
        min_isr.min(self.partition().min_isr_max())
    }

    pub(super) fn set_min_isr(&mut self, kind: ConfigResourceType, name: &str, value: &str) {
        let edit = ConfigEdit { key: MIN_ISR_KEY.into(), operation: 0, value: Some(value.into()) };
        let results = self.submit(AlterConfigsParams {
            recipient: Recipient::Broker(BrokerId(1)),
            resources: vec![ConfigEdits { kind: kind as i8, name: name.into(), edits: vec![edit] }],
            replaces_all: false,
            validate_only: false,
        });
        assert_eq!(results[0].result, Ok(()));
        self.fire_timers();
    }
}

#[test]
fn a_new_topic_gets_three_replicas_or_as_many_as_there_are_brokers() {
    for (brokers, replicas, min_isr) in [(1, 1, 1), (2, 2, 1), (3, 3, 2), (5, 3, 2)] {
        let mut fixture = ControllerFixture::without_settings(brokers);
        fixture.create_topic("t", 1, -1);
        assert_eq!(fixture.replica_counts(), (replicas, 3), "{brokers} brokers");
        assert_eq!(fixture.effective_min_isr(), min_isr, "{brokers} brokers");
    }
}

#[test]
fn a_number_of_replicas_that_a_client_or_any_file_has_chosen_stays() {
    let mut fixture = ControllerFixture::without_settings(3);
    fixture.create_topic("t", 1, 2);
    assert_eq!((fixture.replica_counts(), fixture.effective_min_isr()), ((2, 0), 1));

    let mut fixture = ControllerFixture::without_settings(2);
    fixture.join(3, features(&[(StatedSetting::ReplicationFactor, 1)]));
    fixture.create_topic("t", 1, -1);
    assert_eq!(fixture.replica_counts(), (1, 0));
}

#[test]
fn throwaway_brokers_count_only_if_there_are_no_others() {
    for (lasting_count, replicas, min_isr) in [(0, 1, 1), (2, 2, 1), (3, 3, 2)] {
        let mut fixture = ControllerFixture::without_settings(lasting_count);
        let mark = FeatureRange { name: THROWAWAY_FEATURE.into(), min: 0, max: 0 };
        let throwaway = [features(&[]), vec![mark]].concat();
        (4..=6).for_each(|id| fixture.join(id, throwaway.clone()));
        fixture.create_topic("t", 1, -1);
        assert_eq!(fixture.replica_counts().0, replicas);
        assert!(fixture.partition().replicas.iter().all(|id| (id.0 >= 4) == (lasting_count == 0)));
        assert_eq!(fixture.image().stored_min_isr().unwrap_or(1), min_isr);
    }
}

#[test]
fn a_growing_partition_needs_two_in_sync_only_once_it_has_three_replicas() {
    let mut fixture = ControllerFixture::without_settings(1);
    fixture.create_topic("t", 1, -1);
    (2..=3).for_each(|id| fixture.join(id, features(&[])));
    assert_eq!(fixture.reassign(Some(&[1, 2, 3])), 0);
    assert_eq!(fixture.effective_min_isr(), 1);
    fixture.set_isr(&[1, 2, 3]);
    assert_eq!(fixture.effective_min_isr(), 2);
}

#[test]
fn a_topic_that_is_created_while_two_of_three_brokers_are_down_is_writable() {
    let mut fixture = ControllerFixture::without_settings(3);
    (2..=3).for_each(|id| fixture.fence(id));
    fixture.create_topic("t", 1, -1);
    assert_eq!((fixture.replica_counts(), fixture.effective_min_isr()), ((3, 3), 1));
    fixture.keep_alive(&[2]);
    fixture.set_isr(&[1, 2]);
    fixture.set_isr(&[1]);
    assert_eq!(fixture.effective_min_isr(), 2, "two have been in sync");
}

#[test]
fn so_is_a_restored_one_whose_followers_are_still_downloading() {
    let mut fixture = ControllerFixture::without_settings(3);
    let topic_id = Uuid::from_u128(7);
    let records = [
        TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into(),
        PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1, 2, 3],
            ..Default::default()
        }
        .into(),
    ];
    fixture.submit(RestoreMetadataParams { records: &records });
    assert_eq!(fixture.effective_min_isr(), 1);
}

#[test]
fn a_partition_that_was_given_fewer_replicas_does_not_grow_again() {
    let mut fixture = ControllerFixture::without_settings(3);
    fixture.create_topic("t", 1, -1);
    let leader = fixture.partition().leader.unwrap().0;
    assert_eq!(fixture.reassign(Some(&[leader])), 0);
    assert_eq!(fixture.replica_counts(), (1, 0));
}

#[test]
fn the_minimum_isr_is_the_topics_then_the_operators_then_that_of_the_files() {
    let mut fixture = ControllerFixture::without_settings(3);
    fixture.create_topic("t", 1, -1);
    fixture.join(4, features(&[(StatedSetting::MinIsr, 1)]));
    assert_eq!(fixture.effective_min_isr(), 1);
    fixture.join(5, features(&[(StatedSetting::MinIsr, 3)]));
    assert_eq!(fixture.effective_min_isr(), 3, "the highest file counts");
    fixture.set_min_isr(ConfigResourceType::Broker, "", "1");
    fixture.join(6, features(&[(StatedSetting::MinIsr, 2)]));
    assert_eq!(fixture.effective_min_isr(), 1);
    fixture.set_min_isr(ConfigResourceType::Topic, "t", "2");
    assert_eq!(fixture.effective_min_isr(), 2);
}

#[test]
fn a_stored_one_of_unknown_origin_counts_as_unset_once_all_nodes_are_upgraded() {
    for (stored, upgraded) in [(1, 2), (3, 3)] {
        let mut fixture = ControllerFixture::without_settings(0);
        fixture.replay(&[min_isr::derived_record(stored, Default::default())]);
        fixture.join(4, registration(4, 1).features);
        (1..=3).for_each(|id| fixture.join(id, features(&[])));
        assert_eq!(fixture.image().stored_min_isr(), Some(stored));
        fixture.submit(UnregisterBrokerParams { id: BrokerId(4) }).unwrap();
        fixture.fire_timers();
        assert_eq!(fixture.image().stored_min_isr(), Some(upgraded));
    }
}
