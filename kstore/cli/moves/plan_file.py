"""Reads a file for `kafka-reassign-partitions.sh --reassignment-json-file`.

{"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2], "log_dirs": ["/disk2", "any"]}]}
"""

import json
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.habits import did_you_mean
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.places import Key
from kstore.common.text_file import EncodingError, decode_text

ANY_DIRECTORY = "any"
REQUIRED_FIELDS = ("topic", "partition", "replicas")
FIELDS = (*REQUIRED_FIELDS, "log_dirs")


class Entry(NamedTuple):
    """`where` is its place in the file. `log_dirs` has only the brokers whose directory is not `any`."""

    where: str
    replicas: list[int]
    log_dirs: dict[int, str]


def read_file(name: str) -> dict[Key, Entry]:
    """Raises UsageError."""
    source = "standard input" if name == "-" else name
    entries: dict[Key, Entry] = {}
    for index, fields in enumerate(_read_partitions(name, source)):
        where = f"{source}: partitions[{index}]"
        key, entry = _parse_entry(fields, where)
        if key in entries:
            raise UsageError(
                f"{where}: {key[0]}-{key[1]} is named twice, first in partitions[{list(entries).index(key)}]"
            )
        entries[key] = entry
    if not entries:
        raise UsageError(f"{source}: has no partitions")
    return entries


def _read_partitions(name: str, source: str) -> list[object]:
    try:
        found = json.loads(decode_text(sys.stdin.buffer.read() if name == "-" else Path(name).read_bytes()))
    except OSError as error:
        raise UsageError(f"{source}: {error.strerror}") from None
    except EncodingError as error:
        raise UsageError(f"{source}: {error}") from None
    except (ValueError, RecursionError) as error:
        raise UsageError(f"{source}: not a reassignment file in Kafka's format: {error}") from None
    if not isinstance(found, dict) or not isinstance(partitions := found.get("partitions"), list):
        raise UsageError(f'{source}: not a reassignment file in Kafka\'s format: it has no list "partitions"')
    return partitions


def _parse_entry(fields: object, where: str) -> tuple[Key, Entry]:
    if not isinstance(fields, dict):
        raise UsageError(f"{where}: {json.dumps(fields):.60} is not an object")
    for name in fields:
        if name not in FIELDS:
            warn(f"{where}: {name!r} has no effect{did_you_mean(name, FIELDS)}")
    for name in REQUIRED_FIELDS:
        if fields.get(name) is None:
            raise UsageError(f"{where}: {name} is missing")
    key = str(fields["topic"]), _parse_id(fields["partition"], f"{where}.partition")
    replicas = _parse_replicas(fields["replicas"], f"{where}.replicas")
    return key, Entry(where, replicas, _parse_log_dirs(fields.get("log_dirs") or [], replicas, f"{where}.log_dirs"))


def _parse_id(value: object, where: str) -> int:
    if isinstance(value, int | float | str) and not isinstance(value, bool):
        with suppress(ValueError, OverflowError):
            if 0 <= int(value) == float(value) < 2**31:
                return int(value)
    raise UsageError(f"{where}: {json.dumps(value):.60} is not a whole number from 0 to {2**31 - 1}")


def _parse_replicas(value: object, where: str) -> list[int]:
    replicas = [_parse_id(each, where) for each in value] if isinstance(value, list) else []
    if not replicas or len(set(replicas)) < len(replicas):
        raise UsageError(f"{where}: {json.dumps(value):.60} is not a list of distinct broker ids")
    return replicas


def _parse_log_dirs(paths: object, replicas: Sequence[int], where: str) -> dict[int, str]:
    if isinstance(paths, list) and all(each == ANY_DIRECTORY for each in paths):
        return {}
    if not isinstance(paths, list) or len(paths) != len(replicas):
        raise UsageError(f"{where}: {json.dumps(paths):.200} is not a list with one entry for each of {replicas}")
    named = {broker: path for broker, path in zip(replicas, paths, strict=True) if path != ANY_DIRECTORY}
    for path in named.values():
        if not isinstance(path, str) or not os.path.isabs(path):
            raise UsageError(f'{where}: {json.dumps(path):.200} is neither an absolute path nor "{ANY_DIRECTORY}"')
    return {broker: os.path.normpath(path) for broker, path in named.items()}
