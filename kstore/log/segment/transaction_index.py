"""Transaction index: the aborted transactions whose marker lies in one segment.

A fetch response at read_committed lists the aborted transactions of its range. The file is created with the first
entry. Entries increase in last offset, which is the offset of the marker (TransactionIndex.java, AbortedTxn.java).

    version i16 = 0 | producer id i64 | first offset i64 | last offset i64 | last stable offset i64
"""

from bisect import bisect_left
from operator import attrgetter
from struct import Struct
from typing import NamedTuple, Protocol

from kstore.errors import CorruptIndexError

ENTRY = Struct(">hqqqq")
VERSION = 0
LAST_OFFSET = attrgetter("last_offset")


class AbortedTxn(NamedTuple):
    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


def parse_aborted(content: bytes, name: str) -> list[AbortedTxn]:
    """The whole entries. Raises CorruptIndexError."""
    entries = []
    for version, *fields in ENTRY.iter_unpack(content[: len(content) - len(content) % ENTRY.size]):
        if version != VERSION:
            raise CorruptIndexError(f"transaction index {name} has an entry of version {version}")
        entries.append(AbortedTxn(*fields))
    return entries


class TxnIndexDirectory(Protocol):
    """The directory of the index file."""

    def read_file(self, name: str) -> bytes | None: ...

    def append_file(self, name: str, content: bytes, position: int) -> None: ...

    def truncate_file(self, name: str, size: int) -> None: ...

    def replace_file(self, name: str, content: bytes) -> None: ...

    def delete(self, name: str) -> bool: ...


class TransactionIndex:
    """The aborted transactions of one segment. The file is read at the first use.

    If the disk is full, an entry stays in memory until the next append or flush writes it, because the log already has
    its marker and readers need it.
    """

    __slots__ = (
        "_directory",
        "_entries",
        "_is_outdated",
        "_torn_bytes",
        "_written",
        "base_offset",
        "may_have_file",
        "name",
    )

    def __init__(self, directory: TxnIndexDirectory, name: str, base_offset: int, *, exists: bool) -> None:
        self._directory = directory
        self.name = name
        self.base_offset = base_offset
        # Unlike `exists`, this is also true for the empty file that a truncation or a failed write leaves.
        self.may_have_file = exists
        self._entries: list[AbortedTxn] | None = None if exists else []
        self._written = 0
        self._torn_bytes = 0
        # True from `begin_again` until a flush has replaced the file.
        self._is_outdated = False

    def copy(self) -> TransactionIndex:
        """A copy for another thread, without later entries."""
        copy = TransactionIndex(self._directory, self.name, self.base_offset, exists=True)
        if self._entries is not None:
            copy._entries = list(self._entries)
            copy._written = self._written
        return copy

    def entries(self) -> list[AbortedTxn]:
        if self._entries is None:
            content = self._directory.read_file(self.name) or b""
            self._torn_bytes = len(content) % ENTRY.size
            self._entries = parse_aborted(content, self.name)
            self._written = len(self._entries)
        return self._entries

    def append(self, txn: AbortedTxn) -> None:
        self.extend([txn])

    def extend(self, txns: list[AbortedTxn]) -> None:
        entries = self.entries()
        for txn in txns:
            if entries and entries[-1].last_offset >= txn.last_offset:
                raise ValueError(f"aborted transaction {txn} is not after {entries[-1]} in {self.name}")
            entries.append(txn)
        if not self._is_outdated:
            self.flush()

    def flush(self) -> None:
        """Writes entries that are only in memory to the file."""
        entries = self._entries
        if entries is None or self.is_written:
            return
        if not entries:
            self.reset()
            return
        content = b"".join(ENTRY.pack(VERSION, *txn) for txn in entries[self._written :])
        self.may_have_file = True
        if self._is_outdated:
            self._directory.replace_file(self.name, content)
        else:
            self._directory.append_file(self.name, content, self._written * ENTRY.size)
        self._written, self._is_outdated = len(entries), False

    def collect(self, fetch_offset: int, upper_bound_offset: int) -> tuple[list[AbortedTxn], bool]:
        """The aborted transactions that overlap [fetch_offset, upper_bound_offset), and True if later segments have no
        more of them."""
        found = []
        entries = self.entries()
        for index in range(bisect_left(entries, fetch_offset, key=LAST_OFFSET), len(entries)):
            txn = entries[index]
            if txn.first_offset < upper_bound_offset:
                found.append(txn)
            if txn.last_stable_offset >= upper_bound_offset:
                return found, True
        return found, False

    def truncate_to(self, offset: int) -> None:
        """Removes the transactions whose marker is at `offset` or later."""
        entries = self.entries()
        kept = [txn for txn in entries if txn.last_offset < offset]
        if len(kept) < len(entries):
            self._entries = kept
            if len(kept) < self._written:
                self._directory.truncate_file(self.name, len(kept) * ENTRY.size)
                self._written = len(kept)

    def reset(self) -> None:
        self._directory.delete(self.name)
        self.may_have_file = False
        self.begin_again()

    def begin_again(self) -> None:
        """Drops the entries. The file stays until a flush replaces it as a whole, so no crash leaves a part of it."""
        self._entries, self._is_outdated = [], self.may_have_file
        self._written = self._torn_bytes = 0

    def sanity_check(self) -> None:
        """Raises CorruptIndexError if the entries are out of order or have impossible offsets."""
        previous = self.base_offset - 1
        for txn in self.entries():
            # An entry of zeros, left by a power loss, fails this check, because its marker is not after its first
            # record.
            if (
                txn.last_offset <= previous
                or not 0 <= txn.first_offset < txn.last_offset
                or txn.last_stable_offset > txn.last_offset + 1
            ):
                raise CorruptIndexError(f"{txn} in {self.name} does not follow offset {previous}")
            previous = txn.last_offset
        if self._torn_bytes:
            # Treat a torn entry as damage, because without it readers would take aborted records for committed.
            raise CorruptIndexError(f"the last entry of {self.name} is torn: {self._torn_bytes} bytes")

    @property
    def is_written(self) -> bool:
        return self._entries is None or (self._written == len(self._entries) and not self._is_outdated)

    @property
    def exists(self) -> bool:
        return self._entries is None or self._written > 0

    @property
    def may_have_entries(self) -> bool:
        """Unlike `exists`, this is also true for an entry that a full disk has refused."""
        return self._entries is None or bool(self._entries)
