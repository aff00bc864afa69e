//! Declaring, opening and closing the copies of another cluster's topics.

use super::*;
use crate::CutMirrorsParams;
use crate::error::MirrorError;
use MirrorChange::{Close, CutOver, Declare, FailOver};
use ottla_metadata::MetadataDelta;
use ottla_protocol::messages::ottla_mirror::{SourcePartition, SourceTopic};
use ottla_protocol::messages::registration::RequestedCut;
use ottla_protocol::records::metadata::{ConfigRecord, RemoteStateRecord};

fn source(name: &str, id: u128, epochs: &[i32]) -> SourceTopic {
    let partitions = epochs.iter().map(|it| SourcePartition::default().with_leader_epoch(*it));
    SourceTopic {
        name: name.into(),
        topic_id: Uuid::from_u128(id << 64),
        partitions: partitions.collect(),
        ..SourceTopic::default()
    }
}

fn request(change: MirrorChange, topic: SourceTopic) -> MirrorTopicsParams {
    MirrorTopicsParams { change, source_cluster_id: "old".into(), topics: vec![topic] }
}

impl ControllerFixture {
    /// Changes the topic `t`, and returns each partition's leader epoch and whether it is closed.
    fn mirror(&mut self, change: MirrorChange, epochs: &[i32]) -> Vec<(i32, bool)> {
        let request = request(change, source("t", 1, epochs));
        assert_eq!(self.submit(request.clone()), Ok(Some(vec![Ok(())])));
        assert_eq!(self.decide(&request).1, [], "a repeat changes nothing");
        let partitions = self.image().topic("t").unwrap().partitions.values();
        partitions.map(|it| (it.leader_epoch.0, it.is_closed())).collect()
    }

    fn next_id_block(&mut self) -> i64 {
        let broker_epoch = self.broker(1).epoch;
        self.submit(AllocateProducerIdsParams { broker: BrokerId(1), broker_epoch })
            .unwrap()
            .first
            .0
    }
}

#[test]
fn epochs_stay_ahead_of_the_source_and_rise_with_each_opening_and_closing() {
    let mut fixture = ControllerFixture::new(1);
    assert_eq!(fixture.mirror(Declare, &[7]), [(1_007, true)]);
    assert_eq!(fixture.mirror(Declare, &[507, 3]), [(1_007, true), (1_003, true)]);
    assert_eq!(fixture.mirror(Declare, &[508, 0]), [(1_508, true), (1_003, true)]);
    assert_eq!(fixture.mirror(CutOver, &[]), [(1_509, false), (1_004, false)]);
    assert_eq!(fixture.mirror(Close, &[0, 2_000]), [(1_510, true), (3_000, true)]);
}

#[test]
fn producer_ids_move_once_and_a_snapshot_knows_which_are_forgotten() {
    for (opening, forgets_foreign) in [(CutOver, false), (FailOver, true)] {
        let mut fixture = ControllerFixture::new(1);
        let earlier = fixture.next_id_block();
        fixture.mirror(Declare, &[0]);
        let moved = fixture.next_id_block();
        assert!((1 << 40..1 << 52).contains(&moved));
        fixture.mirror(Declare, &[0, 0]);
        fixture.mirror(opening, &[]);
        assert_eq!(fixture.next_id_block(), moved + 1_000);

        let mut image = Image::default();
        fixture.image().to_records().for_each(|record| image.apply_record(&record));
        assert_eq!(image.topic("t"), fixture.image().topic("t"));
        assert_eq!(image.skipped_producer_ids(), fixture.image().skipped_producer_ids());
        let ranges = &image.topic("t").unwrap().mirror().unwrap().forgotten_ids;
        let is_forgotten = |id| ranges.iter().any(|it| (it.start..it.end).contains(&id));
        assert_eq!([earlier, moved, moved + 1_000].map(is_forgotten), [true; 3]);
        assert_eq!([earlier + 1_000, moved - 1].map(is_forgotten), [forgets_foreign; 2]);
    }
}

#[test]
fn more_partitions_than_fit_in_a_batch_are_all_declared_opened_and_closed() {
    let mut fixture = ControllerFixture::new(1);
    fixture.batch_bytes_max = 4_000;
    for (change, state) in
        [(Declare, (1_000, true)), (CutOver, (1_001, false)), (Close, (1_002, true))]
    {
        assert_eq!(fixture.decide(&request(change, source("t", 1, &[0; 200]))).0, Ok(None));
        assert!(fixture.image().topic("t").unwrap().is_closed());
        assert_eq!(fixture.mirror(change, &[0; 200]), [state; 200]);
    }
}

