"""What brokers rely on, for all kinds of stores."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

import kstore
from kstore.cli.main import main
from kstore.client.stores.catalog import find_topic
from kstore.client.stores.initializing import NotInitializedError, initialize, require_initialized
from kstore.client.stores.opening import open_store
from kstore.client.stores.store import StoreError, SwapConflictError
from tests.fix_tiered import TieredBroker, WatchedStore


@pytest.fixture
def store(address):
    return open_store(address)


def test_absent_key_is_not_an_error(store):
    assert store.read("a/b", 10) is store.read_range("a/b", 0, 10) is None
    assert not store.copy("a/b", "a/c")
    assert list(store.list_files("a")) == store.list_folders("a") == store.list_folders("") == []
    store.delete(["a/b"])
    store.delete_folder("a")


@pytest.mark.parametrize("size", [0, 100, 6 << 20])
def test_object_is_read_whole_in_ranges_and_as_a_copy(store, size):
    content = Random(size).randbytes(size)
    store.write("a/b", content)
    assert store.copy("a/b", "c/d")
    assert store.read("a/b", size).content == store.read("c/d", size).content == content
    for position in (0, max(0, size - 3), size, size + 50):
        assert store.read_range("a/b", position, 10) == content[position : position + 10]
    assert store.read_range("a/b", 0, 0) == b""


def test_oversized_object_has_a_version_but_no_content(store):
    store.write("a/b", b"12345")
    assert store.read("a/b", 4) == (b"", store.read("a/b", 5).version, 5)


@pytest.mark.parametrize("size", [1, 1 << 20])
def test_swap_needs_the_current_version(store, size):
    store.swap("a/m", b"1" * size, None)
    first = store.read("a/m", 0).version
    store.swap("a/m", b"2" * size, first)
    for version in (None, first):
        with pytest.raises(SwapConflictError):
            store.swap("a/m", b"3" * size, version)
    assert store.read("a/m", size).content == b"2" * size


def test_one_of_several_racing_swaps_wins(store):
    barrier, version = threading.Barrier(4), None

    def swap(content):
        barrier.wait()
        try:
            store.swap("a/m", content, version)
        except StoreError:
            return None
        return content

    with ThreadPoolExecutor(4) as threads:
        for race in range(8):
            winners = list(filter(None, threads.map(swap, [b"%d-%d" % (race, each) for each in range(4)])))
            content, version, _ = store.read("a/m", 100)
            assert winners == [content]


def test_lists_are_sorted_and_stay_within_their_folder(store):
    for key in ("t/1/b", "t/1/a", "t/10/c", "t/x", "tt/y"):
        store.write(key, b"12")
    assert [(each.name, each.size) for each in store.list_files("t/1")] == [("a", 2), ("b", 2)]
    assert all(abs(each.modified_ms / 1000 - time.time()) < 600 for each in store.list_files("t"))
    assert (store.list_folders(""), store.list_folders("t")) == (["t", "tt"], ["1", "10"])
    store.delete_folder("t/1")
    assert [each.name for each in store.list_files("")] == ["t/10/c", "t/x", "tt/y"]


@pytest.mark.parametrize("name", ["plain", "with space", "größe+~(1)"])
def test_store_is_initialized_at_its_own_address_only(address, store, name):
    inner = open_store(f"{address}/{name}/")
    initialize(inner, "cluster")
    require_initialized(inner, "cluster")
    assert inner.copy("cluster/store.json", "cluster/z")
    assert [each.name for each in inner.list_files("cluster")] == ["store.json", "z"]
    assert store.list_folders("") == [name]
    with pytest.raises(NotInitializedError, match="kstore remote init"):
        require_initialized(store, "cluster")


def test_known_version_is_not_downloaded(store):
    first = store.swap("a/m", b"1", None)
    assert store.read("a/m", 10, first) == (b"", first, 0)
    second = store.swap("a/m", b"2", first)
    assert store.read("a/m", 10, first) == (b"2", second, 1)
    store.delete(["a/m"])
    assert store.read("a/m", 10, second) is None


def test_adjacent_ranges_are_read_together(store):
    store.write("a/b", b"0123456")
    assert store.read_parts("a/b", 1, [2, 3, 4, 1]) == [b"12", b"345", b"6", b""]


@pytest.mark.parametrize("folder", ["InternalErrors", "SlowDown"])
def test_key_with_the_name_of_an_error_is_deleted(store, folder):
    store.write(f"{folder}/a", b"1")
    store.delete([f"{folder}/a", f"{folder}/absent"])
    assert not list(store.list_files(folder))


def test_topic_is_archived_served_restored_and_removed(address, store, start_broker, tmp_path):
    tiered = TieredBroker(start_broker, WatchedStore(tmp_path / "unused"), tmp_path / "data")
    tiered.overrides["rsm.config.url"] = address
    assert tiered.create().fill(23).settle().local_start == 20
    assert tiered.start().read() == list(range(23))
    assert tiered.delete_records(7) == (0, 7)
    assert main(["remote", "restore", address, "t", "--as", "copy", "-b", f"127.0.0.1:{tiered.broker.port}"]) == 0
    tiered.settle().broker.stop()
    folder = find_topic(store, "t").folder
    store.delete([f"{folder}/{each.name}" for each in store.list_files(folder)])  # The folder may remain.
    assert main(["remote", "rebuild", address, "copy", "--give-up"]) == main(["log", "verify", address]) == 0
    with kstore.LogStore.open(address, readonly=True) as archive:
        assert ("t" in archive, archive.topics) == (False, {"copy": 1})
        assert [record.offset for record in archive.log("copy")] == list(range(7, 20))


def test_version_covers_the_last_byte(store):
    version = store.swap("a/m", bytes(200_000), None)
    store.write("a/m", bytes(199_999) + b"1")
    assert store.read("a/m", 200_000, version).content.endswith(b"1")
