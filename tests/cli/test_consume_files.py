"""`kstore consume` commits only what a file has safely, and saves tables with -o."""

import json
import os
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet
import pytest
from confluent_kafka import Producer

from kstore import LogStore
from kstore._native.system import calls
from kstore.cli.commands.consume import saving
from kstore.testing import TopicRecord
from tests.cli.run import commit


@pytest.fixture
def consume(kstore, kstore_broker, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return lambda line: kstore("consume", *line.split(), "-b", kstore_broker.bootstrap_servers)


@pytest.fixture
def filled(kstore_broker):
    kstore_broker.create_topic("t", partitions=2, retention_ms=-1)
    for partition, values in enumerate((["a", "b", "c"], ["d", "e"])):
        records = [TopicRecord(each, key=each.upper(), timestamp_ms=1000 * at) for at, each in enumerate(values, 1)]
        kstore_broker.fill("t", records, partition=partition)


def saved(name="t.parquet"):
    return "".join(sorted(each.decode() for each in pyarrow.parquet.read_table(name)["value"].to_pylist()))


@pytest.mark.usefixtures("filled")
@pytest.mark.parametrize("option", ["--group", pytest.param("--share-group", marks=pytest.mark.extended)])
def test_records_that_the_file_could_not_sync_are_printed_again(consume, monkeypatch, option):
    """The captured output of a test is a regular file."""
    sync, output = calls.sync, os.fstat(1)

    def fail_for_output(descriptor):
        if os.path.samestat(os.fstat(descriptor), output):
            raise OSError(5, "Input/output error")
        sync(descriptor)

    with monkeypatch.context() as patch:
        patch.setattr(calls, "sync", fail_for_output)
        ran = consume(f"t -e {option} g --from-beginning")
    assert (ran.status, "standard output: Input/output error" in ran.err) == (1, True)
    assert sorted(consume(f"t -e {option} g").out.split()) == list("abcde")


@pytest.mark.parametrize("suffix", ["parquet", "csv", "jsonl"])
def test_file_equals_that_of_log_export(kstore, start_kstore, tmp_path, suffix):
    with LogStore.open(tmp_path / "data") as store:
        store.create("t")
        log = store.log("t")
        log.append(b"caf\xe9", key=b"\xff", headers={"h": "1"})
        log.append(None, key="")
        log.append("=1")
    assert kstore("log", "export", tmp_path / "data", "-o", (expected := tmp_path / f"log.{suffix}")).status == 0
    server = start_kstore(tmp_path / "data")
    for options in ([], ["-n", 3]):
        ran = kstore("consume", "t", "-e", "-o", (file := tmp_path / f"t.{suffix}"), *options, "-b", server.bootstrap)
        assert (ran.status, ran.err) == (0, f"3 records written to {file}\n")
        if suffix == "parquet":
            assert pa.parquet.read_table(file).equals(pa.parquet.read_table(expected))
        else:
            assert file.read_bytes() == expected.read_bytes()


@pytest.mark.usefixtures("filled")
def test_options_select_the_records(consume):
    for options, expected in (
        ("", "abcde"),
        ("-p 1", "de"),
        ("--from 1 --until 2", "be"),
        ("--from -1", "ce"),
        ("--until -1", "abd"),
        ("--from 1970-01-01T00:00:02Z --until 1970-01-01T00:00:03Z", "be"),
        ("--grep [ace] --until 2", "ae"),
        ("--key B", "b"),
        ("-p 0 -n 2", "ab"),
        ("--from end", ""),
    ):
        assert (consume(f"t -o t.parquet {options}").status, saved()) == (0, expected), options
    consume("t -o t.parquet -p 1 --value-format hex")
    assert pa.parquet.read_table("t.parquet")["value"].to_pylist() == ["64", "65"]


def test_many_fetches_skip_only_aborted_records(kstore, bootstrap, topic, tmp_path, monkeypatch):
    monkeypatch.setattr(saving, "FETCH_BYTES", 1)
    monkeypatch.setattr(saving, "SELECTED_BYTES", 5000)
    kstore("topics", "create", topic, "-p", 6, "-b", bootstrap)
    producer, kept = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic, "batch.size": 9000}), []
    producer.init_transactions(60)
    producer.list_topics(topic, 60)
    for round in range(3):
        producer.begin_transaction()
        for value in (values := [f"{round}-{number}{'x' * 1000}" for number in range(300)]):
            producer.produce(topic, value, key=value)
        producer.flush(60)
        (producer.abort_transaction if round == 1 else producer.commit_transaction)(60)
        kept += [] if round == 1 else values
    assert kstore("consume", topic, "-o", tmp_path / "t.parquet", "-b", bootstrap).status == 0
    assert saved(tmp_path / "t.parquet") == "".join(sorted(kept))


