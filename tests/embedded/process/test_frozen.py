"""A program that PyInstaller has frozen finds all that the library imports late."""

import subprocess
import sys

import pytest

PROGRAM = """
import kstore

for codec in ("gzip", "snappy", "lz4", "zstd"):
    with kstore.Log.open(codec, compression=codec, shared=codec == "lz4", cleanup_policy="compact") as log:
        log.append(bytes(500_000), key="key")
        log.compact()
        assert log.table()["key"] == bytes(500_000)
    kstore.backup(codec, f"{codec}.backup")
__import__("zlib_ng.zlib_ng")
with kstore.LogStore.open("store") as store:
    store.create("jobs")
    store.log("jobs").append("job")
    with store.log("jobs").queue("workers") as queue:
        queue.take().accept()
with kstore.Broker("store") as broker:
    assert broker.log("jobs")[0].value == b"job"
"""


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_frozen_program_runs(tmp_path, monkeypatch):
    monkeypatch.setenv("PYINSTALLER_CONFIG_DIR", str(tmp_path / "cache"))
    (tmp_path / "app.py").write_text(PROGRAM)
    options = ["--log-level=ERROR", "--exclude-module=pyarrow", "--exclude-module=setuptools"]
    subprocess.run([sys.executable, "-m", "PyInstaller", *options, "app.py"], cwd=tmp_path, check=True)
    subprocess.run([tmp_path / "dist/app/app"], cwd=tmp_path, check=True)
