"""`kstore log backup`, `restore` and `points`."""

import argparse
import os
import sys
import time

from kstore.cli.backups.showing import running, show_result, working
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import Column, count_text, one_line, print_json, print_table
from kstore.cli.terminal.store_options import refuse_unused_store_options
from kstore.common.times import timestamp_text
from kstore.common.units import size_text
from kstore.embedded.paths.home import is_store_address
from kstore.operations.backups.backup import backup
from kstore.server.descriptors import raise_descriptor_limit

COLUMNS = (
    Column("POINT", "point", right=True),
    Column("TIME", "timestamp_ms", text=timestamp_text),
    Column("SIZE", "bytes", right=True, text=size_text),
    Column("SENT", "sent_bytes", right=True, text=size_text),
    Column("COMPLETE", "complete", text=lambda is_complete: "yes" if is_complete else "no"),
)


def back_up(options: argparse.Namespace) -> None:
    target = options.target
    for source in options.sources:
        if not os.path.isdir(source):
            raise UsageError(f"{source} is not a directory")
    refuse_unused_store_options(options, target)
    if (options.every or options.keep) and not is_store_address(target):
        raise UsageError("--every and --keep need a store as the target, such as s3://bucket/prefix or file:///path")
    raise_descriptor_limit()  # Each segment stays open until it is copied.
    with running(options, target) as show:
        place = {"endpoint": options.endpoint, "region": options.region}
        result = backup(options.sources, target, every_s=options.every, keep_s=options.keep, on_progress=show, **place)
    show_result(options, target, result)


def restore_point(options: argparse.Namespace) -> None:
    from kstore.operations.backups.points.restore import restore

    refuse_unused_store_options(options, options.url)
    with working("restoring", options.directory, is_shown=True) as show:
        place = {"endpoint": options.endpoint, "region": options.region}
        choices = {
            name: getattr(options, name) for name in ("at", "point", "topics", "incomplete", "give_up", "take_over")
        }
        result = restore(options.url, options.directory, on_progress=show, **choices, **place)
    if options.json:
        print_json(result._asdict())
        return
    content = f"{count_text(result.partitions, 'partition')} ({size_text(result.restored_bytes)})"
    print(f"{options.directory}: {content}, as of {timestamp_text(result.timestamp_ms)}")
    for omission in result.omissions:
        print(f"not restored: {one_line(omission)}")
    print("it continues this backup" if options.take_over else "a backup of this directory needs a new prefix")
    if result.needs_adoption:
        print("it has tiered topics: to replace the old broker, first run `kstore remote adopt --server-config FILE`")


def show_points(options: argparse.Namespace) -> None:
    from kstore.operations.backups.points.health import check_newest, list_points, omissions_of
    from kstore.operations.backups.points.history import History

    refuse_unused_store_options(options, options.url)
    with working("", options.url, is_shown=False):
        history = History(options.url, endpoint=options.endpoint, region=options.region)
        sequences = history.require_sequences()
        rows = [
            {
                "point": each.sequence,
                "timestamp_ms": each.time_ms,
                "bytes": each.size,
                "sent_bytes": each.sent_bytes,
                "complete": not each.incomplete_points,
            }
            for each in list_points(history, sequences, shows_all=options.all)
        ]
        print_table(COLUMNS, rows, as_json=options.json)
        header, state = history.read_state(sequences[-1])
        current_ms = check_newest(history, header, state)
    for omission in omissions_of(state):
        print(f"not in the backup: {one_line(omission)}", file=sys.stderr if options.json else sys.stdout)
    if not options.json:
        print(f"{count_text(len(sequences), 'point')}; current as of {timestamp_text(current_ms)}")
    if options.max_age and abs(age_s := time.time() - current_ms / 1000) > options.max_age:
        if age_s < 0:
            raise CommandError(f"{history.address} is {-age_s:.0f} s ahead: check the clocks of both machines")
        raise CommandError(f"{history.address} has not been current for {age_s:.0f} s: check the output of its backup")
