"""examples/web_app.py under gunicorn, while its web processes and its workers are killed."""

import json
import os
import random
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import count

import pytest

import kstore
from tests.embedded.logs import wait_for
from tests.judge.gunicorn import ROOT, gunicorn
from tests.marks import slow


@pytest.mark.extended
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("options", "kills"), [(["--preload"], 1), slow(["--preload"], 20), slow([], 8)])
def test_each_confirmed_request_gets_its_mail(tmp_path, options, kills):
    environment, mails = {"JOBS_DIR": str(tmp_path / "jobs")}, tmp_path / "mails"
    confirmed, numbers, ended, chance = [], count(), threading.Event(), random.Random(1)

    def start_worker():
        with mails.open("a") as out:
            command = [sys.executable, "examples/web_app.py"]
            worker = stack.enter_context(subprocess.Popen(command, cwd=ROOT, env=os.environ | environment, stdout=out))
        stack.callback(worker.kill)
        return worker

    def sign_up():
        while not ended.wait(0.01):
            with suppress(ConnectionError):
                server.request((address := f"{next(numbers)}@example.org").encode())
                confirmed.append(f"welcome to {address}")

    def wait_for_mails():
        size = mails.stat().st_size
        wait_for(lambda: mails.stat().st_size > size + 300)

    with ExitStack() as stack:
        worker = start_worker()
        wait_for((tmp_path / "jobs/log-0/mailer.queue").exists)
        server = stack.enter_context(gunicorn(*options, "examples.web_app:application", environment=environment))
        threads = stack.enter_context(ThreadPoolExecutor())
        stack.callback(ended.set)
        clients = [threads.submit(sign_up) for _ in range(3)]
        for _ in range(kills):
            wait_for_mails()
            with suppress(ProcessLookupError):
                os.kill(chance.choice(server.workers()), signal.SIGKILL)
            worker.kill()
            worker.wait()
            worker = start_worker()
        wait_for_mails()
        ended.set()
        for client in clients:
            client.result()
        wait_for(lambda: set(confirmed) <= set(mails.read_text().splitlines()))
        assert json.loads(server.request())["delayed"] >= len(confirmed)
        worker.terminate()
        assert worker.wait() == 0
    sent = mails.read_text().splitlines()
    assert len(sent) <= len(set(sent)) + kills
    with kstore.Log.open(tmp_path / "jobs") as log:
        assert log.end_offset >= 2 * len(confirmed)
