"""`kstore consume --group` commits the offset of a record only after the reader of its output has taken it."""

import os
import resource
import signal
import subprocess
import sys
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from kstore.cli.commands.consume import reading
from kstore.cli.terminal.pipes import Output
from tests.judge.java import wait_until

COUNT = 3000
LINES = [f"{number:099}" for number in range(COUNT)]


@pytest.fixture
def command(kstore_broker):
    kstore_broker.fill("t", LINES)
    address = kstore_broker.bootstrap_servers
    return [sys.executable, "-m", "kstore.cli.main", "consume", "t", "--group", "g", "-e", "-b", address]


def committed(broker):
    return broker.committed_offsets("g").get(("t", 0), 0)


@pytest.mark.parametrize("form", ["--keys", "--json"], ids=["bytes", "text"])
@pytest.mark.parametrize("free_bytes", [0, 150_050])
def test_full_disk_skips_no_record(kstore_broker, command, tmp_path, free_bytes, form):
    def limit_files():
        resource.setrlimit(resource.RLIMIT_FSIZE, (free_bytes, free_bytes))

    with (tmp_path / "out").open("wb") as out:
        done = subprocess.run([*command, form], stdout=out, stderr=-1, preexec_fn=limit_files, timeout=60)
    assert (done.returncode, done.stderr) == (1, b"kstore: standard output: File too large\n")
    whole_lines = (tmp_path / "out").read_bytes().count(b"\n")
    assert committed(kstore_broker) <= whole_lines


def test_pipe_without_a_reader_skips_no_record(kstore_broker, command):
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as pipe:
        done = subprocess.run([*command, "-n", "10"], stdout=pipe, stderr=-1, timeout=60)
    assert (done.returncode, done.stderr, committed(kstore_broker)) == (0, b"", 0)


@contextmanager
def piped(command, destination, *options):
    """Yields `kstore produce`, which reads from `command`. Afterwards it waits until both have exited."""
    produce = [*command[:3], "produce", "copy", "-b", destination, *options]
    with subprocess.Popen(command, stdout=-1) as source, subprocess.Popen(produce, stdin=source.stdout) as sink:
        source.stdout.close()
        try:
            yield sink
            source.wait(60), sink.wait(60)
        finally:
            source.kill(), sink.kill()


@pytest.mark.linux
@pytest.mark.parametrize("kind", ["--group", "--share-group"])
def test_records_that_stay_in_the_pipe_are_printed_again(kstore, kstore_broker, command, kind):
    kstore_broker.fill("few", ["a", "b"])
    words = ["consume", "few", kind, "g", "--from-beginning", "-e", "-b", kstore_broker.bootstrap_servers]
    with subprocess.Popen([*command[:3], *words], stdout=-1, stderr=subprocess.DEVNULL, bufsize=0) as process:
        assert process.stdout.read(2) == b"a\n"
    assert kstore(*words).out == "a\nb\n"


@pytest.mark.linux
def test_signal_ends_a_group_whose_pipe_nobody_reads(kstore_broker, command):
    kstore_broker.fill("few", ["a", "b"])
    words = ["consume", "few", "--group", "g", "--from-beginning", "-b", kstore_broker.bootstrap_servers]
    with subprocess.Popen([*command[:3], *words], stdout=-1, bufsize=0) as process:
        assert process.stdout.read(1) == b"a"
        process.terminate()
        assert process.wait(30) in (-signal.SIGTERM, 128 + signal.SIGTERM)
    again = subprocess.run([*command[:3], *words, "-e"], capture_output=True, timeout=60)
    assert again.stdout == b"a\nb\n"


