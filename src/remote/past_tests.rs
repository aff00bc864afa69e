//! Every earlier state of a partition reads as it did, and nothing else is kept.

use ottla_base::common::EpochStarts;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::tests::{TOPIC, TestBucket, chunk, marker};
use crate::*;
use ottla_base::common::Offset;
use ottla_base::env::Random;
use ottla_config::Moment;
use ottla_protocol::batch::batches;

const RETENTION_MS: i64 = 40_000;
const SECOND: Duration = Duration::from_secs(1);

/// What a restore gets of a manifest.
#[derive(Debug, PartialEq)]
struct Content {
    offsets: std::ops::Range<Offset>,
    batches: Vec<Bytes>,
    open_txns: Vec<Offset>,
    aborted_txns: BTreeSet<Offset>,
    max_timestamp: Option<i64>,
    newest_ms: i64,
}

async fn content(folder: &PartitionFolder, manifest: &Manifest) -> Content {
    let mut found = Content {
        offsets: manifest.start_offset..manifest.end_offset,
        batches: Vec::new(),
        open_txns: manifest.open_txns().iter().map(|it| it.first_offset).collect(),
        aborted_txns: BTreeSet::new(),
        max_timestamp: manifest.max_timestamp(),
        newest_ms: manifest.newest_ms(),
    };
    let mut offset = manifest.start_offset;
    while let Some(entry) = folder.find_chunk(manifest, offset, i64::MIN).await.unwrap() {
        let chunk = folder.read(manifest, &entry).await.unwrap();
        found.batches.extend(batches(&chunk.batches).flatten().map(|it| it.1));
        let ended = chunk.aborted_txns.iter().filter(|it| it.marker_offset < manifest.end_offset);
        found.aborted_txns.extend(ended.map(|it| it.first_offset));
        offset = entry.end_offset;
    }
    found
}

/// A writer that does all that leaders and restores do, and remembers each state.
struct History {
    it: TestBucket,
    random: Random,
    generation: i64,
    points: Option<Points>,
    states: Vec<(Moment, Content)>,
}

impl History {
    async fn begin(&self) -> ManifestChange<'_> {
        let stamp = Stamp { generation: self.generation, leader_epoch: 0 };
        let change = ManifestChange::begin(&self.it.folder, &self.it.env, stamp).await.unwrap();
        change.with_points(self.points)
    }

    async fn content_at(&self, moment: Option<Moment>) -> Content {
        // This folder has no page in its memory.
        let folder = self.it.bucket.partition(TOPIC, 0);
        content(&folder, &folder.manifest_at(moment).await.unwrap()).await
    }

    /// Adds a record or a marker. A merge may leave out the first record, as after a pass of the cleaner.
    async fn append(&self, change: &mut ManifestChange<'_>) {
        let manifest = change.manifest().clone();
        let end = manifest.end_offset;
        let is_ending = !manifest.open_txns().is_empty() && self.random.below(3) == 0;
        let new = if is_ending { marker(end, self.random.below(2) == 0) } else { chunk(end) };
        let base_offset = manifest.merge_base(self.random.below(300), manifest.start_offset);
        let mut all = content(&self.it.folder, &manifest).await.batches;
        all.retain(|it| batches(it).flatten().all(|(header, _)| header.base_offset >= base_offset));
        all.drain(..all.len().min(usize::from(self.random.below(10) == 0)));
        all.push(new.batches);
        let chunk = Chunk { base_offset, batches: all.concat().into(), aborted_txns: Vec::new() };
        change.add_chunk(chunk, &EpochStarts::UNKNOWN, 0).await.unwrap();
    }

    async fn restore(&mut self) {
        self.states.push((Moment::Generation(self.generation), self.content_at(None).await));
        let moment = self.states[self.random.below(self.states.len() as u64) as usize].0;
        let earlier = self.it.folder.manifest_at(Some(moment)).await.unwrap();
        self.generation += 1;
        let mut change = self.begin().await;
        change.keep_generations(&[self.generation - 1]).await.unwrap();
        change.roll_back(earlier);
        change.swap().await.unwrap();
    }

    async fn step(&mut self) {
        self.it.env.clock.sleep(SECOND).await;
        self.points =
            Points::renewed(self.points, RETENTION_MS, self.it.env.clock.wall_ms(), 1_000);
        let start_ms = self.points.unwrap().start_ms;
        self.states.retain(|(moment, _)| !matches!(moment, Moment::Time(ms) if *ms < start_ms));
        if self.random.below(40) == 0 {
            self.restore().await;
        }
        let mut change = self.begin().await;
        let Manifest { start_offset, end_offset, .. } = *change.manifest();
        match self.random.below(30) {
            0 => change.begin_anew(end_offset, Compaction::default()).await.unwrap(),
            1 => change.raise_start((start_offset + end_offset) / 2).await.unwrap(),
            2..6 => drop(change.sweep().await.unwrap()),
            _ => self.append(&mut change).await,
        }
        // Such a swap leaves its point behind.
        if self.random.below(10) == 0 {
            self.begin().await.swap().await.unwrap();
        }
        let _ = change.commit().await;
        let now_ms =
            self.it.folder.manifest().await.unwrap().written_ms.max(self.it.env.clock.wall_ms());
        self.states.push((Moment::Time(now_ms), self.content_at(None).await));
    }
}

