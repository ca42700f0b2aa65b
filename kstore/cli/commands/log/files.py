"""Finds the files that a path on the command line names: a log directory, a partition's directory or one file."""

import os
from collections.abc import Iterator

from kstore.cli.terminal.errors import UsageError
from kstore.log.storage.directory import parse_partition_dir_name
from kstore.operations.verifying.files import (
    LogFile,
    describe_file,
    directory_names,
    file_names,
    is_log_dir,
    is_partition_dir,
    partition_files,
)


def find_files(path: str) -> Iterator[LogFile]:
    """All log files under `path`. Raises UsageError if there are none, OSError."""
    if not os.path.exists(path):
        raise UsageError(f"{path}: there is no such file or directory")
    if not os.path.isdir(path):
        parent = os.path.basename(os.path.dirname(os.path.realpath(path)))
        yield describe_file(path, path, parse_partition_dir_name(parent))
        return
    if is_partition_dir(path):
        yield from partition_files(path, path)
        return
    if not is_log_dir(path):
        raise UsageError(
            f"{path}: not a log directory; give a directory from log.dirs, a partition in it, or one of its files"
        )
    for name in file_names(path):
        yield describe_file(os.path.join(path, name), os.path.join(path, name))
    for name in directory_names(path):
        yield from partition_files(os.path.join(path, name), os.path.join(path, name))
