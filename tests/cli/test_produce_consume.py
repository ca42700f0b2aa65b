"""`kstore produce` and `kstore consume` keep records unchanged through lines, files and JSON."""

import io
import json
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from confluent_kafka import Producer

from kstore import Broker, Record
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.commands.produce.limits import Limits
from kstore.cli.terminal.errors import UsageError
from kstore.cli.values.json_records import parse_record
from tests.cli.run import Kstore
from tests.judge.kstore import KstoreServer

TypeIn = Callable[[bytes], None]
IN_SHELL = shlex.join([sys.executable, "-m", "kstore.cli.main"])


@pytest.fixture
def type_in(monkeypatch: pytest.MonkeyPatch) -> TypeIn:
    """Sets the standard input of the next command."""

    def give(data: bytes) -> None:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))

    return give


def test_lines_round_trip(kstore: Kstore, bootstrap: str, topic: str, type_in: TypeIn) -> None:
    type_in("one\n\nthree €\nno newline at the end".encode())
    ran = kstore("produce", topic, "-b", bootstrap)
    assert (ran.status, ran.out) == (0, "")
    assert ran.err.startswith(f"kstore: {topic} does not exist, so the broker may create it")
    assert ran.err.endswith(f"\nwrote 4 records to {topic}\n")
    ran = kstore("consume", topic, "-e", "-b", bootstrap)
    assert (ran.status, ran.out) == (0, "one\n\nthree €\nno newline at the end\n")


def test_consumer_fails_at_a_damaged_batch(kstore: Kstore, tmp_path: Path) -> None:
    with Broker(tmp_path) as broker:
        for value in ("first", "second", "third"):
            broker.log("worn").append(value)
        with next(tmp_path.glob("worn-0/*.log")).open("r+b") as segment:
            segment.seek(segment.read().index(b"second"))
            segment.write(b"S")
        ran = kstore("consume", "worn", "-e", "-b", broker.bootstrap_servers)
    assert (ran.status, ran.out) == (1, "first\n")
    assert "offset 1" in ran.err


def test_closed_output_is_refused_before_a_record_is_read(kstore: Kstore, monkeypatch: pytest.MonkeyPatch) -> None:
    with Broker() as broker, monkeypatch.context() as patched:
        patched.setattr(sys, "stdout", None)
        ran = kstore("consume", "jobs", "-e", "-b", broker.bootstrap_servers)
    assert ran.status == 1
    assert "standard output is closed" in ran.err


def test_header_name_that_is_no_text_stops_no_consumer(kstore: Kstore) -> None:
    before = ["before"] * 100  # enough for Python to optimize the calls
    with Broker() as broker:
        broker.log("odd").extend([*before, Record(0, 0, None, b"odd", [("größe".encode("latin-1"), b"1")]), "after"])
        ran = kstore("consume", "odd", "-e", "--json", "--grep", ".", "-b", broker.bootstrap_servers)
    assert [json.loads(line)["value"] for line in ran.out.splitlines()] == [*before, "odd", "after"]
    assert "odd-0, offset 100: the headers are left out" in ran.err


def test_keys_round_trip(kstore: Kstore, bootstrap: str, topic: str, type_in: TypeIn) -> None:
    type_in(b"a::1\nb::2::3\n::4\n")
    assert kstore("produce", topic, "-K", "::", "-z", "zstd", "-b", bootstrap).status == 0
    assert kstore("consume", topic, "-e", "--keys", "-b", bootstrap).out == "a\t1\nb\t2::3\n\t4\n"


