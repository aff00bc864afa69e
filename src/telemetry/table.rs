//! The table of metrics. Names, labels and types are those that Kafka 4.4 has under the example
//! rules for KRaft of Prometheus' JMX exporter (`kafka-kraft-3_0_0.yml`), so that dashboards made
//! for Kafka work; the compat suite `metrics` compares them. A name that Kafka does not have starts
//! with `ottla_`, or is an `alias` that earlier versions offered.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::metrics::{LatencyHistogram, MetricHandle, ScrapeCallbacks, TopicCounter};
use super::page::{FamilySection, MetricFamily};

macro_rules! family {
    ($help:literal $kind:ident [$($label:literal)*] $name:literal) => {
        MetricFamily { name: $name, kind: stringify!($kind), labels: &[$($label),*], help: $help, alias: None }
    };
    ($help:literal $kind:ident $labels:tt $name:literal $alias_kind:ident $alias:literal) => {
        MetricFamily {
            alias: Some(($alias, stringify!($alias_kind))),
            ..family!($help $kind $labels $name)
        }
    };
}

/// What is counted when it happens: a field of [`Metrics`] for each row. On hot paths the handle
/// of a series with labels is taken once and kept.
macro_rules! counted {
    ($(
        #[doc = $help:literal]
        $kind:ident $field:ident $([$label:literal])? in $handle:ty: $name:literal
            $(, alias $alias_kind:ident $alias:literal)?;
    )+) => {
        /// Every metric of one node, ready to count.
        pub struct Metrics {
            pub(super) readers: ScrapeCallbacks,
            $(#[doc = $help] pub $field: $handle,)+
        }

        impl Metrics {
            pub(super) const FAMILIES: &[MetricFamily] =
                &[$(family!($help $kind [$($label)?] $name $($alias_kind $alias)?)),+];

            pub(super) fn at_zero() -> prometheus::Result<Self> {
                Ok(Self { readers: ScrapeCallbacks::default(), $($field: MetricHandle::at_zero()?),+ })
            }

            pub(super) fn sections(&self) -> impl Iterator<Item = FamilySection> {
                let handles = [$(&self.$field as &dyn MetricHandle),+];
                Self::FAMILIES.iter().zip(handles).map(|(family, handle)| {
                    let mut section = FamilySection::new(family);
                    handle.show(&mut section);
                    section
                })
            }
        }
    };
}

/// What costs nothing until somebody scrapes: a variant of [`Reading`] for each row.
macro_rules! read {
    ($(
        #[doc = $help:literal]
        $kind:ident $variant:ident $([$($label:literal),+])?: $name:literal
            $(, alias $alias_kind:ident $alias:literal)?;
    )+) => {
        /// A metric that a room puts on the page at each scrape; see [`Metrics::on_scrape`].
        #[derive(Debug, Clone, Copy)]
        pub enum ScrapedMetric {
            $(#[doc = $help] $variant,)+
        }

        impl ScrapedMetric {
            pub(super) const FAMILIES: &[MetricFamily] =
                &[$(family!($help $kind [$($($label)+)?] $name $($alias_kind $alias)?)),+];
        }
    };
}

counted! {
    /// Records appended, those of coordinators and markers of transactions included.
    counter messages_in["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_messagesin_total";
    /// Bytes of record batches appended, as producers sent them.
    counter bytes_in["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_bytesin_total";
    /// Bytes of record batches sent to consumers.
    counter bytes_out["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_bytesout_total";
    /// Bytes of record batches refused because they are larger than max.message.bytes.
    counter bytes_rejected["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_bytesrejected_total";
    /// Appends to partitions that producers and coordinators have tried.
    counter produce_requests["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_totalproducerequests_total";
    /// Partitions asked for by Fetch requests.
    counter fetch_requests["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_totalfetchrequests_total";
    /// Appends that failed, other than for leadership, size, checksum or storage.
    counter failed_produce_requests["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_failedproducerequests_total";
    /// Reads that met damaged records or had a negative size.
    counter failed_fetch_requests["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_failedfetchrequests_total";
    /// Record batches refused for their checksum.
    counter invalid_crc in IntCounter: "kafka_server_brokertopicmetrics_invalidmessagecrcrecords_total";
    /// Record batches refused for their format version.
    counter invalid_magic in IntCounter: "kafka_server_brokertopicmetrics_invalidmagicnumberrecords_total";
    /// Record batches refused for offsets or sequences that do not follow each other.
    counter invalid_sequence in IntCounter: "kafka_server_brokertopicmetrics_invalidoffsetorsequencerecords_total";
    /// Records without a key refused by compacted topics.
    counter no_key_compacted in IntCounter: "kafka_server_brokertopicmetrics_nokeycompactedtopicrecords_total";

    /// Frames refused before decoding, each closed its connection.
    counter frames_refused in IntCounter: "ottla_frames_refused_total";
    /// Request handlers that panicked, each closed its connection.
    counter handler_panics in IntCounter: "ottla_handler_panics_total";
    /// Connections open now.
    gauge connections["listener"] in IntGaugeVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_connection_count",
        alias gauge "kafka_server_socketservermetrics_connection_count";
    /// Connections accepted.
    counter connections_accepted["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_connection_creation_total",
        alias counter "kafka_server_socketservermetrics_connection_creation_total";
    /// Connections closed.
    counter connections_closed["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_connection_close_total",
        alias counter "kafka_server_socketservermetrics_connection_close_total";
    /// Connections refused for a limit (max.connections and its kin).
    counter connections_refused["listener"] in IntCounterVec: "ottla_connections_refused_total";
    /// Connections closed for being idle.
    gauge connections_idle_closed in IntCounter: "kafka_network_socketserver_expiredconnectionskilledcount",
        alias counter "kafka_network_socketserver_expiredconnectionskilled_total";

    /// Fetch sessions that lost their place to others.
    counter fetch_sessions_evicted in IntCounter: "kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total";
    /// Log directories taken offline by an I/O error.
    gauge log_dirs_offline in IntGauge: "kafka_log_logmanager_offlinelogdirectorycount";
    /// Requests that wait: Produce for acknowledgements, Fetch for data.
    gauge delayed["delayedOperation"] in IntGaugeVec: "kafka_server_delayedoperationpurgatory_numdelayedoperations";
    /// Milliseconds that the flush of a log took.
    gauge flush_time["quantile"] in LatencyHistogram: "kafka_log_logflushstats_logflushrateandtimems";
    /// Flushes of logs.
    counter flushes in IntCounter: "kafka_log_logflushstats_logflushrateandtimems_count_total";
    /// Times that a partition led here lost in-sync replicas.
    counter isr_shrinks in IntCounter: "kafka_server_replicamanager_isrshrinks_total";
    /// Times that a partition led here gained in-sync replicas.
    counter isr_expands in IntCounter: "kafka_server_replicamanager_isrexpands_total";
    /// Leaders elected that may lack committed records.
    counter unclean_elections in IntCounter: "kafka_controller_controllerstats_uncleanleaderelections_total";

    /// Largest part of the memory for keys that a cleaner used in its last pass, in percent.
    gauge cleaner_buffer_percent in IntGauge: "kafka_log_logcleaner_max_buffer_utilization_percent";
    /// Bytes that the last passes of all cleaners wrote, in percent of those read.
    gauge cleaner_recopy_percent in IntGauge: "kafka_log_logcleaner_cleaner_recopy_percent";
    /// Longest last pass of a cleaner, in seconds.
    gauge cleaner_max_secs in IntGauge: "kafka_log_logcleaner_max_clean_time_secs";
    /// Longest time that a log waits beyond max.compaction.lag.ms, in seconds.
    gauge cleaner_max_delay_secs in IntGauge: "kafka_log_logcleaner_max_compaction_delay_secs";
    /// Cleaners that should run and do not.
    gauge cleaner_dead_threads in IntGauge: "kafka_log_logcleaner_deadthreadcount";
    /// Part of the dirtiest log that is not compacted yet, in percent.
    gauge cleaner_max_dirty_percent in IntGauge: "kafka_log_logcleanermanager_max_dirty_percent";
    /// Milliseconds since a cleaner last looked for work.
    gauge cleaner_since_run_ms in IntGauge: "kafka_log_logcleanermanager_time_since_last_run_ms";
    /// Partitions that cannot be compacted because a pass failed on them.
    gauge uncleanable_partitions["logDirectory"] in IntGaugeVec: "kafka_log_logcleanermanager_uncleanable_partitions_count";
    /// Bytes that wait in those partitions.
    gauge uncleanable_bytes["logDirectory"] in IntGaugeVec: "kafka_log_logcleanermanager_uncleanable_bytes";

    /// Rebalances of classic groups completed.
    gauge group_rebalances in IntCounter: "kafka_server_group_coordinator_metrics_group_completed_rebalance_count",
        alias counter "kafka_server_groupcoordinatormetrics_group_completed_rebalance_count";
    /// Rebalances of consumer groups (KIP-848), other than for a member that went.
    gauge consumer_group_rebalances in IntCounter: "kafka_server_group_coordinator_metrics_consumer_group_rebalance_count",
        alias counter "kafka_server_groupcoordinatormetrics_consumer_group_rebalance_count";
    /// Offsets committed.
    gauge offset_commits in IntCounter: "kafka_server_group_coordinator_metrics_offset_commit_count";
    /// Offsets deleted by OffsetDelete.
    gauge offset_deletions in IntCounter: "kafka_server_group_coordinator_metrics_offset_deletion_count";
    /// Offsets expired.
    gauge offset_expirations in IntCounter: "kafka_server_group_coordinator_metrics_offset_expiration_count",
        alias counter "kafka_server_groupcoordinatormetrics_offset_expiration_count";
}

read! {
    /// Requests received.
    counter Requests["request", "version"]: "kafka_network_requestmetrics_requests_total";
    /// Error codes in answers, NONE included.
    counter Errors["error", "request"]: "kafka_network_requestmetrics_errors_total";
    /// Milliseconds from the start of a request until its answer is ready to be sent.
    gauge TotalTime["quantile", "request"]: "kafka_network_requestmetrics_totaltimems";
    /// Requests that the total times stand for.
    counter TotalTimeCount["request"]: "kafka_network_requestmetrics_totaltimems_count_total";
    /// Milliseconds of that until the request was answered or began to wait.
    gauge LocalTime["quantile", "request"]: "kafka_network_requestmetrics_localtimems";
    /// Requests that the local times stand for.
    counter LocalTimeCount["request"]: "kafka_network_requestmetrics_localtimems_count_total";
    /// Milliseconds after that: waiting for records, members, a commit or the disk.
    gauge RemoteTime["quantile", "request"]: "kafka_network_requestmetrics_remotetimems";
    /// Requests that the remote times stand for.
    counter RemoteTimeCount["request"]: "kafka_network_requestmetrics_remotetimems_count_total";
    /// Bytes of a request's body.
    gauge RequestBytes["quantile", "request"]: "kafka_network_requestmetrics_requestbytes";
    /// Requests that the sizes stand for.
    counter RequestBytesCount["request"]: "kafka_network_requestmetrics_requestbytes_count_total";

    /// Bytes of requests in memory.
    gauge RequestMemory: "kafka_network_socketserver_memorypoolused";
    /// Share of the recent time in which a thread that serves clients was idle, from 0 to 1.
    gauge ThreadIdle["networkProcessor"]: "kafka_network_processor_idlepercent";
    /// Share of the recent time in which the threads that serve clients were idle, from 0 to 1.
    gauge NetworkIdle: "kafka_network_socketserver_networkprocessoravgidlepercent";
    /// Share of the time since the start in which those threads were idle, from 0 to 1.
    gauge HandlerIdle: "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent";
    /// Nanoseconds for which those threads were idle, on average.
    counter HandlerIdleTime: "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_count_total";

    /// State of the broker: 3 running, 7 shutting down.
    gauge BrokerState: "kafka_server_kafkaserver_brokerstate";
    /// When the broker started, in milliseconds since 1970.
    gauge StartTimeMs: "kafka_server_app_info_start_time_ms";
    /// Partitions on this broker.
    gauge Partitions: "kafka_server_replicamanager_partitioncount";
    /// Partitions led by this broker.
    gauge Leaders: "kafka_server_replicamanager_leadercount";
    /// Led partitions with fewer in-sync replicas than replicas.
    gauge UnderReplicated: "kafka_server_replicamanager_underreplicatedpartitions";
    /// Led partitions with fewer in-sync replicas than min.insync.replicas.
    gauge UnderMinIsr: "kafka_server_replicamanager_underminisrpartitioncount";
    /// Led partitions with exactly min.insync.replicas in-sync replicas.
    gauge AtMinIsr: "kafka_server_replicamanager_atminisrpartitioncount";
    /// Led partitions that are being reassigned.
    gauge Reassigning: "kafka_server_replicamanager_reassigningpartitions";
    /// Partitions of offline log directories.
    gauge OfflineReplicas: "kafka_server_replicamanager_offlinereplicacount";
    /// Idempotent and transactional producers remembered.
    gauge ProducerIds: "kafka_server_replicamanager_produceridcount";
    /// Led partitions with a transaction open five minutes beyond transaction.max.timeout.ms.
    gauge LateTransactions: "kafka_server_replicamanager_partitionswithlatetransactionscount";
    /// Fetch sessions in the cache.
    gauge FetchSessions: "kafka_server_fetchsessioncache_numincrementalfetchsessions";
    /// Partitions in cached fetch sessions.
    gauge FetchSessionPartitions: "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached";
    /// Requests that wait; unlike in Kafka, none that is answered stays counted.
    gauge PurgatorySize["delayedOperation"]: "kafka_server_delayedoperationpurgatory_purgatorysize";

    /// Bytes of a partition's log.
    gauge LogSize["partition", "topic"]: "kafka_log_log_size";
    /// Log start offset of a partition.
    gauge LogStartOffset["partition", "topic"]: "kafka_log_log_logstartoffset";
    /// Log end offset of a partition.
    gauge LogEndOffset["partition", "topic"]: "kafka_log_log_logendoffset";
    /// Segments of a partition's log.
    gauge LogSegments["partition", "topic"]: "kafka_log_log_numlogsegments";
    /// Replicas of a partition; 0 where it is not led.
    gauge PartitionReplicas["partition", "topic"]: "kafka_cluster_partition_replicascount";
    /// In-sync replicas of a partition; 0 where it is not led.
    gauge PartitionInSync["partition", "topic"]: "kafka_cluster_partition_insyncreplicascount";
    /// 1 if a led partition has fewer in-sync replicas than replicas.
    gauge PartitionUnderReplicated["partition", "topic"]: "kafka_cluster_partition_underreplicated";
    /// 1 if a led partition has fewer in-sync replicas than min.insync.replicas.
    gauge PartitionUnderMinIsr["partition", "topic"]: "kafka_cluster_partition_underminisr";
    /// 1 if a led partition has exactly min.insync.replicas in-sync replicas.
    gauge PartitionAtMinIsr["partition", "topic"]: "kafka_cluster_partition_atminisr";
    /// Offsets that open transactions hold back from readers of committed records.
    gauge LastStableOffsetLag["partition", "topic"]: "kafka_cluster_partition_laststableoffsetlag";
    /// 1 if a log directory is offline.
    gauge LogDirectoryOffline["logDirectory"]: "kafka_log_logmanager_logdirectoryoffline";
    /// 1 if a log directory is cordoned, so that it takes no new partitions.
    gauge LogDirectoryCordoned["logDirectory"]: "kafka_log_logmanager_logdirectorycordoned";
    /// Log directories that are cordoned.
    gauge CordonedLogDirectories: "kafka_log_logmanager_cordonedlogdirectorycount";

    /// 1 on the active controller.
    gauge ActiveController: "kafka_controller_kafkacontroller_activecontrollercount";
    /// Brokers registered and not fenced.
    gauge ActiveBrokers: "kafka_controller_kafkacontroller_activebrokercount";
    /// Brokers registered and fenced.
    gauge FencedBrokers: "kafka_controller_kafkacontroller_fencedbrokercount";
    /// Topics of the cluster.
    gauge Topics: "kafka_controller_kafkacontroller_globaltopiccount";
    /// Partitions of the cluster.
    gauge ClusterPartitions: "kafka_controller_kafkacontroller_globalpartitioncount";
    /// Partitions of the cluster without a leader.
    gauge OfflinePartitions: "kafka_controller_kafkacontroller_offlinepartitionscount";
    /// Partitions of the cluster that are not led by their first replica.
    gauge PreferredReplicaImbalance: "kafka_controller_kafkacontroller_preferredreplicaimbalancecount";
    /// Offset of the newest committed metadata record.
    gauge MetadataCommittedOffset: "kafka_controller_kafkacontroller_lastcommittedrecordoffset";
    /// Offset of the newest metadata record applied by this broker.
    gauge MetadataAppliedOffset: "kafka_server_broker_metadata_metrics_last_applied_record_offset",
        alias gauge "kafka_server_brokermetadatametrics_last_applied_record_offset";
    /// Level of the feature metadata.version.
    gauge MetadataVersion: "kafka_server_metadataloader_currentmetadataversion";
    /// 1 for what this node is in the quorum: leader or unattached.
    gauge QuorumState["state"]: "kafka_server_raft_metrics_current_state";
    /// Id of the quorum's leader; -1 while there is none.
    gauge QuorumLeader: "kafka_server_raft_metrics_current_leader";
    /// Epoch of the quorum.
    gauge QuorumEpoch: "kafka_server_raft_metrics_current_epoch";
    /// High watermark of the metadata log.
    gauge QuorumHighWatermark: "kafka_server_raft_metrics_high_watermark";
    /// End offset of the metadata log.
    gauge QuorumEndOffset: "kafka_server_raft_metrics_log_end_offset";

    /// Groups on this broker: classic, consumer.
    gauge Groups["protocol"]: "kafka_server_group_coordinator_metrics_protocol_{protocol}_group_count",
        alias gauge "kafka_server_groupcoordinatormetrics_group_count";
    /// Classic groups: empty, preparingrebalance, completingrebalance, stable, dead.
    gauge ClassicGroups["state"]: "kafka_server_group_coordinator_metrics_state_{state}_classic_group_count";
    /// Consumer groups: empty, assigning, reconciling, stable, dead.
    gauge ConsumerGroups["state"]: "kafka_server_group_coordinator_metrics_state_{state}_consumer_group_count";
    /// Partitions of the group coordinator: loading, active, failed.
    gauge GroupPartitions["state"]: "kafka_server_group_coordinator_metrics_state_{state}_num_partitions";
    /// Committed offsets that are kept.
    gauge Offsets: "kafka_server_group_coordinator_metrics_offset_count";
    /// Classic groups on this broker.
    gauge NumGroups: "kafka_coordinator_group_groupmetadatamanager_numgroups";
    /// Classic groups: empty, preparingrebalance, completingrebalance, stable, dead.
    gauge NumGroupsInState["state"]: "kafka_coordinator_group_groupmetadatamanager_numgroups{state}";
    /// Committed offsets that are kept.
    gauge NumOffsets: "kafka_coordinator_group_groupmetadatamanager_numoffsets";

    /// Bytes that the process has read from disks.
    gauge DiskReadBytes: "kafka_server_kafkaserver_linux_disk_read_bytes";
    /// Bytes that the process has written to disks.
    gauge DiskWriteBytes: "kafka_server_kafkaserver_linux_disk_write_bytes";
    /// Seconds of CPU that the process has used.
    counter CpuTime: "process_cpu_seconds_total";
    /// Bytes of resident memory.
    gauge ResidentMemory: "process_resident_memory_bytes";
    /// Bytes of virtual memory.
    gauge VirtualMemory: "process_virtual_memory_bytes";
    /// Open files and sockets.
    gauge OpenDescriptors: "process_open_fds";
    /// Limit of open files and sockets.
    gauge DescriptorLimit: "process_max_fds";
    /// When the broker started, in seconds since 1970.
    gauge StartTime: "process_start_time_seconds";
}
