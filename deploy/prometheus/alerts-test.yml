# promtool test rules alerts-test.yml
# In each test the instance `ill` must raise the alert and `well` must not.
rule_files:
  - alerts.yml
tests:
  - interval: 1m
    input_series:
      - series: up{job="ottla", instance="ill"}
        values: "0x30"
      - series: up{job="ottla", instance="well"}
        values: "1x29 0"
    alert_rule_test:
      - alertname: OttlaDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: The broker does not answer scrapes.
              runbook: docs/operate/troubleshooting.md#a-node-is-down

  - interval: 1m
    input_series:
      - series: process_start_time_seconds{job="ottla", instance="ill"}
        values: "0+60x30"
      - series: process_start_time_seconds{job="ottla", instance="well"}
        values: "0x25 1500x4"
    alert_rule_test:
      - alertname: OttlaRestartsOften
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: The broker has started more than twice in 15 minutes.
              runbook: docs/operate/troubleshooting.md#a-node-is-down

  - interval: 1m
    input_series:
      - series: kafka_log_logmanager_offlinelogdirectorycount{job="ottla", instance="ill"}
        values: "1x30"
      - series: kafka_log_logmanager_offlinelogdirectorycount{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaLogDirectoryOffline
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: A log directory has failed. Repair its disk, then restart the broker.
              runbook: docs/operate/troubleshooting.md#a-disk-fails

  - interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{job="ottla", instance="ill"}
        values: "1x30"
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaPartitionsOffline
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: Some partitions have no leader and serve nobody.
              runbook: docs/operate/runbooks.md#a-partition-is-offline

  - interval: 1m
    input_series:
      - series: kafka_server_replicamanager_underminisrpartitioncount{job="ottla", instance="ill"}
        values: "1x30"
      - series: kafka_server_replicamanager_underminisrpartitioncount{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaUnderMinIsr
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: Some partitions have fewer in-sync replicas than min.insync.replicas.
              runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

  - interval: 1m
    input_series:
      - series: kafka_network_requestmetrics_errors_total{job="ottla", instance="ill", error="KAFKA_STORAGE_ERROR", request="Produce"}
        values: "0+5x30"
      - series: kafka_network_requestmetrics_errors_total{job="ottla", instance="well", error="KAFKA_STORAGE_ERROR", request="Produce"}
        values: "5x30"
    alert_rule_test:
      - alertname: OttlaStorageErrors
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: Requests fail for a full or failing disk.
              runbook: docs/operate/runbooks.md#a-disk-is-full

  - interval: 1m
    input_series:
      - series: kafka_network_requestmetrics_errors_total{job="ottla", instance="ill", error="KAFKA_STORAGE_ERROR", request="Produce"}
        values: "_x28 1x2"
      - series: kafka_network_requestmetrics_errors_total{job="ottla", instance="well", error="KAFKA_STORAGE_ERROR", request="Produce"}
        values: "_x10 1x20"
    alert_rule_test:
      - alertname: OttlaStorageErrors
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: Requests fail for a full or failing disk.
              runbook: docs/operate/runbooks.md#a-disk-is-full

  - interval: 1m
    input_series:
      - series: kafka_server_group_coordinator_metrics_state_failed_num_partitions{job="ottla", instance="ill"}
        values: "1x30"
      - series: kafka_server_group_coordinator_metrics_state_failed_num_partitions{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaGroupCoordinatorFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: A partition of __consumer_offsets cannot be loaded, so its groups stand still.
              runbook: docs/operate/troubleshooting.md#a-consumer-lags-or-stops

  - interval: 1m
    input_series:
      - series: kafka_server_share_coordinator_metrics_state_failed_num_partitions{job="ottla", instance="ill"}
        values: "1x30"
      - series: kafka_server_share_coordinator_metrics_state_failed_num_partitions{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaShareCoordinatorFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: A partition of __share_group_state cannot be loaded, so its queues stand still.
              runbook: docs/operate/troubleshooting.md#a-consumer-lags-or-stops

  - interval: 1m
    input_series:
      - series: ottla_share_partition_waiting_dead_letters{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_share_partition_waiting_dead_letters{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaDeadLettersWait
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Dead letters cannot be written, which will stop their queue. The broker's log says why.
              runbook: docs/operate/troubleshooting.md#a-consumer-lags-or-stops

  - interval: 1m
    input_series:
      - series: ottla_log_corrupt_segments{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_log_corrupt_segments{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaSegmentCorrupt
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: Records are corrupt or missing, and no other replica supplies them. The log names them.
              runbook: docs/operate/runbooks.md#a-segment-is-corrupt

  - interval: 1m
    input_series:
      - series: kafka_log_logcleanermanager_uncleanable_partitions_count{job="ottla", instance="ill", logDirectory="/data"}
        values: "1x30"
      - series: kafka_log_logcleanermanager_uncleanable_partitions_count{job="ottla", instance="well", logDirectory="/data"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaCompactionFails
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Some partitions cannot be compacted and keep growing. The log names them.
              runbook: docs/operate/troubleshooting.md#a-disk-fails

  - interval: 1m
    input_series:
      - series: kafka_server_replicamanager_partitionswithlatetransactionscount{job="ottla", instance="ill"}
        values: "1x30"
      - series: kafka_server_replicamanager_partitionswithlatetransactionscount{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaTransactionHangs
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: An overdue transaction holds back read_committed consumers. Run kafka-transactions find-hanging.
              runbook: docs/operate/runbooks.md#a-transaction-hangs

  - interval: 1m
    input_series:
      - series: process_open_fds{job="ottla", instance="ill"}
        values: "950x30"
      - series: process_open_fds{job="ottla", instance="well"}
        values: "800x30"
      - series: process_max_fds{job="ottla", instance="ill"}
        values: "1000x30"
      - series: process_max_fds{job="ottla", instance="well"}
        values: "1000x30"
    alert_rule_test:
      - alertname: OttlaDescriptorsRunOut
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Over 90 % of the file descriptors are in use. Raise the limit.
              runbook: docs/operate/troubleshooting.md#the-broker-runs-out-of-resources

  - interval: 1m
    input_series:
      - series: kafka_network_socketserver_networkprocessoravgidlepercent{job="ottla", instance="ill"}
        values: "0.05x30"
      - series: kafka_network_socketserver_networkprocessoravgidlepercent{job="ottla", instance="well"}
        values: "0.8x20 0.05x9"
    alert_rule_test:
      - alertname: OttlaThreadsSaturated
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: The threads that serve clients are busy over 90 % of the time.
              runbook: docs/operate/troubleshooting.md#the-broker-runs-out-of-resources

  - interval: 1m
    input_series:
      - series: ottla_handler_panics_total{job="ottla", instance="ill"}
        values: "0x25 1x4"
      - series: ottla_handler_panics_total{job="ottla", instance="well"}
        values: "0 1x29"
    alert_rule_test:
      - alertname: OttlaHandlerPanicked
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: A request met a bug in Ottla. Please report it with the log.
              runbook: docs/operate/troubleshooting.md#a-request-panics

  - interval: 1m
    input_series:
      - series: kafka_server_replicamanager_underreplicatedpartitions{job="ottla", instance="ill"}
        values: "1x30"
      - series: kafka_server_replicamanager_underreplicatedpartitions{job="ottla", instance="well"}
        values: "0x25 1x4"
    alert_rule_test:
      - alertname: OttlaUnderReplicated
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Some partitions that this broker leads have a replica out of sync.
              runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

  - interval: 1m
    input_series:
      - series: kafka_server_replicafetchermanager_maxlag{job="ottla", instance="ill", clientId="Replica"}
        values: "200000x30"
      - series: kafka_server_replicafetchermanager_maxlag{job="ottla", instance="well", clientId="Replica"}
        values: "200000x25 10x4"
    alert_rule_test:
      - alertname: OttlaFollowerLags
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: This broker stays over 100 000 records behind the leader of a partition.
              runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

  - interval: 1m
    input_series:
      - series: kafka_server_replicamanager_isrshrinks_total{job="ottla", instance="ill"}
        values: "0+1x30"
      - series: kafka_server_replicamanager_isrshrinks_total{job="ottla", instance="well"}
        values: "0x9 500x9 1000x10"
    alert_rule_test:
      - alertname: OttlaIsrFlaps
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Followers keep dropping out of the ISRs of this broker's partitions.
              runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

  - interval: 1m
    input_series:
      - series: kafka_controller_controllerstats_uncleanleaderelections_total{job="ottla", instance="ill"}
        values: "0x25 1x4"
      - series: kafka_controller_controllerstats_uncleanleaderelections_total{job="ottla", instance="well"}
        values: "0 1x29"
    alert_rule_test:
      - alertname: OttlaUncleanElection
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: A replica that may lack committed records was elected.
              runbook: docs/operate/troubleshooting.md#records-were-truncated

  - interval: 1m
    input_series:
      - series: ottla_tls_certificate_days_left{job="ottla", instance="ill", listener="SSL"}
        values: "13x30"
      - series: ottla_tls_certificate_days_left{job="ottla", instance="well", listener="SSL"}
        values: "13x20 90x9"
    alert_rule_test:
      - alertname: OttlaCertificateExpires
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, listener: SSL, severity: warning }
            exp_annotations:
              summary: A listener's certificate expires within two weeks, or has expired.
              runbook: docs/reference/security.md#renewing-certificates

  - interval: 1m
    input_series:
      - series: ottla_group_max_lag_seconds{job="ottla", instance="ill"}
        values: "600+60x30"
      - series: ottla_group_max_lag_seconds{job="ottla", instance="well"}
        values: "5x20 86400x9"
    alert_rule_test:
      - alertname: OttlaConsumerLags
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: A running consumer is over 15 minutes behind. ottla_group_lag_seconds names its group.
              runbook: docs/operate/troubleshooting.md#a-consumer-lags-or-stops

  - interval: 1m
    input_series:
      - series: ottla_log_directory_free_bytes{job="ottla", instance="ill", logDirectory="/data"}
        values: "9x30"
      - series: ottla_log_directory_capacity_bytes{job="ottla", instance="ill", logDirectory="/data"}
        values: "100x30"
      - series: ottla_log_directory_free_bytes{job="ottla", instance="well", logDirectory="/data"}
        values: "9x20 40x9"
      - series: ottla_log_directory_capacity_bytes{job="ottla", instance="well", logDirectory="/data"}
        values: "100x30"
    alert_rule_test:
      - alertname: OttlaDiskRunsOut
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, logDirectory: /data, severity: warning }
            exp_annotations:
              summary: A log directory's disk has under 10 % free. Add space, or lower the retention of large topics.
              runbook: docs/operate/runbooks.md#a-disk-is-full

  # This alert is about the cluster, which loses its active controller after 20 minutes.
  - interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a"}
        values: "1x20 0x9"
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="b"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaNoActiveController
        eval_time: 15m
        exp_alerts: []
      - alertname: OttlaNoActiveController
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, severity: critical }
            exp_annotations:
              summary: No controller is active, so no leader can be elected.
              runbook: docs/operate/troubleshooting.md#no-controller-is-active

  - interval: 1m
    input_series:
      - series: ottla_log_directory_cut_records_bytes{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_log_directory_cut_records_bytes{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaCommittedRecordsCut
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Committed records were cut from a log. The folder __ottla_cut_records may have their last copy.
              runbook: docs/operate/troubleshooting.md#records-were-truncated

  - interval: 1m
    input_series:
      - series: ottla_memory_ceiling_reached{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_memory_ceiling_reached{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaMemoryCeilingReached
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: The memory ceiling leaves no room for new producers, groups or partitions.
              runbook: docs/operate/troubleshooting.md#the-broker-runs-out-of-resources

  - interval: 1m
    input_series:
      - series: ottla_registry_load_failed{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_registry_load_failed{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaRegistryCannotLoad
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: The schema registry cannot load its schemas. The body of /health has the reason.
              runbook: docs/operate/troubleshooting.md#the-broker-runs-out-of-resources

  - interval: 1m
    input_series:
      - series: ottla_log_directory_stalled{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_log_directory_stalled{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaLogDirectoryStalled
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: The disk of a log directory does not answer.
              runbook: docs/operate/troubleshooting.md#a-disk-fails

  - interval: 1m
    input_series:
      - series: ottla_log_directory_unreadable{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_log_directory_unreadable{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaLogDirectoryUnreadable
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Records cannot be read from a log directory.
              runbook: docs/operate/troubleshooting.md#a-disk-fails

  - interval: 1m
    input_series:
      - series: ottla_unreachable_from_brokers{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_unreachable_from_brokers{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaBrokerUnreachable
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Other brokers cannot reach a broker.
              runbook: docs/operate/troubleshooting.md#replicas-are-out-of-sync

  - interval: 1m
    input_series:
      - series: ottla_mirror_failed{job="ottla", topic="ill", partition="0"}
        values: "1x30"
      - series: ottla_mirror_failed{job="ottla", topic="well", partition="0"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaMirrorFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, topic: ill, severity: warning }
            exp_annotations:
              summary: A mirror cannot be kept equal to its source. The mirror tool describes the reason.
              runbook: docs/reference/mirroring.md#failures

  - interval: 1m
    input_series:
      - series: ottla_mirror_contact_age_seconds{job="ottla", topic="ill", partition="0"}
        values: "90x30"
      - series: ottla_mirror_contact_age_seconds{job="ottla", topic="well", partition="0"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaMirrorSilent
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, topic: ill, severity: warning }
            exp_annotations:
              summary: Nothing feeds a mirror, so its lag is unknown.
              runbook: docs/reference/mirroring.md#failures

  - interval: 1m
    input_series:
      - series: ottla_remote_lag_seconds{job="ottla", instance="ill"}
        values: "0+60x30"
      - series: ottla_remote_lag_seconds{job="ottla", instance="well"}
        values: "60x30"
    alert_rule_test:
      - alertname: OttlaUploadsLag
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: Tiered topics have waited over ten minutes for the bucket, so the disks fill up.
              runbook: docs/operate/runbooks.md#the-bucket-cannot-be-used

  - interval: 1m
    input_series:
      - series: ottla_remote_damaged_partitions{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_remote_damaged_partitions{job="ottla", instance="well"}
        values: "0x25 1x5"
    alert_rule_test:
      - alertname: OttlaBucketHasLostRecords
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: The bucket has lost objects that the leader cannot upload again.
              runbook: docs/operate/runbooks.md#the-bucket-cannot-be-used

  - interval: 1m
    input_series:
      - series: ottla_remote_waiting_partitions{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_remote_waiting_partitions{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaLeaderWaitsForBucket
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: critical }
            exp_annotations:
              summary: A partition is not served until its leader can use the bucket.
              runbook: docs/operate/runbooks.md#the-bucket-cannot-be-used

  - interval: 1m
    input_series:
      - series: ottla_remote_metadata_errors_total{job="ottla", instance="ill"}
        values: "0+12x30"
      - series: ottla_remote_metadata_errors_total{job="ottla", instance="well"}
        values: "0x25 1x5"
    alert_rule_test:
      - alertname: OttlaMetadataBackupFails
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: The bucket takes no metadata, so a restore would get older topics, settings and rights.
              runbook: docs/operate/runbooks.md#the-bucket-cannot-be-used

  - interval: 1m
    input_series:
      - series: ottla_balancer_blocked{job="ottla", instance="ill"}
        values: "1x30"
      - series: ottla_balancer_blocked{job="ottla", instance="well"}
        values: "0x28 1x2"
    alert_rule_test:
      - alertname: OttlaBalancerBlocked
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: The balancer cannot replace missing replicas. This node's log says why.
              runbook: docs/operate/balancer.md#when-it-does-nothing

  - interval: 1m
    input_series:
      - series: ottla_metrics_withheld_series{job="ottla", instance="ill"}
        values: "12x30"
      - series: ottla_metrics_withheld_series{job="ottla", instance="well"}
        values: "0x30"
    alert_rule_test:
      - alertname: OttlaMetricsWithheld
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: ottla, instance: ill, severity: warning }
            exp_annotations:
              summary: The scrape has no login, so the series of topics and groups are missing.
              runbook: docs/operate/monitoring.md#with-logins-or-acls