@pytest.mark.usefixtures("filled")
def test_group_commits_only_a_complete_file(consume, kstore_broker):
    Path("t.parquet").write_text("old")
    fault = kstore_broker.faults.wrong_checksum(topic="t", partition=1, times=None)
    ran = consume("t -g g -o t.parquet")
    assert (ran.status, "CRC" in ran.err, os.listdir()) == (1, True, ["t.parquet"])
    assert Path("t.parquet").read_text() == "old"
    fault.remove()
    assert consume("t -g g -o t.parquet -n 1").status == 0
    ran = consume("t -g g -o t.parquet")
    assert (ran.status, "name a new file" in ran.err) == (2, True)
    assert (consume("t -g g -o rest.parquet").status, sorted(saved() + saved("rest.parquet"))) == (0, list("abcde"))
    kstore_broker.fill("t", ["f"], partition=1)
    assert (consume("t -g g -o new.parquet").status, saved("new.parquet")) == (0, "f")


@pytest.mark.usefixtures("filled")
def test_group_does_not_skip_deleted_records(kstore, consume, kstore_broker):
    commit(kstore_broker.bootstrap_servers, "g", "t", {0: 1})
    kstore("topics", "empty", "t", "-b", kstore_broker.bootstrap_servers)
    ran = consume("t -g g -o t.parquet")
    assert (ran.status, "the records there were deleted" in ran.err, os.listdir()) == (1, True, [])


@pytest.mark.parametrize(("policy", "count"), [("delete", 1), ("compact", 6)])
def test_saving_ends_although_producers_are_faster(consume, kstore_broker, monkeypatch, policy, count):
    def write_and_fetch(*arguments, **options):
        kstore_broker.fill("t", [TopicRecord("v", key="k")])
        return fetch(*arguments, **options)

    kstore_broker.create_topic("t", cleanup_policy=policy)
    kstore_broker.fill("t", [TopicRecord("v", key="k")])
    fetch = saving.fetch
    monkeypatch.setattr(saving, "fetch", write_and_fetch)
    assert (consume("t -o t.parquet").status, saved()) == (0, "v" * count)


@pytest.mark.usefixtures("filled")
def test_saving_outlasts_a_change_of_leader(consume, kstore_broker):
    kstore_broker.faults.error("NOT_LEADER_OR_FOLLOWER", api="Fetch", times=2)
    kstore_broker.faults.disconnect(api="Fetch", times=2)
    assert consume("t -o t.jsonl").status == 0
    assert sorted(json.loads(line)["value"] for line in Path("t.jsonl").read_text().splitlines()) == list("abcde")


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("t -o beginning", "as -o does in kcat, use --from"),
        ("t -o -5", "use --from"),
        ("t -o t.xlsx", "ends with .parquet, .csv"),
        ("t u -o t.csv", "one topic"),
        ("t -o t.csv --json", "cannot be used with --json"),
        ("t -o t.csv --share-group g", "cannot be used with --share-group"),
        ("t -o t.csv --until 2999-01-01T00:00Z", "future"),
        ("t -o t.csv -X isolation.level=read_uncommitted", "isolation.level"),
    ],
)
def test_wrong_arguments(kstore, line, words):
    ran = kstore("consume", *line.split(), "-b", "127.0.0.1:1")
    assert (ran.status, words in ran.err) == (2, True), ran