#[tokio::test(start_paused = true)]
async fn each_moment_reads_as_it_did_until_it_expires_or_is_purged() {
    for seed in ottla_base::env::seeds::sample(12) {
        let (it, random) = (TestBucket::with_chunks(0).await, Random::seeded(seed));
        let mut history = History { it, random, generation: 1, points: None, states: Vec::new() };
        for step in 0..150 {
            history.step().await;
            for (moment, expected) in history.states.iter().skip(step % 5).step_by(5) {
                let found = history.content_at(Some(*moment)).await;
                assert!(
                    found.offsets.is_empty() && expected.offsets.is_empty() || found == *expected,
                    "seed {seed}, {moment}:\n{found:?}\n{expected:?}"
                );
            }
        }
        let newest = history.content_at(None).await;
        history.points =
            Points::renewed(history.points, 1, history.it.env.clock.wall_ms() + 9, 1_000);
        history.begin().await.sweep().await.unwrap();
        assert_eq!(history.it.keys(".point"), [""; 0]);
        for generation in 1..history.generation {
            let keeping = Keeping::AllButGeneration(history.points, generation);
            history.it.folder.purge_past(keeping).await.unwrap();
            for (moment, expected) in &history.states {
                if matches!(moment, Moment::Generation(it) if *it > generation) {
                    assert_eq!(history.content_at(Some(*moment)).await.batches, expected.batches);
                }
            }
        }
        let manifest = history.it.folder.manifest().await.unwrap();
        let mut names =
            BTreeSet::from_iter(history.it.bucket.0.list(&history.it.folder.path).await.unwrap());
        history.it.folder.claim(&manifest, &mut names).await.unwrap();
        assert_eq!(Vec::from_iter(names), ["manifest"]);
        assert_eq!(history.content_at(None).await, newest);
    }
}

/// Three chunks, of which the first has been deleted and is kept. Returns the moment before that.
async fn delete_first_chunk(it: &TestBucket) -> (Option<Points>, Moment) {
    it.env.clock.sleep(SECOND).await;
    let now_ms = it.env.clock.wall_ms();
    let points = Points::renewed(None, RETENTION_MS, now_ms, 0);
    it.env.clock.sleep(SECOND).await;
    let mut change = it.begin(0).await.unwrap().with_points(points);
    change.raise_start(1).await.unwrap();
    assert_eq!(change.commit().await, Ok(0));
    (points, Moment::Time(now_ms))
}