def test_json_round_trip(kstore: Kstore, bootstrap: str, topic: str, type_in: TypeIn) -> None:
    records: list[dict[str, Any]] = [
        {"key": "k", "value": "v", "headers": [{"key": "h", "value": "1"}, {"key": "h", "value": None}]},
        {"key": None, "value": None, "headers": []},
        {"key_base64": "/w==", "value_base64": "AP8=", "headers": [{"key": "b", "value_base64": "/w=="}]},
        {"key": "", "value": "two\nlines", "headers": []},
    ]
    # librdkafka cannot send the timestamp 0.
    records = [record | {"timestamp": 1 + number} for number, record in enumerate(records)]
    type_in("".join(json.dumps(record) + "\n" for record in records).encode())
    put = kstore("produce", topic, "--json", "-b", bootstrap)
    assert put.rows == [{"topic": topic, "partition": 0, "offset": offset} for offset in range(4)]
    got = kstore("consume", topic, "-e", "--json", "-b", bootstrap)
    where = [{"topic": topic, "partition": 0, "offset": offset, "timestamp_type": "CreateTime"} for offset in range(4)]
    assert got.rows == [place | record for place, record in zip(where, records, strict=True)]
    # The output can be produced again.
    type_in(got.out.encode())
    kstore("produce", f"{topic}-copy", "--json", "-b", bootstrap)
    copied = kstore("consume", f"{topic}-copy", "-e", "--json", "-b", bootstrap).rows
    assert [row | {"topic": topic} for row in copied] == got.rows


def test_whole_files_are_records(kstore: Kstore, bootstrap: str, topic: str, tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(bytes(range(256)))
    (tmp_path / "b").write_bytes(b"")
    kstore("produce", topic, "-f", tmp_path / "a", "--whole", "-f", tmp_path / "b", "-H", "name=x=y", "-b", bootstrap)
    first, second = kstore("consume", topic, "-e", "--json", "-b", bootstrap).rows
    assert "value_base64" in first
    assert (second["value"], second["headers"]) == ("", [{"key": "name", "value": "x=y"}])


def test_last_records_are_counted_without_markers_and_aborted_records(
    kstore: Kstore, bootstrap: str, topic: str
) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic})
    producer.init_transactions(60)
    for number in range(6):
        producer.begin_transaction()
        producer.produce(topic, str(number))
        producer.flush(30)
        (producer.abort_transaction if number in (3, 5) else producer.commit_transaction)(30)

    def read(count: int) -> list[str]:
        return kstore("consume", topic, "-e", "--from", -count, "-b", bootstrap).out.split()

    assert [read(1), read(3), read(9)] == [["4"], ["1", "2", "4"], ["0", "1", "2", "4"]]


def test_start_offset(kstore: Kstore, bootstrap: str, topic: str, type_in: TypeIn) -> None:
    type_in("".join(f'{{"value": "{n}", "timestamp": {1_700_000_000_000 + n * 1000}}}\n' for n in range(10)).encode())
    kstore("produce", topic, "--json", "-b", bootstrap)

    def read(*arguments: object) -> str:
        return kstore("consume", topic, "-e", "-b", bootstrap, *arguments).out.replace("\n", "")

    assert read("--from", "beginning") == "0123456789"
    assert read("--from", "7") == "789"
    assert read("--from", "-2") == "89"
    assert read("--from", "-200") == "0123456789"
    assert read("--from", "2023-11-14T22:13:25Z") == "56789"
    assert read("--from", "2023-11-14T23:13:25+01:00", "-n", 2) == "56"
    assert read("--from", "2100-01-01") == ""
    assert read("--from", "end") == ""
    assert read("-n", 3) == "012"
    assert read("-p", 0) == "0123456789"


def test_verbose_output_has_one_line_per_record(kstore: Kstore, bootstrap: str, topic: str, type_in: TypeIn) -> None:
    type_in(
        json.dumps(
            {"key": "k", "value": "a\n\x1b[2J", "headers": [{"key": "h", "value": "1"}], "timestamp": 1}
        ).encode()
    )
    kstore("produce", topic, "--json", "-b", bootstrap)
    out = kstore("consume", topic, "-e", "-v", "-b", bootstrap).out
    shown = r'key="k"  value="a\n\x1b[2J"  headers: "h"="1"'
    assert out == f"{topic}-0 0  1970-01-01T00:00:00.001Z  {shown}\n"


