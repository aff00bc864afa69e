//! The limits of the replicas that a memory ceiling lowers.

/// The default is for a node without a ceiling.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaMemoryLimits {
    /// What records that were copied for unsent answers may take together.
    pub copied_bytes: usize,
    /// The partitions of all fetch sessions.
    pub session_partitions: Option<usize>,
    /// Batches that are checked on the blocking pool at a time. Each takes a core, and with zstd a
    /// window of up to 128 MB.
    pub heavy_checks: usize,
    /// The highest level at which the broker itself compresses with zstd.
    pub zstd_level: i32,
    /// One read of a coordinator's partition. A hundred of them are loaded side by side.
    pub journal_read_bytes: usize,
}

impl Default for ReplicaMemoryLimits {
    fn default() -> Self {
        Self {
            copied_bytes: 16 << 20,
            session_partitions: None,
            heavy_checks: 4,
            zstd_level: i32::MAX,
            journal_read_bytes: usize::MAX,
        }
    }
}
