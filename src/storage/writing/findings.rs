//! What a startup has noticed about a log's files. The replica decides what follows from it, because
//! that depends on which other copies there are.

use super::log::Log;
use crate::error::DiskError;
use crate::startup::losses::Loss;
use ottla_base::common::Offset;

#[derive(Default)]
pub(crate) struct StartupFindings {
    pub follows_crash: bool,
    pub has_cut_torn_write: bool,
    pub gap_before_last_batch: Option<Offset>,
    pub lost_start: Option<Offset>,
    /// From where the log has to be fetched again, for what it lacks of its list of segments.
    pub lost_from: Option<Offset>,
    /// The records below this were flushed, by the recovery point or by the list of segments.
    pub flushed_end: Offset,
    /// The files have less than the list of segments says.
    pub has_losses: bool,
    /// A snapshot or a mark had the producers up to here, and the rest was read from the segments.
    pub replayed_from: Offset,
}

impl Log {
    /// Whether the log was opened after an unclean shutdown, which may have cost its unflushed records.
    pub fn follows_crash(&self) -> bool {
        self.findings.follows_crash
    }

    /// Whether the startup has cut bytes from the log's end. A power loss may have taken the note of
    /// the last flush, so they may have been durable records that have gone bad.
    pub fn has_cut_torn_write(&self) -> bool {
        self.findings.has_cut_torn_write
    }

    /// Where the log began before its first segments were removed, until [`Log::settle_lost_start`].
    #[inline]
    pub fn lost_start(&self) -> Option<Offset> {
        self.findings.lost_start
    }

    pub(super) fn take_up_loss(&mut self, loss: Loss) {
        let from = match loss {
            Loss::Start(_) => None,
            Loss::Inside(from) if from < self.active.base_offset() => self.take_up_hole(from),
            // Recovery ends the log at a hole that it meets.
            Loss::Inside(_) | Loss::End => Some(self.end_offset),
        };
        self.findings.lost_from = self.findings.lost_from.into_iter().chain(from).min();
        self.findings.has_losses = true;
    }

    /// Returns `from`, unless a repair can fill the hole while the log serves the rest. A repair changes no
    /// producer. So if `10..20` is gone and they were replayed from 0, a transaction whose marker is at 15 would stay open.
    fn take_up_hole(&self, from: Offset) -> Option<Offset> {
        let segment = &self.sealed[self.sealed.partition_point(|it| it.next_base_offset <= from)];
        let reason = format!(
            "the segment with the offsets from {from} on is gone or too short; see docs/reference/files.md#gaps"
        );
        let error = DiskError::corrupt(&self.location.dir(), reason);
        // Without compaction, the gap shows just what is missing.
        if self.is_never_compacted() && segment.next_base_offset <= self.findings.replayed_from {
            segment.file.report_corruption(&error);
            return None;
        }
        tracing::error!(%error, "a log has lost records");
        Some(from)
    }
}
