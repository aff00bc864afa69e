//! OttlaMirror, the private API through which `ottla tools mirror` fills and opens copies of another
//! cluster's topics (D47).

use super::fetch::EpochStart;
use crate::dsl::messages;

/// ApiVersions lists this API only for a client with this software name.
pub const MIRROR_SOFTWARE_NAME: &str = "ottla-mirror";
/// This leaves room for the records after the opening.
pub const COPIED_OFFSET_MAX: i64 = 1 << 62;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorOperation {
    /// Lists all partitions that are or were copies, with the logs of those that the broker leads.
    Describe = 0,
    /// Creates or extends the closed `topics`, and keeps their epochs above the source's.
    Declare = 1,
    /// The same, for copies that may lack older records.
    DeclareSample = 2,
    /// Like `Declare`, but also closes open topics that have the same ids.
    Close = 3,
    /// Carries out the `appends`.
    Append = 4,
    /// Stores those of the `transactions` that the broker coordinates.
    Adopt = 5,
    /// Opens the `topics`, which have all of the source's records.
    CutOver = 6,
    /// Opens the `topics`, which may lack the source's last records.
    FailOver = 7,
}

impl MirrorOperation {
    pub fn from_number(number: i8) -> Option<Self> {
        use MirrorOperation::*;
        let all = [Describe, Declare, DeclareSample, Close, Append, Adopt, CutOver, FailOver];
        all.into_iter().find(|operation| *operation as i8 == number)
    }

    pub fn request(self) -> OttlaMirrorRequest {
        OttlaMirrorRequest::default().with_operation(self as i8)
    }
}

messages! {
    struct OttlaMirrorRequest "0" flexible "0+" {
        operation: int8, "0+";
        source_cluster_id: text, "0+";
        topics: [SourceTopic], "0+";
        appends: [MirrorAppend], "0+";
        transactions: [AdoptedTransaction], "0+";
    }

    /// `topic_id` is nil if the source has none. The partitions are in the order of their indexes.
    /// Without a `replication_factor`, a new topic gets the cluster's default. If nobody has set that,
    /// it gets at least the `source_replica_count`, as far as there are brokers.
    struct SourceTopic {
        name: text, "0+";
        topic_id: uuid, "0+";
        partitions: [SourcePartition], "0+";
        replication_factor: int32, "0+", tag 0;
        source_replica_count: int16, "0+", tag 1;
    }

    /// At `synced_ms`, the source had no record that the copy now lacks.
    struct SourcePartition {
        leader_epoch: int32, "0+";
        synced_ms: int64, "0+";
    }

    /// The log changes only if it ends at `end_offset`, in `last_epoch`. It then either starts anew at
    /// `restart_offset`, or is cut at `cut_offset` or at the end of `cut_epoch`, or takes the
    /// `batches` and `source_start`. `source_end` and `failure` are for monitoring. `epoch_starts` is as
    /// in the response to a follower's Fetch.
    struct MirrorAppend {
        topic_id: uuid, "0+";
        index: int32, "0+";
        end_offset: int64, "0+" = -1;
        last_epoch: int32, "0+" = -1;
        restart_offset: int64, "0+" = -1;
        cut_offset: int64, "0+" = -1;
        cut_epoch: int32, "0+" = -1;
        batches: bytes, "0+";
        source_start: int64, "0+" = -1;
        source_end: int64, "0+" = -1;
        failure: text, "0+", null "0+" = None;
        epoch_starts: [EpochStart], "0+", tag 0;
    }

    /// It replaces the state of an id that was last changed before `replaces_before_ms`.
    struct AdoptedTransaction {
        transactional_id: text, "0+";
        producer_id: int64, "0+";
        producer_epoch: int16, "0+";
        timeout_ms: int32, "0+";
        state: int8, "0+";
        replaces_before_ms: int64, "0+", tag 0 = -1;
    }

    /// There is one result for each topic, append or transaction of the request. The other fields
    /// answer `Describe`. `has_earlier_producers` says that this cluster has given out producer ids
    /// which the source may use too.
    struct OttlaMirrorResponse "0" flexible "0+" {
        error_code: int16, "0+";
        error_message: string, "0+", null "0+" = None;
        results: [MirrorResult], "0+";
        principal: text, "0+";
        is_test: bool, "0+";
        has_earlier_producers: bool, "0+";
        request_bytes_max: int32, "0+";
        topics: [MirroredTopic], "0+";
        allows_everyone_without_acl: bool, "0+", tag 0;
    }

    /// After an append, this says where the log ends.
    struct MirrorResult {
        error_code: int16, "0+";
        error_message: string, "0+", null "0+" = None;
        start_offset: int64, "0+" = -1;
        high_watermark: int64, "0+" = -1;
        end_offset: int64, "0+" = -1;
        last_epoch: int32, "0+" = -1;
    }

    struct MirroredTopic {
        name: text, "0+";
        topic_id: uuid, "0+";
        source_cluster_id: text, "0+";
        is_sample: bool, "0+";
        partitions: [MirroredPartition], "0+";
    }

    /// Only the leader sets the fields from `copied_end` on. -1 stands for an unknown number.
    struct MirroredPartition {
        index: int32, "0+";
        is_closed: bool, "0+";
        leader: int32, "0+" = -1;
        leader_epoch: int32, "0+";
        synced_ms: int64, "0+";
        copied_end: int64, "0+" = -1;
        is_writable: bool, "0+";
        source_end: int64, "0+" = -1;
        lag: int64, "0+" = -1;
        age_ms: int64, "0+" = -1;
        failure: text, "0+", null "0+" = None;
        open_transactions: [CopiedTransaction], "0+";
    }

    struct CopiedTransaction {
        producer_id: int64, "0+";
        first_offset: int64, "0+";
    }
}
