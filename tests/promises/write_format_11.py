"""Writes the directory of format 11. Run it in a checkout with the source of 1e4f13a3.

    .venv/bin/python -m tests.promises.write_format_11

A new run replaces `format-11`; there is no reason for one as long as the files are there.
"""

import os
import shutil
import tempfile
from functools import partial
from pathlib import Path

from kstore.log.journal import journal_file
from tests.durable.crashed import FIRST, durable_broker, produce
from tests.durable.test_followers import change, partition_of
from tests.promises.content_11 import KEPT, LATER, REMOVED, TOPIC

TARGET = Path(__file__).resolve().parent / "format-11" / "power-cut"


def main() -> None:
    journal_file.MIN_FILE_BYTES = 256 * 1024  # The rounds need only the first blocks.
    with tempfile.TemporaryDirectory() as directory, durable_broker(directory) as broker:
        broker.create(TOPIC, retention_ms=-1)
        assert not any(produce(broker, value) for value in [*KEPT, *REMOVED])
        log = partition_of(broker).log
        change(broker, partial(log.truncate_to, len(KEPT)))
        synced_bytes = log.size_in_bytes
        assert not any(produce(broker, value) for value in LATER)
        shutil.rmtree(TARGET, ignore_errors=True)
        shutil.copytree(directory, TARGET, ignore=shutil.ignore_patterns(".kstore_reserve", "*.run"))
    os.truncate(TARGET / f"{TOPIC}-0" / FIRST, synced_bytes)


if __name__ == "__main__":
    main()
