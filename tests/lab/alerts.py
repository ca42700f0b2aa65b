"""Made-up values for `promtool test rules`, because the faults of the lab do not raise every alert."""

from typing import Any

ZERO, ONE, GROWING = "0x30", "1x30", "0+10x30"  # one value each minute

# The series of each alert, its healthy values, and its faulty values.
CASES = {
    "BrokerDown": ('up{job="kstore"}', ONE, ZERO),
    "BrokerNotReady": ("kstore_ready", "1x26 0x3", " ".join(["0 stale"] * 16)),
    "NoSingleController": ("kafka_controller_kafkacontroller_activecontrollercount", ONE, "1 stale"),
    "PartitionsOffline": ("kafka_controller_kafkacontroller_offlinepartitionscount", ZERO, ONE),
    "PartitionsUnderMinIsr": ("kafka_server_replicamanager_underminisrpartitioncount", ZERO, ONE),
    "PartitionsUnderReplicated": ("kafka_server_replicamanager_underreplicatedpartitions", "0x27 1x3", ONE),
    "FollowerLagGrows": ("kafka_server_replicafetchermanager_maxlag", "900-10x30", GROWING),
    "FollowerStopped": ("kafka_server_replicafetchermanager_failedpartitionscount", ZERO, ONE),
    "IsrShrinksOften": ("kafka_server_replicamanager_isrshrinks_total", "0x27 9x3", GROWING),
    "BrokerCutOff": ("kstore_lost_contacts", ZERO, ONE),
    "ZooKeeperUnreachable": ("kafka_server_sessionexpirelistener_sessionstate", ONE, ZERO),
    "TransactionStuck": ("kstore_oldest_open_transaction_age_seconds", "60x30", "0+60x30"),
    "TransactionHanging": ("kafka_server_replicamanager_partitionswithlatetransactionscount", ZERO, ONE),
    "CertificateExpires": ("kstore_certificate_expiry_days", "15x30", "13x30"),
    "LogDirectoryOffline": ("kafka_log_logmanager_offlinelogdirectorycount", ZERO, ONE),
    "LogDirectoryFilling": ("kstore_filling_log_directory", ZERO, ONE),
    "LogDirectoryFull": ("kstore_full_log_directories", ZERO, ONE),
    "DamageNotRepaired": ("kstore_damaged_ranges", "0x27 1x3", ONE),
    "DamageFound": ("kstore_damage_found_total", ONE, GROWING),
    "ScrubOverdue": ("kstore_scrub_age_seconds", "700000x30", "1400000x30"),
    "DiskStalled": ("kstore_stalled_log_directories", ZERO, ONE),
    "DiskStallsOften": ("kstore_disk_stalls_total", "0x20 1x10", GROWING),
    "DeletionLate": ("kstore_late_deletion_partitions", ZERO, ONE),
    "BackupNotCurrent": ("kstore_backup_age_seconds", "5x30", "0+60x30"),
    "BrokerReplaced": ("kstore_backup_replaced", ZERO, ONE),
    "RemoteStorageFails": ("kstore_remote_failing_partitions", "0x27 1x3", ONE),
    "UploadsBehind": ("kstore_remote_upload_delay_seconds", "30x30", "0+60x30"),
    "ArchiveAlarm": ("kstore_remote_alarms", ZERO, ONE),
    "PartitionsNotCompacted": ("kafka_log_logcleanermanager_uncleanable_partitions_count", ZERO, ONE),
    "ShareRecordsDropped": ("kstore_share_dropped_records_total", ONE, GROWING),
    "ManyGroups": ("kafka_coordinator_group_groupmetadatamanager_numgroups", "10000x30", "30000x30"),
    "ManyCommittedOffsets": ("kafka_coordinator_group_groupmetadatamanager_numoffsets", "200000x30", "400000x30"),
    "ManyProducers": ("kafka_server_replicamanager_produceridcount", "100000x30", "300000x30"),
    "SamplesOmitted": ("kstore_omitted_samples", ZERO, ONE),
    "MachineDown": ('up{job="node"}', ONE, ZERO),
    "ZooKeeperDown": ('node_systemd_unit_state{name="zookeeper.service",state="active"}', ONE, ZERO),
    "ControllerDown": ('node_systemd_unit_state{name="kafka-controller.service",state="active"}', ONE, ZERO),
    "ClusterBackupFails": ('node_systemd_unit_state{name="kstore-backup-check.service",state="failed"}', ZERO, ONE),
    "ServicesUnknown": ('node_scrape_collector_success{collector="systemd"}', ONE, ZERO),
    "DiskAlmostFull": ("node_filesystem_avail_bytes", "11x30", "9x30"),
}
HEALTHY = {"node_filesystem_size_bytes": "100x30", "node_filesystem_readonly": ZERO} | {
    series: healthy for series, healthy, _ in CASES.values()
}


def promtool_test(alert: str) -> dict[str, Any]:
    """With one faulty series, this alert fires and no other."""
    series, _, faulty = CASES[alert]
    return {
        "name": alert,
        "interval": "1m",
        "input_series": [{"series": key, "values": values} for key, values in (HEALTHY | {series: faulty}).items()],
        "promql_expr_test": [
            {
                "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                "eval_time": "30m",
                "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1}],
            }
        ],
    }
