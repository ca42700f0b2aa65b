"""Native code checks the bounds of its copies itself, whatever its callers pass."""

import pytest

from kstore._native.batches.builder import BatchBuilder
from kstore.client.connection_core import RequestKind
from kstore.server.java_hash import partition_for


@pytest.mark.parametrize("record", [(), (0,), (0, b"key"), (0, b"key", b"value", (), "more")])
def test_builder_refuses_a_tuple_of_another_length(record: tuple[object, ...]) -> None:
    with pytest.raises(ValueError, match="to unpack"):
        BatchBuilder().extend([record])  # type: ignore[list-item]


@pytest.mark.parametrize(("header", "response_header_size"), [(bytes(7), 4), (bytes(8), 3)])
def test_headers_have_room_for_the_correlation_id(header: bytes, response_header_size: int) -> None:
    with pytest.raises(ValueError, match="correlation id"):
        RequestKind(0, 0, header, response_header_size)


def test_no_partitions_are_no_division_by_zero() -> None:
    with pytest.raises(ValueError, match="0 partitions"):
        partition_for("key", 0)