@pytest.mark.linux
@pytest.mark.parametrize(
    "form", ["", *(pytest.param(each, marks=pytest.mark.extended) for each in ("--json", "-i json"))]
)
def test_pipe_into_produce_commits_no_record_that_the_destination_refuses(kstore_broker, command, form):
    kstore_broker.faults.error("TOPIC_AUTHORIZATION_FAILED", api="Produce", times=None)
    consume = [*command, "-n", "1", *(["--json"] if form else [])]
    with piped(consume, kstore_broker.bootstrap_servers, *form.split()) as produce:
        assert produce.wait(60) == 1
    assert committed(kstore_broker) == 0


@pytest.mark.linux
@pytest.mark.extended
def test_pipe_into_produce_loses_nothing_if_the_destination_goes_down(kstore_broker, new_kstore_broker, command):
    destination = new_kstore_broker()
    following = [*(each for each in command if each != "-e"), "-X", "auto.commit.interval.ms=50"]
    with piped(following, destination.bootstrap_servers, "--timeout", "3") as produce:
        wait_until(lambda: committed(kstore_broker) == COUNT, timeout=60, what="the first commits")
        destination.faults.disconnect(api="Produce", times=None)
        kstore_broker.fill("t", ["later"])
        assert produce.wait(60) == 1
    assert committed(kstore_broker) == COUNT
    destination.faults.clear()
    with piped(command, destination.bootstrap_servers) as produce:
        assert produce.wait(60) == 0
    assert [each.value.decode() for each in destination.read("copy")] == [*LINES, "later"]


def test_reader_of_a_pipe_is_not_awaited_after_each_batch(kstore, kstore_broker, command, monkeypatch):
    deliveries = []
    monkeypatch.setattr(reading, "DELIVERY_INTERVAL_S", 3600)
    monkeypatch.setattr(reading, "BATCH", 10)
    monkeypatch.setattr(Output, "may_deliver_later", True)
    monkeypatch.setattr(Output, "deliver", lambda *_: not deliveries.append(sys.stdout.flush()))
    assert (kstore(*command[3:]).out.split(), committed(kstore_broker)) == (LINES, COUNT)
    assert 1 <= len(deliveries) < 10


@pytest.mark.extended
def test_printed_records_are_committed_before_a_rebalance(kstore, kstore_broker, command, monkeypatch):
    def poll_through_a_rebalance(reader, most):
        if len(batches) == 1:
            with closing(Consumer({"bootstrap.servers": kstore_broker.bootstrap_servers, "group.id": "g"})) as other:
                reader._consumer.pause(reader._consumer.assignment())
                other.subscribe(["other"])
                wait_until(lambda: is_rebalanced(reader, other), timeout=60, what="a commit")
            reader._consumer.resume([TopicPartition("t", 0)])
        if messages := poll(reader, most):
            batches.append(messages)
        return messages

    def is_rebalanced(reader, other):
        assert (other.poll(0.01), poll(reader, 1)) == (None, [])
        return committed(kstore_broker) == len(batches[0])

    batches, poll = [], reading.Reader.poll
    kstore_broker.create_topic("other")
    monkeypatch.setattr(reading, "DELIVERY_INTERVAL_S", 3600)
    monkeypatch.setattr(Output, "may_deliver_later", True)
    monkeypatch.setattr(reading.Reader, "poll", poll_through_a_rebalance)
    assert kstore(*command[3:], "-X", "heartbeat.interval.ms=100").out.split() == LINES


def is_writing_to_a_full_pipe(process):
    return "pipe_write" in Path(f"/proc/{process.pid}/wchan").read_text()


@pytest.mark.linux
def test_signal_behind_a_slow_reader_neither_skips_nor_repeats(kstore_broker, command):
    with subprocess.Popen([*command, "--json"], stdout=-1) as process:
        wait_until(lambda: is_writing_to_a_full_pipe(process), timeout=60, what="a full pipe")
        process.terminate()
        printed = process.stdout.read().count(b"\n")
    assert (process.returncode, committed(kstore_broker)) == (128 + signal.SIGTERM, printed)


