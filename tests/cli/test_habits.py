"""Command lines as users of rpk and kcat type them, and the notices for input that is probably not meant so."""

import json
import subprocess
import sys
import time

import pytest
from confluent_kafka import Producer, TopicPartition

from kstore.cli.main import build_parser
from kstore.cli.terminal.habits import parse
from kstore.common.units import without_units
from kstore.testing import TopicRecord
from tests.cli.run import commit
from tests.testing.helpers import member


@pytest.fixture
def broker(new_kstore_broker, monkeypatch):
    opened = new_kstore_broker()
    monkeypatch.setenv("KSTORE_BOOTSTRAP_SERVER", opened.bootstrap_servers)
    return opened


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("topic ls", "topics list"),
        ("topic produce t --brokers h:1", "produce t -b h:1"),
        ("--brokers=h:1 topic consume t", "consume t -b h:1"),
        ("cluster health", "cluster status"),
        ("security acl list", "acls list"),
        ("--brokers h:1 topic reassign t --brokers 1,2", "topics reassign t --brokers 1,2 -b h:1"),
        ("-b h:1 group ls --json", "groups list --json -b h:1"),
        ("topics --bootstrap-server=h:1 ls", "topics list -b h:1"),
        ("-b h:1 topics describe -- -odd", "topics describe -b h:1 -- -odd"),
        ("topic create ls -p 3 -r 2 -c a=b", "topics create ls --partitions 3 --replicas 2 --config a=b"),
        ("topic create help --replication-factor 2", "topics create help --replicas 2"),
    ],
)
def test_other_spellings_mean_the_same(typed, meant):
    assert parse(build_parser(), typed.split()) == build_parser().parse_args(meant.split())


@pytest.mark.parametrize(("typed", "shown"), [("version", "kstore 0."), ("help topic ls", "usage: kstore topics list")])
def test_help_and_version_are_commands(capsys, typed, shown):
    with pytest.raises(SystemExit, match="0"):
        parse(build_parser(), typed.split())
    assert capsys.readouterr().out.startswith(shown)


@pytest.mark.parametrize(
    ("typed", "message"),
    [
        ("", "show the cluster in a browser"),
        ("groups", "reset-offsets"),
        ("group seek g --to start", "use `kstore groups reset-offsets GROUP"),
        ("topic consume t --offset 5", "did you mean --from?"),
        ("topics craete t", "did you mean create?"),
        ("reassign", "did you mean topics reassign?"),
        ("topics create t --partition 3", "did you mean --partitions? (see `kstore topics create --help`)"),
    ],
)
def test_a_missing_or_wrong_word_gets_the_right_ones(kstore, typed, message):
    ran = kstore(*typed.split())
    assert ran.status == 2
    assert message in ran.err


@pytest.mark.parametrize("command", ["create new", "alter t"])
def test_a_misspelt_topic_key_gets_the_right_one(kstore, broker, command):
    broker.create_topic("t")
    ran = kstore("topics", *command.split(), "-c", "segment.ms=1h", "-c", "retension.ms=1d")
    assert (ran.status, ran.err.endswith("; did you mean retention.ms?\n")) == (1, True)


def test_units_count_only_for_times_and_sizes():
    given = {"retention.ms": "7d", "segment.ms": "1.5h", "segment.bytes": "1GiB", "retention.bytes": "-1", "a": "1d"}
    plain = {"retention.ms": "604800000", "segment.ms": "5400000", "segment.bytes": "1073741824"}
    assert without_units(given) == given | plain


def test_the_file_names_the_broker_only_if_nothing_else_does(kstore, broker, tmp_path, monkeypatch):
    (file := tmp_path / "client.properties").write_text("bootstrap.servers=127.0.0.1:1\n")
    assert kstore("topics", "list", "--config", file).status == 0
    monkeypatch.delenv("KSTORE_BOOTSTRAP_SERVER")
    assert kstore("topics", "list", "--config", file, "-b", broker.bootstrap_servers).status == 0
    file.write_text(f"bootstrap.servers = {broker.bootstrap_servers} , 127.0.0.1:1\n")
    for command in ("topics", "transactions"):
        assert kstore("--config", file, command, "list", "--json") == (0, "", "")


