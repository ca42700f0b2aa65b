"""What brokers rely on, for both kinds of stores."""

import threading
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from kstore.client.stores.initializing import NotInitializedError, initialize, require_initialized
from kstore.client.stores.opening import open_store
from kstore.client.stores.store import StoreError, SwapConflictError


@pytest.fixture(params=["directory", pytest.param("s3", marks=[pytest.mark.minio, pytest.mark.extended])])
def address(request, tmp_path):
    return request.getfixturevalue("minio").new_bucket() if request.param == "s3" else tmp_path.as_uri()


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
    assert list(store.list_files("t/1")) == [("a", 2), ("b", 2)]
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
