"""The commands read batches that decompress to more than clients accept by default, here 130 MB from 6 KB."""

import pytest

import kstore as library
from kstore._native.batches.builder import BatchBuilder
from tests.cli.run import Kstore
from tests.fix_broker import Client
from tests.judge.kstore import KstoreServer

COUNT, SIZE = 130, 1_000_000


@pytest.mark.extended
def test_commands_and_library_read_a_very_large_batch(kstore: Kstore, kstore_server: KstoreServer, topic: str) -> None:
    records = [(number, b"%d" % number, bytes(SIZE)) for number in range(COUNT)]
    with Client(kstore_server.port) as client:
        client.create_topic(topic)
        assert client.produce(topic, batch_of(records, compression=4)).error_code == 0
        assert client.produce(topic, batch_of([(0, b"k", b"v")])).base_offset == COUNT

    ran = kstore("consume", topic, "-e", "--keys", "-b", kstore_server.bootstrap)
    lines = ran.out.splitlines()
    assert (ran.status, ran.err, len(lines), len(lines[0]), lines[-1]) == (0, "", COUNT + 1, SIZE + 2, "k\tv")
    directory = kstore_server.log_directory / f"{topic}-0"
    ran = kstore("log", "verify", directory)
    assert (ran.status, f"{COUNT + 1} records" in ran.out) == (0, True), ran
    ran = kstore("log", "dump", directory, "--only", "log", "--records", "--offsets", f"{COUNT - 1}:{COUNT - 1}")
    assert (ran.status, 'key="129"' in ran.out) == (0, True), ran.out[:500]
    with library.LogStore.open(kstore_server.log_directory, readonly=True) as store:
        assert [len(record.value or b"") for record in store.log(topic).read()] == [SIZE] * COUNT + [1]


def batch_of(records: list[tuple[int, bytes, bytes]], **options: int) -> bytes:
    builder = BatchBuilder(**options)
    builder.extend(records)
    return bytes(builder.build())
