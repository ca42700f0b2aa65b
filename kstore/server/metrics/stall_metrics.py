"""Metrics of a blocked event loop and of stalled disks. Any thread may collect them."""

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, Metric

from kstore.server.metrics.replication_metrics import gauge
from kstore.server.waiting.hung_disks import HungDisks


def stall_metrics(hung: HungDisks) -> Iterator[Metric]:
    yield gauge(
        "kstore_stalled_log_directories",
        "Log directories whose disk hangs, or is on probation after a hang",
        len(hung.stalled_paths),
    )
    yield CounterMetricFamily("kstore_disk_stalls", "Stalls of log directories since the start", value=hung.stalls)
    yield gauge("kstore_left_cluster", "1 while the broker is out of the cluster because of a hung disk", hung.has_left)


def metrics_of_stuck_loop(hung: HungDisks) -> list[Metric]:
    """The metrics that need no event loop, if a disk holds it up. Otherwise none."""
    return list(stall_metrics(hung)) if hung.is_loop_hung else []
