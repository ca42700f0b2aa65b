"""The records of all producers: a key, and a JSON value of about 200 bytes."""

import functools
import random
import time
from typing import Any

from kstore._native.batches.builder import BatchBuilder

VALUE = (
    b'{"id":"%016x","user":%d,"type":"page_view","path":"/shop/items/%d","referrer":"/search?page=%d",'
    b'"browser":"Mozilla/5.0 (X11; Linux x86_64)","country":"DE","duration_ms":%d,"cached":false}'
)


def now_ms() -> int:
    return int(1000 * time.time())


@functools.cache
def events(count: int, seed: int) -> list[tuple[bytes, bytes]]:
    pick = random.Random(seed).randrange
    return [
        (b"%d" % pick(10**9), VALUE % (pick(2**64), pick(10**6), pick(10**4), pick(9), pick(999))) for _ in range(count)
    ]


def event_batch(count: int = 1, *, seed: int = 0, at_ms: int | None = None, **options: Any) -> bytes:
    """`options` are those of BatchBuilder."""
    builder, timestamp = BatchBuilder(**options), at_ms or now_ms()
    for key, value in events(count, seed):
        builder.append(timestamp, key, value)
    return bytes(builder.build())
