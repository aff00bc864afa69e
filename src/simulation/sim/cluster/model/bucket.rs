//! The bucket's copy of a partition. It has only committed records, keeps them, and is whole by
//! itself: each key has the value that it had where the copy ends.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::PartitionKey;
use super::batch::Batch;
use super::history::Outcome;
use super::partition::PartitionModel;
use ottla_base::common::{LeaderEpoch, Offset, TopicId};
use ottla_config::Moment;
use ottla_metadata::SHARE_TOPIC;
use ottla_remote::{Bucket, Entry, Manifest, SimStore};

#[derive(Clone, Default)]
pub struct BucketCopy {
    pub manifest: Manifest,
    chunks: Vec<(Entry, Arc<[Batch]>)>,
}

/// The result of a call to a store's view.
pub(super) fn ready<T>(call: impl Future<Output = T>) -> T {
    match pin!(call).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("a view answers at once"),
    }
}

/// The partition whose manifest has the name `key`.
pub(super) fn partition_of_manifest(key: &str) -> Option<PartitionKey> {
    let (id, index) = key.strip_prefix("topics/")?.strip_suffix("/manifest")?.split_once('/')?;
    Some(PartitionKey { topic_id: id.parse().ok()?, index: index.parse().ok()? })
}

impl BucketCopy {
    /// Reads the partition's objects, except for the chunks that `known` has.
    pub fn read(store: &SimStore, key: PartitionKey, known: &Self) -> Self {
        Self::read_at(store, key, None, known)
    }

    pub fn read_at(
        store: &SimStore,
        key: PartitionKey,
        moment: Option<Moment>,
        known: &Self,
    ) -> Self {
        let folder = Bucket(Arc::new(store.view())).partition(TopicId(key.topic_id), key.index);
        let manifest = match moment {
            Some(_) => ready(folder.manifest_at(moment)),
            None => ready(folder.manifest()),
        };
        let manifest = manifest.expect("an intact manifest");
        let mut chunks = Vec::new();
        let mut offset = 0;
        while let Some(entry) =
            ready(folder.find_chunk(&manifest, offset, i64::MIN)).expect("an intact page")
        {
            chunks.push(known.chunks.iter().find(|it| it.0 == entry).cloned().unwrap_or_else(
                || {
                    let chunk = ready(folder.read(&manifest, &entry)).expect("an intact chunk");
                    (entry, Batch::split(&chunk.batches).into())
                },
            ));
            offset = entry.end_offset;
        }
        Self { manifest, chunks }
    }

    /// The first chunk may be of another leader's segment, and begin far below the start.
    pub fn retained_bytes(&self) -> u64 {
        let retained = self.batches().filter(|it| it.offsets().end > self.manifest.start_offset);
        retained.map(|it| it.bytes.len() as u64).sum()
    }

    /// Where the bucket ends after a cut at `offset`, which takes whole batches.
    fn end_after_cut(&self, offset: Offset) -> Offset {
        let batch = self.batches().find(|it| it.offsets().contains(&offset));
        batch.map_or(offset.min(self.manifest.end_offset), |it| it.header.base_offset)
    }

    pub fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.chunks.iter().flat_map(|(_, batches)| batches.iter())
    }
}

impl PartitionModel {
    /// The end of what the bucket gives back after a loss.
    pub fn backed_up_end(&self) -> Offset {
        match &self.bucket {
            Some(copy) if self.is_in_bucket() => {
                let cut =
                    self.registration.cut_after(LeaderEpoch(copy.manifest.stamp.leader_epoch));
                cut.map_or(copy.manifest.end_offset, |it| copy.end_after_cut(it.offset))
            }
            _ => 0,
        }
    }

    /// Whether the bucket has batches in whose place the history has others.
    pub fn has_lost_uploads(&self) -> bool {
        let mut batches = self.bucket.iter().flat_map(BucketCopy::batches);
        batches.any(|it| !self.history.contains(it, self.is_compacted()))
    }

    /// The bucket has all records below this, with their markers.
    pub(super) fn backed_up_stable_offset(&self) -> Offset {
        let end = self.backed_up_end();
        let open = self.history.range(0..end).iter().find(|it| match it.outcome {
            Outcome::Committed { marker } => marker >= end,
            outcome => outcome == Outcome::Open,
        });
        open.map_or(end, |it| it.batch.header.base_offset)
    }

