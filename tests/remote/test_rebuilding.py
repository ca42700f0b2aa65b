from kstore.log.partition.leader_epoch import EpochEntry
from kstore.remote.manifest import Manifest, decode_manifest
from kstore.remote.objects import BatchId, Block, Footer
from kstore.remote.rebuilding import FoundObject, in_place_of_lost, rebuild
from kstore.remote.recovery import longest_retention
from kstore.remote.rows import HOLE


def stored(first, end, *, claim=1, start=0):
    """Its leader epoch is its claim number."""
    footer = Footer(start, BatchId(claim, 1), [Block(first, end, 0, 100, 5, 0)], [], [EpochEntry(claim, first)])
    return FoundObject(footer.row(claim, 0), footer)


def rebuilt_rows(*found, manifest=None, damaged=()):
    objects = {each.row.name: each for each in found} | {each.row.name: None for each in damaged}
    result = rebuild(manifest or in_place_of_lost(Manifest("t"), objects), objects, gives_up=False)
    return [row[:3] for row in decode_manifest(result.manifest.encode()).rows]


def test_objects_that_were_cut_neither_fill_a_gap_nor_extend_the_end():
    found = stored(0, 10), stored(10, 30), stored(7, 12, claim=2), stored(15, 20, claim=2)
    assert rebuilt_rows(*found) == [(0, 7, 1), (7, 12, 2), (12, 15, HOLE), (15, 20, 2)]


def test_object_of_an_earlier_epoch_does_not_replace_a_missing_one():
    missing = stored(0, 10, claim=2)
    manifest = Manifest("t").with_rows([missing.row], missing.epochs, BatchId(), b"")
    assert rebuilt_rows(stored(0, 10), manifest=manifest) == [(0, 10, 2)]


def test_cut_records_of_a_restored_object_do_not_return():
    cut, later = stored(0, 10, claim=0), stored(7, 12, claim=0)
    assert rebuilt_rows(cut, later) == [(0, 7, 0), (7, 12, 0)]
    manifest = Manifest("t").with_rows([cut.row._replace(end_offset=7), later.row], cut.epochs, BatchId(), b"")
    assert rebuild(manifest, {cut.row.name: cut}, gives_up=False).lost == [range(7, 12)]


def test_cut_object_does_not_stand_in_for_its_damaged_replacement():
    rows = rebuilt_rows(stored(0, 10), stored(10, 30), stored(20, 30, claim=2), damaged=[stored(10, 20, claim=2)])
    assert rows == [(0, 10, 1), (10, 20, HOLE), (20, 30, 2)]


def test_overlapping_uploads_serve_each_offset_once():
    assert rebuilt_rows(stored(0, 5), stored(0, 10), stored(10, 15)) == [(0, 5, 1), (5, 10, 1), (10, 15, 1)]


def test_lost_manifest_begins_at_the_last_known_start():
    assert rebuilt_rows(stored(0, 10), stored(10, 20, start=4)) == [(4, 10, 1), (10, 20, 1)]
    assert rebuilt_rows(stored(10, 20, start=4)) == [(10, 20, 1)]


def test_damaged_objects_at_both_ends_become_holes():
    rows = rebuilt_rows(stored(5, 10), damaged=[stored(0, 5), stored(10, 15)])
    assert rows == [(0, 5, HOLE), (5, 10, 1), (10, 15, HOLE)]


def test_unknown_retention_of_a_rebuilt_manifest_deletes_nothing():
    configs = [{"retention.ms": "9", "retention.bytes": "5"}, {"retention.ms": "10"}]
    assert longest_retention(configs) == {"retention.ms": "10", "retention.bytes": "-1"}