#[tokio::test(start_paused = true)]
async fn uploads_cost_no_further_put_and_a_deletion_costs_one() {
    let it = TestBucket::with_chunks(1).await;
    let (points, before) = (Points::renewed(None, RETENTION_MS, 0, 0), it.store.counts().puts);
    for offset in 1..3 {
        it.upload(chunk(offset)).await.with_points(points).commit().await.unwrap();
    }
    assert_eq!(it.store.counts().puts - before, 2 * 2);
    let (points, _) = delete_first_chunk(&it).await;
    assert_eq!(it.store.counts().puts - before, 2 * 2 + 2);
    let manifest = it.folder.manifest().await.unwrap();
    assert_eq!(it.folder.point_bytes(&manifest, points).await, Ok(chunk(0).batches.len() as u64));
}

#[tokio::test(start_paused = true)]
async fn a_purged_or_lost_point_is_an_error_and_never_another_state() {
    let it = TestBucket::with_chunks(3).await;
    let (_, moment) = delete_first_chunk(&it).await;
    assert_eq!(it.folder.manifest_at(Some(moment)).await.unwrap().start_offset, 0);
    assert_eq!(it.folder.purge_past(Keeping::NoDeletedRecords).await, Ok(2));
    assert!(matches!(it.folder.manifest_at(Some(moment)).await, Err(RemoteError::NoState(..))));
    assert_eq!(it.read(1).await.unwrap().0, chunk(1).batches);
}

