//! Each cause of a cut, on each kind of log.

use super::model::Promise;
use super::subject::{Outcome, Subject, epoch_at, sweep_after};
use super::{compact, copy_from_another_cluster, evict};
use crate::testing::NOW;
use crate::tests::history::EMPTY_BUCKET;
use crate::{Cut, CutCause, CutOutcome, DiskError, History, LocalBase};
use ottla_base::common::Offset;
use ottla_base::env::fault_sweep::sweep_faults;

/// What a broker does to have `cut` made.
fn make(it: &mut Subject, cut: &Cut) -> Outcome {
    loop {
        match it.log.cut(cut, NOW).map_err(DiskError::into_fatal)? {
            CutOutcome::Done => return Ok(()),
            CutOutcome::NeedsCheckpoint => it.checkpoint()?,
            CutOutcome::Postponed(error) => return Err(error.into()),
        }
    }
}

pub(super) fn cut_end(it: &mut Subject, offset: Offset, cause: CutCause) -> Outcome {
    let is_kept = matches!(cause, CutCause::Refetch | CutCause::Committed | CutCause::GivenUp);
    it.model.withdraw(offset, if is_kept { Promise::SetAside } else { Promise::Nothing });
    make(it, &Cut::End { offset, cause })?;
    if !is_kept {
        it.model.promise(offset.., Promise::Absent);
    }
    Ok(())
}

fn sweep_all_causes(prepare: fn(&mut Subject) -> Outcome) {
    use CutCause::{Committed, Duplicate, GivenUp, Refetch, Unconfirmed};
    // The offset 4 is inside a segment, and is the marker of a transaction.
    for (offset, cause) in
        [(0, Refetch), (4, Refetch), (4, Committed), (4, Unconfirmed), (4, Duplicate), (0, GivenUp)]
    {
        sweep_after(prepare, |it| cut_end(it, offset, cause));
    }
    sweep_after(prepare, |it| {
        it.model.promise(.., Promise::Nothing);
        make(it, &Cut::Skip(LocalBase::at_start(20)))?;
        it.model.promise(.., Promise::Absent);
        Ok(())
    });
    sweep_after(prepare, |it| {
        let history = History { end_offset: 20, ..EMPTY_BUCKET };
        let base =
            LocalBase::of_bucket(history, (0..20).map(|it| (epoch_at(it), it)), [].into_iter());
        it.model.withdraw(0, Promise::InBucket);
        make(it, &Cut::Skip(base))
    });
}

#[test]
fn each_cause_on_a_plain_log() {
    sweep_all_causes(|_| Ok(()));
}

#[test]
fn each_cause_on_a_compacted_log() {
    sweep_all_causes(compact);
}

#[test]
fn each_cause_on_a_tiered_log() {
    sweep_all_causes(|it| evict(it, 3));
}

#[test]
fn each_cause_on_a_mirrored_log() {
    sweep_all_causes(|it| {
        it.log.set_copy_id(1);
        copy_from_another_cluster(it)
    });
}

/// No source would ask for the rest of these cuts.
#[test]
fn a_log_that_starts_over_is_whole_or_empty_or_knows_that_it_is_neither() {
    let delete_start: fn(&mut Subject) -> Outcome = |it| {
        it.log.delete_segments_below(3)?.remove()?;
        it.flush()
    };
    for prepare in [compact, delete_start] {
        sweep_faults(|case| {
            let mut it = Subject::new();
            prepare(&mut it).unwrap();
            case.begin(&it.disk.sim);
            let result = cut_end(&mut it, 0, CutCause::Committed);
            case.end(&it.disk.sim);
            case.restart(&it.disk.sim);
            let (_dir, log) = it.disk.reopen(None);
            assert!(matches!(log.end_offset(), 0 | 8) || log.damaged_from() == Some(0));
            assert!(result.is_err() || log.damaged_from().is_none());
        });
    }
}

#[test]
fn a_log_that_is_rewound_is_whole_or_at_its_base_or_knows_that_it_is_neither() {
    sweep_faults(|case| {
        let mut it = Subject::new();
        evict(&mut it, 6).unwrap();
        let history = History { end_offset: 2, ..EMPTY_BUCKET };
        let base = LocalBase::of_bucket(history, [(epoch_at(0), 0)].into_iter(), [].into_iter());
        case.begin(&it.disk.sim);
        let result = make(&mut it, &Cut::Rewind(base));
        case.end(&it.disk.sim);
        case.restart(&it.disk.sim);
        let (_dir, log) = it.disk.reopen(None);
        let state = (log.start_offset()..log.end_offset(), log.damaged_from());
        assert!(matches!(state.0.end, 2 | 8) || state.1.is_some(), "{state:?}");
        assert!(result.is_err() || state == (0..2, None), "{state:?}");
    });
}

#[test]
fn a_refetch_stays_the_same_cut_while_it_waits_for_its_checkpoint() {
    let mut log = Subject::new().log;
    log.advance_start_offset(1).unwrap();
    let cut = Cut::End { offset: log.refetch_offset(1), cause: CutCause::Refetch };
    assert!(matches!(log.cut(&cut, NOW), Ok(CutOutcome::NeedsCheckpoint)));
    assert_eq!([cut.end_offset(), log.refetch_offset(1)], [0, 0]);
}

/// The copy of a move is then dropped, and its directory stays online.
#[test]
fn a_skip_that_fails_for_a_shortage_says_so() {
    let mut it = Subject::new();
    it.disk.run_out_of_descriptors(0);
    assert!(it.log.cut(&Cut::Skip(LocalBase::at_start(20)), NOW).unwrap_err().is_transient());
}
