"""`kstore.verify` finds no damage in logs of Kafka and kstore, and finds each kind of damage."""

import json
import shutil
import struct
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from kstore import Finding, verify
from kstore._native.batches.builder import control_batch
from kstore._native.checksum import crc32c
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.index import OffsetIndex, TimeIndex
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import HIGH_WATERMARK_CHECKPOINT, RECOVERY_POINT_CHECKPOINT
from kstore.log.partition.append import COORDINATOR
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.end_verdict import Writer
from kstore.model import TopicPartition
from kstore.operations.verifying.findings import BufferedFindings, Findings
from kstore.operations.verifying.partition_check import PartitionCheck, check_partition
from kstore.operations.verifying.progress import SilentProgress
from kstore.operations.verifying.segment_check import Situation
from kstore.operations.verifying.verify import check_directories
from tests.cli.run import Kstore
from tests.fix_kafka import StartKafka
from tests.fix_kstore import StartKstore
from tests.golden.golden import GOLDEN, KRAFT
from tests.judge.home import KAFKA_4
from tests.log.build import NOW, append, batch, marker, open_log
from tests.log.cleaner.compacted import COMPACT, clean, roll
from tests.log.cleaner.compacted import write as write_records
from tests.marks import slow

SMALL = LogConfig(segment_bytes=2000, index_interval_bytes=200)
EPOCHS = "leader-epoch-checkpoint"
TP = TopicPartition("topic", 0)


def codes(findings: list[Finding], severity: str = "damage") -> list[str]:
    return [finding.code for finding in findings if finding.severity == severity]


def checked(path: Path) -> Counter[str]:
    check_directories([str(path)], findings := Findings(), SilentProgress())
    return findings.checked


def write_mixed(log: PartitionLog) -> None:
    """Several segments with producers, committed and aborted transactions, codecs, two leader epochs, and timestamps
    out of order."""
    for number in range(12):
        epoch = number // 6
        append(log, batch(2, timestamp=NOW + (number * 7) % 10, compression=number % 5), leader_epoch=epoch)
        append(log, batch(3, producer_id=5, producer_epoch=0, base_sequence=3 * number), leader_epoch=epoch)
        for producer in (11, 12):
            data = batch(producer_id=producer, producer_epoch=0, base_sequence=number, transactional=True)
            append(log, data, leader_epoch=epoch)
            end = marker(producer, commit=(number + producer) % 2 == 0, coordinator_epoch=3)
            append(log, end, leader_epoch=epoch, origin=COORDINATOR)
    log.maybe_increment_high_watermark(log.log_end_offset)


def write_directory(directory: Path) -> Path:
    """A log directory of kstore with one partition, after a clean shutdown."""
    manager = LogManager([str(directory)], SMALL)
    manager.write_owner("cluster", 1)
    manager.load_all(NOW)
    log = manager.get_or_create(TP, config=SMALL, topic_id=bytes(range(16)), now_ms=NOW)
    write_mixed(log)
    manager.close(NOW)
    return directory


@pytest.fixture
def data(tmp_path: Path) -> Path:
    return write_directory(tmp_path / "data")


def partition(data: Path) -> Path:
    return data / "topic-0"


def segments(data: Path) -> list[Path]:
    return sorted(partition(data).glob("*.log"))


def headers(file: Path) -> list[Any]:
    records = FileRecords(file, writable=False)
    try:
        return list(records.batch_headers())
    finally:
        records.close()


# --- undamaged logs ---


@pytest.mark.parametrize("name", [*KRAFT, "kafka-3.9.1-zookeeper"])
def test_log_of_kafka_has_no_damage(name: str) -> None:
    assert verify(GOLDEN / name) == []
    manifest = json.loads((GOLDEN / f"{name}.json").read_text())
    assert checked(GOLDEN / name)["segments"] == sum(path.endswith(".log") for path in manifest["files"])


def test_old_formats_are_a_notice() -> None:
    found = verify(GOLDEN / "kafka-3.9.1-old-formats")
    assert not codes(found)
    assert codes(found, "notice") == ["old-format", "old-format"]


def test_log_of_kstore_has_no_damage(data: Path) -> None:
    assert len(segments(data)) > 3
    assert list(partition(data).glob("*.txnindex"))
    found = verify(data)
    assert found == []
    assert checked(data)["batches"] == sum(len(headers(file)) for file in segments(data))


