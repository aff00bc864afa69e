//! Reads records that were cut to be fetched again, for a source that turns out to have lost them.

use std::ops::Range;
use std::sync::Arc;

use super::log::Log;
use super::set_aside::{CutLabel, SetAsideSegment};
use crate::clean::CleanerReader;
use crate::error::{DiskError, IoContext, unless_corrupt};
use crate::formats::file_names::FileKind;
use crate::optional_files::exists;
use crate::segments::sealed_segment::SealedSegment;
use ottla_base::common::Offset;
use ottla_protocol::batch::BatchHeader;

const READ_BYTES: usize = 1 << 20;

impl Log {
    /// Where the records end that were cut to be fetched again, unless the log has come as far.
    pub fn unreturned_end(&self) -> Option<Offset> {
        let ends = self.set_aside.iter().filter_map(|it| match it.label {
            CutLabel::Refetch { end_offset, .. } => Some(end_offset),
            CutLabel::Unconfirmed { .. } | CutLabel::Committed { .. } => None,
        });
        ends.max().filter(|end_offset| *end_offset > self.end_offset)
    }

    /// Returns the first intact batches among `offsets` that `is_wanted` accepts, about a mebibyte of them.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails. Corruption only ends the reading of its file.
    pub fn read_cut_records(
        &self,
        offsets: Range<Offset>,
        is_wanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Vec<u8>, DiskError> {
        let mut batches = Vec::new();
        let newest = self.set_aside.iter().map(|it| it.label).max();
        for segment in &self.set_aside {
            let end_offset = match segment.label {
                CutLabel::Refetch { end_offset, .. } => end_offset,
                // A skip to the log's start has given the segment that reaches over it this label.
                CutLabel::Unconfirmed { .. }
                    if segment.base_offset < self.start_offset && Some(segment.label) == newest =>
                {
                    Offset::MAX
                }
                CutLabel::Unconfirmed { .. } | CutLabel::Committed { .. } => continue,
            };
            if batches.is_empty() && segment.base_offset < offsets.end && offsets.start < end_offset
            {
                unless_corrupt(self.read_cut_segment(
                    *segment,
                    &offsets,
                    &is_wanted,
                    &mut batches,
                ))?;
            }
        }
        Ok(batches)
    }

    fn read_cut_segment(
        &self,
        segment: SetAsideSegment,
        offsets: &Range<Offset>,
        is_wanted: &impl Fn(&BatchHeader) -> bool,
        batches: &mut Vec<u8>,
    ) -> Result<(), DiskError> {
        let file = self.cut_files(segment);
        let path = file.path(FileKind::Log);
        // The operator may have removed it.
        if !exists(&self.dir.files, &path)? {
            return Ok(());
        }
        let size_bytes = self.dir.files.file_size(&path).context("stat", &path)? as u32;
        let segment = Arc::new(SealedSegment::new(file, size_bytes, Offset::MAX));
        let position = segment.position_before(offsets.start).unwrap_or(0);
        let mut reader = CleanerReader::new(&segment, position, READ_BYTES)?;
        while batches.len() < READ_BYTES
            && let Some((header, batch)) = reader.next()?
            && header.next_offset() <= offsets.end
        {
            if header.next_offset() > offsets.start && is_wanted(&header) {
                batches.extend_from_slice(&batch);
            }
        }
        Ok(())
    }
}
