"""`kstore.backup`: checks its arguments, and makes a backup in a plain directory or points in a store."""

import os
import threading
from collections.abc import Sequence

from kstore.common.late_imports import load
from kstore.common.times import Duration, seconds_of
from kstore.embedded.paths.home import expand_home, is_store_address
from kstore.embedded.process.descriptors import limit_read_files
from kstore.errors import BackupError, KstoreError
from kstore.operations.backups.building import BackupResult, OnProgress
from kstore.operations.backups.mirror import mirror
from kstore.operations.backups.points.continuity import keep_identity
from kstore.operations.backups.target import check_apart

type Path = str | os.PathLike[str]
"""The path of a directory, as a str or a path object."""


def backup(
    source: Path | Sequence[Path],
    target: Path,
    *,
    every_s: Duration | None = None,
    keep_s: Duration | None = None,
    stop: threading.Event | None = None,
    endpoint: str | None = None,
    region: str | None = None,
    on_progress: OnProgress | None = None,
) -> BackupResult:
    """Copies the directory of a log, a store or a standalone broker, even while it is in use.

    For a broker with several directories, pass a list as `source`. The function calls `on_progress` with the number of
    bytes copied so far, and the total.

    If `target` is a path, it must be a new or empty directory, or the previous backup. If it is the address of a store,
    `s3://bucket/prefix` or `file:///path`, the call adds a point to the backup there, which `restore` reads. With
    `every_s` it keeps adding points, also through outages of the store, until another thread sets `stop`. It then
    adds a last one. Points are kept for `keep_s`: by default as long as in the last run, and at first for a day.
    `endpoint` and `region` say where a bucket is.

    Raises BackupError if the backup is refused or fails, or if a damaged partition has left its last point incomplete.
    It can also raise OSError.
    """
    given = [source] if isinstance(source, str | os.PathLike) else source
    if not (roots := sorted({os.path.realpath(expand_home(each)) for each in given})):
        raise ValueError("source must have at least one directory")
    every, keep = _positive("every_s", every_s), _positive("keep_s", keep_s)
    if stop is not None and every is None:
        raise ValueError("stop needs every_s")
    limit_read_files()
    try:
        if not is_store_address(target):
            if every or keep or endpoint or region:
                raise ValueError("these options need a store as the target, such as s3://bucket/prefix or file:///path")
            check_apart(roots, path := os.path.realpath(expand_home(target)))
            keep_identity(roots)  # A later first forward then uses the id that the copy has.
            return mirror(roots, path, on_progress or (lambda *_: None))
        load("kstore.operations.backups.points.directories")
        from kstore.operations.backups.points.directories import Directories
        from kstore.operations.backups.points.history import History
        from kstore.operations.backups.points.running import Run

        history = History(str(target), endpoint=endpoint, region=region)
        history.prepare(roots)
        run = Run(Directories(roots), history, None if keep is None else max(1, round(1000 * keep)), on_progress)
        if every is None:
            run.once()
        else:
            run.follow(every, stop or threading.Event())
        return run.result
    except KstoreError as error:
        text = str(error) if isinstance(error, BackupError) else f"the backup of {roots[0]} has failed: {error}"
        raise BackupError(text) from error


def _positive(name: str, duration: Duration | None) -> float | None:
    if (seconds := seconds_of(name, duration)) is not None and not 0 < seconds < threading.TIMEOUT_MAX:
        raise ValueError(f"{name} must be more than 0 seconds and finite, not {duration}")
    return seconds
