//! What a startup has noticed about a log's files. The replica decides what follows from it, because
//! that depends on which other copies there are.

use super::log::Log;
use crate::error::DiskError;
use crate::formats::file_names::FileKind;
use crate::startup::losses::Loss;
use ottla_base::common::Offset;

#[derive(Default)]
pub(super) struct StartupFindings {
    pub follows_crash: bool,
    pub has_cut_torn_write: bool,
    pub gap_before_last_batch: Option<Offset>,
    pub lost_start: Option<Offset>,
    /// See [`Log::lost_from`].
    pub lost_from: Option<Offset>,
    /// See [`Log::flushed_end_at_start`].
    pub flushed_end: Offset,
    /// The files have less than the list of segments says.
    pub has_losses: bool,
}

impl Log {
    /// Whether the log was opened after an unclean shutdown, which may have cost its unflushed records.
    pub fn follows_crash(&self) -> bool {
        self.findings.follows_crash
    }

    pub(crate) fn has_losses(&self) -> bool {
        self.findings.has_losses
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

    /// From where the log has to be fetched again, for what it lacks of its list of segments.
    pub(crate) fn lost_from(&self) -> Option<Offset> {
        self.findings.lost_from
    }

    /// The records below this were flushed, by the recovery point or by the list of segments.
    pub(crate) fn flushed_end_at_start(&self) -> Offset {
        self.findings.flushed_end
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

    /// Returns `from`, unless a repair can fill the hole while the log serves the rest.
    fn take_up_hole(&self, from: Offset) -> Option<Offset> {
        let file = &self.sealed[self.sealed.partition_point(|it| it.next_base_offset <= from)].file;
        let reason = format!("the segment with the offsets from {from} on is gone or too short");
        let error = DiskError::corrupt(&file.path(FileKind::Log), reason);
        // Without compaction, the gap shows just what is missing.
        if self.is_never_compacted() {
            file.report_corruption(&error);
            return None;
        }
        tracing::error!(%error, "a log has lost records");
        Some(from)
    }
}
