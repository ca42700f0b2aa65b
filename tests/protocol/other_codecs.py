"""The part that the comparisons with kio and kafka-python have in common."""

from collections.abc import Callable, Collection, Mapping
from typing import Any

from kstore.protocol import messages
from kstore.protocol.api_keys import Api

# The newest version of these is from Kafka 4.4, and only Kafka judges it.
NEWER_THAN_CLIENTS = {Api.API_VERSIONS, Api.TXN_OFFSET_COMMIT, Api.DELETE_GROUPS}
# Share groups and streams groups, which the classes of 4.4 check.
NEWER_GROUPS = range(76, 94)


def judged_versions(oldest: Mapping[int, int], unknown: Collection[int]) -> list[tuple[int, int]]:
    """Each version of each API but the `unknown` ones, from the `oldest` that the other codec has."""
    return [
        (int(key), version)
        for key in messages.declared_api_keys()
        if key not in unknown and key not in NEWER_GROUPS
        for version in range(oldest.get(key, 0), messages.schema(key)[0].max_version + (key not in NEWER_THAN_CLIENTS))
    ]


def assert_same(ours: Any, theirs: Any, where: str, is_same_name: Callable[[str, str], bool]) -> None:
    """Equal values in the same order under the same names.

    The other codec may have null for a zero id, and for a tagged struct that holds its defaults.
    """
    if isinstance(ours, list) and isinstance(theirs, list):
        assert len(ours) == len(theirs), where
        for one, other in zip(ours, theirs, strict=True):
            assert_same(one, other, where, is_same_name)
    elif isinstance(ours, tuple):
        assert is_same_name(ours[0], theirs[0]), where
        assert_same(ours[1], theirs[1], f"{where}.{ours[0]}", is_same_name)
    elif theirs is None:
        assert ours in (None, bytes(16)) or {value for _, value in ours} == {-1}, where
    else:
        assert ours == theirs, where
