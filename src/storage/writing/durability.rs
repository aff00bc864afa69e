//! Which parts of a log are on disk for certain, and which the next flush must sync.

use ottla_base::common::Offset;

pub(super) struct Durability {
    /// All records below this offset are durable.
    durable_until: Offset,
    /// The base offset of the first segment whose data, indexes or closing snapshot are unsynced.
    unsynced_from: Offset,
    /// Files were created or removed since the partition directory was last synced.
    dir_unsynced: bool,
    /// `partition.metadata` or the name of the log's directory may not be synced.
    metadata_unsynced: bool,
    /// The offsets of the producer snapshots that are not yet durable, in ascending order.
    snapshots_unsynced: Vec<Offset>,
}

impl Durability {
    /// The state of a log that is empty at `base_offset`.
    pub fn new(base_offset: Offset, had_clean_shutdown: bool) -> Self {
        Self {
            durable_until: base_offset,
            unsynced_from: base_offset,
            dir_unsynced: !had_clean_shutdown,
            metadata_unsynced: !had_clean_shutdown,
            snapshots_unsynced: Vec::new(),
        }
    }

    pub fn durable_until(&self) -> Offset {
        self.durable_until
    }

    pub fn unsynced_from(&self) -> Offset {
        self.unsynced_from
    }

    pub fn is_dir_unsynced(&self) -> bool {
        self.dir_unsynced
    }

    pub fn unsynced_snapshots(&self) -> &[Offset] {
        &self.snapshots_unsynced
    }

    pub fn note_dir_change(&mut self) {
        self.dir_unsynced = true;
    }

    pub fn note_dir_sync(&mut self) {
        self.dir_unsynced = false;
    }

    /// Hands the directory's sync, if one is due, to a flush. If that fails, it notes the change again.
    pub fn take_dir_change(&mut self) -> bool {
        std::mem::take(&mut self.dir_unsynced)
    }

    pub fn note_metadata_change(&mut self) {
        self.metadata_unsynced = true;
    }

    /// Like [`Self::take_dir_change`], for `partition.metadata` and the directory's name.
    pub fn take_metadata_change(&mut self) -> bool {
        std::mem::take(&mut self.metadata_unsynced)
    }

    pub fn note_new_snapshot(&mut self, offset: Offset) {
        self.snapshots_unsynced.push(offset);
        self.dir_unsynced = true;
    }

    pub fn note_synced_snapshots(&mut self, offsets: &[Offset]) {
        self.snapshots_unsynced.retain(|offset| !offsets.contains(offset));
    }

    pub fn note_all_snapshots_removed(&mut self) {
        self.snapshots_unsynced.clear();
    }

    pub fn note_synced_records(&mut self, until: Offset) {
        self.durable_until = self.durable_until.max(until);
    }

    /// The segments below `until` are synced with their indexes and closing snapshots.
    pub fn note_synced_segments(&mut self, until: Offset) {
        self.unsynced_from = self.unsynced_from.max(until);
    }

    /// Nothing counts as durable from the segment at `base_offset` on, since a cut may take it.
    pub fn prepare_cut(&mut self, base_offset: Offset) {
        self.durable_until = self.durable_until.min(base_offset);
        self.unsynced_from = self.unsynced_from.min(base_offset);
    }

    pub fn note_cut(&mut self, active_base_offset: Offset, end_offset: Offset) {
        self.durable_until = self.durable_until.min(end_offset);
        self.unsynced_from = self.unsynced_from.min(active_base_offset);
        self.snapshots_unsynced.retain(|offset| *offset <= end_offset);
    }

    /// The log has got other segments, of which those from `unsynced_from` on need a flush.
    pub fn note_all_segments_replaced(&mut self, unsynced_from: Offset) {
        self.durable_until = unsynced_from;
        self.unsynced_from = unsynced_from;
    }

    pub fn note_clean_load(&mut self, end_offset: Offset) {
        self.durable_until = end_offset;
        // Shutdown does not flush an empty log, so even its directory entry may not be durable.
        let is_empty = end_offset == 0;
        self.dir_unsynced = is_empty;
        self.metadata_unsynced = is_empty;
    }

    pub fn begin_recovery(&mut self, recovery_point: Offset) {
        self.durable_until = recovery_point;
    }

    pub fn complete_recovery(&mut self, end_offset: Offset) {
        self.durable_until = self.durable_until.min(end_offset);
    }
}
