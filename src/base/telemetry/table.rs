//! The table of all metrics. Each row's doc comment, a single line, is its `HELP` text.
//!
//! Names, labels and types match Kafka 4.4 under the Prometheus JMX exporter's example rules for
//! KRaft (`kafka-kraft-3_0_0.yml`), so that Kafka dashboards work. The compat suite `metrics`
//! compares them. A name that Kafka lacks starts with `ottla_`, or is an `alias` from an earlier
//! Ottla version.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::metrics::{LatencyHistogram, MetricHandle, ScrapeCallbacks, TopicCounter, new_handle};
use super::page::{FamilySection, MetricFamily, MetricsDetail};
use crate::common::ShardedCounter;

macro_rules! family {
    ($help:literal $kind:ident [$($label:literal)*] $name:literal) => {
        MetricFamily {
            name: $name, kind: stringify!($kind), labels: &[$($label),*], help: $help, alias: None,
        }
    };
    ($help:literal $kind:ident $labels:tt $name:literal $alias_kind:ident $alias:literal) => {
        MetricFamily {
            alias: Some(($alias, stringify!($alias_kind))),
            ..family!($help $kind $labels $name)
        }
    };
}

/// Declares metrics that are updated as events happen. Each row becomes a field of [`Metrics`]. Hot
/// paths should look up a labelled series once and keep its handle.
macro_rules! counted {
    ($(
        #[doc = $help:literal]
        $kind:ident $field:ident $([$label:literal])? in $handle:ty: $name:literal
            $(, alias $alias_kind:ident $alias:literal)?;
    )+) => {
        /// The counted metrics of one node, and the callbacks that supply its scraped metrics.
        pub struct Metrics {
            pub(super) scrape_callbacks: ScrapeCallbacks,
            $(#[doc = $help] pub $field: $handle,)+
        }

        impl Metrics {
            pub(super) const FAMILIES: &[MetricFamily] =
                &[$(family!($help $kind [$($label)?] $name $($alias_kind $alias)?)),+];

            /// Creates all metrics with the value zero.
            pub fn new() -> Self {
                let scrape_callbacks = ScrapeCallbacks::default();
                Self { scrape_callbacks, $($field: new_handle()),+ }
            }

            pub(super) fn sections(&self, detail: MetricsDetail) -> Vec<FamilySection> {
                let handles = [$(&self.$field as &dyn MetricHandle),+];
                Self::FAMILIES.iter().zip(handles).map(|(family, handle)| {
                    let mut section = FamilySection::new(family, detail);
                    handle.render_into(&mut section);
                    section
                }).collect()
            }
        }
    };
}

/// Declares metrics that are computed only at scrape time. Each row becomes a variant of
/// [`ScrapedMetric`].
macro_rules! scraped {
    ($(
        #[doc = $help:literal]
        $kind:ident $variant:ident $([$($label:literal),+])?: $name:literal
            $(, alias $alias_kind:ident $alias:literal)?;
    )+) => {
        /// A metric that is computed on each scrape; see [`Metrics::on_scrape`].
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
    /// Records appended, including coordinator records and transaction markers.
    counter messages_in["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_messagesin_total";
    /// Bytes of record batches appended, as producers sent them.
    counter bytes_in["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_bytesin_total";
    /// Bytes of record batches sent to consumers.
    counter bytes_out["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_bytesout_total";
    /// Bytes of record batches rejected for exceeding max.message.bytes.
    counter bytes_rejected["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_bytesrejected_total";
    /// Partition appends attempted by producers and coordinators.
    counter produce_requests["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_totalproducerequests_total";
    /// Partitions read for Fetch requests. A fetch session skips its idle ones.
    counter fetch_requests["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_totalfetchrequests_total";
    /// Failed appends, excluding leadership, size, checksum and storage errors.
    counter failed_produce_requests["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_failedproducerequests_total";
    /// Reads that found corrupt records or requested a negative size.
    counter failed_fetch_requests["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_failedfetchrequests_total";
    /// Record batches rejected for an invalid checksum.
    counter invalid_crc in IntCounter: "kafka_server_brokertopicmetrics_invalidmessagecrcrecords_total";
    /// Record batches rejected for an invalid format version.
    counter invalid_magic in IntCounter: "kafka_server_brokertopicmetrics_invalidmagicnumberrecords_total";
    /// Record batches rejected for non-consecutive offsets or sequence numbers.
    counter invalid_sequence in IntCounter: "kafka_server_brokertopicmetrics_invalidoffsetorsequencerecords_total";
    /// Records rejected by compacted topics for having no key.
    counter no_key_compacted in IntCounter: "kafka_server_brokertopicmetrics_nokeycompactedtopicrecords_total";

    /// Request frames rejected before decoding; each closes its connection.
    counter frames_refused in IntCounter: "ottla_frames_refused_total";
    /// Panics in request handlers; each closes its connection.
    counter handler_panics in IntCounter: "ottla_handler_panics_total";
    /// Open connections.
    gauge connections["listener"] in IntGaugeVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_connection_count",
        alias gauge "kafka_server_socketservermetrics_connection_count";
    /// Connections accepted.
    counter connections_accepted["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_connection_creation_total",
        alias counter "kafka_server_socketservermetrics_connection_creation_total";
    /// Connections closed.
    counter connections_closed["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_connection_close_total",
        alias counter "kafka_server_socketservermetrics_connection_close_total";
    /// Connections rejected by a connection limit, such as max.connections.per.ip.
    counter connections_refused["listener"] in IntCounterVec: "ottla_connections_refused_total";
    /// Connections closed for being idle.
    counter connections_idle_closed in IntCounter: "ottla_connections_idle_closed_total";
    /// Connections closed for a request after the end of their SASL session.
    gauge sessions_expired in IntCounter: "kafka_network_socketserver_expiredconnectionskilledcount",
        alias counter "kafka_network_socketserver_expiredconnectionskilled_total";
    /// Successful logins, by TLS or SASL.
    counter logins["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_successful_authentication_total";
    /// Successful SASL logins of clients that cannot re-authenticate.
    counter logins_without_reauth["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_successful_authentication_no_reauth_total";
    /// Failed TLS handshakes and SASL logins.
    counter logins_failed["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_failed_authentication_total";
    /// Successful re-authentications.
    counter relogins["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_successful_reauthentication_total";
    /// Failed re-authentications.
    counter relogins_failed["listener"] in IntCounterVec: "kafka_server_socket_server_metrics_listener_{listener}_networkprocessor_0_failed_reauthentication_total";

    /// ShareFetch requests that read a topic.
    counter share_fetches["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_totalsharefetchrequests_total";
    /// ShareFetch requests that failed for a partition of a topic.
    counter failed_share_fetches["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_failedsharefetchrequests_total";
    /// Requests that acknowledged records of a topic.
    counter share_acknowledgements["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_totalshareacknowledgementrequests_total";
    /// Requests whose acknowledgements failed for a partition of a topic.
    counter failed_share_acknowledgements["topic"] in TopicCounter: "kafka_server_brokertopicmetrics_failedshareacknowledgementrequests_total";
    /// Records that share groups have acknowledged: Accept, Release, Reject, Renew.
    counter acknowledged_records["ackType"] in IntCounterVec: "kafka_server_sharegroupmetrics_recordacknowledgements_total";
    /// Share sessions that ended because their connection closed.
    counter share_sessions_evicted in IntCounter: "kafka_server_sharesessioncache_sharesessionevictions_total";
    /// Dead letters written.
    counter dead_letters["group"] in IntCounterVec: "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total";
    /// Attempts to write a batch of dead letters.
    counter dead_letter_writes["group"] in IntCounterVec: "kafka_server_sharegroupmetrics_deadletterqueuetotalproducerequests_total";
    /// Failed attempts to write a batch of dead letters; each is repeated.
    counter failed_dead_letter_writes["group"] in IntCounterVec: "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total";

    /// Fetch sessions evicted from the cache.
    counter fetch_sessions_evicted in IntCounter: "kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total";
    /// Log directories taken offline by an I/O error.
    gauge log_dirs_offline in IntGauge: "kafka_log_logmanager_offlinelogdirectorycount";
    /// Duration of log flushes, in milliseconds.
    gauge flush_time["quantile"] in LatencyHistogram: "kafka_log_logflushstats_logflushrateandtimems";
    /// Log flushes.
    counter flushes in IntCounter: "kafka_log_logflushstats_logflushrateandtimems_count_total";
    /// Moves that the balancer has planned or under way, on the active controller.
    gauge balancer_moves in IntGauge: "ottla_balancer_moves";
    /// 1 while the balancer needs an operator. The active controller's log says why.
    gauge balancer_blocked in IntGauge: "ottla_balancer_blocked";
    /// Bytes of record batches that this broker's followers have fetched.
    counter replication_bytes_in in ShardedCounter: "kafka_server_brokertopicmetrics_replicationbytesin_total";
    /// Bytes of record batches sent to followers.
    counter replication_bytes_out in ShardedCounter: "kafka_server_brokertopicmetrics_replicationbytesout_total";
    /// Changes of an ISR that the controller rejected or did not answer.
    counter failed_isr_updates in IntCounter: "kafka_server_replicamanager_failedisrupdates_total";
    /// Elections of a leader from the eligible leader replicas.
    counter elr_elections in IntCounter: "kafka_controller_controllerstats_electionfromeligibleleaderreplicas_total";
    /// ISR shrinks of partitions led by this broker.
    counter isr_shrinks in IntCounter: "kafka_server_replicamanager_isrshrinks_total";
    /// ISR expansions of partitions led by this broker.
    counter isr_expands in IntCounter: "kafka_server_replicamanager_isrexpands_total";
    /// Elections of a leader that may lack committed records.
    counter unclean_elections in IntCounter: "kafka_controller_controllerstats_uncleanleaderelections_total";

    /// Highest utilization of a cleaner's deduplication buffer in its last pass, in percent.
    gauge cleaner_buffer_percent in IntGauge: "kafka_log_logcleaner_max_buffer_utilization_percent";
    /// Bytes written in the cleaners' last passes, as a percentage of the bytes read.
    gauge cleaner_recopy_percent in IntGauge: "kafka_log_logcleaner_cleaner_recopy_percent";
    /// Longest duration of any cleaner's last pass, in seconds.
    gauge cleaner_max_secs in IntGauge: "kafka_log_logcleaner_max_clean_time_secs";
    /// Longest delay of a compaction beyond max.compaction.lag.ms, in seconds.
    gauge cleaner_max_delay_secs in IntGauge: "kafka_log_logcleaner_max_compaction_delay_secs";
    /// Cleaners that should be running but are not.
    gauge cleaner_dead_threads in IntGauge: "kafka_log_logcleaner_deadthreadcount";
    /// Uncompacted share of the dirtiest log, in percent.
    gauge cleaner_max_dirty_percent in IntGauge: "kafka_log_logcleanermanager_max_dirty_percent";
    /// Milliseconds since a cleaner last looked for work.
    gauge cleaner_since_run_ms in IntGauge: "kafka_log_logcleanermanager_time_since_last_run_ms";
    /// Partitions that are no longer compacted because a pass failed.
    gauge uncleanable_partitions["logDirectory"] in IntGaugeVec: "kafka_log_logcleanermanager_uncleanable_partitions_count";
    /// Uncompacted bytes in uncleanable partitions.
    gauge uncleanable_bytes["logDirectory"] in IntGaugeVec: "kafka_log_logcleanermanager_uncleanable_bytes";
    /// Bytes of the logs that the background scan has checked.
    counter log_scan_bytes in IntCounter: "ottla_log_scan_bytes_total";
    /// How far the background scan's current round has got, in percent; 100 between rounds.
    gauge log_scan_percent in IntGauge: "ottla_log_scan_progress_percent";
    /// Segments with corrupt or missing records that have not been repaired.
    gauge corrupt_segments in IntGauge: "ottla_log_corrupt_segments";
    /// Segments that were repaired with the records of another replica.
    counter repaired_segments in IntCounter: "ottla_log_repaired_segments_total";

    /// Completed rebalances of classic groups.
    gauge group_rebalances in IntCounter: "kafka_server_group_coordinator_metrics_group_completed_rebalance_count",
        alias counter "kafka_server_groupcoordinatormetrics_group_completed_rebalance_count";
    /// Rebalances of consumer groups (KIP-848), excluding those caused by a member leaving.
    gauge consumer_group_rebalances in IntCounter: "kafka_server_group_coordinator_metrics_consumer_group_rebalance_count",
        alias counter "kafka_server_groupcoordinatormetrics_consumer_group_rebalance_count";
    /// Rebalances of share groups, excluding those caused by a member leaving.
    gauge share_group_rebalances in IntCounter: "kafka_server_group_coordinator_metrics_share_group_rebalance_count";
    /// Rebalances of streams groups, excluding those caused by a member leaving.
    gauge streams_group_rebalances in IntCounter: "kafka_server_group_coordinator_metrics_streams_group_rebalance_count";
    /// Offsets committed.
    gauge offset_commits in IntCounter: "kafka_server_group_coordinator_metrics_offset_commit_count";
    /// Offsets deleted by OffsetDelete.
    gauge offset_deletions in IntCounter: "kafka_server_group_coordinator_metrics_offset_deletion_count";
    /// Offsets expired.
    gauge offset_expirations in IntCounter: "kafka_server_group_coordinator_metrics_offset_expiration_count",
        alias counter "kafka_server_groupcoordinatormetrics_offset_expiration_count";
}

scraped! {
    /// Series that this page leaves out, because they name a topic, group or user and the caller has no login.
    gauge WithheldSeries: "ottla_metrics_withheld_series";
    /// Requests received.
    counter Requests["request", "version"]: "kafka_network_requestmetrics_requests_total";
    /// Error codes in responses, including NONE.
    counter Errors["error", "request"]: "kafka_network_requestmetrics_errors_total";
    /// Milliseconds from the start of a request until its response is ready to send.
    gauge TotalTime["quantile", "request"]: "kafka_network_requestmetrics_totaltimems";
    /// Requests represented by the total time quantiles.
    counter TotalTimeCount["request"]: "kafka_network_requestmetrics_totaltimems_count_total";
    /// Milliseconds from the start of a request until it completes or begins to wait.
    gauge LocalTime["quantile", "request"]: "kafka_network_requestmetrics_localtimems";
    /// Requests represented by the local time quantiles.
    counter LocalTimeCount["request"]: "kafka_network_requestmetrics_localtimems_count_total";
    /// Milliseconds that a request waits for records, group members, a commit or the disk.
    gauge RemoteTime["quantile", "request"]: "kafka_network_requestmetrics_remotetimems";
    /// Requests represented by the remote time quantiles.
    counter RemoteTimeCount["request"]: "kafka_network_requestmetrics_remotetimems_count_total";
    /// Size of request bodies, in bytes.
    gauge RequestBytes["quantile", "request"]: "kafka_network_requestmetrics_requestbytes";
    /// Requests represented by the size quantiles.
    counter RequestBytesCount["request"]: "kafka_network_requestmetrics_requestbytes_count_total";

    /// Bytes of requests in memory.
    gauge RequestMemory: "kafka_network_socketserver_memorypoolused";
    /// 1 while the memory ceiling makes the broker refuse any new state, and for two minutes more.
    gauge MemoryCeilingReached: "ottla_memory_ceiling_reached";
    /// 1 while this broker leads `_schemas` and cannot load the schema registry from it.
    gauge RegistryLoadFailed: "ottla_registry_load_failed";
    /// Recent idle ratio of one thread that serves clients, from 0 to 1.
    gauge ThreadIdle["networkProcessor"]: "kafka_network_processor_idlepercent";
    /// Recent average idle ratio of the threads that serve clients, from 0 to 1.
    gauge NetworkIdle: "kafka_network_socketserver_networkprocessoravgidlepercent";
    /// Average idle ratio since startup of the threads that serve clients, from 0 to 1.
    gauge HandlerIdle: "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent";
    /// Average idle time of the threads that serve clients, in nanoseconds.
    counter HandlerIdleTime: "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_count_total";

    /// State of the broker: 3 running, 7 shutting down.
    gauge BrokerState: "kafka_server_kafkaserver_brokerstate";
    /// Start time of the broker, in milliseconds since the Unix epoch.
    gauge StartTimeMs: "kafka_server_app_info_start_time_ms";
    /// Partitions on this broker.
    gauge Partitions: "kafka_server_replicamanager_partitioncount";
    /// Partitions led by this broker.
    gauge Leaders: "kafka_server_replicamanager_leadercount";
    /// Leader partitions with fewer in-sync replicas than replicas.
    gauge UnderReplicated: "kafka_server_replicamanager_underreplicatedpartitions";
    /// Leader partitions with fewer in-sync replicas than min.insync.replicas.
    gauge UnderMinIsr: "kafka_server_replicamanager_underminisrpartitioncount";
    /// Leader partitions with exactly min.insync.replicas in-sync replicas.
    gauge AtMinIsr: "kafka_server_replicamanager_atminisrpartitioncount";
    /// Greatest number of offsets by which a follower is behind a partition that this broker leads.
    gauge FollowerLag["follower"]: "ottla_follower_max_lag";
    /// Greatest number of offsets by which one of this broker's followers is behind the high watermark.
    gauge FetcherMaxLag["clientId"]: "kafka_server_replicafetchermanager_maxlag";
    /// Leader partitions that are being reassigned.
    gauge Reassigning: "kafka_server_replicamanager_reassigningpartitions";
    /// Partitions in offline log directories.
    gauge OfflineReplicas: "kafka_server_replicamanager_offlinereplicacount";
    /// Idempotent and transactional producers whose state is retained.
    gauge ProducerIds: "kafka_server_replicamanager_produceridcount";
    /// Leader partitions with a transaction open five minutes beyond transaction.max.timeout.ms.
    gauge LateTransactions: "kafka_server_replicamanager_partitionswithlatetransactionscount";
    /// Share sessions.
    gauge ShareSessions: "kafka_server_sharesessioncache_sharesessionscount";
    /// Partitions in share sessions.
    gauge ShareSessionPartitions: "kafka_server_sharesessioncache_sharepartitionscount";
    /// Offsets from a share group's first unfinished record to the last one handed out.
    gauge ShareInFlightRecords["group", "partition", "topic"]: "kafka_server_sharepartitionmetrics_inflightmessagecount";
    /// Ranges in which the states of those offsets are kept.
    gauge ShareInFlightRanges["group", "partition", "topic"]: "kafka_server_sharepartitionmetrics_inflightbatchcount";
    /// Records whose lock has expired.
    counter ShareExpiredLocks["group", "partition", "topic"]: "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total";
    /// Records after a group's committed offsets. Its coordinator reports them.
    gauge GroupLag["group", "topic"]: "ottla_group_lag_records";
    /// The age of the oldest record that a group is to read next.
    gauge GroupLagTime["group", "topic"]: "ottla_group_lag_seconds";
    /// The age of the oldest unread record in the partitions that have a member, or a commit of the last 14 minutes, or 0.
    gauge GroupLagTimeMax: "ottla_group_max_lag_seconds";
    /// Pairs of group and topic whose lag is left out, because there are too many or a leader is silent.
    gauge GroupLagsOmitted: "ottla_group_lags_omitted";
    /// Offsets below the high watermark that a share group has not finished.
    gauge ShareLag["group", "partition", "topic"]: "ottla_share_partition_lag";
    /// Records whose dead letter has not been written yet.
    gauge ShareWaitingDeadLetters["group", "partition", "topic"]: "ottla_share_partition_waiting_dead_letters";
    /// Fetch sessions in the cache.
    gauge FetchSessions: "kafka_server_fetchsessioncache_numincrementalfetchsessions";
    /// Partitions in cached fetch sessions.
    gauge FetchSessionPartitions: "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached";
    /// Delayed requests: Produce waiting for acknowledgements, Fetch and ShareFetch waiting for data.
    gauge DelayedOperations["delayedOperation"]: "kafka_server_delayedoperationpurgatory_numdelayedoperations";
    /// Delayed requests; unlike in Kafka, completed requests are never included.
    gauge PurgatorySize["delayedOperation"]: "kafka_server_delayedoperationpurgatory_purgatorysize";

    /// Size of a partition's log, in bytes.
    gauge LogSize["partition", "topic"]: "kafka_log_log_size";
    /// Log start offset of a partition.
    gauge LogStartOffset["partition", "topic"]: "kafka_log_log_logstartoffset";
    /// Log end offset of a partition.
    gauge LogEndOffset["partition", "topic"]: "kafka_log_log_logendoffset";
    /// Segments of a partition's log.
    gauge LogSegments["partition", "topic"]: "kafka_log_log_numlogsegments";
    /// Replicas of a partition; 0 unless this broker is the leader.
    gauge PartitionReplicas["partition", "topic"]: "kafka_cluster_partition_replicascount";
    /// In-sync replicas of a partition; 0 unless this broker is the leader.
    gauge PartitionInSync["partition", "topic"]: "kafka_cluster_partition_insyncreplicascount";
    /// 1 if a leader partition has fewer in-sync replicas than replicas.
    gauge PartitionUnderReplicated["partition", "topic"]: "kafka_cluster_partition_underreplicated";
    /// 1 if a leader partition has fewer in-sync replicas than min.insync.replicas.
    gauge PartitionUnderMinIsr["partition", "topic"]: "kafka_cluster_partition_underminisr";
    /// 1 if a leader partition has exactly min.insync.replicas in-sync replicas.
    gauge PartitionAtMinIsr["partition", "topic"]: "kafka_cluster_partition_atminisr";
    /// Offsets by which a mirrored leader partition is behind its source; absent while that is unknown.
    gauge MirrorLag["partition", "topic"]: "ottla_mirror_lag";
    /// 1 if a mirrored leader partition cannot be kept equal to its source, else 0.
    gauge MirrorFailed["partition", "topic"]: "ottla_mirror_failed";
    /// Seconds since the mirror tool last reported on a leader partition; +Inf before it does.
    gauge MirrorContactAge["partition", "topic"]: "ottla_mirror_contact_age_seconds";
    /// Offsets that open transactions withhold from read_committed consumers.
    gauge LastStableOffsetLag["partition", "topic"]: "kafka_cluster_partition_laststableoffsetlag";
    /// Bytes that are free on the disk of a log directory that is online.
    gauge LogDirectoryFree["logDirectory"]: "ottla_log_directory_free_bytes";
    /// The size of the disk of a log directory that is online.
    gauge LogDirectoryCapacity["logDirectory"]: "ottla_log_directory_capacity_bytes";
    /// Bytes of committed records that were truncated from logs, and stay until an operator removes them.
    gauge CutRecords["logDirectory"]: "ottla_log_directory_cut_records_bytes";
    /// 1 if a log directory's disk has left a call unanswered for `ottla.disk.stall.timeout.ms`.
    gauge LogDirectoryStalled["logDirectory"]: "ottla_log_directory_stalled";
    /// 1 if records in a log directory have recently failed to be read while they were sent.
    gauge LogDirectoryUnreadable["logDirectory"]: "ottla_log_directory_unreadable";
    /// Other brokers that report that they cannot reach this one.
    gauge UnreachableFrom: "ottla_unreachable_from_brokers";
    /// 1 if a log directory is offline.
    gauge LogDirectoryOffline["logDirectory"]: "kafka_log_logmanager_logdirectoryoffline";
    /// 1 if a log directory is cordoned and accepts no new partitions.
    gauge LogDirectoryCordoned["logDirectory"]: "kafka_log_logmanager_logdirectorycordoned";
    /// Log directories that are cordoned.
    gauge CordonedLogDirectories: "kafka_log_logmanager_cordonedlogdirectorycount";

    /// Bytes of record batches uploaded to the bucket.
    counter RemoteCopyBytes["topic"]: "kafka_server_brokertopicmetrics_remotecopybytes_total";
    /// Chunks uploaded to the bucket.
    counter RemoteCopyRequests["topic"]: "kafka_server_brokertopicmetrics_remotecopyrequests_total";
    /// A leader's failed visits to the bucket while records waited for their upload.
    counter RemoteCopyErrors["topic"]: "kafka_server_brokertopicmetrics_remotecopyerrors_total";
    /// Bytes of record batches downloaded from the bucket.
    counter RemoteFetchBytes["topic"]: "kafka_server_brokertopicmetrics_remotefetchbytes_total";
    /// Attempts to download a chunk.
    counter RemoteFetchRequests["topic"]: "kafka_server_brokertopicmetrics_remotefetchrequests_total";
    /// Reads of evicted records that have failed.
    counter RemoteFetchErrors["topic"]: "kafka_server_brokertopicmetrics_remotefetcherrors_total";
    /// Objects that leaders have deleted from the bucket.
    counter RemoteDeleteRequests["topic"]: "kafka_server_brokertopicmetrics_remotedeleterequests_total";
    /// A leader's failed visits to the bucket while it had records to delete there.
    counter RemoteDeleteErrors["topic"]: "kafka_server_brokertopicmetrics_remotedeleteerrors_total";
    /// Bytes of tiered leader partitions that the bucket is not known to have.
    gauge RemoteCopyLagBytes["topic"]: "kafka_server_brokertopicmetrics_remotecopylagbytes";
    /// Bytes that the bucket has of leader partitions.
    gauge RemoteLogSize["topic"]: "kafka_server_brokertopicmetrics_remotelogsizebytes";
    /// The longest time for which a leader partition has waited for an upload, or failed to use the bucket.
    gauge RemoteLag: "ottla_remote_lag_seconds";
    /// Partitions that this broker is elected to lead, but does not serve before it has seen the bucket.
    gauge RemoteWaitingPartitions: "ottla_remote_waiting_partitions";
    /// Partitions that this broker leads, and of which the bucket has lost objects that are not uploaded again.
    gauge RemoteDamagedPartitions: "ottla_remote_damaged_partitions";
    /// Bytes that this broker's leaders have given up, and that the bucket keeps for its restore points.
    gauge RemotePointBytes["topic"]: "ottla_remote_point_bytes";
    /// Failed attempts of this controller to back up the metadata in the bucket.
    counter RemoteMetadataErrors: "ottla_remote_metadata_errors_total";

    /// 1 on the active controller.
    gauge ActiveController: "kafka_controller_kafkacontroller_activecontrollercount";
    /// Brokers registered and not fenced.
    gauge ActiveBrokers: "kafka_controller_kafkacontroller_activebrokercount";
    /// Brokers registered and fenced.
    gauge FencedBrokers: "kafka_controller_kafkacontroller_fencedbrokercount";
    /// Brokers whose registration has entered controlled shutdown.
    gauge ControlledShutdownBrokers: "kafka_controller_kafkacontroller_controlledshutdownbrokercount";
    /// State of a broker's registration: 10 fenced, 20 in controlled shutdown, 30 active.
    gauge BrokerRegistrationState["broker"]: "kafka_controller_kafkacontroller_brokerregistrationstate";
    /// Brokers fenced for missing heartbeats since this controller became active.
    gauge TimedOutHeartbeats: "kafka_controller_kafkacontroller_timedoutbrokerheartbeatcount";
    /// Topics in the cluster.
    gauge Topics: "kafka_controller_kafkacontroller_globaltopiccount";
    /// Partitions in the cluster.
    gauge ClusterPartitions: "kafka_controller_kafkacontroller_globalpartitioncount";
    /// Partitions in the cluster without a leader.
    gauge OfflinePartitions: "kafka_controller_kafkacontroller_offlinepartitionscount";
    /// Partitions in the cluster that are not led by their preferred replica.
    gauge PreferredReplicaImbalance: "kafka_controller_kafkacontroller_preferredreplicaimbalancecount";
    /// Offset of the newest committed metadata record.
    gauge MetadataCommittedOffset: "kafka_controller_kafkacontroller_lastcommittedrecordoffset";
    /// Offset of the newest metadata record applied by this controller.
    gauge ControllerAppliedOffset: "kafka_controller_kafkacontroller_lastappliedrecordoffset";
    /// Offset of the newest metadata record applied by this broker.
    gauge MetadataAppliedOffset: "kafka_server_broker_metadata_metrics_last_applied_record_offset",
        alias gauge "kafka_server_brokermetadatametrics_last_applied_record_offset";
    /// Level of the feature metadata.version.
    gauge MetadataVersion: "kafka_server_metadataloader_currentmetadataversion";
    /// Id of the active controller; -1 while this node knows none.
    gauge CurrentController: "kafka_server_metadataloader_currentcontrollerid";
    /// 1 for this node's current quorum state: leader, follower, observer or unattached.
    gauge QuorumState["state"]: "kafka_server_raft_metrics_current_state";
    /// Id of the quorum's leader; -1 while there is none.
    gauge QuorumLeader: "kafka_server_raft_metrics_current_leader";
    /// Epoch of the quorum.
    gauge QuorumEpoch: "kafka_server_raft_metrics_current_epoch";
    /// High watermark of the metadata log.
    gauge QuorumHighWatermark: "kafka_server_raft_metrics_high_watermark";
    /// End offset of the metadata log.
    gauge QuorumEndOffset: "kafka_server_raft_metrics_log_end_offset";
    /// Voters of the quorum, as this controller knows them.
    gauge QuorumVoters: "kafka_server_raft_metrics_number_of_voters";
    /// Brokers and controllers that follow the metadata log without voting; only on the leader.
    gauge QuorumObservers: "kafka_server_raft_metrics_number_of_observers";

    /// Days until the first certificate of a listener's chain expires; negative once it has.
    gauge CertificateDaysLeft["listener"]: "ottla_tls_certificate_days_left";
    /// Client instances that have lately asked what to push, or pushed metrics.
    gauge ClientInstances: "kafka_server_client_metrics_instance_count";
    /// Pushes of clients' metrics that were refused because the subscriptions had changed.
    gauge UnknownSubscriptions: "kafka_server_client_metrics_unknown_subscription_request_count";
    /// Series on this page that clients have pushed.
    gauge ClientSeries: "ottla_client_metrics_series";
    /// Values that clients have pushed and that were dropped at a limit.
    counter DroppedClientPoints: "ottla_client_metrics_dropped_points_total";
    /// Bytes per second of a user or client id that has a byte quota.
    gauge QuotaByteRate["clientId", "resource", "user"]: "kafka_server_quota_byte_rate";
    /// Percentage of one thread used by a user or client id that has a request quota.
    gauge QuotaRequestTime["clientId", "resource", "user"]: "kafka_server_quota_request_time";
    /// Partitions created or deleted per second by a user or client id that has a mutation quota.
    gauge QuotaMutationRate["clientId", "resource", "user"]: "kafka_server_quota_mutation_rate";
    /// Partitions that a user or client id may still create or delete at once.
    gauge QuotaTokens["clientId", "resource", "user"]: "kafka_server_quota_tokens";
    /// Recent average throttle time of a user or client id, in milliseconds.
    gauge QuotaThrottleTime["clientId", "resource", "user"]: "kafka_server_quota_throttle_time";

    /// Groups on this broker by protocol: classic, consumer, share, streams.
    gauge Groups["protocol"]: "kafka_server_group_coordinator_metrics_protocol_{protocol}_group_count",
        alias gauge "kafka_server_groupcoordinatormetrics_group_count";
    /// Classic groups by state: empty, preparingrebalance, completingrebalance, stable, dead.
    gauge ClassicGroups["state"]: "kafka_server_group_coordinator_metrics_state_{state}_classic_group_count";
    /// Consumer groups by state: empty, assigning, reconciling, stable, dead.
    gauge ConsumerGroups["state"]: "kafka_server_group_coordinator_metrics_state_{state}_consumer_group_count";
    /// Share groups by state: empty, stable, dead.
    gauge ShareGroups["state"]: "kafka_server_group_coordinator_metrics_state_{state}_share_group_count";
    /// Share coordinator partitions by state: loading, active, failed.
    gauge ShareCoordinatorPartitions["state"]: "kafka_server_share_coordinator_metrics_state_{state}_num_partitions";
    /// Changes of share partitions that the share coordinator has stored.
    counter ShareCoordinatorWrites: "kafka_server_share_coordinator_metrics_write_total";
    /// Streams groups by state: empty, notready, assigning, reconciling, stable, dead.
    gauge StreamsGroups["state"]: "kafka_server_group_coordinator_metrics_state_{state}_streams_group_count";
    /// Group coordinator partitions by state: loading, active, failed.
    gauge GroupPartitions["state"]: "kafka_server_group_coordinator_metrics_state_{state}_num_partitions";
    /// Committed offsets currently stored.
    gauge Offsets: "kafka_server_group_coordinator_metrics_offset_count";
    /// Classic groups on this broker.
    gauge NumGroups: "kafka_coordinator_group_groupmetadatamanager_numgroups";
    /// Classic groups by state: empty, preparingrebalance, completingrebalance, stable, dead.
    gauge NumGroupsInState["state"]: "kafka_coordinator_group_groupmetadatamanager_numgroups{state}";
    /// Committed offsets currently stored.
    gauge NumOffsets: "kafka_coordinator_group_groupmetadatamanager_numoffsets";

    /// Bytes that the process has read from disks.
    gauge DiskReadBytes: "kafka_server_kafkaserver_linux_disk_read_bytes";
    /// Bytes that the process has written to disks.
    gauge DiskWriteBytes: "kafka_server_kafkaserver_linux_disk_write_bytes";
    /// CPU time used by the process, in seconds.
    counter CpuTime: "process_cpu_seconds_total";
    /// Bytes of resident memory.
    gauge ResidentMemory: "process_resident_memory_bytes";
    /// Bytes of virtual memory.
    gauge VirtualMemory: "process_virtual_memory_bytes";
    /// Open file descriptors.
    gauge OpenDescriptors: "process_open_fds";
    /// Limit on open file descriptors.
    gauge DescriptorLimit: "process_max_fds";
    /// Start time of the broker, in seconds since the Unix epoch.
    gauge StartTime: "process_start_time_seconds";
}
