"""Tells a log directory from the directory of a partition, and a partition from a folder of the user."""

import os
import re

from kstore._native.storage.new_files import check_link
from kstore.errors import ConfigError
from kstore.log.file_table import META_PROPERTIES, is_desktop_file
from kstore.log.storage.directory import LOG_SUFFIX, offset_of, parse_partition_dir_name

# The beginnings of the names that only the files of a partition have, apart from those of its segments.
OWN_PREFIXES = ("partition.metadata", "leader-epoch-checkpoint", "quorum-state", ".kstore")
# The end of the name of a partition that was deleted, set aside, or is being moved.
RENAMED = r"\.[0-9a-f]{32}-(delete|stray|future)$"
# The partitions that are created before the file meta.properties, and that a crash may leave empty.
FIRST_PARTITIONS = ("log-0", "__cluster_metadata-0")
CLUSTER_ID = r"[A-Za-z0-9_-]{22}"


def has_segments(directory: str) -> bool:
    return os.path.isdir(directory) and any(
        name.endswith(LOG_SUFFIX) and offset_of(name) >= 0 for name in os.listdir(directory)
    )


def refuse_partition(directory: str) -> None:
    """Raises ConfigError for the directory of a partition, in which a store would find no topics."""
    if has_segments(directory):
        parent = os.path.dirname(os.path.abspath(directory))
        raise ConfigError(
            f"{directory} is the directory of one partition: open its log directory {parent}, or only this partition"
            f" with Log.open({directory!r}, readonly=True)"
        )


def refuse_archives(directory: str) -> None:
    """Raises ConfigError for the store of tiered storage, in which a store of logs would find no topics."""
    names = os.listdir(directory) if os.access(os.path.join(directory, os.curdir), os.R_OK) else []
    if META_PROPERTIES in names or any(map(parse_partition_dir_name, names)):
        return
    if any(re.fullmatch(CLUSTER_ID, name) and os.path.isfile(f"{directory}/{name}/store.json") for name in names):
        address = f"file://{os.path.abspath(directory)}"
        raise ConfigError(f"{directory} contains archives: read them with LogStore.open({address!r}, readonly=True)")


def refuse_foreign_folders(directory: str) -> None:
    """Raises ConfigError for a folder such as `report-2024`, which has the name of a partition and none of its files.

    Loading it would rename the folder, delete some of its files, or create the partitions before it. Root gets
    a PermissionError for a partition that is a link of another user.
    """
    try:
        with os.scandir(directory) as entries:
            folders = sorted(entry.name for entry in entries if parse_partition_dir_name(entry.name) and entry.is_dir())
    except OSError:
        return  # The directory is new, or opening it reports the error.
    has_topics = os.path.exists(os.path.join(directory, META_PROPERTIES))
    for name in folders:
        check_link(path := os.path.join(directory, name))
        if _is_foreign(path, may_be_empty=has_topics or name in FIRST_PARTITIONS) and not re.search(RENAMED, name):
            raise ConfigError(
                f"{path} has the name of a partition, but not its files: give kstore a directory of its own, or move"
                " this folder out of it"
            )


def _is_foreign(path: str, *, may_be_empty: bool) -> bool:
    try:
        names = [name for name in os.listdir(path) if not is_desktop_file(name)]
    except OSError:
        return False  # Loading reports the error.
    return not any(map(_is_own_file, names)) if names else not may_be_empty


def _is_own_file(name: str) -> bool:
    is_of_segment = name[:20].isdecimal() and name[20:21] in (".", "-")
    return is_of_segment or name.startswith(OWN_PREFIXES) or name.endswith((".cursor", ".queue"))
