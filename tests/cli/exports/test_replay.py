"""What a replay makes of saved records, and of the offsets in them."""

import json
from pathlib import Path
from random import Random

import pytest

from kstore._native.batches.batch import iter_batches
from kstore._native.compression_types import GZIP, NONE, ZSTD
from kstore.cli.admin.changes import commit_offsets
from kstore.cli.inspection.records import fetch
from kstore.model import READ_COMMITTED
from tests.cli.exports.sites import EXPORT, IMPORT, edit, numbered, saved


def edit_lines(change):
    path = Path("saved", saved()["topics"]["t"]["records"]["file"])
    rows = change([json.loads(line) for line in path.read_text().splitlines()])
    path.write_text("".join(f"{json.dumps(row)}\n" for row in rows))
    edit(lambda export: export["topics"]["t"]["records"].update(checksum=None))


def batches_of(site):
    (chunk,) = site.ask(fetch, {("t", 0): 0}, READ_COMMITTED)
    return list(iter_batches(chunk.data, allow_partial_tail=True))


def test_groups_continue_at_their_next_record(old, new):
    """The gaps are like those of retention, compaction and transactions."""
    translated = {0: 0, 2: 0, 3: 1, 4: 2, 5: 2, 6: 2, 7: 3, 8: 4, 10: 4, 50: 4}
    old.create("t", 2)
    old.write("t", numbered(10))
    for offset in translated:
        old.ask(commit_offsets, f"at-{offset}", {("t", 0): offset}, {("t", 0): "note"})
    old.commit("workers", "t", 7, is_shared=True)
    old.run(EXPORT, "--records=t")
    edit_lines(lambda rows: [each for each in rows if each["offset"] in (2, 3, 6, 7)])
    output = new.run(IMPORT).out
    assert {offset: new.offsets(f"at-{offset}", "t")[0] for offset in translated} == translated
    assert new.offsets("workers", "t") == [3, 0]
    assert "group at-2: starts t-0, t-1 at the first offset" in output
    assert "group at-50: continues t, lowered in t-0 from 50 to 10; starts t-1 at the first offset" in output
    new.run("cluster export again")
    notes = {name: each["offsets"]["t"][0]["metadata"] for name, each in saved("again")["groups"].items()}
    assert (notes["at-5"], notes["at-50"]) == ("note", "")


def test_added_line_without_an_offset_counts_as_unread(exported, new):
    edit_lines(lambda rows: [*rows[:2], {"partition": 0, "value": "added"}, *rows[2:]])
    new.run(IMPORT)
    assert new.offsets("g", "t") == [2, 0]


@pytest.mark.parametrize(
    ("distance", "limit", "compression", "fits"),
    [(100, -1, GZIP, True), (100, 50_000, GZIP, True), (50_000, 60_000, ZSTD, True), (400_000, 60_000, NONE, False)],
)
def test_replay_compresses_as_much_as_the_size_limit_needs(old, new, distance, limit, compression, fits):
    """The value repeats after `distance` bytes, and gzip looks back only 32 KiB."""
    records = [(1, None, Random(1).randbytes(distance) * (400_000 // distance), [])]
    old.create("t", retention_bytes=limit, retention_ms=-1)
    old.write("t", records, compression=ZSTD)
    old.run(EXPORT, "--records=t")
    losses = new.run(IMPORT).out.partition("did not come back")[2]
    assert ("retention.bytes" not in losses, new.read("t")) == (fits, records)
    (batch,) = batches_of(new)
    assert (batch.compression, limit < 0 or batch.size_in_bytes <= limit) == (compression, fits)
