"""`store.json`, which shows that a cluster has the right address.

A wrong, emptied or unmounted store looks like one without archives. So no key counts as absent unless this file is
there, and the file is only created on purpose.
"""

import json
import os
from collections.abc import Callable
from contextlib import suppress

from kstore.client.stores.store import ObjectStore, StoreError, SwapConflictError
from kstore.log.storage.directory import shell_word
from kstore.remote.envelope import VERSION
from kstore.remote.names import store_file_key


class NotInitializedError(StoreError):
    pass


def is_initialized(store: ObjectStore, cluster_id: str) -> bool:
    return store.read(store_file_key(cluster_id), 1 << 16) is not None


def require_initialized(store: ObjectStore, cluster_id: str) -> None:
    if not is_initialized(store, cluster_id):
        raise NotInitializedError(
            f"{store.address}/{store_file_key(cluster_id)} does not exist. Check the address and that the store is"
            f" mounted; for a new store, run `kstore remote init {shell_word(store.address)}`"
        )


def initialize(store: ObjectStore, cluster_id: str, after_test: Callable[[], None] = lambda: None) -> None:
    """Tests all that a broker needs of the store, and then creates the file. Raises StoreError."""
    store.prepare()
    folder = f"{cluster_id}/probe-{os.urandom(8).hex()}"
    try:
        _probe(store, folder)
    finally:
        with suppress(StoreError):
            store.delete_folder(folder)
    after_test()
    store.write(store_file_key(cluster_id), json.dumps({"version": VERSION, "cluster_id": cluster_id}).encode())


def _probe(store: ObjectStore, folder: str) -> None:
    key = f"{folder}/probe"

    def require(condition: bool, fault: str) -> None:
        if not condition:
            raise StoreError(f"{store.address} cannot be used, because {fault}")

    def content_after_swap(content: bytes, version: str | None) -> bytes | None:
        with suppress(SwapConflictError):
            store.swap(key, content, version)
        return store.read_range(key, 0, 100)

    require(content_after_swap(b"first", None) == b"first", "it does not return what was written")
    first = store.read(key, 100)
    version = first.version if first else ""
    require(content_after_swap(b"again", None) == b"first", "it ignores the condition If-None-Match of a write")
    require(content_after_swap(b"second", version) == b"second", "it refuses the condition If-Match of a write")
    require(content_after_swap(b"stale", version) == b"second", "it ignores the condition If-Match of a write")
    require([each.name for each in store.list_files(folder)] == ["probe"], "it does not list what was written")
    store.delete([key])
    require(store.read(key, 100) is None, "it still returns what was deleted")
