"""Appends with a codec. The log checks their records without decompressing them."""

import os
import subprocess
import sys

import pytest

import kstore
from kstore._native.compression_types import COMPRESSION_NAMES
from tests.embedded.logs import NOW, open_log

CODECS = ["gzip", "snappy", "lz4", "zstd"]


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("compression", CODECS)
def test_single_append_keeps_its_codec_at_any_size(tmp_path, compression, shared):
    sizes = [0, 1, 240, 250, 760, 4090, 16_200, 32_750, 32_770, 200_000]
    values = [(os.urandom(90) * size)[:size] for size in sizes]
    with open_log(tmp_path, compression=compression, shared=shared) as log:
        for value in values:
            log.append(value)
        assert [record.value for record in log] == values
        assert {COMPRESSION_NAMES[batch.compression] for batch in log.read_batches()} == {compression}
        assert log.size_in_bytes < sum(sizes) / 10


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("compression", ["none", "zstd"])
@pytest.mark.parametrize(
    ("message", "error"),
    [
        (kstore.Message("no key"), kstore.errors.InvalidRecordError),
        (kstore.Message("early", "key", timestamp_ms=NOW - 1001), kstore.errors.InvalidTimestampError),
        (kstore.Message("late", "key", timestamp_ms=NOW + 1001), kstore.errors.InvalidTimestampError),
        (kstore.Message(os.urandom(20_000), "key"), kstore.MessageTooLargeError),
    ],
    ids=["no key", "early", "late", "large"],
)
def test_record_is_refused_alone_and_among_others(tmp_path, compression, shared, message, error):
    limits = {"message_timestamp_before_max_ms": 1000, "message_timestamp_after_max_ms": 1000}
    options = {"cleanup_policy": "compact", "max_message_bytes": 20_000, **limits}
    valid = kstore.Message(os.urandom(5000), "key")
    with open_log(tmp_path, compression=compression, shared=shared, **options) as log:
        log.extend([valid])
        with pytest.raises(error):
            log.append(message.value, key=message.key, timestamp_ms=message.timestamp_ms)
        with pytest.raises(error):
            log.extend([valid, message, valid])
        assert log.end_offset == 1


@pytest.mark.parametrize("shared", [False, True])
def test_log_append_time_replaces_the_timestamp_of_a_compressed_record(tmp_path, shared):
    with open_log(tmp_path, compression="lz4", shared=shared, message_timestamp_type="LogAppendTime") as log:
        assert [log[log.append("value", timestamp_ms=NOW - 5)].timestamp for _ in range(2)] == [NOW, NOW]


def test_append_imports_nothing(tmp_path):
    program = f"""
import contextlib, sys, kstore
for compression in ["none", *{CODECS}]:
    with kstore.Log.open(f"{tmp_path}/{{compression}}", compression=compression, cleanup_policy="compact") as log:
        before = set(sys.modules)
        assert compression != "none" or not before & {{"snappy", "lz4", "zstandard"}}
        log.append(bytes(100_000), key="key")
        with contextlib.suppress(kstore.errors.InvalidRecordError):
            log.append("no key")
        assert set(sys.modules) == before, set(sys.modules) - before
"""
    subprocess.run([sys.executable, "-c", program], check=True)