def test_partitions_are_selected(kstore: Kstore, bootstrap: str, topic: str, type_in: TypeIn) -> None:
    kstore("topics", "create", topic, "--partitions", 3, "-b", bootstrap)
    for number in range(3):
        type_in(f"in {number}\n".encode())
        kstore("produce", topic, "-p", number, "-b", bootstrap)
    records = kstore("consume", topic, "-e", "--json", "-b", bootstrap)
    kstore("topics", "create", f"{topic}-copy", "--partitions", 3, "-b", bootstrap)
    type_in(records.out.encode())
    kstore("produce", f"{topic}-copy", "--json", "--keep-partitions", "-b", bootstrap)
    copied = kstore("consume", f"{topic}-copy", "-e", "--json", "-b", bootstrap).rows
    assert {(row["partition"], row["value"]) for row in copied} == {(number, f"in {number}") for number in range(3)}
    selected = kstore("consume", topic, "-e", "-p", 1, "-p", 2, "-b", bootstrap).out.splitlines()
    assert sorted(selected) == ["in 1", "in 2"]
    ran = kstore("consume", topic, "-p", 3, "-b", bootstrap)
    assert (ran.status, ran.err) == (1, f"kstore: {topic} has no partition 3; its partitions are 0 to 2\n")


def test_missing_topic_is_reported(kstore: Kstore, bootstrap: str, topic: str) -> None:
    ran = kstore("consume", topic, "-b", bootstrap)
    assert ran.status == 1
    assert "there is no such topic" in ran.err


def test_records_that_are_refused_are_counted(kstore: Kstore, bootstrap: str, topic: str, type_in: TypeIn) -> None:
    kstore("topics", "create", topic, "--config", "max.message.bytes=2000", "-b", bootstrap)
    type_in(b"small\n" + b"x" * 1950 + b"\n")  # Only the header of its batch makes it too large.
    ran = kstore("produce", topic, "-b", bootstrap, "-X", "linger.ms=0", "-X", "batch.num.messages=1")
    assert ran.status == 1
    assert ran.err.startswith(f"kstore: standard input, line 2: {topic}: ")
    assert "; 1 record of 2 not written: repeat standard input, line 2" in ran.err


def test_consume_waits_for_more_until_it_is_interrupted(
    bootstrap: str, topic: str, kstore: Kstore, type_in: TypeIn
) -> None:
    type_in(b"first\n")
    kstore("produce", topic, "-b", bootstrap)
    command = [sys.executable, "-m", "kstore.cli.main", "consume", topic, "-b", bootstrap]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "first\n"
        type_in(b"second\n")
        kstore("produce", topic, "-b", bootstrap)
        assert process.stdout.readline() == "second\n"
        process.send_signal(signal.SIGINT)
        out, err = process.communicate(timeout=20)
    assert (process.returncode, out, err) == (130, "", "")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_interrupted_producer_says_where_to_continue(
    kstore: Kstore, kstore_server: KstoreServer, topic: str, number: signal.Signals
) -> None:
    bootstrap = kstore_server.bootstrap
    kstore("topics", "create", topic, "-b", bootstrap)
    command = [sys.executable, "-m", "kstore.cli.main", "produce", topic, "-K", ":", "-b", bootstrap]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdin is not None
        process.stdin.write(b"a:1\n\nb:2\n")
        process.stdin.flush()
        assert kstore("consume", topic, "-n", 2, "-b", bootstrap).out == "1\n2\n"
        process.send_signal(number)
        _, err = process.communicate(timeout=20)
    expected = b"kstore: interrupted; written: 2 records; continue after standard input, line 3\n"
    assert (process.returncode, err) == (128 + number, expected)


