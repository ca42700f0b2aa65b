"""Shared by all tests: the fixtures by theme, and the count of tests whose judge is not on this machine.

A test marked `kafka` (or `kcat`) is left out where its judge cannot run, and the last lines of the output say
how many and why. With CI=true that is a failure: nothing is skipped silently.
"""

import gc
import os
import shutil
import signal
from collections import Counter
from collections.abc import Callable, Generator
from typing import Any

import pytest

from tests.judge import home

pytest_plugins = [
    "tests.fix_broker",
    "tests.fix_cold",
    "tests.fix_fuse",
    "tests.fix_kafka",
    "tests.fix_kstore",
    "tests.fix_tls",
]

JUDGES = {
    "kafka": ("Kafka", home.why_kafka_cannot_run),
    "kcat": ("kcat", home.why_kcat_cannot_run),
    "browser": ("Chromium", home.why_chromium_cannot_run),
    "postgres": ("Debezium", home.why_postgres_cannot_run),
    "fuse": ("FUSE", home.why_fuse_cannot_run),
}
NOT_RUN = pytest.StashKey[Counter[str]]()
HAS_FAILED = pytest.StashKey[bool]()


@pytest.fixture
def kstore_broker(request: pytest.FixtureRequest, new_kstore_broker: Callable[..., Any]) -> Any:
    """A new broker for each test, in place of the one that the plugin keeps running until the session ends.

    That one would still write in its thread while later tests patch the whole process, as the simulator does. Also, a
    client that waits for the garbage collector could take a fault of the next test.
    """
    marker = request.node.get_closest_marker("kstore")
    return new_kstore_broker(**marker.kwargs if marker else {})


def pytest_configure(config: pytest.Config) -> None:
    config.stash[NOT_RUN] = Counter()
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        # A shell ignores it in background jobs. The processes that tests interrupt would inherit that.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        # The same under nohup. A handler keeps the run alive too, and other programs do not inherit it.
        signal.signal(signal.SIGHUP, lambda _number, _frame: None)


@pytest.hookimpl(trylast=True)  # after -m and -k have had their say
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    missing = {marker: why for marker, (_, ask) in JUDGES.items() if (why := ask())}
    kept, left_out = [], []
    for item in items:
        marker = next((name for name in missing if item.get_closest_marker(name)), None)
        if marker is None:
            kept.append(item)
        else:
            left_out.append(item)
            config.stash[NOT_RUN][f"tests that {JUDGES[marker][0]} judges: {missing[marker]}"] += 1
    if left_out:
        config.hook.pytest_deselected(items=left_out)
        items[:] = kept


def pytest_sessionstart() -> None:
    # The garbage collector would search the objects of all collected tests again and again.
    gc.disable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop() -> None:
    gc.collect()
    gc.freeze()
    gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Empties `tmp_path` after a test has passed, because a whole run would leave gigabytes.

    pytest's `tmp_path_retention_policy` does not fit. It also removes the logs of a failed set-up, and gives the name
    to the next test, which may use it as its chroot.
    """
    report = yield
    if report.failed:
        item.stash[HAS_FAILED] = True
    if report.when == "teardown" and HAS_FAILED not in item.stash and (path := item.funcargs.get("tmp_path")):
        shutil.rmtree(path, ignore_errors=True)
        os.makedirs(path, exist_ok=True)
    return report


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    not_run = session.config.stash[NOT_RUN]
    worker_output = getattr(session.config, "workeroutput", None)
    if worker_output is not None:
        worker_output["not_run"] = dict(not_run)
    elif not_run and os.environ.get("CI") == "true" and session.exitstatus in (0, 5):
        session.exitstatus = 1


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: object) -> None:
    # Every worker of pytest-xdist collects every test, so one worker's count is the count.
    config: pytest.Config = node.config  # type: ignore[attr-defined]
    for reason, count in getattr(node, "workeroutput", {}).get("not_run", {}).items():
        config.stash[NOT_RUN][reason] = count


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    for reason, count in sorted(config.stash[NOT_RUN].items()):
        terminalreporter.write_line(f"not run: {count} {reason}", red=True)
