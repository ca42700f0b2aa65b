"""Metrics of the backup of a broker with `kstore.backup`."""

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, Metric

from kstore.server.backup_process import BackupProcess
from kstore.server.metrics.replication_metrics import gauge


def backup_metrics(backup: BackupProcess) -> Iterator[Metric]:
    yield gauge(
        "kstore_backup_age_seconds",
        "The time since the backup last had all records. Until its first complete point, the time since the start",
        backup.age_s,
    )
    yield gauge(
        "kstore_backup_replaced",
        "1 if another broker has taken the backup over, so that this one refuses writes",
        backup.replacement is not None,
    )
    yield CounterMetricFamily(
        "kstore_backup_failures", "Attempts that have added no point, or an incomplete one", value=backup.failures
    )
