"""`kstore produce` sends what the topic accepts, and names each line that has not arrived."""

import gzip
import json
import os
import re
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from kstore.cli.commands.produce import stall_reasons
from kstore.cli.commands.produce.inputs import read_records
from kstore.cli.commands.produce.limits import Limits
from kstore.cli.commands.produce.places import Place, places_text
from kstore.cli.commands.produce.stall_watch import StallWatch
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.progress import Progress
from kstore.embedded.partitioner import partition_of
from tests.cli.run import cached_parser
from tests.cli.troubles import fill_disk, troubled_cluster

PRODUCE = [sys.executable, "-m", "kstore.cli.main", "produce"]
SMALL = Limits(record_bytes=1000, origin="a test")


@pytest.fixture(autouse=True)
def _in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def produce(kstore, bootstrap, topic):
    def run(content, *arguments, configs=()):
        if configs:
            assert kstore("topics", "create", topic, *(f"-c{each}" for each in configs), "-b", bootstrap).status == 0
        Path("input").write_bytes(content)
        return kstore("produce", topic, "-f", "input", *arguments, "-b", bootstrap)

    return run


@pytest.fixture
def stored(kstore, bootstrap, topic):
    return lambda form="%s": kstore("consume", topic, "-e", "-f", f"{form}\\n", "-b", bootstrap).out.split()


def lines_to_repeat(message, count):
    """The lines that a user who follows the message sends again."""
    lines = set()
    for first, last in re.findall(r"(\d+)(?:-(\d+))?", re.search(r"repeat input, lines? ([-\d, ]+)", message)[1]):
        lines.update(range(int(first), int(last or first) + 1))
    if rest := re.search(r"continue after input, line (\d+)", message):
        lines.update(range(int(rest[1]) + 1, count + 1))
    return lines


# --- sizes ---


@pytest.mark.parametrize(("size", "configs"), [(1_048_500, ()), (3_000_000, ["max.message.bytes=3000100"])])
def test_record_may_be_as_large_as_the_topic_allows(produce, stored, size, configs):
    assert produce(os.urandom(size), "--whole", configs=configs).status == 0
    assert stored("%S") == [str(size)]


@pytest.mark.parametrize("codec", ["producer", "gzip"])
def test_batches_fit_a_small_limit(produce, stored, codec):
    lines = [os.urandom(100).hex() for _ in range(500)]
    ran = produce("\n".join(lines).encode(), configs=["max.message.bytes=2000", f"compression.type={codec}"])
    assert (ran.status, stored()) == (0, lines)


@pytest.mark.parametrize("option", ["-z zstd", "-X compression.codec=gzip"])
def test_limit_applies_after_the_compression(produce, stored, option):
    assert produce(b"x" * 2_000_000, *option.split(), configs=["max.message.bytes=60000"]).status == 0
    assert stored("%S") == ["2000000"]


def test_explicit_batch_size_wins(produce):
    ran = produce(b"line\n" * 999, "-X", "batch.size=9999", "-X", "linger.ms=500", configs=["max.message.bytes=2000"])
    assert (ran.status, "-X batch.size" in ran.err) == (1, True)


def test_user_who_may_not_read_the_settings_can_produce(kstore, kstore_broker):
    kstore_broker.create_topic("small", max_message_bytes=20_000)
    kstore_broker.create_topic("large", max_message_bytes=3_000_000)
    kstore_broker.faults.error("TOPIC_AUTHORIZATION_FAILED", api="DescribeConfigs", times=2)
    for name, lines in (("small", [b"x" * 100] * 2000), ("large", [b"x" * 2_000_000])):
        Path("input").write_bytes(b"\n".join(lines))
        ran = kstore("produce", name, "-f", "input", "-b", kstore_broker.bootstrap_servers)
        assert (ran.status, ran.err.count("\n"), len(kstore_broker.read(name))) == (0, 1, len(lines))
    kstore_broker.faults.verify()


def read(content, arguments):
    Path("input").write_bytes(content)
    options = cached_parser(None, None).parse_args(["produce", "t", "-f", "input", *arguments.split()])
    yield (progress := Progress("", 0))
    yield list(read_records(options, progress, SMALL))


ENDLESS = 8 * SMALL.text_bytes


