//! The bucket's earlier states. Each reads as it did, until it expires or is purged.

use std::sync::Arc;

use super::bucket::{BucketCopy, ready};
use super::partition::PartitionModel;
use super::{Batch, PartitionKey, RecordModel};
use ottla_base::common::TopicId;
use ottla_base::env::Random;
use ottla_config::Moment;
use ottla_remote::{Bucket, Owner, SimStore};

/// Reading all states of a long run would take most of its time.
const SAMPLE_COUNT: usize = 12;

impl BucketCopy {
    fn is_like(&self, other: &Self) -> bool {
        let describe = |it: &Self| {
            let manifest = &it.manifest;
            let txns = manifest.open_txns().iter().map(|it| (it.producer_id, it.first_offset));
            (
                manifest.start_offset,
                manifest.last_epoch(),
                Vec::from_iter(txns),
                it.batches().count(),
            )
        };
        // Each replica's cleaner puts its own delete horizon into a batch.
        let are_alike =
            |(a, b): (&Batch, &Batch)| a.bytes == b.bytes || (a.is_part_of(b) && b.is_part_of(a));
        self.manifest.end_offset == other.manifest.end_offset
            && ((describe(self) == describe(other)
                && self.batches().zip(other.batches()).all(are_alike))
                || (self.manifest.is_empty() && other.manifest.is_empty()))
    }
}

impl PartitionModel {
    fn check_points(&self, store: &SimStore, key: PartitionKey, owner: &Owner, random: &Random) {
        let start_ms = owner.points.map_or(i64::MAX, |it| it.start_ms);
        let kept = Vec::from_iter(
            self.bucket_states.iter().filter(|it| it.manifest.written_ms >= start_ms),
        );
        for _ in 0..SAMPLE_COUNT.min(kept.len()) {
            let state = kept[random.below(kept.len() as u64) as usize];
            let moment = Moment::Time(state.manifest.written_ms);
            let found = BucketCopy::read_at(store, key, Some(moment), &BucketCopy::default());
            assert!(
                found.is_like(state),
                "a restore point has changed\n  {moment} was {:?}\n  and is {:?}\n{self}",
                state.manifest,
                found.manifest
            );
        }
    }
}

impl RecordModel {
    pub fn check_points(&mut self, random: &Random) {
        self.check_uploads();
        let Some(store) = &self.store else { return };
        let bucket = Bucket(Arc::new(store.view()));
        let Some(owner) = ready(bucket.owner()).expect("an intact owner").0 else { return };
        let generations = ready(bucket.generation_numbers()).expect("intact generations");
        for (key, partition) in &self.partitions {
            if self.image.topics().by_id(TopicId(key.topic_id)).is_none() {
                continue;
            }
            let folder = self.folder_of(*key);
            partition.check_points(store, folder, &owner, random);
            for &generation in &generations {
                let moment = Some(Moment::Generation(generation));
                let found = BucketCopy::read_at(store, folder, moment, &BucketCopy::default());
                let mut states = partition.bucket_states.iter().map(|it| &it.manifest);
                let last = states.rfind(|it| it.stamp.generation == generation);
                assert!(
                    last.is_none_or(|it| it.version <= found.manifest.version),
                    "a restore has not kept the earlier generation\n{partition}"
                );
            }
        }
    }
}
