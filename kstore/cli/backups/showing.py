"""The progress, the errors and the result of the commands for backups."""

import argparse
import os
from collections.abc import Iterator
from contextlib import contextmanager

from kstore._native.system import calls
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, print_json
from kstore.cli.terminal.progress import Progress
from kstore.common.units import size_text
from kstore.errors import KstoreError
from kstore.log.file_table import ADOPT_FILE
from kstore.operations.backups.building import BackupResult, OnProgress


@contextmanager
def working(title: str, place: str, *, is_shown: bool) -> Iterator[OnProgress]:
    """Shows the progress, and turns errors into one line."""
    calls.share_freed_memory()  # Each pack is sent or read by another thread.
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


@contextmanager
def running(options: argparse.Namespace, target: str) -> Iterator[OnProgress]:
    """Surrounds the work of both kinds of backup."""
    if options.every and options.json:
        raise UsageError("--json cannot be used with --every, which has no result; see `kstore log points`")
    with working("copying", target, is_shown=not (options.quiet or options.every)) as show:
        try:
            yield show
        except KeyboardInterrupt as interrupt:
            interrupt.args = interrupt.args or ("stopped; the backup is as complete as before the unfinished run",)
            raise


def show_result(options: argparse.Namespace, target: str, result: BackupResult) -> None:
    if options.json:
        print_json(result._asdict())
    elif not options.quiet:
        sizes = f"{size_text(result.copied_bytes)} copied, {size_text(result.unchanged_bytes)} unchanged"
        print(f"{target}: {count_text(result.partitions, 'partition')}, {sizes}")
        if os.path.exists(os.path.join(target, ADOPT_FILE)):
            print("of tiered topics, the backup has only the records on the broker's disk, and not their archives")
