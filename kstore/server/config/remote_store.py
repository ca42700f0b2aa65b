"""The `rsm.config.` keys of tiered storage. No mistake in them stops a broker, because Kafka's plugins use them too."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from kstore.client.stores.opening import check_address
from kstore.client.stores.store import StoreError
from kstore.model import LONG_MAX
from kstore.server.config.config_keys import MIB, STORE_PREFIX

KEYS = ("url", "endpoint", "region", "cache.bytes", "delete.delay.ms")
CACHE_BYTES = 32 * MIB
DELETE_DELAY_MS = 24 * 3_600_000


class RemoteStoreConfig(NamedTuple):
    address: str
    endpoint: str | None
    region: str | None
    cache_bytes: int
    delete_delay_ms: int


def read_remote_store(given: Mapping[str, str], warn: Callable[[str], None]) -> RemoteStoreConfig:
    own = {name.removeprefix(STORE_PREFIX): text for name, text in given.items() if name.startswith(STORE_PREFIX)}
    for name in sorted(own.keys() - KEYS):
        warn(f"{STORE_PREFIX}{name} has no effect: kstore reads {', '.join(KEYS)}, and credentials in its environment")
    try:
        check_address(own["url"], own.get("endpoint"), own.get("region"))
    except StoreError as error:
        warn(f"{STORE_PREFIX}url cannot be used, so the store counts as down: {error}")

    def number(name: str, default: int, least: int, if_invalid: int) -> int:
        text = own.get(name, str(default))
        if text.isascii() and text.isdecimal() and len(text) < 20 and int(text) >= least:
            return int(text)
        warn(f"{STORE_PREFIX}{name}: {text[:20]!r} is not a number of at least {least}, so {if_invalid} applies")
        return if_invalid

    return RemoteStoreConfig(
        own["url"],
        own.get("endpoint") or None,
        own.get("region") or None,
        number("cache.bytes", CACHE_BYTES, MIB, CACHE_BYTES),
        number("delete.delay.ms", DELETE_DELAY_MS, 0, LONG_MAX),
    )
