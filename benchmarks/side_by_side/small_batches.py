"""A Produce request of a producer with keys and compression: one small batch for each partition."""

import random
import struct
import time

from benchmarks.side_by_side.brokers import framed, short_string
from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.batches.builder import finish_packed
from kstore._native.compression import compress_pieces
from kstore._native.compression_types import COMPRESSION_NAMES
from tests.judge.wire_client import batch

CONNECTIONS = 4
PARTITIONS = 30
RECORDS = 3  # in each batch
EVENT = (
    b'{"id":"%016x","user":%d,"type":"page_view","path":"/shop/items/%d","referrer":"/search?page=%d",'
    b'"browser":"Mozilla/5.0 (X11; Linux x86_64)","country":"DE","duration_ms":%d,"cached":false}'
)


def compressed_batch(codec: int, seed: int) -> bytes:
    """The framing is that of Java's producer: xerial for snappy, and no content size for lz4 and zstd."""
    pick, now_ms = random.Random(seed).randrange, int(time.time() * 1000)
    values = [EVENT % (pick(2**64), pick(10**6), pick(10**4), pick(9), pick(999)) for _ in range(RECORDS)]
    plain = batch([(now_ms, b"%d" % pick(10**9), value) for value in values])
    packed = b"".join(compress_pieces(codec, [plain[HEADER_SIZE:]]))
    return bytes(finish_packed(bytearray(plain[:HEADER_SIZE] + packed), codec))


def produce_frame(topic_name: str, codec_name: str) -> bytes:
    """Produce version 7, acks=all."""
    body = struct.pack(">hhii", -1, -1, 30_000, 1) + short_string(topic_name) + struct.pack(">i", PARTITIONS)
    for partition in range(PARTITIONS):
        records = compressed_batch(COMPRESSION_NAMES.index(codec_name), seed=partition)
        body += struct.pack(">ii", partition, len(records)) + records
    return framed(0, 7, body)
