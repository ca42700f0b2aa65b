from zlib import crc32

import pytest

from kstore import Record
from kstore.embedded.reading.cursor_commit import checksum_of


@pytest.mark.parametrize(
    ("record", "text"),
    [
        (Record(7, 1700000000000, b"key", b"value"), b"1700000000000|key|value"),
        (Record(7, -1, None, None), b"-1|-|-"),
        (Record(7, 0, b"", b""), b"0||"),
        (Record(7, 5, None, b"value", (("a", b"1"), ("b", None), ("c", b""))), b"5|-|value|1|-|"),
    ],
)
def test_checksum_of_a_record_stays_the_one_in_existing_cursors_and_queues(record, text):
    assert checksum_of(record) == crc32(text)
