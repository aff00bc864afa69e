//! Keeping the [list of a log's segments](crate::formats::segment_list) true.
//!
//! An entry never says more than the disk has. It is raised after a flush, and lowered or removed before
//! its segment is cut, replaced or deleted. So a startup that finds less than the list has found a loss.
//!
//! An entry that cannot be added or raised only says less than it could, and the next flush tries again.

use std::io::ErrorKind::NotFound;
use std::ops::RangeBounds;

use super::log::Log;
use crate::error::DiskError;
use crate::formats::segment_list::{ListChange, ListedSegment};
use ottla_base::common::Offset;

impl Log {
    fn listed(&self, base_offset: Offset) -> Option<ListedSegment> {
        let index = self.segment_list.binary_search_by_key(&base_offset, |it| it.base_offset);
        index.ok().map(|index| self.segment_list[index])
    }

    /// The base offset of the listed segment that has `offset`, or else that offset.
    pub(crate) fn listed_base_for(&self, offset: Offset) -> Offset {
        self.segment_list
            .iter()
            .map(|it| it.base_offset)
            .rfind(|it| *it <= offset)
            .unwrap_or(offset)
    }

    /// The entry that the active segment gets once all that it has now is flushed.
    pub(super) fn active_as_flushed(&self) -> ListedSegment {
        ListedSegment {
            base_offset: self.active.base_offset(),
            flushed_end: self.end_offset,
            flushed_bytes: self.active.size_bytes,
        }
    }

    fn change_to(&self, new: ListedSegment) -> Option<ListChange> {
        match self.listed(new.base_offset) {
            None => Some(ListChange::Add(new)),
            Some(old) if old == new => None,
            Some(old) => Some(ListChange::Replace { old, new }),
        }
    }

    pub(super) fn note_list_change(&mut self, change: ListChange) {
        let list = &mut self.segment_list;
        match change {
            ListChange::Add(new) => list.insert(list.partition_point(|it| *it < new), new),
            ListChange::Replace { old, new } => {
                list.remove(list.partition_point(|it| *it < old));
                list.insert(list.partition_point(|it| *it < new), new);
            }
            ListChange::Remove(old) => {
                list.remove(list.partition_point(|it| *it < old));
                self.durability.note_dir_change();
            }
        }
    }

    fn change_list(&mut self, change: ListChange) -> Result<(), DiskError> {
        let result = change.write(&self.dir.files, &self.location.dir());
        match (change, result) {
            (_, Ok(())) => self.note_list_change(change),
            // A full disk may have no room for the new name, or somebody has removed the old one.
            (ListChange::Replace { old, .. }, Err(error))
                if error.is_full() || error.source.kind() == NotFound =>
            {
                self.change_list(ListChange::Remove(old))?;
            }
            (_, Err(error)) => return Err(error),
        }
        Ok(())
    }

    pub(crate) fn list_segment(&mut self, entry: ListedSegment) {
        if let Some(change) = self.change_to(entry) {
            drop(self.change_list(change));
        }
    }

    /// Call this before the segments that begin among `offsets` leave the log.
    pub(crate) fn unlist_segments(
        &mut self,
        offsets: impl RangeBounds<Offset>,
    ) -> Result<(), DiskError> {
        let leaving = self.segment_list.iter().filter(|it| offsets.contains(&it.base_offset));
        let changes = Vec::from_iter(leaving.copied().map(ListChange::Remove));
        changes.into_iter().try_for_each(|change| self.change_list(change))
    }

    /// Like [`Self::unlist_segments`], for a recovery. The loss of flushed bytes stays on record.
    pub(super) fn unlist_if_unflushed(&mut self, base_offset: Offset) -> Result<(), DiskError> {
        match self.listed(base_offset) {
            Some(old) if old.flushed_bytes == 0 => self.change_list(ListChange::Remove(old)),
            _ => Ok(()),
        }
    }

