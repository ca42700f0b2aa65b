"""A healthy log is never called damaged. `make chaos` also scrubs beside truncations and failures."""

import random
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from kstore.log.checks.survey import survey
from kstore.server.healing.workers import subject_of
from tests.damage.ward import KEY, Ward
from tests.log.build import batch, open_log

TESTS = Path(__file__).parents[1]
STORED = [
    *sorted(TESTS.glob("promises/format-*")),
    *(TESTS / "golden" / f"kafka-{each}" for each in ("3.9.1", "3.9.1-zookeeper", "4.3.0")),
]


@pytest.mark.parametrize("stored", STORED, ids=lambda path: path.name)
def test_files_of_kafka_and_of_each_release(tmp_path, stored):
    partitions = {each.parent for each in shutil.copytree(stored, tmp_path / "copy").rglob("0*.log")}
    assert partitions
    for path in partitions:
        with closing(open_log(path, clean_shutdown=(path.parent / ".kafka_cleanshutdown").exists())) as log:
            for segment in log.segments:
                found = survey(subject_of(log, segment), lambda _: None, chunk_size=4096)
                assert not any([found.holes, found.doubtful_runs, found.needs_indexes]), (path, segment.base_offset)
                segment.largest_timestamp()
                assert segment.is_time_confirmed


def test_copy_of_a_log_that_was_once_compacted(tmp_path):
    with Ward(tmp_path) as ward:
        ward.write(random.Random(3), is_compacted=True)
        ward.compact(leader := ward.leader)
        ward.configure(cleanup_policy="delete")
        empty = next(node for node in ward.all if node is not leader)
        ward.nodes.stop(empty)
        shutil.rmtree(Path(empty.path, str(KEY)))
        ward.nodes.start(empty)
        ward.scrub()
        ward.wait(lambda: not any(node.host.app.tasks.healer.cases for node in ward.all), "the end of all doubts")
        assert ward.content(empty)[0] == ward.content(leader)[0]
        assert [node.context.damage.found for node in ward.all] == [0, 0, 0]


@pytest.mark.parametrize("change", ["retention", "compaction", "truncation", "append", "deletion", "move"])
def test_change_during_a_check(tmp_path, monkeypatch, change):
    with Ward(tmp_path, 1) as ward:
        ward.write(random.Random(4), is_compacted=True)
        other = ward.add_directory(ward.leader)
        node, log = ward.leader, ward.log(ward.leader)
        now_ms = node.context.clock.now_ms()
        changes = {
            "retention": lambda: node.host.do(
                lambda: (log.maybe_increment_log_start_offset(100), log.delete_old_segments(now_ms))
            ),
            "compaction": lambda: ward.compact(node),
            "truncation": lambda: node.host.do(lambda: log.truncate_to(10, now_ms=now_ms)),
            "move": lambda: ward.move(node, other),
            "append": lambda: ward.append([batch() for _ in range(100)]),
            "deletion": lambda: ward.admin.delete_topics([KEY.topic])[KEY.topic].result(30),
        }

        def survey_late(subject, _pace, **options):
            changes.pop(change)()
            return survey(subject, lambda _: None, **options)

        monkeypatch.setattr("kstore.server.healing.healer.survey", survey_late)
        healer = node.host.app.tasks.healer
        segment = log.segments.active if change == "append" else log.segments.first
        assert node.host.run(healer.check(log, segment)) == (change == "append")
        assert not healer.cases
        assert not node.context.damage.found