    /// While tiering is off, a new leader serves without having stamped the manifest.
    fn may_lead_without_bucket(&self) -> bool {
        let elected = self.leader().and_then(|it| self.replicas.get(&it)?.snapshot());
        let epoch = self.registration.leader_epoch;
        self.may_leave_bucket && elected.is_some_and(|it| it.is_leader && it.leader_epoch == epoch)
    }

    pub(super) fn check_bucket(&mut self, copy: BucketCopy, wall_ms: i64) {
        let Manifest { start_offset, end_offset, version, stamp, .. } = copy.manifest;
        tracing::debug!(self.name, start_offset, end_offset, ?stamp, "manifest");
        let before = self.bucket.as_ref().map(|it| it.manifest.clone()).unwrap_or_default();
        assert!(version >= before.version && stamp >= before.stamp, "a manifest went back\n{self}");
        if self.may_leave_bucket {
            self.excuse_start(end_offset.max(before.end_offset));
        }
        if self.name.starts_with(SHARE_TOPIC) || self.has_expired(start_offset, 0, wall_ms) {
            self.excuse_start(start_offset);
        }
        self.bucket_states.push(copy.clone());
        // The bucket makes a mirror's cuts when it first gets a stamp from after them.
        let cut = self.registration.cut_after(LeaderEpoch(before.stamp.leader_epoch));
        let cut_end = cut.map_or(Offset::MAX, |it| it.offset);
        let kept_end = self.bucket.as_ref().map_or(0, |it| it.end_after_cut(cut_end));
        assert!(
            start_offset <= self.start_max && end_offset.max(self.start_max) >= kept_end,
            "the bucket has only {start_offset}..{end_offset}\n{self}"
        );
        let next_cut = self.registration.cut_after(LeaderEpoch(stamp.leader_epoch));
        let end_offset = next_cut.map_or(end_offset, |it| it.offset.min(end_offset));
        let offsets = start_offset..end_offset;
        let is_kept = |it: &&Batch| (start_offset + 1..=end_offset).contains(&it.offsets().end);
        let batches = Vec::from_iter(copy.batches().filter(is_kept).cloned());
        // The bucket wins after a loss. It then has abort markers of its own, or an old leader's records.
        let own = batches.iter().position(|it| !self.history.contains(it, self.is_compacted()));
        // An upload that was under way may land after the next leader has begun without the bucket.
        let is_deposed = stamp.leader_epoch < self.registration.leader_epoch.0;
        let is_late = own.is_some_and(|it| self.may_land_late(&batches[it], end_offset, &before));
        if is_late && is_deposed && self.may_lead_without_bucket() {
            self.bucket = Some(copy);
            return;
        }
        if let Some(first) = own {
            assert!(
                batches[first].offsets().end <= cut_end,
                "the bucket keeps records that were cut from a mirror\n{self}"
            );
            assert!(
                !self.may_leave_bucket || !self.has_lost_uploads(),
                "the bucket keeps lost records, after tiering was turned off before a damaged replica had read it\n{self}"
            );
            self.fork(batches[first].header.base_offset, "the bucket");
            batches[first..].iter().for_each(|it| self.commit(it.clone()));
        }
        // An incomplete replica that is elected adds its own records before it leads.
        let elected = self.leader().and_then(|it| self.replicas.get(&it)?.snapshot());
        let may_be_incomplete =
            end_offset < self.compacted_below && self.permitted_loss().is_some();
        if may_be_incomplete && elected.is_none_or(|it| !it.is_leader) {
            self.excuse_keys(end_offset..end_offset);
        }
        self.bucket = Some(copy);
        self.check_uploaded(&batches, offsets);
    }

    /// Whether an upload that began before the last loss may have brought this lost `batch`. It has
    /// continued the manifest `before`, or has replaced that after an earlier loss.
    fn may_land_late(&self, batch: &Batch, end_offset: Offset, before: &Manifest) -> bool {
        let is_replacement = (end_offset..before.end_offset).contains(&self.end_before_last_loss);
        self.was_discarded(batch)
            && (batch.header.base_offset >= before.end_offset || is_replacement)
    }

    fn check_uploaded(&mut self, batches: &[Batch], offsets: Range<Offset>) {
        let end_offset = offsets.end;
        let flaws = match self.is_compacted() {
            true => self.history.find_key_flaws(batches, offsets, end_offset, &self.excused_keys),
            false => Vec::from_iter(self.history.find_flaw(batches, offsets, false)),
        };
        self.report_flaws("the bucket", flaws);
    }
}
