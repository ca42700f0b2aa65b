"""Producer snapshots come and go while other processes read a shared log."""

import pytest

from kstore.log.producers.producer_state import ProducerState
from kstore.log.storage.directory import DiskDirectory
from kstore.model import TopicPartition


@pytest.mark.parametrize("content", [None, b"", b"damaged"])
def test_only_a_damaged_snapshot_causes_a_warning(tmp_path, caplog, content):
    name = f"{5:020d}.snapshot"
    if content is not None:
        (tmp_path / name).write_bytes(content)
    state = ProducerState(TopicPartition("log", 0), DiskDirectory(str(tmp_path)), names=[name])
    state.load_before(9, 0, 0)
    assert (state.map_end_offset, "damaged snapshot" in caplog.text) == (0, bool(content))
