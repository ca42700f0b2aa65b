from contextlib import nullcontext
from random import Random

import pytest

from kstore._native.batches.batch import iter_batches
from kstore._native.batches.record import Record
from kstore._native.compression_types import GZIP, NONE, ZSTD
from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage
from kstore.errors import InvalidConfigError, LeaderNotAvailableError
from kstore.log.config import LogConfig
from kstore.log.queues.deliveries import ARCHIVING, REJECT, Change
from kstore.model import TopicPartition
from kstore.server.shares.dead_letters import TOPIC_CONFIGS, check_topic
from kstore.server.shares.letter_batches import NO_HEADERS, OMISSION, TOO_LARGE, Letter, Original, fitting_batches

DROP, WAIT, WRITE = InvalidConfigError, LeaderNotAvailableError, None
ZEROS, NOISE = bytes(5000), Random(0).randbytes(5000)


@pytest.mark.parametrize(
    ("exists", "is_enabled", "if_fresh", "if_stale"),
    [(True, True, WRITE, WRITE), (False, True, WAIT, WAIT), (True, False, DROP, WAIT), (False, False, DROP, DROP)],
)
def test_letters_are_written_wait_or_are_dropped(exists, is_enabled, if_fresh, if_stale):
    configs = {(TOPIC_RESOURCE, "dlq"): TOPIC_CONFIGS} if is_enabled else {}
    image = ClusterImage(topics={"dlq": None} if exists else {}, configs=configs)
    for is_fresh, error in ((True, if_fresh), (False, if_stale)):
        with pytest.raises(error) if error else nullcontext():
            check_topic(image, "dlq", is_enabled=is_enabled, is_fresh=is_fresh)


@pytest.mark.parametrize(
    ("value", "header", "codec", "expected"),
    [
        (b"v", b"h", GZIP, (NONE, b"v", "")),
        (ZEROS, b"h", GZIP, (GZIP, ZEROS, "")),
        (ZEROS, b"h", NONE, (ZSTD, ZEROS, "")),
        (b"v", NOISE, NONE, (NONE, b"v", NO_HEADERS)),
        (NOISE, b"h", NONE, (NONE, None, TOO_LARGE)),
    ],
    ids=["small", "own codec", "zstd", "large header", "large value"],
)
def test_best_batch_keeps_as_much_of_the_copy_as_fits(value, header, codec, expected):
    original = Original(Record(0, 0, None, value, [("h", header), (OMISSION, b"of an earlier letter")]), codec)
    letter = Letter("g", TopicPartition("t", 0), 0, Change(0, 0, ARCHIVING, 1, REJECT), original)
    _, data = next(fitting_batches([letter], LogConfig(max_message_bytes=2000), 0))
    [batch] = iter_batches(data)
    [record] = batch.records()
    assert (batch.compression, record.value, dict(record.headers).get(OMISSION, b"").decode()) == expected
