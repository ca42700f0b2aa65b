"""`kstore log backup`, `restore` and `points`."""

import argparse
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager

from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import Column, count_text, print_json, print_table
from kstore.cli.terminal.progress import Progress
from kstore.cli.terminal.store_options import refuse_unused_store_options
from kstore.common.times import timestamp_text
from kstore.common.units import size_text
from kstore.embedded.paths.home import is_store_address
from kstore.errors import KstoreError
from kstore.log.file_table import ADOPT_FILE
from kstore.operations.backups.backup import backup
from kstore.operations.backups.building import OnProgress
from kstore.server.descriptors import raise_descriptor_limit

COLUMNS = (
    Column("POINT", "point", right=True),
    Column("TIME", "timestamp_ms", text=timestamp_text),
    Column("SIZE", "bytes", right=True, text=size_text),
    Column("SENT", "sent_bytes", right=True, text=size_text),
)


@contextmanager
def _working(title: str, place: str, *, is_shown: bool) -> Iterator[OnProgress]:
    """Shows the progress, and turns errors into one line."""
    progress = Progress(title, 0, enabled=is_shown, has_bar=True)

    def show(done: int, total: int) -> None:
        progress.total = total
        progress.advance(done - progress.done)

    try:
        yield show
    except KstoreError as error:
        raise CommandError(str(error)) from error
    except OSError as error:
        raise CommandError(f"{error.filename or place}: {error.strerror or error}") from error
    finally:
        progress.clear()


def back_up(options: argparse.Namespace) -> None:
    target = options.target
    for source in options.sources:
        if not os.path.isdir(source):
            raise UsageError(f"{source} is not a directory")
    refuse_unused_store_options(options, target)
    if (options.every or options.keep) and not is_store_address(target):
        raise UsageError("--every and --keep need a store as the target, such as s3://bucket/prefix or file:///path")
    if options.every and options.json:
        raise UsageError("--json cannot be used with --every, which has no result; see `kstore log points`")
    raise_descriptor_limit()  # Each segment stays open until it is copied.
    with _working("copying", target, is_shown=not (options.quiet or options.every)) as show:
        try:
            result = backup(
                options.sources,
                target,
                every_s=options.every,
                keep_s=options.keep,
                endpoint=options.endpoint,
                region=options.region,
                on_progress=show,
            )
        except KeyboardInterrupt as interrupt:
            interrupt.args = ("stopped; the backup is as complete as before the unfinished run",)
            raise
    if options.json:
        print_json(result._asdict())
    elif not options.quiet:
        sizes = f"{size_text(result.copied_bytes)} copied, {size_text(result.unchanged_bytes)} unchanged"
        print(f"{target}: {count_text(result.partitions, 'partition')}, {sizes}")
        if os.path.exists(os.path.join(target, ADOPT_FILE)):
            print("of tiered topics, the backup has only the records on the broker's disk, and not their archives")


def restore_point(options: argparse.Namespace) -> None:
    from kstore.operations.backups.points.restore import restore

    refuse_unused_store_options(options, options.url)
    with _working("restoring", options.directory, is_shown=True) as show:
        place = {"endpoint": options.endpoint, "region": options.region}
        result = restore(options.url, options.directory, at=options.at, point=options.point, on_progress=show, **place)
    if options.json:
        print_json(result._asdict())
        return
    content = f"{count_text(result.partitions, 'partition')} ({size_text(result.restored_bytes)})"
    print(f"{options.directory}: {content}, as of {timestamp_text(result.timestamp_ms)}")
    print("a backup of this directory needs a new prefix")
    if result.needs_adoption:
        print("it has tiered topics: to replace the old broker, first run `kstore remote adopt --server-config FILE`")


def show_points(options: argparse.Namespace) -> None:
    from kstore.operations.backups.points.health import check_newest, list_points
    from kstore.operations.backups.points.history import History

    refuse_unused_store_options(options, options.url)
    with _working("", options.url, is_shown=False):
        history = History(options.url, endpoint=options.endpoint, region=options.region)
        sequences = history.require_sequences()
        rows = [
            {"point": each.sequence, "timestamp_ms": each.time_ms, "bytes": each.size, "sent_bytes": each.sent_bytes}
            for each in list_points(history, sequences, shows_all=options.all)
        ]
        print_table(COLUMNS, rows, as_json=options.json)
        current_ms = check_newest(history, sequences[-1])
    if not options.json:
        print(f"{count_text(len(sequences), 'point')}; current as of {timestamp_text(current_ms)}")
    if options.max_age and abs(age_s := time.time() - current_ms / 1000) > options.max_age:
        if age_s < 0:
            raise CommandError(f"{history.address} is {-age_s:.0f} s ahead: check the clocks of both machines")
        raise CommandError(f"{history.address} has not been current for {age_s:.0f} s: check `kstore log backup`")
