"""Sends the new bytes of one point. A large extent is a pack of its own, and small ones share packs."""

import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from hashlib import sha256

from zlib_ng.zlib_ng import crc32

from kstore.client.stores.background import Call
from kstore.client.stores.store import ObjectStore, StoreError
from kstore.operations.backups.points.layout import DATA, Extent, Pack, pack_name

MAX_EXTENT_BYTES = 8 << 20
# An extent of this size is never sent again. It leaves the store as soon as no point has its file.
LARGE_BYTES = 4 << 20
SHARED_PACK_BYTES = 16 << 20
# The source is read while packs of this size are on their way.
UPLOADING_BYTES = 20 << 20


class Packer:
    """Uploads the new bytes of one point as packs. Its methods raise StoreError."""

    def __init__(
        self, store: ObjectStore, sequence: int, now_ms: int, present: dict[str, int], advance: Callable[[int], None]
    ) -> None:
        """`present` maps the packs that are already in the store to their sizes, so that they are not sent again.

        An earlier attempt to add this point may have uploaded them. The packer adds its own uploads to `present`.
        """
        self._store, self._sequence, self._now_ms = store, sequence, now_ms
        self._present = present
        self._advance = advance
        # The name and the content of the unfinished shared packs, by `is_sealed`.
        self._open: dict[bool, tuple[str, bytearray]] = {}
        self.packs: dict[str, Pack] = {}
        # No other attempt can use these packs, because their names are random.
        self._shared_keys: list[str] = []
        self._uploads: deque[tuple[str, Call[None]]] = deque()
        self.sent_bytes = 0

    def add(self, data: bytes | memoryview, *, is_sealed: bool = False, is_alone: bool = False) -> Extent:
        """Bytes of sealed segments stay longer than others, so they do not share a pack with them."""
        if is_alone or len(data) >= LARGE_BYTES:
            self._send(name := pack_name(self._sequence, sha256(data).hexdigest()[:32]), bytes(data))
            return Extent(name, 0, len(data), crc32(data))
        if is_sealed not in self._open:
            self._open[is_sealed] = pack_name(self._sequence, os.urandom(8).hex()), bytearray()
        name, content = self._open[is_sealed]
        extent = Extent(name, len(content), len(data), crc32(data))
        content += data
        if len(content) >= SHARED_PACK_BYTES:
            self._send_shared(is_sealed)
        return extent

    def finish(self) -> None:
        """Returns when the store has all packs."""
        for is_sealed in list(self._open):
            self._send_shared(is_sealed)
        self._wait(0)

    def remove_shared_packs(self) -> None:
        """For an attempt that has failed. A lasting fault would otherwise fill the store."""
        while self._uploads:
            with suppress(StoreError):
                self._wait(0)
        with suppress(StoreError):
            self._store.delete(self._shared_keys)

    def _send_shared(self, is_sealed: bool) -> None:
        name, content = self._open.pop(is_sealed)
        self._shared_keys.append(f"{DATA}/{name}")
        self._send(name, content)

    def _send(self, name: str, content: bytes | bytearray) -> None:
        self.packs[name] = Pack(len(content), self._now_ms)
        if self._present.get(name) == len(content):
            self._advance(len(content))
            return
        self._wait(UPLOADING_BYTES - len(content))
        self._uploads.append((name, Call(partial(self._store.write, f"{DATA}/{name}", content))))

    def _wait(self, most_bytes: int) -> None:
        while self._uploads and sum(self.packs[name].size for name, _ in self._uploads) > most_bytes:
            name, upload = self._uploads.popleft()
            upload.result()
            size = self._present[name] = self.packs[name].size
            self.sent_bytes += size
            self._advance(size)
