"""The journal of format 11 gives back the records after a truncation, and not those that its void entry cancels."""

import shutil
from pathlib import Path

from tests.judge.kstore import KstoreServer
from tests.judge.records import values_in, write
from tests.promises.content_11 import KEPT, LATER, TOPIC

FORMAT_11 = Path(__file__).resolve().parent / "format-11"


def test_broker_serves_the_records_before_and_after_the_void_entry(tmp_path):
    directory = shutil.copytree(FORMAT_11 / "power-cut", tmp_path / "data")
    with KstoreServer(directory) as server:
        write(server.bootstrap, TOPIC, [b"new"])
        assert values_in(server.bootstrap, TOPIC, 0) == [*KEPT, *LATER, b"new"]
    assert not list(directory.rglob("*.damaged"))
