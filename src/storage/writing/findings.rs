//! What a startup has noticed about a log's files. The replica decides what follows from it, because
//! that depends on which other copies there are.

use super::log::Log;
use ottla_base::common::Offset;

#[derive(Default)]
pub(super) struct StartupFindings {
    pub follows_crash: bool,
    pub has_cut_torn_write: bool,
    pub gap_before_last_batch: Option<Offset>,
    pub lost_start: Option<Offset>,
    pub recorded_start: Offset,
    /// Where there were indexes without their segment.
    pub first_hole: Option<Offset>,
}

impl Log {
    /// Whether the log was opened after an unclean shutdown, which may have cost its unflushed records.
    pub fn follows_crash(&self) -> bool {
        self.findings.follows_crash
    }

    /// Whether the startup has cut bytes from the log's end. A checkpoint lags behind the flushes, so
    /// they may have been durable records that have gone bad.
    pub fn has_cut_torn_write(&self) -> bool {
        self.findings.has_cut_torn_write
    }

    /// Where the log began before its first segments were removed, until [`Log::settle_lost_start`].
    #[inline]
    pub fn lost_start(&self) -> Option<Offset> {
        self.findings.lost_start
    }

    /// The records below this had been deleted on purpose before the startup. Unlike the start offset,
    /// it does not rise if the first segments are lost.
    pub(crate) fn recorded_start(&self) -> Offset {
        self.findings.recorded_start.min(self.start_offset)
    }

    /// From where a compacted log may have lost whole segments before the startup. Its epochs and indexes
    /// prove no loss, but are reason enough to ask a backup.
    pub fn doubtful_from(&self) -> Option<Offset> {
        if self.reliance().until == 0 {
            None
        } else if self.recorded_start() < self.start_offset - 1 {
            // One offset less proves nothing: an emptied log notes the epoch of its last deleted record.
            Some(self.recorded_start())
        } else {
            let sealed = self.start_offset..self.active_base_offset();
            self.findings.first_hole.filter(|offset| sealed.contains(offset))
        }
    }
}
