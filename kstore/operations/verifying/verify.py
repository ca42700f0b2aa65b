"""`kstore.verify`: chooses the checks for each path, and returns their findings."""

import errno
import os
from collections.abc import Iterable

from kstore.common.late_imports import load
from kstore.embedded.paths.home import expand_home, is_store_address
from kstore.errors import ConfigError
from kstore.operations.verifying.directory_check import DirectoriesCheck, check_one_partition
from kstore.operations.verifying.files import is_log_dir, is_partition_dir
from kstore.operations.verifying.findings import BufferedFindings, Finding, Findings
from kstore.operations.verifying.progress import Progress, SilentProgress


def verify(
    *paths: str | os.PathLike[str], topic: str | None = None, endpoint: str | None = None, region: str | None = None
) -> list[Finding]:
    """Checks all files under the paths, like `kstore log verify`, and returns the findings. The list is empty if
    everything is intact. The call changes nothing, so the files may be in use.

    A path is the directory of a log, a store, a broker, a backup or one partition. Pass all directories of a broker
    together. Or pass one address in tiered storage, such as `s3://bucket/prefix` or `file:///path`. Then `topic`
    selects one archived topic, and `endpoint` and `region` say where a bucket is.

    Damage does not raise an exception. Raises OSError if a path cannot be read, ConfigError if a directory contains no
    log files, and KstoreError if the store of tiered storage fails or lacks the topic.
    """
    if not paths:
        raise ValueError("verify needs at least one path")
    if (endpoint or region) and not str(paths[0]).startswith("s3://"):
        raise ValueError("endpoint= and region= apply only to an address that begins with s3://")
    findings = BufferedFindings()
    if any(map(is_store_address, paths)):
        if paths[1:]:
            raise ValueError("the address of a store must be the only path")
        load("kstore.embedded.archives.walking", "kstore.operations.verifying.archive_check")
        from kstore.embedded.archives.walking import find_partitions
        from kstore.operations.verifying.archive_check import check_archives

        partitions = find_partitions(str(paths[0]), topic=topic, endpoint=endpoint, region=region)
        check_archives(partitions, findings, SilentProgress())
    elif topic is not None:
        raise ValueError("topic= applies only to the address of a store; name the partitions' directories instead")
    else:
        check_directories(map(expand_home, paths), findings, SilentProgress())
    return findings.as_list()


def check_directories(given: Iterable[str], findings: Findings, progress: Progress) -> None:
    """Checks log directories and partitions. Raises as `check_path` does."""
    paths = [os.path.normpath(path) for path in given]
    for path in paths:
        check_path(path)
    progress.total = sum(map(log_bytes, paths))
    roots = [path for path in paths if not is_partition_dir(path)]
    check = DirectoriesCheck(findings, progress)
    for path in roots:
        check.read_metadata(path)
    for path in paths:
        if path in roots:
            check.run(path)
        else:
            check_one_partition(path, findings, progress)


def check_path(path: str) -> None:
    """Raises ConfigError for a directory without log files, OSError."""
    if not os.path.exists(path):
        raise FileNotFoundError(errno.ENOENT, "there is no such directory", path)
    if not os.path.isdir(path):
        advice = f"give its partition's directory, {os.path.dirname(path) or '.'}"
        raise NotADirectoryError(errno.ENOTDIR, f"is a file; {advice}", path)
    if not is_partition_dir(path) and not is_log_dir(path):
        raise ConfigError(f"{path}: not a log directory; give a directory from log.dirs or a partition in it")


def log_bytes(path: str) -> int:
    """The total size of all segments under `path`, except segments that are deleted in the meantime."""
    total = 0
    for directory, _, names in os.walk(path):
        for name in names:
            if name.endswith(".log"):
                try:
                    total += os.stat(os.path.join(directory, name)).st_size
                except FileNotFoundError:
                    continue
    return total
