"""`kstore log backup`: `kstore.backup` with a progress bar."""

import os

from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, print_json
from kstore.cli.terminal.progress import Progress
from kstore.embedded.backups.backup import backup
from kstore.errors import KstoreError
from kstore.log.file_table import ADOPT_FILE
from kstore.server.descriptors import raise_descriptor_limit
from kstore.units import size_text


def back_up(sources: list[str], target: str, *, as_json: bool, quiet: bool) -> None:
    for source in sources:
        if not os.path.isdir(source):
            raise UsageError(f"{source} is not a directory")
    raise_descriptor_limit()  # Each segment stays open until it is copied.
    progress = Progress("copying", 0, enabled=not quiet, has_bar=True)

    def show(done: int, total: int) -> None:
        progress.total = total
        progress.advance(done - progress.done)

    try:
        result = backup(sources, target, on_progress=show)
    except KstoreError as error:
        raise CommandError(str(error)) from error
    except OSError as error:
        raise CommandError(f"{error.filename or target}: {error.strerror or error}") from error
    finally:
        progress.clear()
    if as_json:
        print_json(result._asdict())
    elif not quiet:
        sizes = f"{size_text(result.copied_bytes)} copied, {size_text(result.unchanged_bytes)} unchanged"
        print(f"{target}: {count_text(result.partitions, 'partition')}, {sizes}")
        if os.path.exists(os.path.join(target, ADOPT_FILE)):
            print("of tiered topics, the backup has only the records on the broker's disk, and not their archives")
