"""Encoded parts of the responses that monitors ask for again and again: ACLs, users, quotas, settings and members.

An array is kept with its *source*, and used only while that is equal. The source has the values that the array was made
from, or a version that rises with each change of them. The handler checks the client's permissions each time.
"""

from collections.abc import Callable, Hashable
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from kstore._native.codec.wire import EncodedArray
from kstore.server.connections.connection import Request

# It returns the result of `Message.encoded`.
type Encode[Element] = Callable[[], list[Element]]

MAX_BYTES = 4 * 1024 * 1024
# Estimates of the memory of an entry, and of its question for each character of the question's text.
ENTRY_BYTES, BYTES_PER_CHARACTER = 500, 10


class Kept(NamedTuple):
    source: object
    array: Any
    size: int = 0


class KeptArrays:
    """Nothing may change a source afterwards."""

    def __init__(self) -> None:
        self._kept: dict[Hashable, Kept] = {}
        self._size = 0
        self._of_groups: WeakKeyDictionary[object, Kept] = WeakKeyDictionary()

    def get[Element](
        self, request: Request, question: Hashable, source: object, encode: Encode[Element]
    ) -> list[Element]:
        """`question` is the part of the request on which the array depends. The source must be small, or shared."""
        key = (request.api_key, request.api_version, question)
        kept = self._kept.get(key)
        if kept is None or kept.source != source:
            self._size -= 0 if kept is None else self._kept.pop(key).size
            array: object = encode()
            assert isinstance(array, EncodedArray)
            kept = Kept(source, array, ENTRY_BYTES + BYTES_PER_CHARACTER * len(repr(question)) + len(array.data))
            self._add(key, kept)
        found: list[Element] = kept.array
        return found

    def of_group[Element](
        self, request: Request, group: object, source: object, encode: Encode[Element]
    ) -> list[Element]:
        """A group has one array, which ends with it. Its source may be large, so it is outside of the limit."""
        kept, source = self._of_groups.get(group), (request.api_version, source)
        if kept is None or kept.source != source:
            kept = self._of_groups[group] = Kept(source, encode())
        found: list[Element] = kept.array
        return found

    def _add(self, key: Hashable, kept: Kept) -> None:
        if kept.size <= MAX_BYTES:
            self._size += kept.size
            self._kept[key] = kept
            while self._size > MAX_BYTES:
                self._size -= self._kept.pop(next(iter(self._kept))).size
