"""kafka-python, another codec over Kafka's schemas, writes the same bytes and reads the same values."""

import random
import uuid
from importlib import import_module
from typing import Any

import pytest

from kstore.protocol import messages
from kstore.protocol.api_keys import Api, api_name
from tests.marks import amount
from tests.protocol.other_codecs import assert_same, judged_versions
from tests.protocol.values import plain, random_message

pytestmark = pytest.mark.filterwarnings("ignore:(read|open)_text is deprecated:DeprecationWarning")

MODULES = [f"kafka.protocol.{name}" for name in ("producer", "consumer", "metadata", "admin", "sasl")]

# API: the oldest version that kafka-python knows, if it is not 0.
OLDEST = {
    0: 3, 1: 4, 2: 1, 19: 2, 20: 1, 23: 2, 29: 1, 30: 1, 31: 1, 32: 1, 34: 1, 35: 1,
}  # fmt: skip
# Inter-broker requests, which a client does not have. Kafka's own classes check them (test_kafka.py).
OF_BROKERS = {4, 5, 6, 7, 56, 58, 59, 62, 63, 67, 73}
# Delegation tokens, UnregisterBroker and the consumer protocol, which kafka-python does not have.
NOT_THEIRS = {38, 39, 40, 41, 64, 68, 69}
CASES = judged_versions(OLDEST, OF_BROKERS | NOT_THEIRS)


def their_class(name: str) -> Any:
    for module_name in MODULES:
        module = import_module(module_name)
        if hasattr(module, name):
            return getattr(module, name)
    raise LookupError(name)


def as_plain(name: str, value: Any) -> Any:
    """A value of kafka-python as `plain` gives it."""
    if name.endswith("authorized_operations") and (value is None or isinstance(value, set)):
        bits = {31} if value is None else value
        number = sum(1 << bit for bit in bits)
        return number - (1 << 32) if number >> 31 else number
    if isinstance(value, dict):
        return [(key, as_plain(key, element)) for key, element in value.items()]
    if isinstance(value, list | tuple):
        return [as_plain("", element) for element in value]
    if isinstance(value, uuid.UUID):
        return value.bytes
    if isinstance(value, memoryview):
        return bytes(value)
    return value


def is_same_name(ours: str, theirs: str) -> bool:
    return theirs in (ours, ours.removeprefix("cluster_").removeprefix("topic_"))


@pytest.mark.extended
@pytest.mark.parametrize(("api_key", "version"), CASES)
@pytest.mark.parametrize("direction", ["Request", "Response"])
@pytest.mark.full
def test_kafka_python_reads_and_writes_the_same_bytes(api_key: int, version: int, direction: str) -> None:
    message = messages.schema(api_key)[direction == "Response"]
    theirs_class = their_class(api_name(api_key) + direction)
    for seed in range(amount(5, long=80)):
        ours = random_message(message, version, random.Random(f"{api_key}/{version}/{direction}/{seed}"))
        if api_key == Api.API_VERSIONS and direction == "Response":
            ours.error_code = 0  # kafka-python reads an answer with an error as version 0
        data = ours.encode(version)
        theirs = theirs_class.decode(data, version=version)
        expected = plain(message, ours, version)
        assert_same(expected, as_plain("", theirs.to_dict(json=False)), f"seed {seed}", is_same_name)
        theirs._header = None  # decode() leaves it unset, encode() asks for it
        written = bytes(theirs.encode())
        assert written == data, f"seed {seed}"
        assert message.decode(written, 0, len(written), version) == ours, f"seed {seed}"
