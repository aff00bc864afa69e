//! Transactions that are open where damage has left a gap. A removed segment takes its transaction
//! index with it, so a consumer would take their records for committed. Its read ends before them.

use super::read::ReadPlan;
use super::view::LogView;
use crate::error::{DiskError, unless_corrupt};
use crate::repair::gaps::GapMeaning;
use crate::segments::sealed_segment::SealedSegment;
use crate::startup::reindex::{find_producers_at_base, replay_segment};
use crate::writing::producer_state::ProducerTable;
use ottla_base::common::Offset;

impl ReadPlan {
    /// Where this read must end, if it is for committed records.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails, and corruption if nothing may be read.
    #[inline(never)]
    pub(super) fn decided_until(&self) -> Result<Offset, DiskError> {
        if self.view.gap_meaning != GapMeaning::Damage || self.from >= self.until {
            return Ok(self.until);
        }
        let mut index = self.view.segment_index(self.from);
        while let Some(sealed) = self.view.segment(index).sealed {
            let undecided = match sealed.first_undecided_offset.get() {
                Some(cached) => *cached,
                None => self.view.read(|| self.view.find_undecided_offset(index, sealed))?,
            };
            match *sealed.first_undecided_offset.get_or_init(|| undecided) {
                None => index += 1,
                Some(offset) if offset > self.from => return Ok(offset.min(self.until)),
                Some(offset) => {
                    let reason =
                        format!("the end of the transaction at offset {offset} is missing");
                    return Err(self.view.classify_read_error(sealed.file.mark_corrupt(reason)));
                }
            }
        }
        Ok(self.until)
    }
}

impl LogView {
    /// Of a whole segment, this reads only the last few headers.
    fn find_undecided_offset(
        &self,
        index: usize,
        sealed: &SealedSegment,
    ) -> Result<Option<Offset>, DiskError> {
        if unless_corrupt(sealed.end_offset())? == Some(sealed.next_base_offset) {
            return Ok(None);
        }
        let producers = self.replay_through(index)?;
        // The index of a shortened segment still lists the markers that were cut off.
        let aborted = sealed.aborted_txns()?;
        let is_undecided = |offset: &Offset| aborted.iter().all(|it| it.first_offset != *offset);
        Ok(producers.ongoing_offsets().find(is_undecided))
    }

    /// The producers after the segment at `last`, from the latest snapshot that is intact.
    fn replay_through(&self, last: usize) -> Result<ProducerTable, DiskError> {
        let mut first = last;
        let mut producers = loop {
            let file = self.segment(first).file;
            match find_producers_at_base(file)? {
                Some(producers) => break producers,
                None if first == 0 => break ProducerTable::new(file.base_offset),
                None => first -= 1,
            }
        };
        for segment in (first..=last).map(|index| self.segment(index)) {
            replay_segment(&mut producers, segment.file, segment.size_bytes, 0)?;
        }
        Ok(producers)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::formats::file_names::FileKind;
    use crate::testing::*;
    use crate::writing::log::Log;
    use ottla_base::env::Files;

    /// The transaction at offset 2 is aborted by the last batch of the segment 6.
    fn damaged_log(damage: impl FnOnce(&Files, &Path)) -> Log {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &producer_batch(1, 0, 0, 1, true)).unwrap();
        log.append_marker(&marker(1, 0, true, 0), None, 0, EPOCH, NOW).unwrap();
        append(&mut log, &producer_batch(2, 0, 0, 1, true)).unwrap();
        log.roll(NOW).unwrap();
        fill(&mut log, 3);
        log.roll(NOW).unwrap();
        fill(&mut log, 1);
        log.append_marker(&marker(2, 0, false, 0), None, 0, EPOCH, NOW).unwrap();
        let path = log.active().file.path(FileKind::Log);
        log.roll(NOW).unwrap();
        fill(&mut log, 1);
        disk.shut_down(dir, log);
        damage(&disk.files, &path);
        // Only the first startup can tell by the number of segments.
        let (dir, log) = disk.reopen(Some(7));
        disk.shut_down(dir, log);
        disk.reopen(Some(7)).1
    }

    fn read_end(log: &Log, from: Offset) -> Result<Offset, DiskError> {
        let plan = log.plan_read_committed(from, log.end_offset(), 1 << 20).unwrap();
        Ok(plan.read_checked(1 << 20)?.end_offset)
    }

    fn tear_marker(files: &Files, path: &Path) {
        let bytes = files.read(path).unwrap();
        files.write(path, &bytes[..bytes.len() - 30]).unwrap();
    }

    #[test]
    fn a_read_ends_before_a_transaction_whose_marker_is_lost() {
        let damages: [fn(&Files, &Path); 3] = [
            |files, path| files.remove_file(path).unwrap(),
            |files, path| {
                files.remove_file(path).unwrap();
                files.remove_file(&path.with_file_name(format!("{:020}.snapshot", 3))).unwrap();
            },
            |files, path| {
                tear_marker(files, path);
                files.remove_file(&path.with_extension("txnindex")).unwrap();
            },
        ];
        for damage in damages {
            let log = damaged_log(damage);
            assert_eq!(read_end(&log, 0).unwrap(), 2);
            assert!(read_end(&log, 2).unwrap_err().is_corruption());
            assert_eq!(read_end(&log, 8).unwrap(), 9);
        }
    }

    #[test]
    fn an_abort_that_the_index_still_lists_holds_no_read_back() {
        assert_eq!(read_end(&damaged_log(tear_marker), 0).unwrap(), 3);
    }
}
