"""Runs each test of this directory in a network of its own, with its own names. No packet leaves it."""

import os
import subprocess
import sys

import pytest

from tests.chaos.machines.site import Site
from tests.judge.home import UNSHARE

INSIDE = "KSTORE_TEST_OWN_NETWORK"


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    if INSIDE in os.environ:
        return None
    scratch = pyfuncitem.funcargs["tmp_path"] / "inside"
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "-p",
        "no:cacheprovider",
        f"--basetemp={scratch}",
        pyfuncitem.nodeid,
    ]
    done = subprocess.run(
        [*UNSHARE, *command],
        cwd=pyfuncitem.config.rootpath,
        env=os.environ | {INSIDE: os.readlink("/proc/self/ns/net")},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        pytest.fail(done.stdout + done.stderr, pytrace=False)
    return True


@pytest.fixture
def site(tmp_path):
    if INSIDE not in os.environ:
        yield None
        return
    assert os.readlink("/proc/self/ns/net") != os.environ[INSIDE]
    with Site(tmp_path) as made:
        yield made
