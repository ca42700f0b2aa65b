"""The points in a store: lists, reads and expires them."""

import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import takewhile

from kstore.client.stores.background import map_ahead
from kstore.client.stores.opening import open_store
from kstore.client.stores.store import Listed
from kstore.errors import BackupError
from kstore.log.dirs.mounts import refuse_unmounted
from kstore.operations.backups.points.layout import (
    CURRENT,
    DATA,
    MAX_CURRENT_BYTES,
    MAX_HEADER_BYTES,
    POINTS,
    Chain,
    Current,
    DamagedObjectError,
    Header,
    State,
    apply_point,
    is_intact,
    parse_header,
    point_key,
    sequence_of,
)
from kstore.operations.backups.target import check_apart

MAX_POINT_BYTES = 1 << 30


class History:
    """Its methods raise StoreError and BackupError."""

    def __init__(self, address: str, *, endpoint: str | None, region: str | None) -> None:
        if (endpoint or region) and not address.startswith("s3://"):
            raise ValueError("an endpoint and a region apply only to an address that begins with s3://")
        self.store = open_store(address, endpoint=endpoint, region=region, is_patient=True)
        self.address = self.store.address

    def prepare(self, roots: Iterable[str] = ()) -> None:
        """Creates the place of a new backup of these directories. A disk that is not mounted gets none."""
        if self.address.startswith("file://"):
            check_apart(roots, path := os.path.realpath(self.address.removeprefix("file://")))
            refuse_unmounted(path)
            if not os.path.isdir(os.path.dirname(path)):
                raise BackupError(f"{os.path.dirname(path)} does not exist: create it, or mount its disk")
        self.store.prepare()

    def require_unused(self) -> None:
        """For an address without points. It may be the parent of the intended one."""
        if others := set(self.store.list_folders("")) - {POINTS, DATA}:
            raise BackupError(f"{self.address} contains {min(others)}, and is not a backup: name an unused prefix")

    def sequences(self) -> list[int]:
        """Those of the points, in ascending order."""
        return [int(each.name) for each in self._objects(POINTS) if each.name.isdecimal()]

    def require_sequences(self) -> list[int]:
        """The newest one may be that of a missing point, which the backup has confirmed."""
        sequences, confirmed = self.sequences(), self.read_current().sequence
        if not sequences:
            raise BackupError(f"{self.address} contains no backup")
        return [*sequences, confirmed] if confirmed > sequences[-1] and self.is_missing(confirmed) else sequences

    def is_missing(self, sequence: int) -> bool:
        return self.store.read_range(point_key(sequence), 0, 1) is None

    def pack_sizes(self) -> dict[str, int]:
        return {each.name: each.size for each in self._objects(DATA)}

    def _objects(self, folder: str) -> Iterator[Listed]:
        return (each for each in self.store.list_files(folder) if sequence_of(each.name) >= 0)

    def read_header(self, sequence: int) -> Header | None:
        """None if the point is missing or damaged."""
        return parse_header(self.store.read_range(point_key(sequence), 0, MAX_HEADER_BYTES) or b"", sequence)

    def read_state(self, sequence: int) -> tuple[Header, State]:
        """Raises DamagedObjectError."""
        header, content = self._read_point(sequence)
        state = None
        for _, earlier in map_ahead(self._read_point, range(header.base, sequence)):
            state = apply_point(state, earlier)
        return header, apply_point(state, content)

    def _read_point(self, sequence: int) -> tuple[Header, bytes]:
        stored = self.store.read(key := point_key(sequence), MAX_POINT_BYTES)
        header = None if stored is None else parse_header(stored.content, sequence)
        if stored is None or header is None or not is_intact(stored.content, header):
            raise DamagedObjectError(f"{self.address}/{key} is {'damaged' if stored else 'missing'}", sequence)
        return header, stored.content

    def missing_packs(self, state: State, sizes: dict[str, int]) -> list[str]:
        return [name for name, pack in state.packs.items() if sizes.get(name) != pack.size]

    def read_current(self) -> Current:
        return self.read_current_with_version()[0]

    def read_current_with_version(self) -> tuple[Current, str | None]:
        """The version is None if the object does not exist."""
        if (stored := self.store.read(CURRENT, MAX_CURRENT_BYTES)) is None:
            return Current(), None
        with suppress(ValueError, TypeError, AttributeError):
            fields, defaults = json.loads(stored.content), Current._field_defaults
            return Current(*(type(each)(fields.get(name, each)) for name, each in defaults.items())), stored.version
        return Current(), stored.version

    def swap_current(self, current: Current, version: str | None) -> str:
        """Returns the new version. Raises SwapConflictError."""
        return self.store.swap(CURRENT, json.dumps(current._asdict()).encode(), version)

    def remove_before(self, chain: Chain, last_complete: int) -> None:
        """Removes the earlier points, and each pack that only they or failed attempts have needed.

        No point takes up a pack again that its predecessor has dropped. So a later point needs only the packs of this
        one, and later ones. The points go first, so that none is ever listed without its packs. The last complete
        point stays with those that it builds on, however old it is.
        """
        with suppress(DamagedObjectError):  # The earlier points are then the better ones.
            needed, spared = set(self.read_state(chain.base)[1].packs), range(0)
            if 0 < last_complete < chain.base and not self.is_missing(last_complete):
                header, state = self.read_state(last_complete)
                needed, spared = needed | state.packs.keys(), range(header.base, last_complete + 1)
            points = reversed(self._names_below(POINTS, chain.base))
            self._delete(POINTS, (each for each in points if sequence_of(each) not in spared))
            self._delete(DATA, (each for each in self._names_below(DATA, chain.base + 1) if each not in needed))

    def _names_below(self, folder: str, sequence: int) -> list[str]:
        return list(takewhile(lambda name: sequence_of(name) < sequence, (each.name for each in self._objects(folder))))

    def _delete(self, folder: str, names: Iterable[str]) -> None:
        self.store.delete([f"{folder}/{name}" for name in names])