@pytest.mark.linux
def test_second_signal_does_not_wait_for_the_reader(kstore_broker, command):
    def has_ended():
        process.terminate()
        return process.poll() is not None

    with subprocess.Popen([*command, "--json"], stdout=-1) as process:
        wait_until(lambda: is_writing_to_a_full_pipe(process), timeout=60, what="a full pipe")
        wait_until(has_ended, timeout=60, what="the exit")
        assert committed(kstore_broker) <= process.stdout.read().count(b"\n")


def test_refused_commit_is_a_failure(kstore, kstore_broker, command):
    kstore_broker.faults.error("GROUP_AUTHORIZATION_FAILED", api="OffsetCommit", times=None)
    ran = kstore(*command[3:])
    assert (ran.status, ran.out.split()) == (1, LINES)
    assert "the next run prints some records again" in ran.err


@pytest.mark.parametrize("options", [(), ("--group", "g")])
def test_only_a_group_needs_the_permission_for_one(kstore, kstore_broker, options):
    kstore_broker.fill("t", LINES)
    kstore_broker.faults.error("GROUP_AUTHORIZATION_FAILED", api="FindCoordinator", times=None)
    ran = kstore("consume", "t", "--exit-at-end", "-b", kstore_broker.bootstrap_servers, *options)
    assert (ran.status, ran.out.split()) == ((1, []) if options else (0, LINES))


def test_user_can_still_turn_commits_off(kstore, kstore_broker, command):
    ran = kstore(*command[3:], "-X", "enable.auto.commit=false")
    assert (ran.status, ran.out.split(), committed(kstore_broker)) == (0, LINES, 0)


@pytest.mark.linux
def test_group_advances_within_a_batch_behind_a_slow_reader(kstore_broker, command):
    """The output has room for 20 of the 500 records in a batch."""

    def has_advanced():
        process.stdout.read(3000)
        return committed(kstore_broker)

    options = ["-f", "%s" * 30, "-X", "auto.commit.interval.ms=100"]
    with subprocess.Popen([*command, *options], stdout=-1, bufsize=0) as process:
        wait_until(has_advanced, timeout=60, what="a commit", interval=0.02)
        assert committed(kstore_broker) < 500
        process.kill()


def test_share_consumer_fails_if_its_output_is_full(command):
    command[command.index("--group")] = "--share-group"
    with open("/dev/full", "w") as full:
        done = subprocess.run([*command, "--from-beginning"], stdout=full, stderr=-1, text=True, timeout=60)
    assert (done.returncode, "No space left" in done.stderr) == (1, True)


@pytest.mark.extended
@pytest.mark.parametrize(
    "setting", ["client.id=a", "partition.assignment.strategy=cooperative-sticky", "group.protocol=consumer"]
)
def test_group_fails_where_it_would_skip_deleted_records(kstore, kstore_broker, command, setting):
    address, consume = ["-b", kstore_broker.bootstrap_servers], [*command[3:], "-X", setting]
    kstore("topics", "empty", "t", "--until", 10, *address)
    assert kstore(*consume, "-n", 2).out.split() == LINES[10:12]  # A new group has nothing to miss.
    kstore("topics", "empty", "t", "--until", 20, *address)
    ran = kstore(*consume)
    assert (ran.status, ran.out, committed(kstore_broker)) == (1, "", 12)
    assert "offset 12 of t-0" in ran.err
    kstore(*ran.err.split("`")[1].split()[1:], *address)
    assert kstore(*consume).out.split() == LINES[20:]


@pytest.mark.extended
def test_group_beyond_the_end_is_told_of_a_loss(kstore, kstore_broker, command):
    with closing(Consumer({"bootstrap.servers": kstore_broker.bootstrap_servers, "group.id": "g"})) as consumer:
        consumer.commit(offsets=[TopicPartition("t", 0, COUNT + 1)], asynchronous=False)
    ran = kstore(*command[3:])
    assert (ran.status, "has lost records" in ran.err) == (1, True)
