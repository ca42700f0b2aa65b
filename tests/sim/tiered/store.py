"""A store in memory, and each broker's unreliable way to it."""

import random
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from enum import StrEnum
from typing import NamedTuple

from kstore.client.stores.store import Listed, ObjectStore, Stored, StoreError, StoreFullError, SwapConflictError
from kstore.model import LONG_MAX
from kstore.remote.names import digest_of, parse_object_name
from tests.sim.loop import PROCESS
from tests.sim.tiered.threads import block
from tests.sim.world import World

ADDRESS = "file:///simulated"


class Trouble(StrEnum):
    DOWN = "store down"
    SLOW = "store slow"
    # The request fails, and takes effect later, even if its sender is dead by then.
    LATE = "store writes late"
    LOST_ANSWER = "store loses answers"
    FALSE_CONFLICT = "store reports conflicts"
    # A new object is acknowledged, but has a wrong byte or is missing.
    DAMAGE = "store damages objects"


class Fault(NamedTuple):
    """Hits a `share` of the requests. An empty `broker` or `method` stands for all."""

    trouble: Trouble
    broker: str = ""
    share: float = 1.0
    delay_s: float = 0.0
    method: str = ""


class Bucket:
    def __init__(self, world: World, on_change: Callable[[str, bytes | None], None]) -> None:
        self.world = world
        self.choose = random.Random(f"store {world.plan.seed}")
        self.files: dict[str, bytes] = {}
        self.faults: list[Fault] = []
        # The content that each damaged or missing object should have.
        self.damaged: dict[str, bytes] = {}
        self.requests: Counter[str] = Counter()
        self.late_requests = 0
        # The folders that seem empty, and the broker to which they do. An empty name stands for all.
        self.hidden: dict[str, str] = {}
        self.capacity_bytes = LONG_MAX
        self._on_change = on_change

    @property
    def size_in_bytes(self) -> int:
        return sum(map(len, self.files.values()))

    def version_of(self, key: str) -> str | None:
        """Equal bytes have equal versions, as in S3."""
        return str(digest_of(self.files[key])) if key in self.files else None

    def names_in(self, folder: str) -> list[str]:
        return sorted(key[len(folder) + 1 :] for key in self.files if key.startswith(f"{folder}/"))

    def put(self, key: str, content: bytes) -> None:
        self.files[key] = content
        self._on_change(key, content)

    def put_damaged(self, key: str, content: bytes) -> None:
        self.damaged[key] = content
        if self.choose.random() < 0.5:
            changed = bytearray(content)
            changed[self.choose.randrange(len(content) - 4)] ^= 1  # A broker does not read the size at the end.
            self.put(key, bytes(changed))

    def remove(self, keys: Sequence[str]) -> None:
        for key in keys:
            if self.files.pop(key, None) is not None:
                self._on_change(key, None)

    def apply_later(self, delay_s: float, effect: Callable[[], object]) -> None:
        def apply() -> None:
            self.late_requests -= 1
            effect()

        self.late_requests += 1
        self.world.later(delay_s, apply)


class SimStore(ObjectStore):
    address = ADDRESS

    def __init__(self, bucket: Bucket) -> None:
        self._bucket = bucket
        self._broker = PROCESS.get().name

    def _meets(self, trouble: Trouble, method: str) -> Fault | None:
        for fault in self._bucket.faults:
            applies = fault.trouble is trouble and fault.broker in ("", self._broker) and fault.method in ("", method)
            if applies and self._bucket.choose.random() < fault.share:
                return fault
        return None

    def _is_hidden(self, key: str) -> bool:
        return self._bucket.hidden.get(key.rpartition("/")[0]) in ("", self._broker)

    def _content_of(self, key: str) -> bytes | None:
        return None if self._is_hidden(key) else self._bucket.files.get(key)

    def _check_space(self, key: str, content: bytes) -> None:
        if self._bucket.size_in_bytes + len(content) > self._bucket.capacity_bytes:
            self._travel("write")
            raise StoreFullError(f"cannot write {key}")

    def _travel(self, method: str) -> None:
        slow = self._meets(Trouble.SLOW, method)
        block(0.001 + 0.02 * self._bucket.choose.random() + (slow.delay_s if slow else 0))

    def _request[Result](self, method: str, key: str, effect: Callable[[], Result]) -> Result:
        self._bucket.requests[key] += 1
        self._travel(method)
        if self._meets(Trouble.DOWN, method):
            raise StoreError(f"cannot {method} {key}: the store is down")
        if method in ("write", "swap", "delete") and (late := self._meets(Trouble.LATE, method)):
            self._bucket.apply_later(late.delay_s, effect)
            raise StoreError(f"cannot {method} {key}: timed out")
        result = effect()
        self._travel(method)
        if self._meets(Trouble.LOST_ANSWER, method):
            raise StoreError(f"cannot {method} {key}: no response")
        return result

    def read(self, key: str, max_bytes: int, known_version: str | None = None) -> Stored | None:
        def effect() -> Stored | None:
            if (content := self._content_of(key)) is None:
                return None
            if self._bucket.version_of(key) == known_version:
                return Stored(b"", known_version, 0)
            return Stored(content if len(content) <= max_bytes else b"", self._bucket.version_of(key), len(content))

        return self._request("read", key, effect)

    def read_range(self, key: str, position: int, size: int) -> bytes | None:
        content = self._request("read_range", key, lambda: self._content_of(key))
        return None if content is None else content[position : position + size]

    def write(self, key: str, content: bytes) -> None:
        def effect() -> None:
            is_new_object = key not in self._bucket.files and parse_object_name(key.rpartition("/")[2])
            is_damaged = is_new_object and self._meets(Trouble.DAMAGE, "write")
            (self._bucket.put_damaged if is_damaged else self._bucket.put)(key, content)

        self._check_space(key, content)
        self._request("write", key, effect)

    def swap(self, key: str, content: bytes, version: str | None) -> str:
        if version is None and self._is_hidden(key):
            self._bucket.world.fail(f"{self._broker} creates {key} in place of a hidden manifest")

        def effect() -> bool:
            if is_unchanged := self._bucket.version_of(key) == version and not self._is_hidden(key):
                self._bucket.put(key, content)
            return is_unchanged

        self._check_space(key, content)
        if not self._request("swap", key, effect) or self._meets(Trouble.FALSE_CONFLICT, "swap"):
            raise SwapConflictError(f"{key} has changed")
        return str(digest_of(content))

    def copy(self, key: str, new_key: str) -> bool:
        raise AssertionError(f"a broker copies {key}")

    def delete(self, keys: Sequence[str]) -> None:
        if keys:
            self._request("delete", keys[0], lambda: self._bucket.remove(keys))

    def list_files(self, folder: str) -> Iterator[Listed]:
        def effect() -> list[Listed]:
            if self._is_hidden(f"{folder}/"):
                return []
            return [Listed(name, len(self._bucket.files[f"{folder}/{name}"])) for name in self._bucket.names_in(folder)]

        return iter(self._request("list", folder, effect))

    def list_folders(self, folder: str) -> list[str]:
        return sorted({each.name.partition("/")[0] for each in self.list_files(folder) if "/" in each.name})
