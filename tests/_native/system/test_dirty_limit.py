import os

import pytest

from kstore._native.system.dirty_limit import ASSUMED_BYTES, background_dirty_bytes

MACHINE = {"proc/vmstat": f"nr_dirty 5\nnr_dirty_background_threshold {(1 << 30) // os.sysconf('SC_PAGESIZE')}\n"}
SERVICE = MACHINE | {"proc/self/cgroup": "0::/system/kstore\n", "sys/fs/cgroup/system/kstore/memory.max": "max\n"}
DISK = MACHINE | {"sys/dev/block/DEVICE/bdi/max_bytes": "700\n"}


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, ASSUMED_BYTES // 2),
        (SERVICE, 1 << 29),
        (SERVICE | {"sys/fs/cgroup/system/memory.high": "4000\n"}, 200),
        (MACHINE | {"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "8000\n"}, 400),
        (DISK, 1 << 29),
        (DISK | {"sys/dev/block/DEVICE/bdi/strict_limit": "1\n"}, 350),
    ],
)
def test_smallest_limit_counts_and_two_directories_share_the_memory(tmp_path, files, expected):
    device = tmp_path.stat().st_dev
    for name, text in files.items():
        path = tmp_path / name.replace("DEVICE", f"{os.major(device)}:{os.minor(device)}")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    assert background_dirty_bytes(str(tmp_path), directories=2, root=str(tmp_path)) == expected
