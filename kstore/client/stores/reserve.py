"""The object that keeps space for manifests and marks, which precede each deletion (rule keep-reserve).

All brokers of a cluster share it, and none uploads without it. So no backlog takes the space that its deletion frees.
The functions raise StoreError.
"""

from collections.abc import Callable
from hashlib import shake_128

from kstore.client.stores.initializing import require_initialized
from kstore.client.stores.store import ObjectStore, StoreFullError
from kstore.remote.names import reserve_key

RESERVE_BYTES = 1 << 20


def ensure_reserve(store: ObjectStore, cluster_id: str, manifest_bytes: int) -> None:
    key, size = reserve_key(cluster_id), RESERVE_BYTES * (1 + 2 * manifest_bytes // RESERVE_BYTES)
    if not store.read_range(key, size - 1, 1):
        require_initialized(store, cluster_id)
        store.write(key, shake_128().digest(size))  # A store that compresses would keep no space for zeros.


def write_with_reserve[Result](store: ObjectStore, cluster_id: str, write: Callable[[], Result]) -> Result:
    try:
        return write()
    except StoreFullError:
        store.delete([reserve_key(cluster_id)])
        return write()
