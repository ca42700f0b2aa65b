"""A configuration file is read as Java reads it, and also as editors of Windows save it."""

import codecs
from pathlib import Path

import pytest

from kstore.errors import ConfigError
from kstore.server.config.properties_file import read_properties

TEXT = "broker.id=7\r\n# a comment\r\nlog.dirs=/a,\\\r\n  /b\r\nbroker.rack=\\u00e9\r\n"
MARKED = {"utf-8": codecs.BOM_UTF8, "latin-1": b""}


@pytest.mark.parametrize("encoding", MARKED)
def test_file_is_the_same_in_every_encoding(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "server.properties"
    path.write_bytes(MARKED[encoding] + TEXT.encode(encoding))
    found = [(entry.key, entry.value, entry.origin.rpartition(":")[2]) for entry in read_properties(str(path))]
    assert found == [("broker.id", "7", "1"), ("log.dirs", "/a,/b", "3"), ("broker.rack", "é", "5")]


def test_file_with_a_wrong_byte_order_mark_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "server.properties"
    path.write_bytes(codecs.BOM_UTF8 + b"broker.id=7\nbroker.rack=\xe9\n")
    with pytest.raises(ConfigError, match=r"server\.properties: line 2 is not UTF-8; save the file as UTF-8"):
        read_properties(str(path))
