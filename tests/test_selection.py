"""The tests that pytest selects, and its report on those that cannot run."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.judge.home import REPOSITORY

pytestmark = pytest.mark.extended

SUITE = """
import pytest
def test_quick(): pass
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.program("absent")
def test_program(): pass
def test_skipped(): pytest.skip("no root")
def test_kernel(): pytest.skip("the kernel is old")
"""


@pytest.fixture
def run(tmp_path):
    (tmp_path / "tests/judge").mkdir(parents=True)
    for name in ("tests/selection.py", "tests/judge/home.py"):
        shutil.copy(REPOSITORY / name, tmp_path / name)
    (tmp_path / "tests/test_some.py").write_text(SUITE)

    def run(*arguments, ci=""):
        command = [sys.executable, "-m", "pytest", "-p", "tests.selection", "-p", "xdist", "-rA", *arguments]
        variables = {"CI": ci, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        return subprocess.run(command, cwd=tmp_path, env=os.environ | variables, capture_output=True, text=True)

    return run


@pytest.mark.parametrize(
    ("arguments", "passed"),
    [
        ([], ["quick"]),
        (["tests", "-k", "not test_other"], ["quick"]),
        (["tests/test_some.py"], ["quick", "slow"]),
        (["tests/test_some.py::test_slow"], ["slow"]),
        (["-k", "test_slow"], ["slow"]),
        (["-m", "slow"], ["slow"]),
    ],
)
def test_long_tests_run_only_when_asked_for(run, arguments, passed):
    assert re.findall(r"PASSED .*::test_(\w+)", run(*arguments).stdout) == passed


def test_last_lines_say_what_could_not_run(run):
    done = run("-n", "2")
    assert done.returncode == 0
    assert done.stdout.splitlines()[-4:-1] == [
        "not run: 1 skipped above: no root",
        "not run: 1 skipped above: the kernel is old",
        "not run: 1 tests that need another program: no absent",
    ]


@pytest.mark.parametrize(("name", "status"), [("program", 1), ("skipped", 1), ("kernel", 0)])
def test_ci_fails_if_a_test_cannot_run(run, name, status):
    assert run("-k", f"test_quick or test_{name}", ci="true").returncode == status
