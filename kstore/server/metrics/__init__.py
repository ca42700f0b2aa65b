"""Metrics under the names of Kafka's Prometheus exporter, in dependency order: log_lines, page, metrics_server,
replication_metrics, group_metrics, share_metrics, transaction_metrics, authentication_metrics, quota_metrics,
stall_metrics, damage_metrics, journal_metrics, backup_metrics, remote_metrics, broker_metrics."""