#[tokio::test(start_paused = true)]
async fn once_the_points_are_off_and_swept_deletions_are_immediate_again() {
    let it = TestBucket::with_chunks(3).await;
    delete_first_chunk(&it).await;
    assert_eq!(it.sweep().await, 2);
    let mut change = it.begin(1).await.unwrap();
    change.raise_start(2).await.unwrap();
    assert_eq!(change.commit().await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_purge_leaves_the_points_that_have_no_deleted_records() {
    let it = TestBucket::with_chunks(3).await;
    let (points, _) = delete_first_chunk(&it).await;
    let after = Moment::Time(it.env.clock.wall_ms());
    for offset in 3..30 {
        it.env.clock.sleep(SECOND).await;
        it.upload(chunk(offset)).await.with_points(points).commit().await.unwrap();
    }
    assert!(it.keys(".point").len() > 1);
    assert_eq!(it.folder.purge_past(Keeping::NoDeletedRecords).await, Ok(2));
    assert_eq!(it.folder.manifest_at(Some(after)).await.unwrap().end_offset, 3);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_its_manifest_neither_hides_nor_sweeps_the_points() {
    let it = TestBucket::with_chunks(3).await;
    let (points, before) = delete_first_chunk(&it).await;
    let lost_moment = Moment::Time(it.env.clock.wall_ms());
    it.store.with_objects(|all| all.remove(&it.folder.key("manifest")));
    for offset in 0..9 {
        it.env.clock.sleep(SECOND).await;
        let mut change = it.upload(chunk(offset)).await.with_points(points);
        change.commit().await.unwrap();
        change.sweep().await.unwrap();
    }
    let manifest = it.folder.manifest_at(Some(before)).await.unwrap();
    assert_eq!(content(&it.folder, &manifest).await.batches.len(), 3);
    assert!(it.folder.manifest_at(Some(lost_moment)).await.unwrap_err().is_loss());
}

impl TestBucket {
    async fn take_over(&self, generation: i64) -> ManifestChange<'_> {
        let stamp = Stamp { generation, leader_epoch: 0 };
        let mut change = ManifestChange::begin(&self.folder, &self.env, stamp).await.unwrap();
        change.keep_generations(&Vec::from_iter(1..generation)).await.unwrap();
        change.swap().await.unwrap();
        change
    }

    async fn end_of_generation(&self, generation: i64) -> Result<Offset, RemoteError> {
        Ok(self.folder.manifest_at(Some(Moment::Generation(generation))).await?.end_offset)
    }
}

#[tokio::test(start_paused = true)]
async fn the_chunks_of_a_lost_manifest_stay_with_their_generation() {
    let it = TestBucket::with_chunks(3).await;
    it.store.with_objects(|all| all.remove(&it.folder.key("manifest")));
    assert_eq!(it.take_over(2).await.sweep().await.unwrap().deleted_count, 0);
    assert!(it.end_of_generation(1).await.unwrap_err().is_loss());
    assert_eq!(it.folder.purge_past(Keeping::AllButGeneration(None, 1)).await, Ok(4));
}

#[tokio::test(start_paused = true)]
async fn a_generation_has_neither_later_records_nor_depends_on_another() {
    let it = TestBucket::with_chunks(0).await;
    let mut change = it.take_over(2).await;
    change.add_chunk(chunk(0), &EpochStarts::UNKNOWN, 0).await.unwrap();
    change.commit().await.unwrap();
    // The restore to generation 3 has not reached this partition.
    let mut change = it.take_over(4).await;
    change.raise_start(1).await.unwrap();
    change.commit().await.unwrap();
    it.folder.purge_past(Keeping::AllButGeneration(None, 3)).await.unwrap();
    assert_eq!([it.end_of_generation(1).await, it.end_of_generation(2).await], [Ok(0), Ok(1)]);
    assert_eq!(it.keys(".chunk").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_generations_of_a_deleted_topic_outlast_later_restores() {
    let it = TestBucket::with_chunks(0).await;
    let mut change = it.take_over(2).await;
    change.add_chunk(chunk(0), &EpochStarts::UNKNOWN, 0).await.unwrap();
    change.commit().await.unwrap();
    it.take_over(3).await;
    it.folder.purge(Keeping::All(None)).await.unwrap();
    for generation in 4..6 {
        assert_eq!([it.end_of_generation(1).await, it.end_of_generation(2).await], [Ok(0), Ok(1)]);
        it.take_over(generation).await.sweep().await.unwrap();
    }
    assert_eq!(it.keys(".chunk").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_survey_names_what_is_missing_or_corrupt_and_copies_the_rest() {
    let it = TestBucket::with_chunks(7).await;
    let keys = it.keys(".chunk");
    it.store.with_objects(|all| all.remove(&keys[1]));
    it.put(&keys[5], "other bytes");
    let copy = Bucket(Arc::new(SimStore::new(it.env.clock.clone(), Random::seeded(0))));
    let copy = copy.partition(TOPIC, 0);
    for (folder, scrutiny, lost) in [
        (&it.folder, Scrutiny::Names, &[1][..]),
        (&it.folder, Scrutiny::Bytes, &[1, 5]),
        (&it.folder, Scrutiny::CopyTo(&copy), &[1]),
        (&copy, Scrutiny::Bytes, &[1, 5]),
    ] {
        let params =
            SurveyParams { moment: None, scrutiny, clock: &it.env.clock, on_progress: &drop };
        let losses = folder.survey(params).await.unwrap().losses;
        assert_eq!(Vec::from_iter(losses.iter().map(|it| it.offsets.start)), lost);
    }
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_was_a_year_ahead_costs_neither_the_earlier_points_nor_the_later_ones() {
    const YEAR_MS: i64 = 365 * 86_400_000;
    let it = TestBucket::with_chunks(3).await;
    let (points, before) = delete_first_chunk(&it).await;
    let late_points = Points::renewed(points, RETENTION_MS, YEAR_MS, 100);
    assert_eq!(late_points.unwrap().start_ms, points.unwrap().start_ms + 200);
    for (offset, step_ms) in [(3, YEAR_MS), (4, 1_000 - YEAR_MS)] {
        it.env.clock.step_wall(step_ms);
        let mut change = it.upload(chunk(offset)).await.with_points(late_points);
        change.commit().await.unwrap();
        change.sweep().await.unwrap();
    }
    for (moment, offsets) in [(before, 0..3), (Moment::Time(it.env.clock.wall_ms()), 1..5)] {
        let manifest = it.folder.manifest_at(Some(moment)).await.unwrap();
        assert_eq!(manifest.start_offset..manifest.end_offset, offsets);
    }
}
