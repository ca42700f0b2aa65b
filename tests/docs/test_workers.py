"""The commands and the worker of the page on remote workers do what it says, with the safe defaults."""

import os
import re
import subprocess
import sys
import textwrap
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.judge.java import wait_until

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/broker/workers.md").read_text()


def blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


def test_page_shows_the_loop_of_the_example():
    [loop] = blocks("python")
    assert textwrap.indent(loop, 16 * " ") in (ROOT / "examples/remote_worker.py").read_text()


@pytest.mark.extended
def test_jobs_are_done_retried_and_replayed_from_their_dead_letters(start_kstore, tmp_path):
    def run(command):
        arguments = ["bash", "-e", "-o", "pipefail", "-c", command]
        return subprocess.check_output(arguments, env=environment, text=True, timeout=120)

    def letters():
        return sorted(run(show_letters).splitlines())

    server = start_kstore(tmp_path / "data")
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "KSTORE_BOOTSTRAP_SERVER": server.bootstrap}
    first, [dead_letters], (show_letters, replay), [long_lock] = (each.splitlines() for each in blocks("sh"))
    *set_up, start_worker = first
    run("\n".join([*set_up, dead_letters, long_lock, "printf '{}\\nnot JSON\\n' | kstore produce jobs"]))
    with ExitStack() as stack:
        command = start_worker.partition("#")[0].replace("localhost:9092", server.bootstrap).split()
        options = {"stdout": subprocess.PIPE, "stderr": stack.enter_context(open(tmp_path / "errors", "w"))}
        worker = stack.enter_context(subprocess.Popen(command, cwd=ROOT, env=environment, text=True, **options))
        stack.callback(worker.kill)
        wait_until(lambda: letters() == ["not JSON", "{}"], timeout=120, what="both bad jobs have letters")
        run(replay)
        wait_until(lambda: len(letters()) == 4, timeout=120, what="both have failed again")
        worker.terminate()
        assert (worker.communicate(timeout=60)[0], worker.returncode) == ("mail to ann\n", 0)
    assert (tmp_path / "errors").read_text().count("job 1 failed at delivery") == 5
