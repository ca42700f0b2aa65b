"""Directories are synced by fsync: on ext4 before Linux 6.5 fdatasync does not make a rename durable."""

import os
import subprocess
import sys
from pathlib import Path

NO_FDATASYNC = """
#include <errno.h>
int fdatasync(int fd) {
    (void)fd;
    errno = EIO;
    return -1;
}
"""


def test_directory_is_synced_by_fsync(tmp_path: Path) -> None:
    library, source = tmp_path / "no_fdatasync.so", tmp_path / "no_fdatasync.c"
    source.write_text(NO_FDATASYNC)
    subprocess.run(["cc", "-shared", "-fPIC", "-o", str(library), str(source)], check=True)
    program = (
        "import os, sys\nfrom kstore.log.storage.checkpoint_file import fsync_directory\n"
        "fsync_directory(sys.argv[1])\nos.fdatasync(0)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, str(tmp_path)],
        env={**os.environ, "LD_PRELOAD": str(library)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )
    # Syncing the directory succeeded. The error in line 4 shows that fdatasync does fail.
    assert "line 4" in done.stderr
    assert "Input/output error" in done.stderr
