"""Logs of format 7 open with the zeros that a kill has left, and a cursor goes on after a power cut."""

import shutil
from pathlib import Path

import pytest

import kstore
from tests.judge.kstore import KstoreServer
from tests.judge.records import values_in, write
from tests.promises.content_7 import BROKER, CURSOR, FLUSHED, FORWARDED, READINGS, SHARED, SINGLE, TOPIC

FORMAT_7 = Path(__file__).resolve().parent / "format-7"


@pytest.fixture(params=["closed", "killed"])
def directory(request, tmp_path):
    return shutil.copytree(FORMAT_7 / request.param, tmp_path / "logs")


@pytest.mark.parametrize("partition", [f"{SINGLE}/log-0", f"{SHARED}/log-0", f"{BROKER}/{TOPIC}-0"])
def test_only_the_killed_logs_end_with_zeros(partition):
    for how in ("closed", "killed"):
        (segment,) = (FORMAT_7 / how / partition).glob("*.log")
        assert segment.read_bytes().endswith(bytes(4096)) == (how == "killed")


@pytest.mark.parametrize("name", [SINGLE, SHARED])
def test_read_only_log_stops_before_the_zeros(directory, name):
    with kstore.Log.open(directory / name, readonly=True) as log:
        assert [record.value for record in log] == READINGS


@pytest.mark.parametrize("shared", [True, False])
@pytest.mark.parametrize("name", [SINGLE, SHARED])
def test_new_record_follows_the_last_one(directory, name, shared):
    with kstore.Log.open(directory / name, shared=shared) as log:
        assert log.append("new") == len(READINGS)
    with kstore.Log.open(directory / name, readonly=True) as log:
        assert [record.value for record in log] == [*READINGS, b"new"]
    assert not list(directory.rglob("*.damaged"))


def test_broker_serves_its_preallocated_topic(directory):
    # The records get older with every run.
    with KstoreServer(directory / BROKER, overrides={"log.retention.ms": "-1"}) as server:
        write(server.bootstrap, TOPIC, [b"new"])
        assert values_in(server.bootstrap, TOPIC) == [*READINGS, b"new"]
    assert not list(directory.rglob("*.damaged"))


@pytest.mark.parametrize("shared", [True, False])
def test_cursor_reads_a_new_record_at_an_offset_that_it_had_passed(directory, shared):
    with kstore.Log.open(directory / FORWARDED, shared=shared) as log:
        log.append("new")
        assert [record.value for record in log] == [*FLUSHED, b"new"]
        assert [record.value for record in log.cursor(CURSOR)] == [b"new"]
