"""examples/web_app.py goes through the ordinary events of an application's life, and needs no person for any."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count

import pytest

import kstore
from tests.cli.run import Kstore
from tests.embedded.logs import wait_for
from tests.embedded.users import SERVICE, home, needs_root, rights_in  # noqa: F401
from tests.judge.gunicorn import ROOT, gunicorn

STOPPED_IMPORT = """
import os, signal, sys, kstore
log = kstore.Log.open(sys.argv[1], shared=True, delete_finished="mailer")
log._source.host.run_exclusive(os.kill, os.getpid(), signal.SIGSTOP)
"""


class Site(ExitStack):
    """The master of gunicorn is root's, and its web processes are the service's."""

    def __init__(self, directory):
        super().__init__()
        self.directory, self.jobs = directory, directory / "jobs"
        self.mails, self.messages = (directory.parent / f"{directory.name}.{name}" for name in ("mails", "messages"))
        for path in (self.mails, self.messages):
            path.touch()
            self.callback(path.unlink)
        self.confirmed, self.numbers = [], count()

    def deploy(self, options=""):
        """Returns the processes of a version, which end with that stack."""
        source = (ROOT / "examples/web_app.py").read_text().replace("shared=True", "shared=True" + options)
        # gunicorn's workers need it for their random seed, and the service may have no right to read Python's files.
        source += "import hashlib\n"
        (script := self.directory / f"app{next(self.numbers)}.py").write_text(source)
        version, environment = self.enter_context(ExitStack()), {"JOBS_DIR": str(self.jobs)}
        with self.mails.open("a") as mails, self.messages.open("a") as messages:
            arguments = [
                "--preload",
                f"--user={SERVICE}",
                f"--pythonpath={self.directory}",
                f"{script.stem}:application",
            ]
            self.server = version.enter_context(gunicorn(*arguments, environment=environment, stderr=messages))
            command = [sys.executable, script]
            worker = subprocess.Popen(command, env=os.environ | environment, stdout=mails, stderr=messages)
        version.callback(lambda: (worker.terminate(), worker.wait()))
        self.worker = worker
        return version

    def sign_up(self, times=10):
        for _ in range(times):
            self.server.request((address := f"{next(self.numbers)}@example.org").encode())
            self.confirmed.append(f"welcome to {address}")
        wait_for(lambda: set(self.confirmed) <= set(self.mails.read_text().splitlines()))

    def has_logged(self, text):
        return text in self.messages.read_text()


@pytest.mark.extended
@needs_root
@pytest.mark.timeout(300)
def test_no_job_is_lost(home, capfd):  # noqa: F811
    with Site(home) as site:
        first = site.deploy()
        site.sign_up()

        # A reload with another option, and the end of the old programs.
        old_worker, second = site.worker, site.deploy(", flush_ms=60_000")
        site.sign_up()
        first.close()
        assert (old_worker.returncode, site.has_logged("other options: flush_ms=60000")) == (0, True)

        # A script of root that rolls the log.
        with kstore.Log.open(site.jobs, shared=True, segment_bytes=200) as log:
            log.append(json.dumps({"to": "root@example.org", "subject": "report"}))
            log.tend()
        site.sign_up()
        assert {uid for uid, _, _ in rights_in(site.jobs)} == {SERVICE}

        # A rejected job.
        offset = json.loads(site.server.request(b"no address"))["job"]
        site.sign_up()
        shown = Kstore(capfd)("log", "queues", site.jobs, "--failed").out
        assert re.search(rf"{offset} +1 .* the address has no @", shown)
        assert Kstore(capfd)("log", "discard", site.jobs, "mailer", "--failed", "--execute").status == 0

        # Ctrl-Z in the middle of an append.
        with (
            subprocess.Popen([sys.executable, "-c", STOPPED_IMPORT, site.jobs]) as script,
            ThreadPoolExecutor() as pool,
        ):
            os.waitpid(script.pid, os.WUNTRACED)
            try:
                waiting = pool.submit(site.sign_up, 1)
                wait_for(lambda: site.has_logged(f"kill -CONT {script.pid}"))
            finally:
                script.send_signal(signal.SIGCONT)
            waiting.result()

        # A power cut: the disk has every confirmed job, as a copy of the open log has.
        site.sign_up()
        subprocess.run(["cp", "-a", site.jobs, home / "disk"], check=True)
        second.close()
        shutil.rmtree(site.jobs)
        (home / "disk").rename(site.jobs)
        sent = site.mails.read_text().splitlines()
        site.deploy()
        site.sign_up(15)
        assert not site.has_logged("a power cut has removed unflushed records")
        assert len(site.mails.read_text().splitlines()) <= len(sent) + 15 + 1
        assert not site.has_logged("Traceback")