@pytest.mark.parametrize(
    ("arguments", "beginning", "rest", "encoding", "place"),
    [
        ("--whole", "", "x", "utf-8", "input"),
        ("", "a\n", "x", "utf-8", "input, line 2"),
        ("", "", "x", "utf-8-sig", "input, line 1"),
        ("-K :", "a:b\n", " ", "utf-8", "input, line 2"),
        ("-i lines", "a\r", "x", "utf-8", "input, line 2"),
        ("--json", '{"value": "', "x", "utf-8", "input, line 1"),
        ("-i csv", "a,b\n1,", "x", "utf-8", "input, line 2"),
        ("-i csv", 'a,b\n1,"open\n', "2," + "b" * 99 + "\n", "utf-8", "input, line 2"),
        ("-i json", '{}\n{"a": "', "x", "utf-8", "input, line 2"),
        ("-i json", '{"a": [\n', '"' + "b" * 999 + '",\n', "utf-8", "input, line 1"),
    ],
)
def test_oversized_record_is_refused_before_its_end(arguments, beginning, rest, encoding, place):
    content = (beginning + rest * (ENDLESS // len(rest))).encode(encoding)
    progress = next(reading := read(content, arguments))
    with pytest.raises(CommandError, match=f"^{place}: t: the record is too large for the limit of 1000") as refused:
        next(reading)
    assert (refused.value.status, progress.done <= 0.6 * len(content)) == (1, True)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("arguments", ["", "-i lines"])
def test_line_at_the_limit_stays_whole(arguments, encoding):
    lines = ["x" * 1000, "y" * 999, "z" * 1000]
    _, records = read("\r\n".join(lines).encode(encoding), arguments)
    assert [each.record.value.decode() for each in records] == lines


@pytest.mark.parametrize(("start", "separator", "end"), [("[", ",", "]\n"), ("", "", ""), ("", " ", "\r\n")])
def test_long_line_of_small_json_documents_is_not_too_large(start, separator, end):
    values = [f'{{"n":{number},"text":"{"é" * 400}"}}' for number in range(3 * SMALL.text_bytes // 400)]
    _, records = read((start + separator.join(values) + end).encode(), "-i json")
    assert [each.record.value.decode() for each in records] == values


# --- failures ---


def test_record_without_a_key_costs_no_neighbour_in_a_compacted_topic(produce, stored, topic):
    rows = [{"key": None if number == 50 else "k", "value": str(number)} for number in range(1, 100)]
    ran = produce("\n".join(map(json.dumps, rows)).encode(), "--json", configs=["cleanup.policy=compact"])
    reason = f"input, line 50: {topic}: the topic is compacted, so each record needs a key"
    assert (ran.status, ran.err) == (1, f"kstore: {reason}; written before it: 49 records; continue from there\n")
    assert stored() == [str(number) for number in range(1, 50)]


def test_refused_batch_is_named_line_by_line(kstore, produce, stored, bootstrap, topic):
    count, now_ms = 3000, int(time.time() * 1000)
    kstore(
        "topics",
        "create",
        topic,
        "-p",
        3,
        "-c",
        "message.timestamp.before.max.ms=1d",
        "-c",
        "retention.ms=-1",
        "-b",
        bootstrap,
    )
    rows = [{"key": str(n), "value": str(n), "timestamp": 1 if n == 700 else now_ms} for n in range(1, count + 1)]
    ran = produce("\n".join(map(json.dumps, rows)).encode(), "--json", "-X", "batch.num.messages=20")
    assert (ran.status, "in the batch that begins here" in ran.err) == (1, True), ran.err
    assert lines_to_repeat(ran.err, count) >= set(range(1, count + 1)) - set(map(int, stored()))
    places = [tuple(map(int, each.split(":"))) for each in stored("%p:%s")]
    refused_partition = partition_of("700", 3)
    written = [line for number, line in places if number == refused_partition]
    assert written == [n for n in range(1, 700) if partition_of(str(n), 3) == refused_partition][: len(written)]


@pytest.mark.parametrize("partitions", [1, 3])
@pytest.mark.parametrize("error", ["MESSAGE_TOO_LARGE", "INVALID_RECORD"])
def test_no_record_follows_a_refused_one(kstore, kstore_broker, error, partitions):
    kstore_broker.create_topic("t", partitions=partitions)
    kstore_broker.faults.error(error, api="Produce")
    Path("input").write_text("line\n" * 50)
    options = ["-k", "k", "-Xbatch.num.messages=2", "-b", kstore_broker.bootstrap_servers]
    ran = kstore("produce", "t", "-f", "input", *options)
    assert (ran.status, lines_to_repeat(ran.err, 50), kstore_broker.read("t")) == (1, set(range(1, 51)), [])


@pytest.mark.extended
@pytest.mark.kstore(config={"num.partitions": "3"})
def test_no_record_follows_a_refused_one_in_a_new_topic(kstore, kstore_broker):
    kstore_broker.faults.error("INVALID_RECORD", api="Produce", topic="t", partition=partition_of("b", 3))
    Path("input").write_text("a:first\n" + "b:line\n" * 50)
    options = ["--key-separator", ":", "-Xbatch.num.messages=2", "-b", kstore_broker.bootstrap_servers]
    ran = kstore("produce", "t", "-f", "input", *options)
    assert (ran.status, [each.value for each in kstore_broker.read("t")]) == (1, [b"first"])


@pytest.mark.extended
def test_slow_broker_gets_more_time_than_the_timeout(kstore, kstore_broker):
    kstore_broker.create_topic("t")
    kstore_broker.faults.delay(0.1, api="Produce", times=None)
    Path("input").write_text("line\n" * 30)
    options = ["-Xbatch.num.messages=1", "--timeout", 2, "-b", kstore_broker.bootstrap_servers]
    assert (kstore("produce", "t", "-f", "input", *options).status, len(kstore_broker.read("t"))) == (0, 30)


@pytest.mark.extended
def test_broker_that_takes_nothing_is_given_up(kstore, kstore_broker):
    kstore_broker.create_topic("t")
    kstore_broker.faults.error("NOT_ENOUGH_REPLICAS", api="Produce", times=None)
    Path("input").write_text("a\nb\n")
    ran = kstore("produce", "t", "-f", "input", "--timeout", 1, "-b", kstore_broker.bootstrap_servers)
    assert (ran.status, "report no problem" in ran.err, lines_to_repeat(ran.err, 2)) == (1, True, {1, 2})


def give_up(kstore, bootstrap, monkeypatch, *options):
    """The warning that comes first, and the error."""
    monkeypatch.setattr(stall_reasons, "FIRST_QUESTION_S", 0.2)
    Path("input").write_text("a\n")
    ran = kstore("produce", "t", "-f", "input", "--timeout", 2, *options, "-b", bootstrap)
    assert (ran.status, lines_to_repeat(ran.err, 1), "slow link" in ran.err) == (1, {1}, False), ran
    return next(line for line in ran.err.splitlines() if "the records wait" in line), ran.err.splitlines()[-1]


@pytest.mark.extended
def test_full_disk_is_named_early(kstore, tmp_path, monkeypatch):
    with troubled_cluster(tmp_path) as cluster:
        cluster.brokers.create_topic("t")
        cluster.brokers.faults.error("KAFKA_STORAGE_ERROR", api="Produce", times=None)
        fill_disk(cluster, monkeypatch)
        for line in give_up(kstore, cluster.brokers.bootstrap_servers, monkeypatch):
            assert re.search(r"the disk with .* on broker \d is full", line)


@pytest.mark.extended
def test_missing_replicas_are_named_early(kstore, kstore_cluster, monkeypatch):
    kstore_cluster.create_topic("t", min_insync_replicas=3)
    kstore_cluster.faults.stop_broker(absent := kstore_cluster.leader("t", 0) % 3 + 1)
    for line in give_up(kstore, kstore_cluster.bootstrap_servers, monkeypatch):
        assert f"too few replicas of t-0 are in sync (min.insync.replicas=3, missing: broker {absent})" in line


@pytest.mark.extended
@pytest.mark.parametrize(
    ("config", "words"),
    [
        ({"default.replication.factor": "2"}, "the topic cannot be created: .*replica"),
        ({"auto.create.topics.enable": "false"}, "no such topic, and auto.create.topics.enable is false"),
    ],
)
def test_topic_that_is_not_created_is_named_early(kstore, start_broker, monkeypatch, config, words):
    for line in give_up(kstore, f"127.0.0.1:{start_broker(overrides=config).port}", monkeypatch):
        assert re.search(words, line)


@pytest.mark.parametrize(("is_input_held", "is_stalled"), [(False, True), (True, False)])
def test_other_partitions_count_as_progress_only_while_the_queue_drains(is_input_held, is_stalled):
    watch = StallWatch(60)
    for now_s in range(61):
        if is_input_held:
            watch.on_input_held()
        verdict = watch.is_stalled(now_s, oldest=0, sent=now_s + 1, acknowledged=now_s)
    assert verdict == is_stalled


def test_options_of_the_producer_neither_break_nor_hang_the_command(produce):
    assert produce(b"a", "-X", "enable.gapless.guarantee=true").status == 0
    ran = produce(b"x" * 5000, "-X", "queue.buffering.max.kbytes=1")
    assert (ran.status, "does not fit into the queue" in ran.err) == (1, True)


def test_header_name_is_not_cut_at_a_nul(produce):
    ran = produce(b'{"value": "v", "headers": {"a\\u0000b": "1"}}', "--json")
    assert (ran.status, "has a NUL" in ran.err) == (1, True)


OLD = b'{"key": "a", "value": "new"}\n{"key": "b", "value": "old", "timestamp": 1500000000000}\n'


@pytest.mark.parametrize(
    "configs",
    [
        ["retention.ms=1d"],
        pytest.param(["retention.ms=1d", "cleanup.policy=compact,delete"], marks=pytest.mark.extended),
    ],
)
def test_record_that_retention_would_delete_is_not_written(produce, stored, configs):
    ran = produce(OLD, "--json", configs=configs)
    assert (ran.status, stored()) == (1, ["new"])
    assert re.search("line 2: .*retention.ms=86400000 .*2017.* --new-timestamps", ran.err)


def test_old_record_needs_trust_if_the_retention_cannot_be_read(kstore, kstore_broker):
    kstore_broker.create_topic("t")
    kstore_broker.faults.error("TOPIC_AUTHORIZATION_FAILED", api="DescribeConfigs", times=None)
    Path("input").write_bytes(OLD)
    command = "produce", "t", "-f", "input", "--json", "-b", kstore_broker.bootstrap_servers
    ran = kstore(*command)
    assert (ran.status, "--trust-retention" in ran.err, kstore(*command, "--trust-retention").status) == (1, True, 0)


def test_missing_topic_counts_with_the_retention_of_the_broker(kstore, kstore_broker):
    Path("input").write_bytes(OLD)
    ran = kstore("produce", "t", "-f", "input", "--json", "-b", kstore_broker.bootstrap_servers)
    assert (ran.status, "retention.ms=604800000" in ran.err) == (1, True)


@pytest.mark.parametrize(
    ("config", "options"),
    [
        ("retention.ms=-1", []),
        ("cleanup.policy=compact", []),
        ("message.timestamp.type=LogAppendTime", []),
        ("retention.ms=1d", ["--new-timestamps"]),
    ],
)
def test_old_record_is_written_if_it_stays(produce, config, options):
    ran = produce(
        OLD,
        "--json",
        *options,
        configs=list({"retention.ms": "retention.ms=1d", config.split("=")[0]: config}.values()),
    )
    assert (ran.status, ran.err, len(ran.rows)) == (0, "", 2)


def test_failure_is_reported_while_the_input_stays_open(kstore_broker):
    kstore_broker.create_topic("logs")
    command = [*PRODUCE, "logs", "--json", "-X", "message.timeout.ms=5000", "-b", kstore_broker.bootstrap_servers]
    with subprocess.Popen(command, stdin=-1, stdout=-1, stderr=-1, bufsize=0) as process:
        process.stdin.write(b'{"value": "before"}\n')
        assert json.loads(process.stdout.readline())["offset"] == 0
        kstore_broker.faults.error("MESSAGE_TOO_LARGE", api="Produce")
        process.stdin.write(b'\n{"value": "refused"}\n')
        assert process.wait(60) == 1
        message = process.stderr.read().decode()
    assert message.startswith("kstore: standard input, line 3: logs: ")
    assert message.endswith("repeat standard input, line 3; then continue after standard input, line 3\n")


def test_fatal_error_of_the_producer_names_the_lines(kstore, kstore_broker):
    kstore_broker.create_topic("t")
    kstore_broker.faults.error("OUT_OF_ORDER_SEQUENCE_NUMBER", api="Produce")
    Path("input").write_text("a\nb\n")
    ran = kstore("produce", "t", "-f", "input", "-Xlinger.ms=500", "-b", kstore_broker.bootstrap_servers)
    assert (ran.status, lines_to_repeat(ran.err, 2)) == (1, {1, 2})


def test_input_that_breaks_off_names_its_last_whole_line():
    content = gzip.compress(b"".join(b"%d\n" % number for number in range(1, 100_000)))
    options, records = cached_parser(None, None).parse_args(["produce", "t", "-f", "input", "-i", "lines"]), []
    Path("input").write_bytes(content[: len(content) // 2])
    with pytest.raises(UsageError) as refused:
        records.extend(read_records(options, Progress("", 0)))
    assert str(refused.value).startswith(f"input, after line {records[-1].record.value.decode()}: the gzip data")


def test_input_that_does_not_block_is_read_to_its_end(kstore_broker):
    kstore_broker.create_topic("t")
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    with subprocess.Popen([*PRODUCE, "t", "-b", kstore_broker.bootstrap_servers], stdin=reader) as process:
        os.close(reader)
        with suppress(BrokenPipeError), open(writer, "wb", buffering=0) as pipe:
            pipe.write(b"first\n")
            kstore_broker.assert_topic("t", ["first"], timeout_s=60)
            pipe.write(b"second\n")
    assert (process.returncode, len(kstore_broker.read("t"))) == (0, 2)


@pytest.mark.parametrize(
    ("places", "text"),
    [
        ({0: Place("a", 1)}, "a, line 1"),
        ({0: Place("a", 1), 1: Place("a", 3), 2: Place("a", 4), 4: Place("a", 9)}, "a, lines 1-4, 9"),
        ({0: Place("a", 7), 1: Place("b", 1), 2: Place("c")}, "a, line 7 and b, line 1 and c"),
        ({3: Place("a", 1, 9, 4, True), 4: Place("a", 1, 9, 5, True)}, "a, elements 4-5 of the array in line 1"),
    ],
)
def test_neighbours_are_named_as_ranges(places, text):
    assert places_text(places) == text


@pytest.mark.parametrize(
    ("kind", "content", "ends", "text"),
    [
        ("csv", 'a,b\n1,"x\ny"\n2,"z\n\n"\n', ["line 3", "line 6"], "lines 2-6"),
        ("json", '{\n"a": 1\n}\n\n{\n}\n', ["line 3", "line 6"], "lines 1-6"),
        ("json", "{}{} \n", ["document 1 in line 1", "document 2 in line 1"], "documents 1-2 in line 1"),
    ],
)
def test_places_cover_whole_rows_and_documents(kind, content, ends, text):
    _, records = read(content.encode(), f"-i {kind}")
    assert [each.place.end_text for each in records] == [f"input, {each}" for each in ends]
    assert places_text(dict(enumerate(each.place for each in records))) == f"input, {text}"


# --- edited exports ---

HEADER = "partition,offset,timestamp,key,value,headers,key_base64,value_base64"
ROW = {"partition": 0, "offset": 0, "timestamp": 1, "key": "k", "value": "v", "headers": []}


@pytest.mark.parametrize(
    ("kind", "content", "named"),
    [
        ("csv", f"{HEADER},note\n0,0,1,k,v,,,,checked\n", "no field 'note'"),
        ("csv", "partition,offset,key,value\n0,0,k,v\n", "lacks a field"),
        ("csv", f"{HEADER}\n0,first,1,k,v,,,\n", "invalid partition or offset"),
        ("csv", f"{HEADER.replace('offset', 'position')}\n0,0,1,k,v,,,\n".replace(",", ";"), "no field 'position'"),
        ("json", json.dumps({"note": 1} | ROW), "no field 'note'"),
        ("json", json.dumps(ROW).replace("value", "body"), "no field 'body'"),
    ],
)
def test_edited_export_is_refused_unless_its_rows_are_meant_as_values(capsys, kind, content, named):
    with pytest.raises(UsageError, match=f"input, line .: looks like an export, but .*{named}.*--as-values"):
        list(read(content.encode(), f"-i {kind}"))
    _, (first,) = read(content.encode(), f"-i {kind} --as-values")
    assert (first.record.key, first.record.warnings) == (None, ())
    assert {"k", "v"} <= set(map(str, json.loads(first.record.value).values()))
    list(read(content.encode(), ""))
    assert "--input-format" in capsys.readouterr().err


@pytest.mark.parametrize(("kind", "content"), [("csv", f"{HEADER}\n0,0,1,k,v,,,\n"), ("json", json.dumps(ROW))])
def test_rows_of_an_intact_export_can_be_written_as_values(kind, content):
    _, (first,) = read(content.encode(), f"-i {kind} --as-values --key-field offset")
    assert (first.record.key, json.loads(first.record.value)["key"]) == (b"0", "k")


@pytest.mark.parametrize("others", ["", "-i lines", "-i csv --json", "-i csv --keep-partitions"])
def test_as_values_is_refused_where_it_has_no_meaning(kstore, others):
    ran = kstore("produce", "t", "--as-values", *others.split())
    assert (ran.status, "--as-values needs" in ran.err) == (2, True)


def test_log_of_requests_is_not_taken_for_an_edited_export():
    _, (first,) = read(b'{"id": 1, "timestamp": 2, "key": "k", "headers": {}, "payload": "p"}', "-i json")
    assert (json.loads(first.record.value)["id"], first.record.warnings) == (1, ())


def test_ordinary_table_with_a_timestamp_and_a_value_gets_no_warning():
    _, (first,) = read(b"sensor,timestamp,offset,value\na,1,0.5,21\n", "-i csv")
    assert first.record.warnings == ()


# --- downloads of other tools ---

TIME = "2025-06-15T15:06:40.000Z"
CONFLUENT = ROW | {"timestamp": 1750000000000, "timestampType": "CREATE_TIME", "key": "'k", "topic": "t"}
KAFKA_UI = {"Value": "v", "Offset": 7, "Key": "'k", "Partition": 0, "Headers": {"h": "1"}, "Timestamp": TIME}
VS_CODE = {name: each for name, each in CONFLUENT.items() if name != "partition"} | {"partition_id": 0, "metadata": {}}
CONFLUENT_HEADER = "timestamp,timestampType,partition,offset,key,value,headers,exceededFields"


@pytest.mark.parametrize("option", ["", "--json"])
@pytest.mark.parametrize(
    ("kind", "content"),
    [
        ("json", [CONFLUENT | {"headers": [{"key": "h", "stringValue": "1"}], "__confluent_index": 0}]),
        ("json", [CONFLUENT | {"headers": [{"key": "h", "value": "1"}], "exceededFields": None}]),
        ("json", [VS_CODE | {"headers": {"h": "1"}, "exceeded_fields": {"key": False, "value": False}}]),
        ("json", [KAFKA_UI]),
        ("csv", f"""{CONFLUENT_HEADER}\n1750000000000,CREATE_TIME,0,7,'k,v,"[{{""key"":""h"",""value"":""1""}}]",\n"""),
        ("csv", f"""{",".join(KAFKA_UI)}\nv,7,'k,0,{{"h":"1"}},{TIME}"""),
        ("csv", f"""{HEADER.title()}\n0,7,{TIME},''k,v,{{"h":"1"}},,"""),
    ],
)
def test_download_of_another_tool_becomes_records(kind, content, option):
    text = content if kind == "csv" else json.dumps(content, indent="\t")
    _, (first,) = read(text.encode(), f"-i {kind} {option}")
    assert first.record == (b"'k", b"v", [("h", b"1")], 0, 1750000000000, ())


def test_kafka_ui_leaves_out_a_null_key_or_value():
    rows = [{name: each for name, each in KAFKA_UI.items() if name != absent} for absent in ("Key", "Value")]
    _, records = read(json.dumps(rows).encode(), "-i json")
    assert [each.record[:2] for each in records] == [(None, b"v"), (b"'k", None)]


@pytest.mark.parametrize(
    ("kind", "content", "words"),
    [
        ("json", json.dumps(CONFLUENT | {"exceededFields": {"key": False, "value": True}}), "lacks a part"),
        ("csv", f"{CONFLUENT_HEADER}\n1,CREATE_TIME,0,7,k,cut,[],value\n", 'exceededFields is "value"'),
        ("json", json.dumps(CONFLUENT | {"Key": "other"}), "give key or Key, not both"),
    ],
)
def test_incomplete_or_ambiguous_download_is_refused(kind, content, words):
    with pytest.raises(UsageError, match=words):
        list(read(content.encode(), f"-i {kind}"))
