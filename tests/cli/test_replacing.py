"""A replaced file survives a power cut."""

from pathlib import Path

import pytest

from kstore.cli.terminal import replacing


def test_directory_is_synced_after_the_rename(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (file := tmp_path / "file").write_bytes(b"old")
    synced = []
    monkeypatch.setattr(replacing, "fsync_directory", lambda path: synced.append((Path(path), file.read_bytes())))
    with replacing.replacing(str(file)) as out:
        out.write(b"new")
    assert synced == [(tmp_path.resolve(), b"new")]