#[test]
fn a_refused_topic_changes_nothing() {
    let mut fixture = ControllerFixture::new(1);
    fixture.mirror(Declare, &[0, 0]);
    fixture.mirror(CutOver, &[]);
    let closed = request(Declare, source("closed", 2, &[0]));
    fixture.submit(closed.clone()).unwrap();
    let exists = || ControllerError::TopicExists("t".into());
    let table = [
        (request(Declare, source("t", 1, &[0, 0])), MirrorError::Open.into()),
        (request(Close, source("t", 1, &[0])), MirrorError::MorePartitions(2).into()),
        (request(Close, source("t", 0, &[0, 0])), exists()),
        (request(Close, source("t", 3, &[0, 0])), exists()),
        (request(Declare, source("u", 1, &[0])), exists()),
        (request(Declare, source("u", 3, &[i32::MAX])), MirrorError::OutOfRange.into()),
        (request(Declare, source("__consumer_offsets", 3, &[0])), MirrorError::Internal.into()),
        (request(CutOver, source("closed", 3, &[])), ControllerError::UnknownTopicId),
        (
            MirrorTopicsParams { source_cluster_id: "other".into(), ..closed },
            MirrorError::OtherSource("old".into()).into(),
        ),
    ];
    for (request, error) in table {
        assert_eq!(fixture.decide(&request), (Ok(Some(vec![Err(error)])), vec![]));
    }
    let topics = vec![NewPartitions { name: "closed".into(), count: 2, assignments: None }];
    let results = fixture.submit(CreatePartitionsParams { topics, ..Default::default() });
    assert_eq!(code_and_message(&results[0].result), (44, MirrorError::Closed.to_string()));
}

#[test]
fn a_broker_that_skips_images_tells_a_new_copy_from_a_topic_that_was_closed_again() {
    let mut fixture = ControllerFixture::new(1);
    fixture.mirror(Declare, &[0]);
    let before = Arc::new(fixture.image().clone());
    let deleted_and_created = |image: &Image| {
        let delta = MetadataDelta::between(before.clone(), Arc::new(image.clone()));
        (delta.deleted_topics().count(), delta.created_topics().count())
    };
    fixture.mirror(FailOver, &[]);
    fixture.mirror(Close, &[0]);
    assert_eq!(deleted_and_created(fixture.image()), (0, 0));
    let topics = vec![TopicReference { name: Some("t".into()), ..Default::default() }];
    fixture.submit(DeleteTopicsParams { topics, ..Default::default() });
    fixture.mirror(Declare, &[0]);
    assert_eq!(deleted_and_created(fixture.image()), (1, 1));
}

#[test]
fn a_tiered_topic_is_closed_only_when_all_nodes_can_cut_the_bucket() {
    let mut fixture = ControllerFixture::new(1);
    fixture.mirror(Declare, &[0]);
    fixture.mirror(CutOver, &[]);
    let (resource_name, name) = ("t".into(), "remote.storage.enable".into());
    fixture.replay(&[ConfigRecord {
        resource_type: 2,
        resource_name,
        name,
        value: Some("true".into()),
        ..Default::default()
    }
    .into()]);
    assert_eq!(fixture.mirror(Close, &[0]), [(1_002, true)]);
}

#[test]
fn a_new_copy_does_not_share_the_folder_of_a_deleted_one() {
    let mut fixture = ControllerFixture::new(1);
    let claim = RemoteStateRecord { generation: 1, ..Default::default() };
    fixture.replay(&[claim.into()]);
    fixture.mirror(Declare, &[0]);
    let old = fixture.image().topic("t").unwrap().clone();
    let topics = vec![TopicReference { name: Some("t".into()), ..Default::default() }];
    fixture.submit(DeleteTopicsParams { topics, ..Default::default() });
    fixture.mirror(Declare, &[0]);
    let new = fixture.image().topic("t").unwrap();
    assert!(new.id == old.id && new.folder_id != old.folder_id);
    assert_eq!(Vec::from_iter(&fixture.image().remote().deleted_topics), [&old.folder_id]);
}

