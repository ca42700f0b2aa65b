"""Writes the directories of format 6 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout v0.4.0 && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_6 OLD

A new run replaces `format-6`; there is no reason for one as long as the files are there.
"""

from functools import partial
from pathlib import Path

from tests.promises.content_6 import FLUSHED, JOBS, UNFLUSHED
from tests.promises.surface import run
from tests.promises.write_format_5 import write_cluster
from tests.promises.writing import write_format

FORMAT_6 = Path(__file__).resolve().parent / "format-6"
POWER_CUT = f"""
import glob, os, sys, kstore
log = kstore.Log.open(sys.argv[1], shared=True)
log.extend({FLUSHED!r})
log.flush()
(segment,) = glob.glob(sys.argv[1] + "/*/*.log")
flushed_bytes = os.path.getsize(segment)
log.extend({UNFLUSHED!r})
first, *others = log.queue({JOBS!r})
first.reject()
for job in others:
    job.accept()
os.truncate(segment, flushed_bytes)
os._exit(0)
"""
RECOVERY = "import sys, kstore; kstore.Log.open(sys.argv[1], shared=True).close()"


def write_alone(checkout: Path, directory: Path, *, is_killed: bool) -> None:
    run(checkout, "-c", POWER_CUT, str(directory / JOBS))
    if not is_killed:
        run(checkout, "-c", RECOVERY, str(directory / JOBS))


if __name__ == "__main__":
    write_format(FORMAT_6, write_alone, partial(write_cluster, marks=()))