class SlowProducer:
    """The responses arrive during the second flush, and SIGINT during the first."""

    def __init__(self) -> None:
        self.waiting: list[Callable[[Any, Any], None]] = []
        self.flushes = 0

    def __len__(self) -> int:
        return len(self.waiting)

    def produce(self, *_arguments: object, on_delivery: Callable[[Any, Any], None], **_options: object) -> None:
        self.waiting.append(on_delivery)

    def poll(self, _timeout: float) -> None: ...

    def flush(self, _timeout: float) -> int:
        self.flushes += 1
        if self.flushes == 1:
            signal.raise_signal(signal.SIGINT)
        else:
            while self.waiting:
                self.waiting.pop()(None, None)
        return len(self)


def test_signal_during_the_last_flush_loses_no_record(
    kstore: Kstore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kstore.cli.commands.produce.command.read_limits", lambda *_: Limits())
    monkeypatch.setattr(Connection, "producer", lambda *_: SlowProducer())
    monkeypatch.setattr(
        Connection, "metadata", lambda *_: SimpleNamespace(topics={"t": SimpleNamespace(partitions={})})
    )
    lines = tmp_path / "lines"
    monkeypatch.setattr("kstore.cli.commands.produce.sending.Sending._await", lambda *_: None)
    lines.write_text("x\n" * 3)
    handler = signal.getsignal(signal.SIGINT)
    try:
        ran = kstore("produce", "t", "-f", lines)
    finally:
        signal.signal(signal.SIGINT, handler)
    expected = f"kstore: interrupted; written: 3 records; continue after {lines}, line 3\n"
    assert (ran.status, ran.err) == (130, expected)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_consumer_leaves_its_group_after_a_signal(
    kstore: Kstore, kstore_server: KstoreServer, topic: str, type_in: TypeIn, number: signal.Signals
) -> None:
    bootstrap = kstore_server.bootstrap
    type_in(b"first\n")
    kstore("produce", topic, "-b", bootstrap)
    group = f"{topic}-group"
    command = [sys.executable, "-m", "kstore.cli.main", "consume", topic, "--group", group, "-b", bootstrap]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "first\n"
        process.send_signal(number)
        out, err = process.communicate(timeout=20)
    assert (process.returncode, out, err) == (128 + number, "", "")
    (found,) = kstore("groups", "describe", group, "--json", "-b", bootstrap).rows
    assert found["members"] == []


def test_closed_pipe_ends_consume_without_an_error(kstore: Kstore, bootstrap: str, topic: str, tmp_path: Path) -> None:
    lines = tmp_path / "lines"
    lines.write_bytes(b"x" * 100 + b"\n")
    lines.write_bytes(lines.read_bytes() * 20_000)
    assert kstore("produce", topic, "-f", lines, "-b", bootstrap).status == 0
    shell = f"{IN_SHELL} consume {topic} -b {bootstrap} | head -1; echo ${{PIPESTATUS[0]}}"
    ran = subprocess.run(["bash", "-c", shell], capture_output=True, text=True, timeout=60)
    assert (ran.stdout, ran.stderr) == ("x" * 100 + "\n0\n", "")


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("nonsense", "Expecting value"),
        ("[]", "a record must be an object"),
        ("[", "put each record on its own line, without a list"),
        ('{"value": "x",', "put each record on its own line"),
        ('{"val": "x"}', "'val' is not a field of a record"),
        ('{"value": "v", "headers": [{"key": "h", "Value": "7"}]}', "'Value' is not a field of a header"),
        ('{"value": "x", "value_base64": "eA=="}', "give value or value_base64, not both"),
        ('{"value_base64": "*"}', "value_base64: "),
        ('{"headers": [7]}', "a header must be an object"),
        ('{"partition": -1}', "partition must be a number from 0 to 2147483647"),
        ('{"timestamp": "now"}', "timestamp must be a number"),
    ],
)
def test_error_names_the_line_of_an_invalid_json_record(line: str, expected: str) -> None:
    with pytest.raises(UsageError, match=r"^input, line 3: ") as refused:
        parse_record(line, "input, line 3")
    assert expected in str(refused.value)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("produce", "t", "-f", "/no/such/file"), "/no/such/file: No such file or directory"),
        (("produce", "t", "--whole", "--json"), "--whole cannot be used with"),
        (("produce", "t", "--keep-partitions"), "--keep-partitions needs --json"),
        (("produce", "t", "-K", ""), "--key-separator: give at least one character"),
        (("consume", "t", "--from", "tomorrow"), "'tomorrow' is neither beginning, end, an offset, nor a time"),
        (("consume", "t", "--group", "g", "--from", "end"), "leave out --from and --partition"),
        (("produce", "t", "-k", "a", "-K", ":"), "--key cannot be used with"),
        (("consume", "t", "--format", "%z"), "%z is not one of %t"),
        (("consume", "t", "--format", "json"), "use --json"),
        (("consume", "t", "--grep", "("), "'(' is not a regular expression"),
        (("consume", "t", "-n", "0"), "0 is not in [1, "),
    ],
)
def test_wrong_command_line_gives_one_line(
    kstore: Kstore, kstore_server: KstoreServer, arguments: tuple[str, ...], expected: str
) -> None:
    kstore("topics", "create", "t", "--if-not-exists", "-b", kstore_server.bootstrap)
    ran = kstore(*arguments, "-b", kstore_server.bootstrap)
    assert ran.status == 2
    assert expected in ran.err
    assert len(ran.err.splitlines()) == 1


