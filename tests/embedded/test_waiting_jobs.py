"""A log does not become a store while it has jobs that a broker would deliver too early."""

import re
import shlex
from datetime import timedelta

import pytest

import kstore
from kstore.cli.main import main

WEEK = timedelta(days=7)


@pytest.mark.parametrize("kind", ["unread", "read", "recurring"])
def test_delayed_job_keeps_the_log_single_until_the_advised_command_discards_it(tmp_path, kind):
    with kstore.Log.open(path := tmp_path / "my jobs") as log, log.queue("mailer") as queue:
        log.append("today")
        queue.every("report", WEEK) if kind == "recurring" else log.append("next week", not_before=WEEK)
        if kind == "read":
            assert [job.accept() for job in queue] == [None]
    with pytest.raises(kstore.ConfigError, match="It has 1, the first at offset 1") as refusal:
        kstore.LogStore.open(path)
    assert "groups reset-offsets GROUP --share --topic log --to end --execute" in str(refusal.value)
    kstore.Log.open(path).close()
    assert main(shlex.split(re.search("`kstore (.*)`", str(refusal.value))[1])) == 0
    with kstore.LogStore.open(path) as store:
        assert store.log("log").end_offset == 2


def test_delayed_job_without_a_queue_counts_until_it_is_due(tmp_path):
    clock = kstore.ManualClock()
    with kstore.Log.open(tmp_path, clock=clock) as log:
        log.append("next week", not_before=WEEK)
    with pytest.raises(kstore.ConfigError, match=r"queue.discard\(\*queue.delayed\(\)\)"):
        kstore.LogStore.open(tmp_path, clock=clock)
    clock.advance(days=7)
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        assert store.topics == {"log": 1}
