//! Fetch (key 1). This is a hot path, so large record sets go into the response without a copy.

use crate::dsl::messages;
use ottla_base::common::{EpochStarts, LeaderEpoch};

messages! {
    /// `is_repair` is Ottla's own field. With it, a replica asks any other one, leader or not, for
    /// records whose local copy is corrupt. So is `applied_response`, with which a follower takes
    /// responses ahead of its requests. It is the `number` of the last one that it has applied.
    struct FetchRequest "4-18" flexible "12+" {
        cluster_id: string, "12+", null "12+", tag 0 = None;
        replica_id: int32, "0-14" = -1;
        replica_state: ReplicaState, "15+", tag 1;
        max_wait_ms: int32, "0+";
        min_bytes: int32, "0+";
        max_bytes: int32, "3+" = i32::MAX;
        isolation_level: int8, "4+";
        session_id: int32, "7+";
        session_epoch: int32, "7+" = -1;
        topics: [FetchTopic], "0+";
        forgotten_topics_data: [ForgottenTopic], "7+";
        rack_id: string, "11+";
        is_repair: bool, "17+", tag 20010;
        applied_response: int64, "18+", tag 20011 = -1;
    }

    struct ReplicaState {
        replica_id: int32, "15+" = -1;
        replica_epoch: int64, "15+" = -1;
    }

    struct FetchTopic {
        topic: string, "0-12";
        topic_id: uuid, "13+";
        partitions: [FetchPartition], "0+";
    }

    /// `last_batch_crc` is Ottla's own field, read by controllers only. It is the checksum of the
    /// batch of metadata that ends at `fetch_offset`, or -1. So is `compacted_against`, with which a follower
    /// asks whether the leader has the records beyond its end that its gaps have given way to.
    struct FetchPartition {
        partition: int32, "0+";
        current_leader_epoch: int32, "9+" = -1;
        fetch_offset: int64, "0+";
        last_fetched_epoch: int32, "12+" = -1;
        log_start_offset: int64, "5+" = -1;
        partition_max_bytes: int32, "0+";
        replica_directory_id: uuid, "17+", tag 0;
        high_watermark: int64, "18+", tag 1 = i64::MAX;
        last_batch_crc: int64, "17+", tag 20000 = -1;
        compacted_against: EpochEndOffset, "17+", tag 20011;
    }

    struct ForgottenTopic {
        topic: string, "7-12";
        topic_id: uuid, "13+";
        partitions: [int32], "7+";
    }

    /// `number` is Ottla's own field. Unless it is 0, the leader reads on behind this response, and may
    /// answer the same request again.
    struct FetchResponse "4-18" flexible "12+" {
        throttle_time_ms: int32, "1+";
        error_code: int16, "7+";
        session_id: int32, "7+";
        responses: [FetchableTopicResponse], "0+";
        node_endpoints: [NodeEndpoint], "16+", tag 0;
        number: int64, "18+", tag 20010;
    }

    struct FetchableTopicResponse {
        topic: string, "0-12";
        topic_id: uuid, "13+";
        partitions: [PartitionData], "0+";
    }

    /// `purged_below` and `compacted_against` are Ottla's own fields, sent to followers only. Compaction has
    /// removed tombstones or markers below the first from the leader's log, and other records in
    /// favour of some below the second. So is `epoch_starts`, which has the leader epoch of each offset
    /// from its first entry on, for the gaps among the records.
    struct PartitionData {
        partition_index: int32, "0+";
        error_code: int16, "0+";
        high_watermark: int64, "0+";
        last_stable_offset: int64, "4+" = -1;
        log_start_offset: int64, "5+" = -1;
        diverging_epoch: EpochEndOffset, "12+", tag 0;
        current_leader: LeaderIdAndEpoch, "12+", tag 1;
        snapshot_id: SnapshotId, "12+", tag 2;
        purged_below: int64, "17+", tag 20010;
        compacted_against: EpochEndOffset, "17+", tag 20011;
        epoch_starts: [EpochStart], "17+", tag 20012;
        aborted_transactions: [AbortedTransaction], "4+", null "4+";
        preferred_read_replica: int32, "11+" = -1;
        records: stored, "0+", null "0+" = None;
    }

    struct EpochEndOffset {
        epoch: int32, "12+" = -1;
        end_offset: int64, "12+" = -1;
    }

    struct EpochStart {
        epoch: int32, "0+";
        start_offset: int64, "0+";
    }

    struct LeaderIdAndEpoch {
        leader_id: int32, "12+" = -1;
        leader_epoch: int32, "12+" = -1;
    }

    struct SnapshotId {
        end_offset: int64, "0+" = -1;
        epoch: int32, "0+" = -1;
    }

    struct AbortedTransaction {
        producer_id: int64, "4+";
        first_offset: int64, "4+";
    }

    /// `metadata_origin` is Ottla's own field, set by controllers only. It tells their log from that
    /// of a cluster that was founded anew under the same cluster id.
    struct NodeEndpoint {
        node_id: int32, "16+";
        host: string, "16+";
        port: int32, "16+";
        rack: string, "16+", null "16+" = None;
        metadata_origin: uuid, "16+", tag 20000;
    }
}

impl EpochStart {
    #[inline]
    pub fn list_of(starts: &EpochStarts) -> Vec<Self> {
        let entry = |it: &(LeaderEpoch, i64)| Self { epoch: it.0.0, start_offset: it.1 };
        starts.entries().iter().map(entry).collect()
    }

    pub fn table_of(list: &[Self]) -> EpochStarts {
        let entries = list.iter().map(|it| (LeaderEpoch(it.epoch), it.start_offset));
        EpochStarts::new(&Vec::from_iter(entries), 0)
    }
}
