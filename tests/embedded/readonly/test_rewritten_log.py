"""A read-only table notices that earlier records were replaced, even if the last batch is the same."""

import shutil
from contextlib import ExitStack

import pytest

import kstore
from kstore.cli.main import main
from tests.embedded.logs import NOW, first_segment, flip, open_log


def build(path, keys, *, is_store=False):
    shutil.rmtree(path, ignore_errors=True)
    with ExitStack() as stack:
        if is_store:
            (store := stack.enter_context(kstore.LogStore.open(path))).create("log")
        log = store.log("log") if is_store else stack.enter_context(open_log(path))
        for key in keys:
            log.append("value", key=key, timestamp_ms=NOW)
    return kstore.Log.open(path / "log-0", readonly=True)


@pytest.mark.parametrize("is_store", [False, True])
def test_table_follows_a_rebuilt_log(tmp_path, is_store):
    table = build(tmp_path, "abz", is_store=is_store).table()
    build(tmp_path, "acz", is_store=is_store)
    assert (table.get("c"), table.get("b")) == (b"value", None)


def test_table_follows_a_truncation_that_ends_with_the_same_batch(tmp_path):
    table = build(tmp_path, "abz").table()
    with open_log(tmp_path) as log:
        log.truncate_to(1)
        for key in "cz":
            log.append("value", key=key, timestamp_ms=NOW)
    assert table.get("c") == b"value"


def test_table_drops_the_keys_that_a_repair_gives_up(tmp_path):
    table = (log := build(tmp_path, "abz")).table()
    flip(first_segment(log), 70)
    main(["log", "repair", str(tmp_path), "--give-up", "--execute"])
    assert (len(table), list(table)) == (2, [b"b", b"z"])
