"""Metrics of the journals of a broker. One with `--no-durable` has no samples of them."""

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kstore.server.context import Context


def journal_metrics(context: Context) -> Iterator[Metric]:
    labels = ["logdirectory"]
    rounds = CounterMetricFamily(
        "kstore_journal_rounds", "Rounds of the journal. Each makes new records durable with one sync", labels=labels
    )
    written = CounterMetricFamily("kstore_journal_written_bytes", "The size of these rounds", labels=labels)
    size = GaugeMetricFamily(
        "kstore_journal_size_bytes", "The size of the journal, or 0 while the directory has none", labels=labels
    )
    fill = GaugeMetricFamily(
        "kstore_journal_fill_ratio", "The part of the journal that waits for a checkpoint", labels=labels
    )
    fallbacks = CounterMetricFamily(
        "kstore_journal_fallbacks",
        "Flushes of single partitions in place of a round: the journal was absent or full (no_room), the"
        " flush was the first in its segment (new_segment), it had an abort marker (abort), or"
        " it was so large that it was written only into its segment (large)",
        labels=[*labels, "reason"],
    )
    for log_dir, keeper in context.journals.keepers.items():
        journal, values = keeper.journal, [log_dir.path]
        rounds.add_metric(values, journal.rounds)
        written.add_metric(values, journal.written_bytes)
        size.add_metric(values, sum(file.size for file in journal.files))
        fill.add_metric(values, journal.fill)
        for reason, count in journal.fallbacks.items():
            fallbacks.add_metric([*values, reason], count)
    yield from (rounds, written, size, fill, fallbacks)
