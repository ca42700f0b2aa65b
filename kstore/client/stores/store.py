"""What tiered storage needs of a store. A key is a relative path, such as `CLUSTER_ID/store.json`."""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import NamedTuple

from kstore.errors import KafkaStorageError


class StoreError(KafkaStorageError):
    """The store has failed or refused a request. A write may have happened all the same, or may happen later."""


class SwapConflictError(StoreError):
    """The stored version was another one. That may be the result of this swap, if the client had to repeat it."""


class StoreBusyError(StoreError):
    """The store throttles its clients, or has failed in a way that usually passes."""


class NoResponseError(StoreError):
    """The store is silent or unreachable. A wrong address looks the same."""


class StoreFullError(StoreError):
    """The store has no space for a write, or a quota is used up."""

    def __init__(self, message: str) -> None:
        advice = "add space, or lower a topic's retention. With versioning, only expiring old versions frees space"
        super().__init__(f"{message}; the store is full: {advice}")


class Stored(NamedTuple):
    content: bytes  # empty if `size` exceeds the limit of the read
    version: str
    size: int


class Listed(NamedTuple):
    name: str  # relative to the listed folder
    size: int
    modified_ms: int | None = None  # by the clock of the store


class ObjectStore(ABC):
    """The methods raise StoreError, with the address and without secrets. A write is durable when it returns."""

    address: str
    # True if TLS protects the bytes on their way. Otherwise an upload has to be read back in full.
    has_tls = False

    def prepare(self) -> None:  # noqa: B027
        """Creates the place of a new store, if that is possible."""

    def stop_retrying(self) -> None:  # noqa: B027
        """Calls that wait for the end of an outage raise ClosedError from now on."""

    @abstractmethod
    def read(self, key: str, max_bytes: int, known_version: str | None = None) -> Stored | None:
        """None only if the store says that the key does not exist. The known version has no content and the size 0."""

    @abstractmethod
    def read_range(self, key: str, position: int, size: int) -> bytes | None:
        """Returns fewer bytes at the end of the object, and None if it does not exist."""

    def read_view(self, key: str, position: int, size: int) -> memoryview | None:
        """As `read_range`, but a store need not copy its response into `bytes`."""
        content = self.read_range(key, position, size)
        return None if content is None else memoryview(content)

    def read_parts(self, key: str, position: int, sizes: Sequence[int]) -> list[bytes | None]:
        """As `read_range`, for ranges that follow each other."""
        return [self.read_range(key, *each) for each in zip(accumulate(sizes, initial=position), sizes, strict=False)]

    @abstractmethod
    def write(self, key: str, content: bytes | bytearray) -> None: ...

    @abstractmethod
    def swap(self, key: str, content: bytes, version: str | None) -> str:
        """Writes only if the key still has this version, or with None, if it does not exist. Returns the new one."""

    @abstractmethod
    def copy(self, key: str, new_key: str) -> bool:
        """False if `key` does not exist."""

    @abstractmethod
    def delete(self, keys: Sequence[str]) -> None:
        """Ignores the keys that do not exist."""

    @abstractmethod
    def list_files(self, folder: str) -> Iterator[Listed]:
        """All keys below the folder, in the order of their names."""

    @abstractmethod
    def list_folders(self, folder: str) -> list[str]:
        """The names of the folders directly in this one. "" is the top of the store."""

    def delete_folder(self, folder: str) -> None:
        self.delete([f"{folder}/{each.name}" for each in self.list_files(folder)])