def test_an_address_in_a_setting_of_librdkafka_counts_for_all_requests(kstore, broker, new_kstore_broker):
    for each in (broker, other := new_kstore_broker()):
        each.fill("t", ["a"])
    assert kstore("topics", "empty", "t", "-X", f"bootstrap.servers=PLAINTEXT://{other.bootstrap_servers}").status == 0
    assert (len(broker.read("t")), other.read("t")) == (1, [])


def test_until_does_not_wait_for_a_shorter_partition(kstore, broker):
    broker.create_topic("t", partitions=2)
    broker.fill("t", list("abc"), partition=0)
    assert kstore("consume", "t", "--until", 2) == (0, "a\nb\n", "")
    assert "for a time, write 2024" in kstore("consume", "t", "--until", 1714564800).err


def test_topics_are_emptied_and_keep_their_offsets(kstore, broker):
    kstore("topic", "create", "t", "-p", 2, "-c", "retention.ms=7d")
    broker.fill("t", ["a", "b", "c"])
    assert kstore("topics", "empty", "t:0").out == "emptied t:0: 2 offsets deleted\n"
    broker.assert_topic("t", ["b"])
    assert kstore("topics", "empty", "t", "missing").status == 1
    assert kstore("topics", "empty", "t", "--json").rows == [{"topic": "t", "result": "emptied", "offsets": 1}]
    (row,) = kstore("topics", "describe", "t", "--json").rows
    assert (row["configs"], row["partitions"][0]["first_offset"]) == ({"retention.ms": "604800000"}, 2)
    broker.create_topic("table", cleanup_policy="compact")
    assert "set compact,delete" in kstore("topics", "empty", "table").err


def test_records_are_selected_and_formatted(kstore, broker):
    def read(*arguments):
        return kstore("consume", "t", *arguments).out.replace("\n", "")

    now_ms = round(1000 * time.time())
    times = [now_ms - hours * 3_600_000 - 60_000 for hours in (3, 2, 1, 0)]
    broker.fill("t", [TopicRecord(str(n), f"key{n}", {"h": f"x{n}"}, each) for n, each in enumerate(times)])
    assert read("-e", "--from-beginning") == "0123"
    assert read("-e", "--from", "-2h") == "23"
    assert read("--from", "-3h", "--until", "-1h") == "12"
    assert [read("--until", place) for place in ("2", "end", "-1", "0", "-0s")] == ["01", "0123", "012", "", "0123"]
    assert [read("-e", "--grep", pattern) for pattern in ("^[12]$", "(?i)KEY3", "h=x0")] == ["12", "3", "0"]
    assert read("--grep", "[23]", "-n", 1) == "2"
    assert read("-n", 1, "-f", r"%t %p:%o %k=%s %K %S %h %T 100%%\t\n") == f"t 0:0 key0=0 4 1 h=x0 {times[0]} 100%\t"
    assert read("-g", "g", "--from-beginning", "--until", 3) == "012"
    assert broker.committed_offsets("g") == {("t", 0): 3}
    notice = kstore("consume", "t", "-e", "--from", 1714564800000).err
    assert "is beyond the end (4)" in notice
    assert "for a time, write 2024-05-01T12:00:00.000Z" in notice


def test_markers_of_transactions_are_no_lag_and_no_records(kstore, broker):
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "writer"})
    producer.init_transactions(60)
    for value in "abc":
        producer.begin_transaction()
        producer.produce("t", value)
        producer.commit_transaction(60)
    broker.assert_topic("t", list("abc"))
    assert kstore("consume", "t", "-g", "g", "-e").out == "a\nb\nc\n"
    assert kstore("groups", "list", "--json").rows[0]["lag"] == 0
    with member(broker, "t") as consumer:
        assert consumer.committed([TopicPartition("t", 0)], 60)[0].leader_epoch == 0
    kstore("groups", "reset-offsets", "g", "--all-topics", "--to", -2, "--execute")
    assert kstore("consume", "t", "-g", "g", "-e").out == "b\nc\n"


