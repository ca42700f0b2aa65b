"""kio, generated from Kafka's schemas by other people, writes the same bytes and reads the same values."""

import dataclasses
import datetime
import enum
import io
import random
import uuid
from typing import Any

import pytest
from kio.index import UnknownEntity, load_request_schema, load_response_schema
from kio.serial import entity_reader, entity_writer

from kstore.protocol import messages
from tests.marks import amount
from tests.protocol.other_codecs import assert_same, judged_versions
from tests.protocol.values import plain, random_message

# API: the oldest version that kio knows, if it is not 0.
OLDEST = {
    0: 3, 1: 4, 2: 1, 8: 2, 9: 1, 19: 2, 20: 1, 23: 2, 27: 1, 29: 1, 30: 1, 31: 1, 32: 1, 34: 1, 35: 1, 38: 1,
    39: 1, 40: 1, 41: 1, 56: 2,
}  # fmt: skip
# Inter-broker requests of ZooKeeper mode. Kafka 4 has removed them, so the classes of 3.9 check them (test_kafka.py).
GONE = {4, 5, 6, 7}
CASES = judged_versions(OLDEST, GONE)
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
MILLISECOND = datetime.timedelta(milliseconds=1)


def test_every_api_is_judged_in_every_version_that_kio_knows() -> None:
    for key, oldest in OLDEST.items():
        with pytest.raises(UnknownEntity):
            load_request_schema(key, oldest - 1)


def as_plain(value: Any) -> Any:
    """A kio value as `plain` would give it, with kio's own field names."""
    if dataclasses.is_dataclass(value):
        return [(field.name, as_plain(getattr(value, field.name))) for field in dataclasses.fields(value)]
    if isinstance(value, tuple):
        return [as_plain(element) for element in value]
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, datetime.timedelta):
        return round(value / MILLISECOND)
    if isinstance(value, datetime.datetime):
        return round((value - EPOCH) / MILLISECOND)
    if isinstance(value, uuid.UUID):
        return value.bytes
    return value


def is_same_name(ours: str, theirs: str) -> bool:
    """kio leaves `_ms` away, writes `id_`, and has a longer name for the generation of a commit."""
    return ours in (theirs.rstrip("_"), theirs + "_ms", theirs.removesuffix("_or_member_epoch"))


@pytest.mark.parametrize(("api_key", "version"), CASES)
@pytest.mark.parametrize("direction", ["request", "response"])
@pytest.mark.full
def test_kio_reads_and_writes_the_same_bytes(api_key: int, version: int, direction: str) -> None:
    message = messages.schema(api_key)[direction == "response"]
    schema = (load_response_schema if direction == "response" else load_request_schema)(api_key, version)
    read, write = entity_reader(schema), entity_writer(schema)
    for seed in range(amount(5, long=80)):
        ours = random_message(message, version, random.Random(f"{api_key}/{version}/{direction}/{seed}"))
        data = ours.encode(version)
        theirs, size = read(data, 0)
        assert size == len(data), f"seed {seed}"
        assert_same(plain(message, ours, version), as_plain(theirs), f"seed {seed}", is_same_name)
        written = io.BytesIO()
        write(written, theirs)
        assert written.getvalue() == data, f"seed {seed}"
        assert message.decode(written.getvalue(), 0, len(data), version) == ours, f"seed {seed}"