def test_single_partition_is_checked(data: Path) -> None:
    assert not codes(verify(partition(data)))
    assert checked(partition(data))["partitions"] == 1


def test_running_killed_and_stopped_broker_have_no_damage(start_kstore: StartKstore, tmp_path: Path) -> None:
    server = start_kstore(tmp_path / "server", overrides={"log.segment.bytes": "100000"})
    fill(server.bootstrap, 3000)
    found = verify(server.log_directory)
    assert codes(found) == []
    assert checked(server.log_directory)["records"] >= 3000
    server.kill()
    found = verify(server.log_directory)
    # The kill may have come between the creation of a snapshot and its write. The next test has that case.
    assert codes([each for each in found if each.code != "snapshot" or Path(each.file).stat().st_size]) == []
    server.start()
    server.stop()
    found = verify(server.log_directory)
    assert found == []


def test_start_clears_a_snapshot_whose_write_a_kill_has_interrupted(start_kstore: StartKstore, tmp_path: Path) -> None:
    server = start_kstore(tmp_path / "server")
    fill(server.bootstrap, 10)
    server.kill()
    (server.log_directory / "filled-0" / f"{10:020d}.snapshot").write_bytes(b"")
    found = verify(server.log_directory)
    assert (codes(found), "left-over" in codes(found, "notice")) == ([], True)
    server.start()
    assert codes(verify(server.log_directory)) == []
    server.stop()
    assert verify(server.log_directory) == []


def test_compacted_log_has_no_damage(tmp_path: Path) -> None:
    """Also if it is unknown whether the log is compacted. Missing offsets are a notice then."""
    log = open_log(tmp_path / "topic-0", COMPACT)
    for number in range(6):
        write_records(log, [(b"key-%d" % (index % 7), b"v" * (number + index)) for index in range(20)])
        write_records(log, [(b"key-%d" % number, None)])
        append(log, batch(producer_id=9, producer_epoch=0, base_sequence=number, key=b"same"))
        append(
            log, batch(producer_id=11, producer_epoch=0, base_sequence=number, transactional=True, key=b"%d" % number)
        )
        append(log, marker(11, commit=number % 2 == 0), origin=COORDINATOR)
        log.maybe_increment_high_watermark(log.log_end_offset)
        roll(log)
    clean(log)
    log.flush(now_ms=NOW)
    assert sum(header.count for file in sorted((tmp_path / "topic-0").glob("*.log")) for header in headers(file)) < 60
    assert "hole" not in codes(verify(tmp_path / "topic-0"), "notice")
    for file in (tmp_path / "topic-0").iterdir():
        file.touch()
    (tmp_path / "topic-0" / ".kstore_cleaner").unlink()
    found = verify(tmp_path / "topic-0")
    assert codes(found) == [], found
    assert "hole" in codes(found, "notice")


def fill(bootstrap: str, count: int, topic: str = "filled", *, keys: int = 1 << 30) -> None:
    config = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 1, "batch.size": 10_000}
    producer = Producer(config)
    delivered: list[int] = []
    for number in range(count):
        producer.produce(
            topic, b"v" * 300, str(number % keys), on_delivery=lambda _, message: delivered.append(message.offset())
        )
        producer.poll(0)
    assert producer.flush(60) == 0
    assert min(delivered) >= 0


def while_filling(bootstrap: str, count: int, *, keys: int = 1 << 30) -> Iterator[None]:
    """Repeats while another thread writes."""
    with ThreadPoolExecutor(1) as executor:
        writing = executor.submit(fill, bootstrap, count, keys=keys)
        while not writing.done():
            yield
            wait([writing], timeout=0.05)  # leaves CPU time to the writer
        writing.result()


@pytest.mark.extended
def test_no_damage_is_reported_while_writing(start_kstore: StartKstore, tmp_path: Path) -> None:
    server = start_kstore(tmp_path / "server", overrides={"log.segment.bytes": "200000"})
    fill(server.bootstrap, 10)
    rounds = 0
    for _ in while_filling(server.bootstrap, 40_000):
        found = verify(server.log_directory)
        assert codes(found) == [], found
        assert checked(server.log_directory)["records"] > 10
        rounds += 1
    assert rounds >= 3


