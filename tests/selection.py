"""Chooses the tests that run, and says in the last lines of the output which could not run, and why.

A run of the whole suite leaves out the long tests, so plain `pytest` selects what `make test` does. Whoever names a
directory, a file, a test or markers gets those tests.

With CI=true, a test that could not run is a failure, unless the reason is the machine's kernel.
"""

import os
import re
from collections import Counter
from collections.abc import Callable, Generator
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from tests.judge import home

TESTS = Path(__file__).resolve().parent
LONG = ("slow", "extended")
# For each marker, what its tests need, and the function that says why this machine lacks it.
NEEDS = {
    "kafka": ("Kafka", home.why_kafka_cannot_run),
    "kcat": ("kcat", home.why_kcat_cannot_run),
    "browser": ("Chromium", home.why_chromium_cannot_run),
    "postgres": ("Debezium", home.why_postgres_cannot_run),
    "minio": ("MinIO", home.why_minio_cannot_run),
    "seaweedfs": ("SeaweedFS", home.why_seaweedfs_cannot_run),
    "fuse": ("FUSE", home.why_fuse_cannot_run),
    "namespaces": ("a network of their own", home.why_no_namespaces),
}
# CI can install programs, but it cannot choose its kernel. The reasons that it accepts begin with these words.
KERNEL = "the kernel "
LEFT_OUT = pytest.StashKey[Counter[str]]()


def pytest_configure(config: pytest.Config) -> None:
    config.stash[LEFT_OUT] = Counter()


def is_whole_suite(config: pytest.Config) -> bool:
    return all(TESTS.is_relative_to((config.invocation_params.dir / each).resolve()) for each in config.args)


def without_long_tests(config: pytest.Config, items: list[pytest.Item]) -> list[pytest.Item]:
    """Keeps a long test if `-k` has its full name, or if `--lf` repeats it."""
    names = re.findall(r"(?<!not )\btest_\w+", config.option.keyword)
    failed = config.cache.get("cache/lastfailed", {}) if config.getoption("lf", False) else {}
    return [
        item
        for item in items
        if not any(map(item.get_closest_marker, LONG)) or item.name.partition("[")[0] in names or item.nodeid in failed
    ]


def why_not(item: pytest.Item) -> str | None:
    for marker in item.iter_markers():
        if marker.name in NEEDS:
            need, ask = NEEDS[marker.name]
            if reason := ask_once(ask):
                return f"tests that need {need}: {reason}"
        elif marker.name == "program" and (reason := ask_once(home.why_programs_cannot_run, *marker.args)):
            return f"tests that need another program: {reason}"
    return None


@cache
def ask_once(ask: Callable[..., str | None], *arguments: str) -> str | None:
    return ask(*arguments)


@pytest.hookimpl(trylast=True)  # after -m and -k have had their say
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    wanted = without_long_tests(config, items) if not config.option.markexpr and is_whole_suite(config) else items
    reasons = {item: why_not(item) for item in wanted}
    config.stash[LEFT_OUT].update(filter(None, reasons.values()))
    config.hook.pytest_deselected(items=[item for item in items if item not in reasons or reasons[item]])
    items[:] = [item for item in wanted if not reasons[item]]


def count_skips(config: pytest.Config) -> Counter[str]:
    stats = getattr(config.pluginmanager.get_plugin("terminalreporter"), "stats", {})
    return Counter(report.longrepr[2].removeprefix("Skipped: ") for report in stats.get("skipped", ()))


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    config = session.config
    if hasattr(config, "workeroutput"):
        config.workeroutput["left_out"] = dict(config.stash[LEFT_OUT])
    elif os.environ.get("CI") == "true" and session.exitstatus in (0, 5):
        reasons = [*config.stash[LEFT_OUT], *count_skips(config)]
        if not all(reason.startswith(KERNEL) for reason in reasons):
            session.exitstatus = 1


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    # Every worker of pytest-xdist collects every test, so one worker's count is the count.
    node.config.stash[LEFT_OUT] |= Counter(getattr(node, "workeroutput", {}).get("left_out", {}))


@pytest.hookimpl(wrapper=True, tryfirst=True)  # so that it prints after pytest's own summary
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> Generator[None]:
    yield
    skips = Counter({f"skipped above: {reason}": count for reason, count in count_skips(config).items()})
    for reason, count in sorted((config.stash[LEFT_OUT] + skips).items()):
        terminalreporter.write_line(f"not run: {count} {reason}", red=True)