@pytest.mark.parametrize(
    ("line", "value", "warning"),
    [
        ('{"value": "v", "timestamp": 1714564800000000}', b"v", "line 1: the timestamp looks like microseconds"),
        ('{"value": null}', None, None),
        ('{"value": "v", "timestamp": 1714564800}', b"v", "line 1: the timestamp looks like seconds"),
        ('{"value": "v", "timestamp": 0}', b"v", "line 1: the timestamp 0 becomes 1"),
        ('{"value": {"a": [1.10, 1e400, "é", null]}}', '{"a":[1.10,1e400,"é",null]}'.encode(), None),
    ],
)
def test_doubtful_json_gets_one_warning(kstore, broker, tmp_path, line, value, warning):
    broker.create_topic("t", retention_ms=-1)
    (tmp_path / "lines").write_text(f"{line}\n{line}\n")
    ran = kstore("produce", "t", "--json", "-f", tmp_path / "lines")
    assert [each.value for each in broker.read("t")] == [value, value]
    assert (ran.status, len(ran.err.splitlines())) == (0, int(warning is not None))
    assert (warning or "") in ran.err


@pytest.mark.parametrize(("timestamp", "retention_ms", "stored"), [(0, -1, [1]), (0, 1000, []), (-5000, -1, [])])
def test_early_timestamp_never_becomes_the_current_time(kstore, broker, tmp_path, timestamp, retention_ms, stored):
    broker.create_topic("t", retention_ms=retention_ms)
    (tmp_path / "lines").write_text(f'{{"value": "v", "timestamp": {timestamp}}}')
    ran = kstore("produce", "t", "--json", "-f", tmp_path / "lines")
    assert (ran.status, "--new-timestamps" in ran.err) == ((0, False) if stored else (1, True))
    assert [each.timestamp_ms for each in broker.read("t")] == stored
    assert kstore("produce", "t", "--json", "-f", tmp_path / "lines", "--new-timestamps").status == 0


@pytest.mark.kcat
def test_the_json_of_kcat_is_read(kstore, broker, tmp_path):
    records = [TopicRecord("v", "k", [("h", "1"), ("null", None)], 5000), TopicRecord(None, None, [], 6000)]
    broker.fill("t", records)
    broker.create_topic("copy", retention_ms=-1)
    command = ["kcat", "-C", "-e", "-q", "-J", "-b", broker.bootstrap_servers, "-t", "t"]
    (tmp_path / "lines").write_bytes(subprocess.run(command, capture_output=True, check=True, timeout=60).stdout)
    assert kstore("produce", "copy", "--json", "-f", tmp_path / "lines").status == 0
    broker.assert_topic("copy", records)


def test_a_misspelt_topic_gets_a_notice(kstore, broker, tmp_path):
    broker.create_topic("orders")
    (tmp_path / "lines").write_text("paid\n")
    ran = kstore("produce", "ordres", "-k", "17", "-f", tmp_path / "lines")
    assert "ordres does not exist, so the broker may create it; did you mean orders?" in ran.err
    broker.assert_topic("ordres", [TopicRecord("paid", key="17")])


@pytest.mark.parametrize(
    ("api", "error", "command", "column"),
    [
        ("DescribeLogDirs", "CLUSTER_AUTHORIZATION_FAILED", "topics", "size"),
        ("OffsetFetch", "GROUP_AUTHORIZATION_FAILED", "groups", "lag"),
        ("DescribeGroups", "GROUP_AUTHORIZATION_FAILED", "groups", "members"),
    ],
)
def test_a_list_does_without_a_column_that_it_may_not_read(kstore, broker, api, error, command, column):
    broker.fill("t", ["a"])
    commit(broker.bootstrap_servers, "g", "t", {0: 0})
    broker.faults.error(error, api=api)
    ran = kstore(command, "list", "--json")
    assert ran.status == 0
    assert [key for key, value in json.loads(ran.out).items() if value is None][:1] == [column]


def test_grep_finds_the_text_that_a_terminal_shows(kstore, broker, monkeypatch):
    broker.fill("t", ["a"])
    commit(broker.bootstrap_servers, "g", "t", {0: 1})
    grep = ("consume", "__consumer_offsets", "-e", "--keys", "--grep", "OffsetCommit")
    assert kstore(*grep).out == ""
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert "OffsetCommit" in kstore(*grep).out
