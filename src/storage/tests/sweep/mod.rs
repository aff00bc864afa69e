//! Each operation of a log meets a fault at each of its file calls, and is compared with a model.
//!
//! An operation withdraws promises before it begins, and makes new ones when it has succeeded.

mod cuts;
mod model;
mod subject;

use self::model::Promise;
use self::subject::{Outcome, Subject, epoch_at, sweep, sweep_after, sweep_startup};
use super::history::EMPTY_BUCKET;
use crate::CompactedAgainst;
use crate::clean::tests::{limits, plain_batch, run_pass_with};
use crate::testing::{NOW, abort_marker_offsets, marker, producer_batch, row};
use crate::{CleanError, CutCause, DiskError};
use ottla_base::common::Offset;

fn append_across_a_roll(it: &mut Subject) -> Outcome {
    it.append()?;
    it.log.roll(NOW)?;
    it.append()
}

fn compact(it: &mut Subject) -> Outcome {
    [0, 2, 4].into_iter().for_each(|offset| it.model.promise(offset..=offset, Promise::Nothing));
    match run_pass_with(&mut it.log, None, &limits(NOW)) {
        Err(CleanError::Disk(error)) => return Err(error.into()),
        result => result.unwrap(),
    };
    Ok(())
}

fn shut_down(it: &mut Subject) -> Outcome {
    let plans = [it.log.close().map_err(DiskError::into_fatal)?];
    it.dir.close_cleanly(&plans, &[row(&it.log)], 7).map_err(DiskError::into_fatal)?;
    it.model.replace(Promise::Unflushed, Promise::Durable);
    Ok(())
}

#[test]
fn appends_and_a_roll() {
    sweep(append_across_a_roll);
}

#[test]
fn a_flush_and_its_checkpoints() {
    sweep_after(append_across_a_roll, |it| it.flush().and_then(|()| it.checkpoint()));
}

#[test]
fn a_failed_roll_leaves_the_log_as_it_was() {
    sweep(|it| {
        let result = it.log.roll(NOW);
        assert_eq!(it.log.segment_count(), if result.is_ok() { 4 } else { 3 });
        assert_eq!(it.log.end_offset(), 8);
        Ok(result?)
    });
}

#[test]
fn a_failed_flush_names_its_file_and_does_not_move_the_recovery_point() {
    sweep_after(append_across_a_roll, |it| {
        let before = (it.log.durable_until(), it.log.recovery_point());
        it.flush().inspect_err(|error| {
            assert!(error.to_string().contains("/data/orders-0"), "{error}");
            assert_eq!((it.log.durable_until(), it.log.recovery_point()), before);
        })
    });
}

#[test]
fn a_copy_from_a_compacted_leader() {
    sweep(|it| {
        let batch = plain_batch(&[("copied", Some("value"))]);
        let header = batch.patched_header(12, epoch_at(12), None);
        let bytes = [&header, &batch.bytes[header.len()..]].concat();
        it.model.add(12, &batch);
        it.log.append_replicated(
            &bytes.into(),
            epoch_at(12),
            &CompactedAgainst::assumed(13).into(),
            NOW,
        )?;
        it.model.promise(12.., Promise::Unflushed);
        it.flush()
    });
}

fn copy_from_another_cluster(it: &mut Subject) -> Outcome {
    let (batch, mut bytes) = (plain_batch(&[("copied", Some("value"))]), Vec::new());
    for offset in [8, 9, 12].into_iter().filter(|offset| *offset >= it.log.end_offset()) {
        let header = batch.patched_header(offset, epoch_at(offset), None);
        bytes.extend([&header, &batch.bytes[header.len()..]].concat());
        it.model.add(offset, &batch);
    }
    it.log.append_mirrored(
        &bytes.into(),
        epoch_at(16),
        &CompactedAgainst::assumed(13).into(),
        NOW,
    )?;
    it.model.promise(8.., Promise::Unflushed);
    it.flush()
}

#[test]
fn a_copy_from_another_cluster() {
    sweep(copy_from_another_cluster);
}

#[test]
fn the_abort_of_copied_transactions() {
    sweep_after(
        |it| (8..12).try_for_each(|id| it.append_batch(&producer_batch(id, 0, 0, 1, true))),
        |it| {
            (8..12).for_each(|id| it.model.add(id + 4, &marker(id, 0, false, -1)));
            it.log.abort_copied_transactions(epoch_at(12), epoch_at(12), NOW)?;
            it.model.promise(12.., Promise::Unflushed);
            it.flush()
        },
    );
}

#[test]
fn a_read_of_committed_records() {
    sweep(|it| abort_marker_offsets(&it.log, 0).map(|markers| assert_eq!(markers, [4])));
}

#[test]
fn retention() {
    sweep(|it| {
        it.model.promise(..6, Promise::Nothing);
        let segments = it.log.delete_segments_below(6)?;
        it.checkpoint()?;
        it.model.promise(..6, Promise::Absent);
        Ok(segments.remove()?)
    });
}

#[test]
fn retention_of_the_only_segment() {
    let keep_one = |it: &mut Subject| {
        it.model.promise(.., Promise::Nothing);
        it.log.delete_all_segments(NOW)?.remove()?;
        it.append()
    };
    sweep_after(keep_one, |it| {
        it.model.promise(.., Promise::Nothing);
        let segments = it.log.delete_all_segments(NOW)?;
        it.checkpoint()?;
        it.model.promise(.., Promise::Absent);
        Ok(segments.remove()?)
    });
}

fn evict(it: &mut Subject, until: Offset) -> Outcome {
    it.log.adopt_history(EMPTY_BUCKET, std::iter::empty())?;
    it.model.promise(..until, Promise::InBucket);
    Ok(it.log.evict(|end, _| end <= until)?.remove()?)
}

#[test]
fn an_eviction() {
    sweep(|it| evict(it, 6));
}

#[test]
fn an_eviction_of_all_records_ahead_of_the_checkpoint() {
    sweep_after(
        |it| it.append().and_then(|()| Ok(it.log.roll(NOW)?)).and_then(|()| it.flush()),
        |it| evict(it, 9),
    );
}

#[test]
fn compaction() {
    sweep(compact);
}

#[test]
fn the_collection_of_committed_cuts() {
    sweep_after(
        |it| cuts::cut_end(it, 1, CutCause::Committed),
        |it| Ok(it.log.committed_cuts().map_or(Ok(()), |cuts| it.dir.collect_cuts(&cuts))?),
    );
}

#[test]
fn appends_that_follow_a_failed_roll() {
    sweep(|it| match it.log.roll(NOW) {
        Err(error) if error.fails_directory() => Err(error.into()),
        _ => it.append(),
    });
}

#[test]
fn a_clean_shutdown() {
    sweep_after(Subject::append, shut_down);
}

#[test]
fn a_startup_after_a_clean_shutdown() {
    sweep_startup(shut_down);
}

#[test]
fn a_startup_after_a_kill() {
    sweep_startup(append_across_a_roll);
}

#[test]
fn a_startup_after_a_disk_failure() {
    sweep_startup(|it| it.append().map(|()| it.dir.write_failure_marker()));
}

#[test]
fn a_startup_that_finishes_a_swap() {
    sweep_startup(|it| {
        compact(it)?;
        Ok(it.log.sealed()[0].file.change_suffix(".swap")?)
    });
}
