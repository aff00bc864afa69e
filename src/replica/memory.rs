//! The limits of this crate that depend on the node's memory ceiling.

/// Memory limits for serving Produce and Fetch. The defaults apply to a node without a ceiling.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaMemoryLimits {
    /// The total size of the records that may be held in memory for unsent Fetch responses.
    pub copied_bytes: usize,
    /// The total number of partitions in all fetch sessions. `None` means unlimited.
    pub session_partitions: Option<usize>,
    /// How many batches may be validated on the blocking pool at once. Each occupies a core and,
    /// with zstd, a window of up to 128 MB.
    pub heavy_checks: usize,
    /// The highest level at which the broker itself compresses with zstd.
    pub zstd_level: i32,
    /// The size of one read from a coordinator's partition. A hundred of these partitions load
    /// concurrently.
    pub journal_read_bytes: usize,
    /// The total size of the responses that this broker asks its leaders for. `None` means unlimited.
    pub replicated_bytes: Option<usize>,
}

impl Default for ReplicaMemoryLimits {
    fn default() -> Self {
        Self {
            copied_bytes: 16 << 20,
            session_partitions: None,
            heavy_checks: 4,
            zstd_level: i32::MAX,
            journal_read_bytes: usize::MAX,
            replicated_bytes: None,
        }
    }
}
