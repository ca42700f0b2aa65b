"""The checksum has the same values before and after the package crc32c takes over the large data."""

import subprocess
import sys

import pytest

from kstore._native.checksum import crc32c
from tests.oracle.record_batch import crc32c as slow_crc32c

WITH_PACKAGE = """
import sys
from kstore._native.batches.batch import use_crc32c_package
from kstore._native.checksum import crc32c

samples = [bytes(range(256)) * count for count in (1, 200, 1000)]
of_core = [crc32c(data, 7) for data in samples]
assert "crc32c" not in sys.modules
use_crc32c_package()
assert [crc32c(data, 7) for data in samples] == of_core
assert "importlib.metadata" not in sys.modules, "the whole package was imported"
import crc32c as package
assert [package.crc32c(data, 7) for data in samples] == of_core
"""


def test_it_is_crc32c() -> None:
    assert crc32c(b"123456789") == 0xE3069283
    for data in (b"", b"x", bytes(range(256)) * 5):
        assert crc32c(data) == crc32c(memoryview(bytearray(data))) == slow_crc32c(data)
    assert crc32c(b"6789", crc32c(b"12345")) == 0xE3069283


@pytest.mark.full
def test_package_is_imported_only_on_request_and_gives_the_same_values() -> None:
    done = subprocess.run([sys.executable, "-c", WITH_PACKAGE], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
