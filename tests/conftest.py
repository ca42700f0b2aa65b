"""Shared by all tests: the fixtures by theme, and the choice of the tests that run (selection.py)."""

import gc
import os
import shutil
import signal
from collections.abc import Callable, Generator
from typing import Any

import pytest

pytest_plugins = [
    "tests.fix_broker",
    "tests.fix_cold",
    "tests.fix_frames",
    "tests.fix_fuse",
    "tests.fix_kafka",
    "tests.fix_kstore",
    "tests.fix_minio",
    "tests.fix_tiered",
    "tests.fix_tls",
    "tests.selection",
]

# They change how a program treats its streams. Users do not set them, so the programs that tests start must lack them.
UNUSUAL_VARIABLES = ("PYTHONUNBUFFERED", "PYTHONIOENCODING", "PYTHONUTF8", "PYTHONWARNINGS", "PYTHONINSPECT")
HAS_FAILED = pytest.StashKey[bool]()


@pytest.fixture
def kstore_broker(request: pytest.FixtureRequest, new_kstore_broker: Callable[..., Any]) -> Any:
    """A new broker for each test, in place of the one that the plugin keeps running until the session ends.

    That one would still write in its thread while later tests patch the whole process, as the simulator does. Also, a
    client that waits for the garbage collector could take a fault of the next test.
    """
    marker = request.node.get_closest_marker("kstore")
    return new_kstore_broker(**marker.kwargs if marker else {})


def pytest_configure() -> None:
    for name in UNUSUAL_VARIABLES:
        os.environ.pop(name, None)
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        # A shell ignores it in background jobs. The processes that tests interrupt would inherit that.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        # The same under nohup. A handler keeps the run alive too, and other programs do not inherit it.
        signal.signal(signal.SIGHUP, lambda _number, _frame: None)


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