def test_error_names_the_line_without_a_key(
    kstore: Kstore, kstore_server: KstoreServer, type_in: TypeIn, topic: str
) -> None:
    kstore("topics", "create", topic, "-b", kstore_server.bootstrap)
    type_in(b"a:1\n\nb\nc:3\n")
    ran = kstore("produce", topic, "-K", ":", "-b", kstore_server.bootstrap)
    assert ran.status == 2
    reason = "standard input, line 3: has no ':' between key and value"
    assert ran.err == f"kstore: {reason}; written before it: 1 record; continue from there\n"
    assert kstore("consume", topic, "-e", "--keys", "-b", kstore_server.bootstrap).out == "a\t1\n"


def test_error_for_a_missing_file_says_how_many_records_were_written(
    kstore: Kstore, kstore_server: KstoreServer, topic: str, tmp_path: Path
) -> None:
    kstore("topics", "create", topic, "-b", kstore_server.bootstrap)
    (tmp_path / "first").write_text("1\n2\n")
    files = ("-f", tmp_path / "first", "-f", tmp_path / "second")
    ran = kstore("produce", topic, *files, "-b", kstore_server.bootstrap)
    assert ran.status == 2
    reason = f"{tmp_path}/second: No such file or directory"
    assert ran.err == f"kstore: {reason}; written before it: 2 records; continue from there\n"