    /// Call this, and sync the directory, before the active segment is cut to `size_bytes`.
    pub(super) fn shorten_listed_active(&mut self, size_bytes: u32) -> Result<(), DiskError> {
        let Some(old) = self.listed(self.active.base_offset()) else { return Ok(()) };
        let new = ListedSegment {
            flushed_end: old.flushed_end.min(self.end_offset),
            flushed_bytes: old.flushed_bytes.min(size_bytes),
            ..old
        };
        if new != old {
            self.durability.note_dir_change();
            self.change_list(ListChange::Replace { old, new })?;
        }
        Ok(())
    }

    /// Lists the two segments of a roll, so that neither can go unnoticed before it is flushed.
    pub(super) fn list_rolled_segments(&mut self, sealed_base_offset: Offset) {
        if self.listed(sealed_base_offset).is_none() {
            self.list_segment(ListedSegment::unflushed(sealed_base_offset));
        }
        self.list_segment(ListedSegment::unflushed(self.active.base_offset()));
    }

    /// Brings the list up to date. `flushed` is what a flush has just synced of a segment that was active.
    pub(super) fn update_segment_list(&mut self, flushed: Option<ListedSegment>) {
        for change in self.plan_list_changes(flushed) {
            drop(self.change_list(change));
        }
    }

    /// For a startup. Say that a log has lost the flushed `0..6`, and then takes a new `0..5`. If a power loss
    /// brought the old entry back, the recovery would take those for flushed, and keep them although they are torn.
    pub(crate) fn renew_segment_list(&mut self) -> Result<(), DiskError> {
        self.update_segment_list(None);
        if self.findings.has_losses { self.sync_dir() } else { Ok(()) }
    }

    /// The entries of lost segments and bytes stay for as long as nothing else remembers the loss: until
    /// the log has stored that it is damaged, or has repaired the segment that the loss is in.
    pub(super) fn plan_list_changes(&self, flushed: Option<ListedSegment>) -> Vec<ListChange> {
        if self.findings.has_losses && (!self.is_state_stored() || self.lost_start().is_some()) {
            return Vec::new();
        }
        let first =
            self.segment_list.iter().take_while(|it| it.base_offset < self.first_base_offset());
        let mut changes = Vec::from_iter(first.copied().map(ListChange::Remove));
        let mut rest = &self.segment_list[changes.len()..];
        let sealed = self.sealed.iter().map(|it| (it.as_flushed(), it.next_base_offset, &it.file));
        let active = (self.active_as_flushed(), Offset::MAX, &self.active.file);
        for (whole, next_base_offset, file) in sealed.chain([active]) {
            let count = rest.iter().take_while(|it| it.base_offset < next_base_offset).count();
            let entries = rest.split_off(..count).unwrap_or_default();
            if file.is_corrupt() && whole.base_offset < self.active.base_offset() {
                continue;
            }
            let old = entries.first().copied().filter(|it| it.base_offset == whole.base_offset);
            let surplus = &entries[usize::from(old.is_some())..];
            changes.extend(surplus.iter().copied().map(ListChange::Remove));
            let known = flushed.filter(|it| it.base_offset == whole.base_offset).or(old);
            match (old, self.entry_for(whole, known)) {
                (Some(old), new) if old == new => {}
                (Some(old), new) => changes.push(ListChange::Replace { old, new }),
                // A log that has only ever had one unflushed segment needs no list.
                (None, new) if new.flushed_bytes == 0 && self.sealed.is_empty() => {}
                (None, new) => changes.push(ListChange::Add(new)),
            }
        }
        changes
    }

    /// What is flushed of a segment that now has `whole`, and was `known` to have flushed that much.
    fn entry_for(&self, whole: ListedSegment, known: Option<ListedSegment>) -> ListedSegment {
        if whole.flushed_end <= self.durable_until() {
            return whole;
        }
        let known = known.unwrap_or(ListedSegment::unflushed(whole.base_offset));
        ListedSegment {
            flushed_end: known.flushed_end.min(whole.flushed_end),
            flushed_bytes: known.flushed_bytes.min(whole.flushed_bytes),
            ..whole
        }
    }
}
