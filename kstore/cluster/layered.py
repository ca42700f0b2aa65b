"""Copies of large mappings that share most of their entries, so that a small change of an image is cheap.

A copy is a layer of changes over a dictionary that never changes again. A thick layer is merged at the next copy.
"""

from collections.abc import ItemsView, Iterator, Mapping, MutableMapping, ValuesView
from enum import Enum
from typing import Any

# Smaller mappings stay dictionaries, which are faster to read.
MIN_SHARED = 512
MAX_LAYER = 64


class Removed(Enum):
    REMOVED = None


class Layered[Key, Value](MutableMapping[Key, Value]):
    __slots__ = ("base", "layer", "merged_layer", "size")

    def __init__(self, base: Mapping[Key, Value], layer: dict[Key, Value | Removed], size: int) -> None:
        self.base = base
        self.layer = layer
        self.size = size
        self.merged_layer: object = None  # the layer of the original, if this copy has merged it into a new base

    def __getitem__(self, key: Key) -> Value:
        if key not in self.layer:
            return self.base[key]
        if isinstance(value := self.layer[key], Removed):
            raise KeyError(key)
        return value

    def get(self, key: Key, default: Any = None) -> Any:
        """Faster than the inherited method, which raises and catches KeyError."""
        if key not in self.layer:
            return self.base.get(key, default)
        return default if (value := self.layer[key]) is Removed.REMOVED else value

    def __contains__(self, key: object) -> bool:
        return self.layer[key] is not Removed.REMOVED if key in self.layer else key in self.base

    def __setitem__(self, key: Key, value: Value) -> None:
        self.size += key not in self
        self.layer[key] = value

    def __delitem__(self, key: Key) -> None:
        if key not in self:
            raise KeyError(key)
        self.size -= 1
        self.layer[key] = Removed.REMOVED

    def __len__(self) -> int:
        return self.size

    def __iter__(self) -> Iterator[Key]:
        return iter(self.merged())

    def items(self) -> ItemsView[Key, Value]:
        return self.merged().items()

    def values(self) -> ValuesView[Value]:
        return self.merged().values()

    def merged(self) -> dict[Key, Value]:
        merged = dict(self.base)
        for key, value in self.layer.items():
            if isinstance(value, Removed):
                merged.pop(key, None)
            else:
                merged[key] = value
        return merged


def copy_of[Key, Value](mapping: Mapping[Key, Value]) -> MutableMapping[Key, Value]:
    """A copy that may be changed. `mapping` must not change afterwards."""
    if not isinstance(mapping, Layered):
        return dict(mapping) if len(mapping) < MIN_SHARED else Layered(mapping, {}, len(mapping))
    if len(mapping.layer) < MAX_LAYER:
        return Layered(mapping.base, dict(mapping.layer), len(mapping))
    copy = copy_of(mapping.merged())
    if isinstance(copy, Layered):
        copy.merged_layer = mapping.layer
    return copy


def changed_keys[Key, Value](before: Mapping[Key, Value], after: Mapping[Key, Value]) -> list[Key]:
    """The keys that were added or removed, or whose value is another object. Shared entries are not visited."""
    if before is after:
        return []
    if isinstance(after, Layered) and after.base is (before.base if isinstance(before, Layered) else before):
        keys = _different_keys(before.layer if isinstance(before, Layered) else {}, after.layer)
    elif isinstance(after, Layered) and isinstance(before, Layered) and after.merged_layer is before.layer:
        keys = list(after.layer)
    else:
        return _different_keys(_flat(before), _flat(after))
    return [key for key in keys if before.get(key) is not after.get(key)]


def _flat[Key, Value](mapping: Mapping[Key, Value]) -> Mapping[Key, Value]:
    return mapping.merged() if isinstance(mapping, Layered) else mapping


def _different_keys[Key](old: Mapping[Key, object], new: Mapping[Key, object]) -> list[Key]:
    return [key for key in {**old, **new} if old.get(key) is not new.get(key)]
