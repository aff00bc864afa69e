groups:
  - name: ottla
    rules:
      - alert: OttlaDown
        expr: up{job="ottla"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The broker does not answer scrapes.
          runbook: docs/operate/troubleshooting.md#a-node-is-down

      - alert: OttlaRestartsOften
        expr: changes(process_start_time_seconds{job="ottla"}[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: The broker has started more than twice in 15 minutes.
          runbook: docs/operate/troubleshooting.md#a-node-is-down

      - alert: OttlaLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount{job="ottla"} > 0
        labels: { severity: critical }
        annotations:
          summary: A log directory has failed. Repair its disk, then restart the broker.
          runbook: docs/operate/troubleshooting.md#a-disk-fails

      - alert: OttlaPartitionsOffline
        expr: kafka_controller_kafkacontroller_offlinepartitionscount{job="ottla"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Some partitions have no leader and serve nobody.
          runbook: docs/operate/runbooks.md#a-partition-is-offline

      - alert: OttlaUnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount{job="ottla"} > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Some partitions have fewer in-sync replicas than min.insync.replicas.
          runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

      - alert: OttlaUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions{job="ottla"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Some partitions that this broker leads have a replica out of sync.
          runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

      - alert: OttlaFollowerLags
        expr: max without (clientId) (kafka_server_replicafetchermanager_maxlag{job="ottla"}) > 100000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: This broker stays over 100 000 records behind the leader of a partition.
          runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

      # One slow follower shrinks many ISRs at once, so this counts the occasions.
      - alert: OttlaIsrFlaps
        expr: changes(kafka_server_replicamanager_isrshrinks_total{job="ottla"}[30m]) > 5
        labels: { severity: warning }
        annotations:
          summary: Followers keep dropping out of the ISRs of this broker's partitions.
          runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

      - alert: OttlaUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total{job="ottla"}[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: A replica that may lack committed records was elected.
          runbook: docs/operate/troubleshooting.md#records-were-truncated

      - alert: OttlaNoActiveController
        expr: sum without (instance, node_id, pod) (kafka_controller_kafkacontroller_activecontrollercount{job="ottla"}) < 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No controller is active, so no leader can be elected.
          runbook: docs/operate/troubleshooting.md#no-controller-is-active

      # The series of an error begins with its first occurrence, which increase() does not see.
      - alert: OttlaStorageErrors
        expr: |
          sum without (error, request) (
            increase(kafka_network_requestmetrics_errors_total{job="ottla", error="KAFKA_STORAGE_ERROR"}[5m]) > 0
            or (kafka_network_requestmetrics_errors_total{job="ottla", error="KAFKA_STORAGE_ERROR"}
              unless kafka_network_requestmetrics_errors_total{job="ottla", error="KAFKA_STORAGE_ERROR"} offset 5m)
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: Requests fail for a full or failing disk.
          runbook: docs/operate/runbooks.md#a-disk-is-full

      - alert: OttlaGroupCoordinatorFailed
        expr: kafka_server_group_coordinator_metrics_state_failed_num_partitions{job="ottla"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A partition of __consumer_offsets cannot be loaded, so its groups stand still.
          runbook: docs/operate/troubleshooting.md#a-consumer-lags-or-stops

      - alert: OttlaShareCoordinatorFailed
        expr: kafka_server_share_coordinator_metrics_state_failed_num_partitions{job="ottla"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A partition of __share_group_state cannot be loaded, so its queues stand still.
          runbook: docs/operate/troubleshooting.md#a-consumer-lags-or-stops

      - alert: OttlaDeadLettersWait
        expr: ottla_share_partition_waiting_dead_letters{job="ottla"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Dead letters cannot be written, which will stop their queue. The broker's log says why.
          runbook: docs/operate/troubleshooting.md#a-consumer-lags-or-stops

      - alert: OttlaSegmentCorrupt
        expr: ottla_log_corrupt_segments{job="ottla"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Records are corrupt or missing, and no other replica supplies them. The log names them.
          runbook: docs/operate/runbooks.md#a-segment-is-corrupt

      - alert: OttlaCommittedRecordsCut
        expr: ottla_log_directory_cut_records_bytes{job="ottla"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Committed records were cut from a log. The folder __ottla_cut_records may have their last copy.
          runbook: docs/operate/troubleshooting.md#records-were-truncated

      - alert: OttlaMemoryCeilingReached
        expr: ottla_memory_ceiling_reached{job="ottla"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The memory ceiling leaves no room for new producers, groups or partitions.
          runbook: docs/operate/troubleshooting.md#the-broker-runs-out-of-resources

      - alert: OttlaRegistryCannotLoad
        expr: ottla_registry_load_failed{job="ottla"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The schema registry cannot load its schemas. The body of /health has the reason.
          runbook: docs/operate/troubleshooting.md#the-broker-runs-out-of-resources

      - alert: OttlaBalancerBlocked
        expr: ottla_balancer_blocked{job="ottla"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The balancer cannot replace missing replicas. This node's log says why.
          runbook: docs/operate/balancer.md#when-it-does-nothing

      - alert: OttlaUploadsLag
        expr: ottla_remote_lag_seconds{job="ottla"} > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Tiered topics have waited over ten minutes for the bucket, so the disks fill up.
          runbook: docs/operate/runbooks.md#the-bucket-cannot-be-used

      - alert: OttlaMetadataBackupFails
        expr: increase(ottla_remote_metadata_errors_total{job="ottla"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The bucket takes no metadata, so a restore would get older topics, settings and rights.
          runbook: docs/operate/runbooks.md#the-bucket-cannot-be-used

      - alert: OttlaBucketHasLostRecords
        expr: ottla_remote_damaged_partitions{job="ottla"} > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The bucket has lost objects that the leader cannot upload again.
          runbook: docs/operate/runbooks.md#the-bucket-cannot-be-used

      - alert: OttlaLeaderWaitsForBucket
        expr: ottla_remote_waiting_partitions{job="ottla"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A partition is not served until its leader can use the bucket.
          runbook: docs/operate/runbooks.md#the-bucket-cannot-be-used

      - alert: OttlaMirrorFailed
        expr: max without (partition) (ottla_mirror_failed{job="ottla"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A mirror cannot be kept equal to its source. The mirror tool describes the reason.
          runbook: docs/reference/mirroring.md#failures

      - alert: OttlaMirrorSilent
        expr: max without (partition) (ottla_mirror_contact_age_seconds{job="ottla"}) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Nothing feeds a mirror, so its lag is unknown.
          runbook: docs/reference/mirroring.md#failures

      - alert: OttlaLogDirectoryStalled
        expr: ottla_log_directory_stalled{job="ottla"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of a log directory does not answer.
          runbook: docs/operate/troubleshooting.md#a-disk-fails

      - alert: OttlaLogDirectoryUnreadable
        expr: max_over_time(ottla_log_directory_unreadable{job="ottla"}[15m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Records cannot be read from a log directory.
          runbook: docs/operate/troubleshooting.md#a-disk-fails

      - alert: OttlaBrokerUnreachable
        expr: ottla_unreachable_from_brokers{job="ottla"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Other brokers cannot reach a broker.
          runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

      - alert: OttlaCompactionFails
        expr: sum without (logDirectory) (kafka_log_logcleanermanager_uncleanable_partitions_count{job="ottla"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Some partitions cannot be compacted and keep growing. The log names them.
          runbook: docs/operate/troubleshooting.md#a-disk-fails

      - alert: OttlaTransactionHangs
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount{job="ottla"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: An overdue transaction holds back read_committed consumers. Run kafka-transactions find-hanging.
          runbook: docs/operate/runbooks.md#a-transaction-hangs

      - alert: OttlaConsumerLags
        expr: ottla_group_max_lag_seconds{job="ottla"} > 900
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A running consumer is over 15 minutes behind. ottla_group_lag_seconds names its group.
          runbook: docs/operate/troubleshooting.md#a-consumer-lags-or-stops

      - alert: OttlaMetricsWithheld
        expr: ottla_metrics_withheld_series{job="ottla"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The scrape has no login, so the series of topics and groups are missing.
          runbook: docs/operate/monitoring.md#with-logins-or-acls

      - alert: OttlaDiskRunsOut
        expr: ottla_log_directory_free_bytes{job="ottla"} / ottla_log_directory_capacity_bytes{job="ottla"} < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A log directory's disk has under 10 % free. Add space, or lower the retention of large topics.
          runbook: docs/operate/runbooks.md#a-disk-is-full

      - alert: OttlaDescriptorsRunOut
        expr: process_open_fds{job="ottla"} / process_max_fds{job="ottla"} > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Over 90 % of the file descriptors are in use. Raise the limit.
          runbook: docs/operate/troubleshooting.md#the-broker-runs-out-of-resources

      - alert: OttlaCertificateExpires
        expr: ottla_tls_certificate_days_left{job="ottla"} < 14
        labels: { severity: warning }
        annotations:
          summary: A listener's certificate expires within two weeks, or has expired.
          runbook: docs/reference/security.md#renewing-certificates

      - alert: OttlaThreadsSaturated
        expr: kafka_network_socketserver_networkprocessoravgidlepercent{job="ottla"} < 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The threads that serve clients are busy over 90 % of the time.
          runbook: docs/operate/troubleshooting.md#the-broker-runs-out-of-resources

      - alert: OttlaHandlerPanicked
        expr: increase(ottla_handler_panics_total{job="ottla"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A request met a bug in Ottla. Please report it with the log.
          runbook: docs/operate/troubleshooting.md#a-request-panics