@pytest.mark.parametrize(("replaced", "expected"), [(1, "changed"), (0, "changed"), (-1, "crc")])
def test_damage_does_not_count_near_a_segment_that_is_replaced_in_each_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, replaced: int, expected: str
) -> None:
    write_directory(tmp_path)
    segments = sorted(tmp_path.glob("topic-0/*.log"))
    assert len(segments) > 2
    segments[1].write_bytes(segments[1].read_bytes()[:-1] + b"?")
    run = PartitionCheck.run

    def run_during_a_rewrite(check: PartitionCheck) -> None:
        run(check)
        Path(shutil.copy(segments[replaced], tmp_path / "copy")).replace(segments[replaced])

    monkeypatch.setattr(PartitionCheck, "run", run_during_a_rewrite)
    situation = Situation(Writer.LIVE, is_compacted=True, log_start_offset=0, recovery_point=0)
    check_partition(str(segments[0].parent), "topic-0", found := BufferedFindings(), SilentProgress(), situation)
    assert (found.as_list()[0].code, bool(found.damage)) == (expected, expected == "crc")


@pytest.mark.slow
def test_no_damage_is_reported_while_compacting(
    start_kstore: StartKstore, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    kstore = Kstore(capfd)
    overrides = {
        "log.cleaner.backoff.ms": "10",
        "log.segment.bytes": "50000",
        "log.cleaner.min.cleanable.ratio": "0.01",
    }
    server = start_kstore(tmp_path / "server", overrides=overrides)
    kstore("topics", "create", "filled", "--config", "cleanup.policy=compact", "-b", server.bootstrap)
    kstore("topics", "alter", "filled", "--config", "min.cleanable.dirty.ratio=0.01", "-b", server.bootstrap)
    checkpoint = server.log_directory / "cleaner-offset-checkpoint"
    cleaned = set()
    while len(cleaned) < 2:
        for _ in while_filling(server.bootstrap, 5000, keys=100):
            found = verify(server.log_directory)
            assert codes(found) == [], found
            if checkpoint.exists():
                cleaned.add(checkpoint.read_text())


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.parametrize("version", ["3.9.1", KAFKA_4])
def test_running_kafka_has_no_damage(start_kafka: StartKafka, tmp_path: Path, version: str) -> None:
    broker = start_kafka(version, tmp_path / "kafka", overrides={"log.segment.bytes": "1048576"})
    for _ in while_filling(broker.bootstrap, 20_000):
        found = verify(broker.log_directory)
        assert codes(found) == [], found
    broker.kill()
    found = verify(broker.log_directory)
    assert codes(found) == [], found
    broker.start()
    broker.stop()
    found = verify(broker.log_directory)
    assert codes(found) == [], found


# --- every byte ---


@pytest.mark.parametrize("bit", [0x01, slow(0x80)])
def test_every_flipped_byte_of_a_segment_is_found(data: Path, bit: int) -> None:
    for file in (segments(data)[0], segments(data)[-1]):
        content = file.read_bytes()
        for position in range(0, len(content), 1 if len(content) < 600 else 7):
            flipped = bytearray(content)
            flipped[position] ^= bit
            file.write_bytes(flipped)
            assert codes(verify(partition(data))), (file, position)
        file.write_bytes(content)
    assert not codes(verify(data))


@pytest.mark.parametrize("suffix", [".index", ".timeindex"])
def test_undamaged_index_finds_each_record(data: Path, suffix: str) -> None:
    file = next(file for file in sorted(partition(data).glob(f"*{suffix}")) if file.stat().st_size >= 24)
    content = file.read_bytes()
    flagged = 0
    for position in range(len(content)):
        for bit in (0x01, 0x04, 0x80):
            flipped = bytearray(content)
            flipped[position] ^= bit
            file.write_bytes(flipped)
            found = verify(partition(data))
            flagged += bool(codes(found))
            assert codes(found) or finds_each_record(file), (position, bit)
    assert flagged > 2 * len(content)
    file.write_bytes(content)


def finds_each_record(file: Path) -> bool:
    batches = headers(file.with_suffix(".log"))
    base_offset = int(file.stem)
    if file.suffix == ".index":
        index = OffsetIndex(file, base_offset, 1 << 20, False)
        return all(
            index.lookup(offset)[1] <= header.position
            for header in batches
            for offset in range(header.base_offset, header.last_offset + 1)
        )
    times = TimeIndex(file, base_offset, 1 << 20, False)
    for target in {header.max_timestamp + delta for header in batches for delta in (-1, 0)}:
        first = next(header for header in batches if header.max_timestamp >= target)
        if times.lookup(target)[1] > first.last_offset:
            return False
    return True


@pytest.mark.parametrize("suffix", [".txnindex", ".snapshot"])
def test_every_flipped_byte_of_a_snapshot_or_transaction_index_is_found(data: Path, suffix: str) -> None:
    file = next(file for file in sorted(partition(data).glob(f"*{suffix}")) if file.stat().st_size > 10)
    content = file.read_bytes()
    # The last stable offset of an aborted transaction only affects where a search ends.
    harmless = set(range(26, 34)) if suffix == ".txnindex" else set()
    for position in range(len(content)):
        if suffix == ".txnindex" and position % 34 in harmless:
            continue
        flipped = bytearray(content)
        flipped[position] ^= 0x01
        file.write_bytes(flipped)
        assert codes(verify(partition(data))), position


def test_every_flipped_byte_of_the_leader_epochs_is_found(data: Path) -> None:
    file = partition(data) / EPOCHS
    content = file.read_bytes()
    for position in range(len(content)):
        flipped = bytearray(content)
        flipped[position] ^= 0x01
        file.write_bytes(flipped)
        if content[position : position + 1].isspace() and flipped[position : position + 1].isspace():
            continue
        assert codes(verify(partition(data))), (position, bytes(flipped))


# --- each kind of damage ---


def rewrite(file: Path, change: Callable[[bytearray], object]) -> None:
    content = bytearray(file.read_bytes())
    change(content)
    file.write_bytes(content)


def overwrite(file: Path, position: int, form: str, *values: int | bytes) -> None:
    rewrite(file, lambda content: struct.pack_into(form, content, position, *values))


def extend(file: Path, form: str, *values: int) -> None:
    with file.open("ab") as end:
        end.write(struct.pack(form, *values))


def write(data: Path, name: str, text: str) -> None:
    """Writes a small file of the partition, or of the log directory."""
    place = partition(data) if (partition(data) / name).exists() else data
    assert (place / name).exists()
    (place / name).write_text(text)


def set_header(file: Path, number: int, offset: int, form: str, value: int) -> None:
    """Changes a field of a batch header, and the CRC if it covers the field."""
    header = headers(file)[number]

    def change(content: bytearray) -> None:
        struct.pack_into(form, content, header.position + offset, value)
        body = content[header.position + 21 : header.position + header.size_in_bytes]
        struct.pack_into(">I", content, header.position + 17, crc32c(bytes(body)))

    rewrite(file, change)


def swap_batches(file: Path) -> None:
    first, second = headers(file)[1:3]

    def change(content: bytearray) -> None:
        start, middle, end = first.position, second.position, second.position + second.size_in_bytes
        content[start:end] = content[middle:end] + content[start:middle]

    rewrite(file, change)


def double_batch(data: Path) -> None:
    """Appends the last batch of producer 5 again, with the next offset."""
    file = segments(data)[-1]
    source, last = [(path, header) for path in segments(data) for header in headers(path) if header.producer_id == 5][
        -1
    ]
    copied = bytearray(source.read_bytes()[last.position : last.position + last.size_in_bytes])
    struct.pack_into(">q", copied, 0, headers(file)[-1].last_offset + 1)
    with file.open("ab") as log:
        log.write(copied)


def unknown_epoch(data: Path) -> None:
    file = segments(data)[-1]
    overwrite(file, headers(file)[-1].position + 12, ">i", 9)


def drop_middle_segment(data: Path) -> None:
    for file in partition(data).glob(segments(data)[2].stem + ".*"):
        file.unlink()


def replace_text(file: Path, before: str, after: str) -> None:
    text = file.read_text()
    assert before in text
    file.write_text(text.replace(before, after, 1))


def copy_segment(data: Path) -> None:
    file = segments(data)[-1]
    shutil.copy(file, file.with_name(f"{int(file.stem)}.log"))


def lose_marker(data: Path) -> None:
    """Turns the last abort marker into a commit marker."""
    for file in reversed(segments(data)):
        for header in reversed(headers(file)):
            if header.attributes & 0x20:
                end = control_batch(
                    1,
                    base_offset=header.base_offset,
                    timestamp=NOW,
                    producer_id=header.producer_id,
                    producer_epoch=0,
                    coordinator_epoch=3,
                    partition_leader_epoch=header.partition_leader_epoch,
                )
                content = file.read_bytes()[header.position : header.position + header.size_in_bytes]
                if content != end and len(content) == len(end):
                    overwrite(file, header.position, f"{len(end)}s", bytes(end))
                    return
    raise AssertionError("no abort marker")


def empty_txn_index(data: Path) -> None:
    next(file for file in partition(data).glob("*.txnindex") if file.stat().st_size).write_bytes(b"")


def wrong_snapshot(data: Path) -> None:
    """A valid snapshot with another sequence than the log."""
    file = sorted(partition(data).glob("*.snapshot"))[-1]

    def change(content: bytearray) -> None:
        struct.pack_into(">i", content, 10 + 10, 1)
        struct.pack_into(">I", content, 2, crc32c(bytes(content[6:])))

    rewrite(file, change)


DAMAGE: dict[str, tuple[str, Callable[[Path], object]]] = {
    "a flipped byte in a record": ("crc", lambda d: overwrite(segments(d)[1], 70, "B", 0xEE)),
    "noise in the middle": ("batch", lambda d: overwrite(segments(d)[1], 8, ">i", 7)),
    "a length that lies": ("batch", lambda d: overwrite(segments(d)[1], 8, ">i", 1 << 30)),
    "batches that changed places": ("offsets", lambda d: swap_batches(segments(d)[0])),
    "an offset below the segment": ("offsets", lambda d: overwrite(segments(d)[1], 0, ">q", 0)),
    "an offset out of reach": ("offsets", lambda d: overwrite(segments(d)[-1], 0, ">q", 1 << 40)),
    "a leader epoch that falls": ("epoch", lambda d: overwrite(segments(d)[-1], 12, ">i", 0)),
    "a leader epoch nobody noted": ("epochs", unknown_epoch),
    "a count that lies": ("records", lambda d: set_header(segments(d)[0], 0, 57, ">i", 3)),
    "a batch that is there twice": ("duplicate", double_batch),
    "a missing segment": ("hole", drop_middle_segment),
    "a segment that is there twice": ("duplicate", copy_segment),
    "a torn end": ("batch", lambda d: segments(d)[-1].write_bytes(segments(d)[-1].read_bytes()[:-5])),
    "an offset index that points between batches": ("index", lambda d: overwrite(indexes(d, ".index")[0], 4, ">i", 3)),
    "an offset index behind the segment": (
        "index",
        lambda d: extend(indexes(d, ".index")[-1], ">ii", 9999, 9999),
    ),
    "an offset index that falls": ("index", lambda d: extend(indexes(d, ".index")[0], ">ii", 1, 1)),
    "a torn offset index": ("index", lambda d: extend(indexes(d, ".index")[0], "b", 1)),
    "a time index with another time": ("timeindex", lambda d: overwrite(indexes(d, ".timeindex")[0], 0, ">q", NOW - 5)),
    "a time index that leads nowhere": ("timeindex", lambda d: overwrite(indexes(d, ".timeindex")[0], 8, ">i", 9999)),
    "a marker that is not that of the index": ("txnindex", lose_marker),
    "an aborted transaction nobody noted": ("txnindex", empty_txn_index),
    "a damaged snapshot": ("snapshot", lambda d: overwrite(sorted(partition(d).glob("*.snapshot"))[-1], 12, "B", 0xEE)),
    "a snapshot that disagrees": ("snapshot", wrong_snapshot),
    "epochs that fall": ("epochs", lambda d: write(d, EPOCHS, "0\n2\n1 0\n0 50\n")),
    "epochs that are no file of theirs": ("epochs", lambda d: write(d, EPOCHS, "0\n7\n0 0\n")),
    "a topic id that is none": ("topic-id", lambda d: write(d, "partition.metadata", "version: 0\ntopic_id: x")),
    "a checkpoint behind the end": (
        "checkpoint",
        lambda d: write(d, RECOVERY_POINT_CHECKPOINT, "0\n1\ntopic 0 9999\n"),
    ),
    "a checkpoint that is none": ("checkpoint", lambda d: write(d, HIGH_WATERMARK_CHECKPOINT, "0\n3\ntopic 0\n")),
    "an owner that is none": ("owner", lambda d: replace_text(d / "meta.properties", "version=1", "version=7")),
}


def indexes(data: Path, suffix: str) -> list[Path]:
    return [file for file in sorted(partition(data).glob(f"*{suffix}")) if file.stat().st_size >= 12]


@pytest.mark.parametrize("name", DAMAGE)
def test_each_kind_of_damage_has_its_code(data: Path, name: str) -> None:
    code, spoil = DAMAGE[name]
    spoil(data)
    found = verify(data)
    assert code in codes(found), found


def touch(path: Path, content: bytes = b"") -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(content)


def preallocated(data: Path) -> None:
    (data / ".kafka_cleanshutdown").unlink()
    extend(segments(data)[-1], "500x")


NOTICES: dict[str, tuple[str, Callable[[Path], object]]] = {
    "a rewrite that was not finished": ("left-over", lambda d: touch(partition(d) / f"{0:020}.log.cleaned")),
    "a rewrite that was not put in place": ("left-over", lambda d: touch(partition(d) / f"{0:020}.index.swap")),
    "an end that was cut off": ("damaged-end", lambda d: touch(partition(d) / f"{0:020}.77.log.damaged")),
    "a checkpoint that was not finished": ("left-over", lambda d: touch(d / "replication-offset-checkpoint.tmp")),
    "a file of nobody": ("unknown", lambda d: touch(partition(d) / "notes.txt")),
    "a file of nobody at the root": ("unknown", lambda d: touch(d / "core.1234")),
    "a directory of nobody": ("unknown", lambda d: (d / "lost+found").mkdir()),
    "a missing index": ("missing", lambda d: segments(d)[0].with_suffix(".index").unlink()),
    "missing epochs": ("missing", lambda d: (partition(d) / EPOCHS).unlink()),
    "an index without a segment": ("stray", lambda d: touch(partition(d) / f"{77:020}.timeindex")),
    "a partition that was set aside": ("side-directory", lambda d: (d / f"lost-0.{'a' * 32}-stray").mkdir()),
    "no owner": ("owner", lambda d: (d / "meta.properties").unlink()),
    "a checkpoint of what is not here": (
        "checkpoint",
        lambda d: write(d, RECOVERY_POINT_CHECKPOINT, "0\n1\nother 0 5\n"),
    ),
    "zeros behind the end after a crash": ("preallocated", preallocated),
}


@pytest.mark.parametrize("name", NOTICES)
def test_harmless_findings_are_notices(data: Path, name: str) -> None:
    code, change = NOTICES[name]
    change(data)
    found = verify(data)
    assert codes(found) == [], found
    assert codes(found, "notice") == [code]


def test_deletions_that_wait_for_their_delay_are_notices_only_after_a_crash(data: Path) -> None:
    (data / f"gone-0.{'a' * 32}-delete").mkdir()
    segments(data)[0].with_suffix(".log.deleted").touch()
    assert verify(data) == []
    (data / ".kafka_cleanshutdown").unlink()
    assert sorted(codes(verify(data), "notice")) == ["left-over", "side-directory"]


def test_power_cut_may_leave_a_partition_without_records_an_empty_topic_id(data: Path) -> None:
    touch(data / "new-0" / "partition.metadata")
    touch(data / "new-0" / f"{0:020}.log")
    assert "topic-id" in codes(verify(data))
    (data / ".kafka_cleanshutdown").unlink()
    assert codes(verify(data)) == []
    touch(partition(data) / "partition.metadata")
    assert codes(verify(data)) == ["topic-id"]


def test_incomplete_end_after_a_crash_is_removed_by_the_next_start(data: Path) -> None:
    (data / ".kafka_cleanshutdown").unlink()
    with segments(data)[-1].open("ab") as log:
        log.write(bytes(batch(3))[:-1])
    found = verify(data)
    assert (codes(found), codes(found, "notice")) == ([], ["torn"])
    assert "the next start removes it" in found[0].message


def shorten(file: Path, size: int) -> None:
    file.write_bytes(file.read_bytes()[:-size])


def last(data: Path, suffix: str) -> Path:
    return indexes(data, suffix)[-1]


UNFINISHED: dict[str, Callable[[Path], object]] = {
    "a snapshot": lambda d: shorten(last(d, ".snapshot"), 9),
    "an entry of the offset index": lambda d: shorten(last(d, ".index"), 3),
    "an entry of the time index": lambda d: shorten(last(d, ".timeindex"), 3),
    "an entry of the transaction index": lambda d: shorten(last(d, ".txnindex"), 3),
    "an abort that has only its marker": lambda d: shorten(last(d, ".txnindex"), 34),
    "a transaction index that does not exist yet": lambda d: last(d, ".txnindex").unlink(),
    "a truncation that has not reached the indexes": lambda d: segments(d)[-1].write_bytes(b""),
    "a batch": lambda d: shorten(segments(d)[-1], 5),
}


@pytest.mark.parametrize("name", UNFINISHED)
def test_unfinished_write_is_damage_only_if_it_was_flushed(data: Path, name: str) -> None:
    UNFINISHED[name](data)
    assert codes(verify(data))
    (data / ".kafka_cleanshutdown").unlink()
    assert name != "a batch" or "torn" in codes(verify(data))
    write(data, RECOVERY_POINT_CHECKPOINT, "0\n1\ntopic 0 0\n")
    found = verify(data)
    assert (codes(found), bool(found)) == ([], True), found


def test_empty_snapshot_is_a_notice(data: Path) -> None:
    last(data, ".snapshot").write_bytes(b"")
    found = verify(data)
    assert (codes(found), codes(found, "notice")) == ([], ["left-over"])


def test_stray_partitions_are_reported(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    shutil.copytree(GOLDEN / "kafka-3.9.1", directory)
    shutil.copytree(directory / "plain-0", directory / "nowhere-3")
    replace_text(directory / "gzip-0" / "partition.metadata", "topic_id: ", "topic_id: 8")
    metadata = directory / "gzip-0" / "partition.metadata"
    metadata.write_text(metadata.read_text()[: len("version: 0\ntopic_id: ") + 22])
    found = verify(directory)
    assert not codes(found)
    strays = [finding for finding in found if finding.code == "stray"]
    assert [Path(finding.file).name for finding in strays] == ["gzip-0", "nowhere-3"]


def test_missing_partition_is_damage(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    shutil.copytree(GOLDEN / "kafka-3.9.1", directory)
    shutil.rmtree(directory / "plain-0")
    found = verify(directory)
    assert any(each.is_damage and "plain-0, which has no directory here" in each.message for each in found)


def test_checkpoint_entries_of_a_partition_that_has_just_moved_away_are_no_damage(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    shutil.copytree(GOLDEN / "kafka-3.9.1", directory)
    (directory / "plain-0").rename(directory / f"plain-0.{32 * '0'}-delete")
    assert codes(verify(directory)) == []


def test_inconsistent_metadata_record_is_damage(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    shutil.copytree(GOLDEN / "kafka-3.9.1", directory)
    (snapshot,) = (directory / "__cluster_metadata-0").glob("*.checkpoint")
    snapshot.unlink()
    log = next((directory / "__cluster_metadata-0").glob("*.log"))
    topics = next(header for header in headers(log) if header.base_offset == 8)
    rewrite(log, lambda content: content.__delitem__(slice(topics.position, topics.position + topics.size_in_bytes)))
    found = verify(directory)
    assert "metadata" in codes(found)


def test_the_same_partition_in_two_directories_is_found(data: Path, tmp_path: Path) -> None:
    other = tmp_path / "other"
    shutil.copytree(data, other)
    found = verify(data, other)
    assert sorted(set(codes(found))) == ["duplicate", "owner"]


def test_directories_of_two_brokers_are_damage(data: Path) -> None:
    found = verify(data, GOLDEN / "kafka-3.9.1")
    assert codes(found) == ["owner"]


def test_nothing_is_written(data: Path) -> None:
    def state() -> dict[str, tuple[int, bytes]]:
        return {str(f): (f.stat().st_mtime_ns, f.read_bytes()) for f in data.rglob("*") if f.is_file()}

    before = state()
    verify(data)
    assert state() == before


@pytest.mark.parametrize(("recovery_point", "expected"), [(1, []), (2, ["epochs"])])
def test_epoch_may_be_missing_from_its_file_only_above_the_recovery_point(
    tmp_path: Path, recovery_point: int, expected: list[str]
) -> None:
    directory = tmp_path / "topic-0"
    directory.mkdir()
    log = PartitionLog.open(str(directory), TP, LogConfig(), now_ms=NOW)
    append(log, batch(), leader_epoch=1)
    log.flush(now_ms=NOW)
    append(log, batch(), leader_epoch=2)
    log.close()
    (tmp_path / "recovery-point-offset-checkpoint").write_text(f"0\n1\ntopic 0 {recovery_point}\n")
    assert codes(verify(directory)) == expected