#[test]
fn a_copy_has_as_many_replicas_as_its_source_and_at_least_three() {
    for (source_replica_count, replicas) in [(1, 3), (4, 4), (6, 5)] {
        let mut fixture = ControllerFixture::without_settings(5);
        let topic = SourceTopic { source_replica_count, ..source("t", 1, &[0]) };
        fixture.submit(request(Declare, topic)).unwrap();
        assert_eq!(fixture.partition().replicas.len(), replicas);
    }
}

#[test]
fn only_a_fail_over_of_the_schemas_skips_the_ids_that_may_not_have_arrived() {
    for (opening, highest) in [(CutOver, 7), (FailOver, 1_007)] {
        let mut fixture = ControllerFixture::new(1);
        let saved = fixture.image().schema_id_records(&[(".".into(), 7)].into());
        fixture.replay(&Vec::from_iter(saved.into_iter().map(Into::into)));
        for change in [Declare, opening, opening] {
            fixture.submit(request(change, source("_schemas", 1, &[0]))).unwrap();
        }
        let mut ids = fixture.image().highest_schema_ids();
        assert_eq!(ids.find(|(context, _)| **context == *".").unwrap().1, highest);
    }
}

impl ControllerFixture {
    /// Asks as the leader of `t-0`, who is `epochs_behind`. Returns the epoch and offset of each cut.
    fn cut_mirror(&mut self, offset: i64, epochs_behind: i32) -> Vec<(i32, i64)> {
        let partition = |it: &Self| it.image().topic("t").unwrap().partitions[&0].clone();
        let cut = RequestedCut {
            topic_id: Uuid::from_u128(1 << 64),
            partition: 0,
            leader_epoch: partition(self).leader_epoch.0 - epochs_behind,
            offset,
        };
        let (broker, broker_epoch) = (BrokerId(1), self.broker(1).epoch);
        let request = CutMirrorsParams { broker, broker_epoch, cuts: vec![cut] };
        assert_eq!(self.submit(request.clone()), Ok(true));
        assert_eq!(self.decide(&request).1, [], "a repeat changes nothing");
        let cuts = partition(self).mirror.as_ref().unwrap().cuts.clone();
        cuts.iter().map(|it| (it.leader_epoch, it.offset)).collect()
    }
}

#[test]
fn a_cut_begins_an_epoch_and_outlasts_an_opening_unless_a_lower_one_follows() {
    let mut fixture = ControllerFixture::without_settings(1);
    fixture.mirror(Declare, &[0]);
    assert_eq!(fixture.cut_mirror(50, 1), [], "a deposed leader cuts nothing");
    assert_eq!(fixture.cut_mirror(50, 0), [(1_001, 50)]);
    assert_eq!(fixture.cut_mirror(70, 0), [(1_001, 50), (1_002, 70)]);
    assert_eq!(fixture.cut_mirror(60, 0), [(1_001, 50), (1_003, 60)]);
    fixture.mirror(FailOver, &[]);
    assert_eq!(fixture.cut_mirror(10, 0), [(1_001, 50), (1_003, 60)], "an open topic is not cut");
    fixture.mirror(Close, &[0]);
    assert_eq!(fixture.cut_mirror(55, 0), [(1_001, 50), (1_006, 55)]);
}

#[test]
fn the_oldest_cuts_are_merged_at_the_lowest_offset() {
    let mut fixture = ControllerFixture::without_settings(1);
    fixture.mirror(Declare, &[0]);
    for offset in 1..70 {
        fixture.cut_mirror(offset, 0);
    }
    let cuts = fixture.cut_mirror(70, 0);
    assert_eq!((cuts.len(), cuts[0], cuts[1]), (64, (1_007, 1), (1_008, 8)));
}

#[test]
fn no_cut_is_committed_while_a_node_of_the_previous_release_is_registered() {
    let mut fixture = ControllerFixture::without_settings(1);
    fixture.submit(remote_registration(2, 1)).unwrap();
    let (broker, broker_epoch) = (BrokerId(1), fixture.broker(1).epoch);
    let result = fixture.submit(CutMirrorsParams { broker, broker_epoch, cuts: Vec::new() });
    assert_eq!(result, Err(MirrorError::OldNode(BrokerId(2)).into()));
}
