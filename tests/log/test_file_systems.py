"""File systems that answer differently from a local disk are not taken for broken ones."""

import errno
import os
from pathlib import Path

import pytest

from kstore.log.storage.log_dir import DISK_FAILURE_ERRNOS
from tests.fix_fuse import Mount
from tests.judge.kstore import KstoreServer
from tests.log.build import NOW, TP, append, batch, create
from tests.log.conftest import MakeManager

LATER = 10 * 60_000


@pytest.mark.slow
@pytest.mark.fuse
def test_directory_of_a_deleted_topic_is_removed_after_its_last_reader_closes(
    mount_fuse: Mount, managers: MakeManager
) -> None:
    """FUSE and NFS keep a deleted file under another name as long as it is open."""
    root = mount_fuse()
    manager = managers(root)
    log = create(manager)
    append(log, batch())
    reader = os.open(root / "topic-0" / "00000000000000000000.log", os.O_RDONLY)
    manager.delete(TP, now_ms=NOW)
    manager.run_due(NOW + LATER)
    left = [path.name for path in root.iterdir() if path.name.endswith("-delete")]
    assert (len(left), manager.dirs[0].failure) == (1, None)
    os.close(reader)
    manager.run_due(NOW + 2 * LATER)
    assert not [path for path in root.iterdir() if path.name.endswith("-delete")]


@pytest.mark.parametrize("code", [errno.ENOTEMPTY, errno.EBUSY, errno.EACCES, errno.EMFILE, *DISK_FAILURE_ERRNOS])
def test_only_a_broken_disk_goes_offline_when_a_directory_cannot_be_deleted(
    tmp_path: Path, managers: MakeManager, monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    manager = managers(tmp_path)
    create(manager)
    manager.delete(TP, now_ms=NOW)

    def refuse(path: str) -> None:
        raise OSError(code, "refused", path)

    with monkeypatch.context() as patched:
        patched.setattr("shutil.rmtree", refuse)
        manager.run_due(NOW + LATER)
    assert (manager.dirs[0].failure is None) == (code not in DISK_FAILURE_ERRNOS)
    manager.run_due(NOW + 2 * LATER)
    left = [path for path in tmp_path.iterdir() if path.name.endswith("-delete")]
    assert bool(left) == (code in DISK_FAILURE_ERRNOS)


@pytest.mark.fuse
def test_files_outside_of_the_page_cache_are_read_directly(mount_fuse: Mount) -> None:
    """No thread could bring them into the cache."""
    from tests.fix_broker import Client
    from tests.fix_broker import batch as records

    directory, sizes = mount_fuse("direct_io") / "data", [100, 100_000] * 15
    for is_restarted in (False, True):
        with KstoreServer(directory) as server, Client(server.port) as client:
            if not is_restarted:
                client.create_topic("t", segment_bytes=str(1 << 20))
                assert {client.produce("t", records(bytes(size))).error_code for size in sizes} == {0}
            assert [len(record.value or b"") for record in client.read("t")] == sizes
            threads = [task.joinpath("comm").read_text() for task in Path(f"/proc/{server.pid}/task").iterdir()]
            assert not [name for name in threads if name.startswith("cold-read")]
            assert "reads bypass the page cache" in server.log_file.read_text()