def test_error_names_the_line_of_a_refused_record(
    kstore: Kstore, kstore_server: KstoreServer, topic: str, type_in: TypeIn
) -> None:
    kstore("topics", "create", topic, "-b", kstore_server.bootstrap)
    type_in(b"small\n" + b"x" * 3000 + b"\n")
    ran = kstore("produce", topic, "-b", kstore_server.bootstrap, "-X", "message.max.bytes=2000")
    assert ran.status == 1
    assert ran.err.startswith(f"kstore: standard input, line 2: {topic}: ")
    assert ran.err.endswith("; written before it: 1 record; continue from there\n")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ((), "värde\r\n\r\nend"),
        (("-K", ":"), "k:värde\r\n\r\nk:\r\nk:end\r\n  \r\n"),
        (("--json",), '{"value": "värde"}\r\n{"value": ""}\r\n\r\n{"value": "end"}\r\n\r\n'),
    ],
)
def test_windows_files_give_the_same_records(
    kstore: Kstore,
    kstore_server: KstoreServer,
    topic: str,
    type_in: TypeIn,
    encoding: str,
    arguments: tuple[str, ...],
    text: str,
) -> None:
    type_in(text.encode(encoding))
    assert kstore("produce", topic, *arguments, "-b", kstore_server.bootstrap).status == 0
    rows = kstore("consume", topic, "-e", "--json", "-b", kstore_server.bootstrap).rows
    assert [row["value"] for row in rows] == ["värde", "", "end"]
    assert {row["key"] for row in rows} == ({"k"} if "-K" in arguments else {None})


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (r'{"headers": [{"key": "\ud800"}]}', "is not valid UTF-8 text"),
        (r'{"value": "\ud800"}', "is not valid UTF-8 text"),
        ('{"headers": 5}', "headers must be a list"),
        ('{"timestamp": 9223372036854775808}', "timestamp must be a number from 0 to 9223372036854775807"),
        ('{"partition": 2147483648}', "partition must be a number from 0 to 2147483647"),
        ("[" * 100_000, "is nested too deeply"),
    ],
)
def test_error_names_the_line_of_invalid_text(line: str, expected: str) -> None:
    """An invalid header used to crash the process, and queued records were lost."""
    with pytest.raises(UsageError, match=r"^line 7: ") as raised:
        parse_record(line, "line 7")
    assert expected in str(raised.value)


@pytest.mark.parametrize("arguments", [("-H", "\udcff=v"), ("-H", "k=\udcff")])
def test_invalid_text_in_arguments_is_reported(
    kstore: Kstore, kstore_server: KstoreServer, topic: str, type_in: TypeIn, arguments: tuple[str, ...]
) -> None:
    type_in(b"x\n")
    kstore("topics", "create", topic, "-b", kstore_server.bootstrap)
    ran = kstore("produce", topic, "-b", kstore_server.bootstrap, *arguments)
    assert ran.status == 2
    assert "is not valid UTF-8 text" in ran.err
    assert len(ran.err.splitlines()) == 1


def test_closed_pipe_does_not_stop_produce(
    kstore: Kstore, kstore_server: KstoreServer, topic: str, tmp_path: Path
) -> None:
    """Only 692 of 200,000 records used to be written, with exit status 0."""
    lines = tmp_path / "lines"
    lines.write_text('{"value": "x"}\n' * 20_000)
    kstore("topics", "create", topic, "-b", kstore_server.bootstrap)
    program = f"{IN_SHELL} produce {topic} --json -f {lines} -b {kstore_server.bootstrap}"
    command = f"set -o pipefail; {program} | head -1"
    done = subprocess.run(["bash", "-c", command], capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")
    (row,) = [json.loads(line) for line in done.stdout.splitlines()]
    assert row["offset"] == 0
    ran = kstore("topics", "describe", topic, "--json", "-b", kstore_server.bootstrap)
    assert sum(partition["end_offset"] for partition in ran.rows[0]["partitions"]) == 20_000


def test_consumer_with_full_output_leaves_its_group(
    kstore: Kstore, kstore_server: KstoreServer, topic: str, type_in: TypeIn
) -> None:
    type_in(b"x\n" * 10)
    assert kstore("produce", topic, "-b", kstore_server.bootstrap).status == 0
    group = f"{topic}-group"
    arguments = ["consume", topic, "--group", group, "-n", "10", "-b", kstore_server.bootstrap]
    with open("/dev/full", "w") as full:
        done = subprocess.run(
            [sys.executable, "-m", "kstore.cli.main", *arguments],
            stdout=full, stderr=subprocess.PIPE, text=True, timeout=60,
        )  # fmt: skip
    assert (done.returncode, done.stderr) == (1, "kstore: standard output: No space left on device\n")
    (found,) = kstore("groups", "describe", group, "--json", "-b", kstore_server.bootstrap).rows
    assert found["members"] == []
