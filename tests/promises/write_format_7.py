"""Writes the directories of format 7 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout e6729711 && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_7 OLD

A new run replaces `format-7`; there is no reason for one as long as the files are there.
"""

from functools import partial
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from tests.promises.content_7 import BROKER, CURSOR, FLUSHED, FORWARDED, READINGS, SHARED, SINGLE, TOPIC, UNFLUSHED
from tests.promises.surface import run
from tests.promises.write_format_5 import write_cluster
from tests.promises.writing import create, old_server, write_format

FORMAT_7 = Path(__file__).resolve().parent / "format-7"
FLUSH_EACH = f"""
import os, sys, kstore
log = kstore.Log.open(sys.argv[1], shared=sys.argv[1].endswith({SHARED!r}))
for value in {READINGS!r}:
    log.append(value)
    log.flush()
"""
CLOSE, DIE = "log.close()", "os._exit(0)"
POWER_CUT = f"""
import glob, os, sys, kstore
log = kstore.Log.open(sys.argv[1])
log.extend({FLUSHED!r})
log.flush()
(segment,) = glob.glob(sys.argv[1] + "/*/*.log")
flushed_bytes = os.path.getsize(segment)
log.extend({UNFLUSHED!r})
cursor = log.cursor({CURSOR!r})
list(cursor)
cursor.commit(flush=True)
os.truncate(segment, flushed_bytes)
os._exit(0)
"""
RECOVERY = "import sys, kstore; kstore.Log.open(sys.argv[1]).close()"


def write_broker(checkout: Path, directory: Path, *, is_killed: bool) -> None:
    with old_server(checkout, directory, {}) as server:
        create(server.bootstrap, NewTopic(TOPIC, 1, config={"preallocate": "true", "flush.messages": "1"}))
        producer = Producer({"bootstrap.servers": server.bootstrap, "linger.ms": 0})
        for value in READINGS:
            producer.produce(TOPIC, value)
            assert not producer.flush(30)
        server.kill() if is_killed else server.stop()


def write_alone(checkout: Path, directory: Path, *, is_killed: bool) -> None:
    directory.mkdir()
    for name in (SINGLE, SHARED):
        run(checkout, "-c", FLUSH_EACH + (DIE if is_killed else CLOSE), str(directory / name))
    run(checkout, "-c", POWER_CUT, str(directory / FORWARDED))
    if not is_killed:
        run(checkout, "-c", RECOVERY, str(directory / FORWARDED))
    write_broker(checkout, directory / BROKER, is_killed=is_killed)


if __name__ == "__main__":
    write_format(FORMAT_7, write_alone, partial(write_cluster, marks=()))
