"""A cursor outside a log that is restored from a plain copy."""

import subprocess

import pytest

import kstore
from kstore.log.recoveries import read_recoveries
from tests.embedded.logs import fill, in_a_child, open_log


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("restore", ["rm -r log; cp -a saved log", "cp -r saved/. log", "rm -r log; mv saved log"])
def test_kill_after_a_restore_is_not_taken_for_a_power_cut(tmp_path, shared, restore):
    def append(value):
        with open_log(tmp_path / "log", shared=shared) as log:
            fill(log, 5, value)

    append("old")
    subprocess.run(["cp", "-a", "log", "saved"], cwd=tmp_path, check=True)
    append("unwanted")
    assert len(read_recoveries(f"{tmp_path}/log/log-0")) == 1  # An ordinary open adds no line.
    cursor = kstore.Log.open(tmp_path / "log", readonly=True).cursor(path=tmp_path / "reader.cursor")
    cursor.commit(list(cursor)[-1])
    subprocess.run(restore, shell=True, cwd=tmp_path, check=True)
    in_a_child(lambda: fill(open_log(tmp_path / "log", shared=shared), 2, "new"))
    append("newer")
    with pytest.raises(kstore.CursorError, match=r"kstore log seek .* --to 5 "):
        list(cursor)
