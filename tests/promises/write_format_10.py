"""Writes the directories of format 10 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout f19069f6 && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_10 OLD

A new run replaces `format-10`; there is no reason for one as long as the files are there.
"""

import os
import shutil
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewTopic

from tests.judge.records import write
from tests.promises.content_10 import GROUP, JOURNALED, JOURNALED_OFFSET, PARTITIONS, SYNCED, SYNCED_OFFSET, TOPIC
from tests.promises.writing import create, old_server, wait_for

FORMAT_10 = Path(__file__).resolve().parent / "format-10"
# The size of a journal's files on a small disk. The rounds need only their first blocks.
JOURNAL_FILE_BYTES = 1024 * 1024


def write_and_commit(bootstrap: str, values: list[bytes], offset: int) -> None:
    for partition in range(PARTITIONS):
        for value in values:
            write(bootstrap, TOPIC, [value], partition)
    with closing(Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP})) as consumer:
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)


def write_killed(checkout: Path, directory: Path) -> dict[Path, int]:
    """Returns the synced size of each segment. Only the first flush of a segment does not use the journal."""
    with old_server(checkout, directory, {"kstore.durable": "true", "offsets.topic.num.partitions": "1"}) as server:
        wait_for(lambda: "the journal is ready" in server.log_text(), "the journal is ready")
        create(server.bootstrap, NewTopic(TOPIC, PARTITIONS))
        write_and_commit(server.bootstrap, SYNCED, SYNCED_OFFSET)
        segments = [*directory.glob(f"{TOPIC}-*/*.log"), *directory.glob("__consumer_offsets-0/*.log")]
        sizes = {segment.relative_to(directory): segment.stat().st_size for segment in segments}
        write_and_commit(server.bootstrap, JOURNALED, JOURNALED_OFFSET)
        server.kill()
    for file in (directory / "kstore_journal").iterdir():
        os.truncate(file, JOURNAL_FILE_BYTES)
    return sizes


def main(checkout: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        sizes = write_killed(checkout, Path(name, "killed"))
        shutil.rmtree(FORMAT_10, ignore_errors=True)
        for how in ("killed", "power-cut"):
            ignore = shutil.ignore_patterns(".kstore_reserve", "*.run")
            shutil.copytree(Path(name, "killed"), FORMAT_10 / how, ignore=ignore)
    for segment, size in sizes.items():
        os.truncate(FORMAT_10 / "power-cut" / segment, size)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
