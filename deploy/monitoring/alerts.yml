# Alerts for one cluster. The job `kstore` scrapes the brokers, and the job `node` the node exporters.
groups:
  - name: kstore
    rules:
      - alert: BrokerDown
        expr: up{job="kstore"} == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the broker does not answer"

      # The range covers the gaps of a broker that fails and starts again and again.
      - alert: BrokerNotReady
        expr: max_over_time(kstore_ready[2m]) == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the broker does not finish its start"

      - alert: NoSingleController
        expr: (sum(kafka_controller_kafkacontroller_activecontrollercount) or vector(0)) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the cluster has {{ $value }} controllers"

      - alert: PartitionsOffline
        expr: sum(kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"

      - alert: PartitionsUnderMinIsr
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions refuse producers with acks=all"

      - alert: PartitionsUnderReplicated
        expr: sum(kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have a replica out of sync"

      - alert: FollowerLagGrows
        expr: deriv(kafka_server_replicafetchermanager_maxlag[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the follower cannot keep up"

      - alert: FollowerStopped
        expr: kafka_server_replicafetchermanager_failedpartitionscount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} partitions are no longer copied"

      - alert: IsrShrinksOften
        expr: rate(kafka_server_replicamanager_isrshrinks_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: replicas leave the ISR again and again"

      - alert: ZooKeeperUnreachable
        expr: kafka_server_sessionexpirelistener_sessionstate == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the broker does not reach ZooKeeper"

      - alert: BrokerCutOff
        expr: kstore_lost_contacts > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the broker does not reach its controller or other brokers; run kstore cluster status"

      - alert: TransactionStuck
        expr: kstore_oldest_open_transaction_age_seconds > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: an old transaction blocks consumers with read_committed"

      - alert: TransactionHanging
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: no coordinator ends a transaction; run kstore transactions hanging"

      - alert: CertificateExpires
        expr: kstore_certificate_expiry_days < 14
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the certificate {{ $labels.subject }} expires in less than 14 days"

      - alert: LogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: a log directory has failed"

      - alert: LogDirectoryFilling
        expr: kstore_filling_log_directory > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk of {{ $labels.logdirectory }} is filling up; largest topics without a limit: {{ $labels.topics }}"

      - alert: LogDirectoryFull
        expr: kstore_full_log_directories > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the disk of a log directory is full"

      - alert: DamageNotRepaired
        expr: kstore_damaged_ranges > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: damaged records cannot be read"

      - alert: DamageFound
        expr: increase(kstore_damage_found_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a disk has changed stored data"

      - alert: ScrubOverdue
        expr: kstore_scrub_age_seconds > 15 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the data was not checked for 15 days"

      - alert: DiskStalled
        expr: kstore_stalled_log_directories > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the disk of a log directory does not respond"

      - alert: DiskStallsOften
        expr: increase(kstore_disk_stalls_total[1h]) > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a disk hangs again and again"

      - alert: PartitionsNotCompacted
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} partitions are not compacted because of damage"

      - alert: DeletionLate
        expr: kstore_late_deletion_partitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} partitions keep data that should be removed by now"

      - alert: BackupNotCurrent
        expr: kstore_backup_age_seconds > 120
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the backup lacks the records of the last minutes; see kstore cluster status"

      - alert: BrokerReplaced
        expr: kstore_backup_replaced > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: a restored broker has taken the backup over, so this one refuses writes"

      - alert: RemoteStorageFails
        expr: kstore_remote_failing_partitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: remote storage fails, so the disk fills and old records may be unreadable"

      - alert: UploadsBehind
        expr: kstore_remote_upload_delay_seconds > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: segments have waited for their upload for more than ten minutes"

      - alert: ArchiveAlarm
        expr: kstore_remote_alarms > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} archives report '{{ $labels.kind }}'; see kstore cluster status"

      - alert: ShareRecordsDropped
        expr: increase(kstore_share_dropped_records_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a share group has given up records without a dead letter"

      - alert: ManyGroups
        expr: kafka_coordinator_group_groupmetadatamanager_numgroups > 20000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} groups take memory; remove idle ones with kstore groups delete --idle-since"

      - alert: ManyCommittedOffsets
        expr: kafka_coordinator_group_groupmetadatamanager_numoffsets > 300000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} committed offsets take memory; remove idle groups with kstore groups delete --idle-since"

      - alert: ManyProducers
        expr: kafka_server_replicamanager_produceridcount > 200000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the partitions remember {{ $value }} producers; reuse producers, or lower producer.id.expiration.ms"

      - alert: SamplesOmitted
        expr: kstore_omitted_samples > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the page of metrics is too large, so the lag of some groups may be missing"

      - alert: MachineDown
        expr: up{job="node"} == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the machine does not answer"

      - alert: ZooKeeperDown
        expr: node_systemd_unit_state{name="zookeeper.service",state="active"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: ZooKeeper does not run"

      - alert: ControllerDown
        expr: node_systemd_unit_state{name="kafka-controller.service",state="active"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the KRaft controller does not run"

      - alert: ClusterBackupFails
        expr: node_systemd_unit_state{name="kstore-backup-check.service",state="failed"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the backup is not current; see journalctl -u 'kstore-backup*'"

      - alert: ServicesUnknown
        expr: node_scrape_collector_success{collector="systemd"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: ZooKeeperDown and ControllerDown cannot fire, because systemd does not answer through dbus"

      - alert: DiskAlmostFull
        expr: node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.1 and node_filesystem_readonly == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: less than a tenth of {{ $labels.mountpoint }} is free"
