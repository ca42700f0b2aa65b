"""The data of a container: its directory, and its cluster id.

Kafka's images have different default directories. A compose file without `log.dirs` may mount its volume at any of
them, and a broker that looked only at one would start empty, and lose its records with the container.
"""

import glob
import os
import re
from collections.abc import Iterator, Sequence
from itertools import chain

from kstore.common.extras import START_SCRIPT
from kstore.errors import ConfigError
from kstore.log.dirs.meta_properties import read_meta_properties
from kstore.log.dirs.mounts import IN_MEMORY, innermost, read_mount_points
from kstore.log.file_table import META_PROPERTIES
from kstore.server.config.properties_file import Property

VOLUME = "/var/lib/kafka/data"
# The default directories of other images -> the mount points that are meant for them.
OTHER_DEFAULTS = {
    "/tmp/kafka-logs": ("/tmp/kafka-logs",),
    "/tmp/kraft-combined-logs": ("/tmp/kraft-combined-logs",),
    "/bitnami/kafka/data": ("/bitnami", "/bitnami/kafka", "/bitnami/kafka/data"),
}
# The image apache/kafka has this id without CLUSTER_ID, and would not take back a directory with another one.
DEFAULT_CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"


def default_directory(root: str) -> str:
    """The default directory with data, else a mounted one of another image, else VOLUME. Raises ConfigError."""
    if not is_in_image(root):
        return root + VOLUME  # outside a container, /tmp/kafka-logs may belong to another broker
    with_data = _defaults_with_data(root)
    if len(with_data) > 1:
        raise ConfigError(f"{' and '.join(with_data)} have the data of a broker; choose one with KAFKA_LOG_DIRS")
    if with_data:
        return with_data[0]
    path = next(iter(_mounted_defaults(root)), root + VOLUME)
    if inner := glob.glob(f"*/{META_PROPERTIES}", root_dir=path):
        raise ConfigError(f"{path}/{os.path.dirname(min(inner))} has the data of a broker; name it in KAFKA_LOG_DIRS")
    return path


def refuse_unused_volumes(directories: Sequence[str], root: str, *, is_default: bool) -> None:
    """Raises ConfigError if the user has mounted a volume where an image keeps its records, and it does not get them.

    A volume further up, such as /tmp, may serve another purpose if the records are in another volume of the user.
    """
    volumes = _mount_points(root, without=IN_MEMORY) - _anonymous_volumes(root) - {f"{root}/"}
    used = sorted(set(map(os.path.realpath, directories)))
    holders = {_mount_point_of(path, root) for path in used}
    meant = [VOLUME, *OTHER_DEFAULTS]
    if not holders & volumes:
        meant += [os.path.dirname(VOLUME), *chain(*OTHER_DEFAULTS.values()), *["/tmp"] * is_default]
    for path in (root + each for each in meant):
        if path in volumes and path not in holders:
            raise ConfigError(
                f"the volume at {path} does not get the records, which are in {', '.join(used)}. Mount it there"
                " instead, or name a directory inside it in KAFKA_LOG_DIRS, or remove the volume. First copy the"
                " records of an earlier run"
            )


def directory_warnings(directories: Sequence[str], root: str) -> Iterator[str]:
    used = sorted(set(map(os.path.realpath, directories)))
    for path in used:
        if _mount_point_of(path, root) is None:
            yield f"{path} is not in a volume, so its records are lost when the container is removed or recreated"
    for path in _defaults_with_data(root):
        if path not in used:
            yield f"{path} has the data of a broker, but is not used: the logs are in {', '.join(used)}"


def cluster_id_of(given: Property | None, directories: Sequence[str]) -> str:
    """`given`, else the id of the directories, else the default. Raises ConfigError."""
    if given and not (given.value.isascii() and given.value.isprintable() and "\\" not in given.value):
        raise ConfigError(f"{given.origin}: must be printable ASCII without a backslash")
    for path in directories:
        try:
            found = read_meta_properties(path)
        except OSError:
            continue  # the start takes this directory offline
        if found and given and found.cluster_id != given.value:
            raise ConfigError(
                f"{given.origin}: is {given.value}, but {path} belongs to cluster {found.cluster_id};"
                " set that id to keep the records, or mount another volume"
            )
        if found:
            return found.cluster_id
    return given.value if given else DEFAULT_CLUSTER_ID


def is_in_image(root: str) -> bool:
    """A mount at VOLUME would be no sign, because Kubernetes may ignore the volumes of an image."""
    return os.path.exists(root + START_SCRIPT)


def _mounted_defaults(root: str) -> list[str]:
    mounts = _mount_points(root, without=IN_MEMORY)
    return [root + path for path, points in OTHER_DEFAULTS.items() if any(root + each in mounts for each in points)]


def _defaults_with_data(root: str) -> list[str]:
    return [root + path for path in (VOLUME, *OTHER_DEFAULTS) if os.path.exists(f"{root}{path}/{META_PROPERTIES}")]


def _mount_point_of(path: str, root: str) -> str | None:
    """None for the container's own file system."""
    return innermost(_mount_points(root), path)


def _anonymous_volumes(root: str) -> set[str]:
    """The volumes that the engine has created by itself, as it does for the image's VOLUME. Their source has an id."""
    try:
        with open(f"{root}/proc/self/mountinfo", errors="replace") as file:
            rows = (line.split(" ") for line in file)
            return {root + path for _, _, _, source, path, *_ in rows if re.search(r"/[0-9a-f]{64}(/|$)", source)}
    except OSError:
        return {root + VOLUME}


def _mount_points(root: str, without: Sequence[str] = ()) -> set[str]:
    return {root + path for path in read_mount_points(f"{root}/proc/self/mounts", without)}
