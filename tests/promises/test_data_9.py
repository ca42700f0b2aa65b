"""The export of format 9 can be imported, and the notes of its logs and the hints of its archive keep their meaning."""

import json
import shutil
from contextlib import closing
from pathlib import Path

import pyarrow
import pytest

import kstore
from tests.judge.kstore import KstoreServer
from tests.judge.records import values_in, write
from tests.log.build import open_log
from tests.promises import content_9 as content
from tests.promises.content_8 import LOGS, address_of
from tests.promises.content_9 import ARCHIVED, EVENTS, EXPORT, IMPORTED, SAVED, SCHEMAS, broker_settings
from tests.promises.test_data_8 import archived_values, command
from tests.promises.writing import wait_for

FORMAT_9 = Path(__file__).resolve().parent / "format-9"


@pytest.fixture
def directory(tmp_path):
    return shutil.copytree(FORMAT_9, tmp_path / "copy")


def import_to(server, directory, *options):
    return command("cluster", "import", str(directory / EXPORT), "--execute", *options, "-b", server.bootstrap)


def test_new_broker_imports_the_export(directory):
    with KstoreServer(directory / "new", overrides=broker_settings(directory)) as server:
        command("remote", "init", address_of(directory), "-b", server.bootstrap)
        assert f"{content.USER} needs a password" in import_to(server, directory, "--store", address_of(directory))
        assert values_in(server.bootstrap, EVENTS, offset=1) == list(ARCHIVED)
        command("cluster", "export", str(directory / "again"), "-b", server.bootstrap)
    before, after = (json.loads((directory / each / "cluster.json").read_text()) for each in (EXPORT, "again"))
    for part in ("groups", "acls", "quotas"):
        assert len(before[part]) == 1
        assert after[part] == before[part]
    with kstore.LogStore.open(directory / "new", readonly=True) as store:
        found = [(each.key, each.value, list(each.headers)) for each in store.log(SCHEMAS)]
    assert found == [(key, value, content.HEADERS) for key, value in SAVED]


def test_repeated_import_knows_that_it_has_finished(directory):
    with KstoreServer(directory / IMPORTED, overrides=broker_settings(directory)) as server:
        write(server.bootstrap, EVENTS, [b"new"])
        import_to(server, directory)
        assert values_in(server.bootstrap, EVENTS) == [b"new"]
        assert values_in(server.bootstrap, SCHEMAS) == [value for _, value in SAVED]


def test_broker_serves_and_continues_its_archive(directory):
    with KstoreServer(directory / LOGS, overrides=broker_settings(directory)) as server:
        write(server.bootstrap, EVENTS, [b"new"])
        assert values_in(server.bootstrap, EVENTS, offset=1) == [*ARCHIVED, b"new"]
        wait_for(lambda: archived_values(directory, EVENTS) == [*ARCHIVED, b"new"], "the tail is uploaded")


def test_log_remembers_where_tiering_began(directory):
    with closing(open_log(directory / LOGS / f"{EVENTS}-0", clean_shutdown=False)) as log:
        assert log.tiered_note.deleted_offset == 1


def test_time_hints_hide_no_late_record(directory):
    with kstore.LogStore.open(address_of(directory), readonly=True) as archive:
        found = pyarrow.table(archive.log(EVENTS, 0).scan(before=ARCHIVED[b"early"]))
    assert found["value"].to_pylist() == [b"late"]
