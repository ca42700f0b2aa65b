"""docs/reference/metrics.md names every metric that there is, and none that is not."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from kstore.server.metrics.backup_metrics import backup_metrics
from kstore.server.metrics.metrics_server import readiness
from tests.fix_metrics import collect
from tests.fix_tls import StartSecured

TEXT = (Path(__file__).parents[2] / "docs" / "reference" / "metrics.md").read_text()


@pytest.fixture
def collected(start_secured: StartSecured, tiered) -> set[str]:
    """The names of the metrics that a broker can have."""
    tiered.directory = tiered.directory.with_name("tiered")
    metrics = [readiness(is_ready=True), *backup_metrics(SimpleNamespace(age_s=0, replacement=None, failures=0))]
    for broker in (start_secured(), tiered.start().broker):
        metrics += broker.call(lambda app: collect(app.context, app.listeners))
    return {f"{metric.name}_total" if metric.type == "counter" else metric.name for metric in metrics}


def documented() -> set[str]:
    """Names in the first column of the tables; `..._x` has the prefix of the name before it."""
    names = set()
    for line in TEXT.splitlines():
        if not line.startswith(("| `kafka_", "| `kstore_")) or "`" not in line.split("|")[1]:
            continue
        prefix = ""
        for name in re.findall(r"`([a-z_.]+)`", line.split("|")[1]):
            if name.startswith("..._"):
                name = prefix + name.removeprefix("...")
            else:
                prefix = name.removesuffix("_total").rpartition("_")[0]
            names.add(name)
    return names


def test_tables_have_every_metric(collected: set[str]) -> None:
    assert documented() == collected


def test_alerts_use_existing_metrics(collected: set[str]) -> None:
    rules = (Path(__file__).parents[2] / "deploy/monitoring/alerts.yml").read_text()
    used = set(re.findall(r"\b(?:kafka|kstore)_\w+", rules))
    assert len(used) >= 8
    assert used <= collected


def test_each_metric_has_a_help_text(start_secured: StartSecured) -> None:
    metrics = start_secured().call(lambda app: collect(app.context, app.listeners))
    texts = [metric.documentation for metric in metrics]
    assert not [text for text in texts if len(text.split()) < 3]
