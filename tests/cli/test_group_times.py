"""The age of a group's lag, the deletion of idle groups, and that of a group's offsets for one topic."""

import json
import time
from pathlib import Path

import pytest

from kstore.common.times import timestamp_text
from tests.cli.run import commit
from tests.judge.java import wait_until

pytestmark = pytest.mark.extended


@pytest.fixture
def run(kstore, bootstrap, topic, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def run(line, status=0):
        ran = kstore(*line.replace("@", topic).split(), "-b", bootstrap)
        assert ran.status == status, ran
        return ran

    run("topics create @ @-other -p 2")
    rows = [{"value": "v", "timestamp": round(1000 * time.time()) - hours * 3_600_000} for hours in (3, 2, 1)]
    Path("input").write_text("\n".join(map(json.dumps, rows)))
    run("produce @ -p 0 --json -f input")
    run("groups reset-offsets @ --topic @ --to 0 --execute")  # It waits for the first coordinator.
    return run


def test_lag_has_the_age_of_the_first_unread_record(run, bootstrap, topic):
    commit(bootstrap, topic, topic, {0: 1, 1: 0})
    behind, empty = run("groups describe @ --json").rows[0]["offsets"]
    assert (behind["lag_age_ms"] // 3_600_000, empty["lag_age_ms"]) == (2, None)
    assert " 2 h " in run("groups describe @").out


def test_group_forgets_one_topic_and_keeps_the_other(run, bootstrap, topic):
    commit(bootstrap, topic, topic, {0: 1, 1: 0})
    commit(bootstrap, topic, f"{topic}-other", {0: 0})
    run("groups delete @ --topic @")
    assert {each["topic"] for each in run("groups describe @ --json").rows[0]["offsets"]} == {f"{topic}-other"}
    assert "no such group" in run("groups delete @-missing --topic @", status=1).err


def next_moment():
    """A time after all earlier events, and before all later ones."""
    moment_ms = round(1000 * time.time()) + 2
    wait_until(lambda: 1000 * time.time() > moment_ms, timeout=5, what="the next millisecond", interval=0.002)
    return timestamp_text(moment_ms)


def test_only_groups_without_a_commit_or_a_member_since_then_are_deleted(run, bootstrap, topic):
    for name in ("idle", "same", "visited"):
        commit(bootstrap, f"{topic}-{name}", topic, {0: 3, 1: 0})
    delete = f"groups delete @-idle @-same @-visited --idle-since {next_moment()}"
    commit(bootstrap, f"{topic}-same", topic, {0: 3})
    run("consume @ -e --group @-visited")
    assert run(delete).out == f"{topic}-idle\n"
    assert run(f"{delete} --execute --json").rows == [{"group": f"{topic}-idle", "result": "deleted"}]
    assert [each for each in run("groups list").out.split() if f"{topic}-" in each] == [
        f"{topic}-same",
        f"{topic}-visited",
    ]


def test_share_group_can_be_idle_and_can_forget_a_topic(kstore, kstore_broker):
    def run(line):
        return kstore(*line.split(), "-b", kstore_broker.bootstrap_servers)

    kstore_broker.fill("t", ["v"])
    run("consume t -e --share-group workers --from-beginning")
    assert run("groups delete --idle-since -1h").out == ""
    assert run(f"groups delete --idle-since {next_moment()}").out == "workers\n"
    assert run("groups delete workers --topic t").status == 0
    assert run("groups describe workers --json").rows[0]["offsets"] == []


def test_no_group_is_idle_if_its_records_cannot_be_read(kstore, kstore_broker):
    kstore_broker.fill("t", ["v"])
    commit(address := kstore_broker.bootstrap_servers, "g", "t", {0: 1})
    kstore_broker.faults.error("TOPIC_AUTHORIZATION_FAILED", api="Fetch", times=None)
    ran = kstore("groups", "delete", "--idle-since", "-1h", "--execute", "-b", address)
    assert (ran.status, kstore_broker.committed_offsets("g")) == (1, {("t", 0): 1})
