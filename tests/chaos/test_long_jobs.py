"""With the safe defaults every good job finishes, although workers and brokers die, and some jobs always fail."""

import json
import random
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Producer

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.groups import read_groups
from tests.chaos.cluster import eventually
from tests.chaos.share_story import WITH_ZOOKEEPER

WORKERS, FAULTS, PAUSE_S = 6, 12, 12
WORKER = """
import os, sys, time
from examples import remote_worker

def work(job):
    time.sleep(job["seconds"])
    if job["fails"] == "always":
        raise ValueError("a bad job")
    if job["fails"] == "with its worker":
        os._exit(1)
    os.write(1, b"%d\\n" % job["id"])

remote_worker.main(sys.argv[1], work)
"""


def new_jobs(chance):
    jobs = [(seconds, None) for seconds in (120, 90, 70, 35, *[1] * 40, *[0] * 5000)]
    jobs += [(0, "always"), (5, "always"), (0, "always"), (0, "with its worker")]
    chance.shuffle(jobs)
    return [{"id": number, "seconds": seconds, "fails": fails} for number, (seconds, fails) in enumerate(jobs)]


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.timeout(1500)
def test_every_good_job_finishes(start_cluster, tmp_path):
    """The lock is so long that no job returns through its expiry."""
    cluster = start_cluster(overrides=WITH_ZOOKEEPER | {"group.share.record.lock.duration.ms": "3600000"})
    cluster.create_topic("jobs", 2)
    jobs, producer = new_jobs(chance := random.Random(0)), Producer({"bootstrap.servers": cluster.bootstrap})
    for job in jobs:
        producer.produce("jobs", json.dumps(job), partition=job["id"] % 2)
    assert producer.flush(60) == 0
    good, workers = {job["id"] for job in jobs if not job["fails"]}, []
    with ExitStack() as stack:
        done, errors = (stack.enter_context(open(tmp_path / name, "a")) for name in ("done", "errors"))

        def missing_jobs():
            workers[:] = [each for each in workers if each.poll() is None]
            while len(workers) < WORKERS:
                command = [sys.executable, "-c", WORKER, cluster.bootstrap]
                worker = subprocess.Popen(command, stdout=done, stderr=errors, cwd=Path(__file__).parents[2])
                workers.append(stack.enter_context(worker))
                stack.callback(worker.kill)
            return len(good - set(map(int, Path(done.name).read_text().split())))

        def work_for(seconds):
            end_s = time.monotonic() + seconds
            eventually(missing_jobs, wanted=lambda _: time.monotonic() > end_s, timeout=10 * seconds, what="a pause")

        for number in range(FAULTS):
            work_for(PAUSE_S)
            if number % 4 == 2:
                cluster.kill(broker := chance.choice(list(cluster.brokers)))
                work_for(PAUSE_S / 2)
                cluster.bring_up(broker)
            else:
                workers.pop(chance.randrange(WORKERS)).kill()
        while workers:  # Their machines fall silent, and only the end of their sessions can free their jobs.
            workers.pop().send_signal(signal.SIGSTOP)
        print(f"{missing_jobs()} good jobs are left after the faults")
        eventually(missing_jobs, wanted=(0).__eq__, timeout=600, what="all good jobs are done")

        def lag():
            missing_jobs()
            with Pool(cluster.bootstrap, 30) as pool:
                return sum(read_groups(Survey(pool))["workers"].share_lags.values())

        eventually(lag, wanted=(len(jobs) - len(good)).__eq__, timeout=300, what="only the bad jobs are unfinished")
    print(f"{len(good)} good jobs ran {len(Path(done.name).read_text().split())} times")
