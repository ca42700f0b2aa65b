"""`kstore log`: shows, checks, repairs and exports the files of log directories. It needs no broker."""

import argparse
import sys
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.commands.log.backup_options import add_backup
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json, integer
from kstore.cli.terminal.errors import FAILED, UsageError, reporting
from kstore.cli.terminal.places import parse_offset
from kstore.cli.terminal.store_options import add_store_options, refuse_unused_store_options
from kstore.cli.values.options import add_decoding
from kstore.common.local_path import local_path
from kstore.errors import KstoreError
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from kstore.cli.commands.log.archives import Archives

KINDS = ("log", "index", "timeindex", "txnindex", "snapshot", "checkpoint", "epochs", "offsets", "properties")

DUMP_EXAMPLES = """
kstore log dump data/orders-0                               all files of a partition, batch by batch
kstore log dump data/orders-0 --records --offsets 100:120   some of its records
kstore log dump data --only epochs,snapshot                 two kinds of files of all partitions
kstore log dump data/__consumer_offsets-* --records         committed offsets and groups, decoded
kstore log dump data --json | jq 'select(.type == "batch" and .producer_id >= 0)'
"""

VERIFY_EXAMPLES = """
kstore log verify /var/lib/kstore                   a log directory
kstore log verify /disk1/kafka /disk2/kafka         all directories of one broker
kstore log verify data/orders-0 && echo intact      one partition, in a script
kstore log verify data --json | jq 'select(.severity == "damage")'
"""

REPAIR_EXAMPLES = """
kstore log repair data                                  shows the damage, and changes nothing
kstore log repair data --from /backup/data --execute    takes the damaged records from a backup
kstore log repair data/orders-0 --give-up --execute     lets readers pass records that are lost
"""

EXPORT_EXAMPLES = """
kstore log export data --topic orders -o orders.parquet           a topic, for DuckDB, Polars or pandas
kstore log export data/orders-0 --from -1000 -o last.csv          the last 1000 offsets, for a spreadsheet
kstore log export data --topic orders --from 2026-05-01T00:00Z | jq .value
"""

QUEUES_EXAMPLES = """
kstore log queues jobs                          the queues in a directory
kstore log queues jobs --failed                 their failed jobs, with the errors
kstore log queues jobs --delayed                the jobs that are delayed or waiting for a retry
kstore log queues jobs --waiting                the jobs that a worker could take now
kstore log queues jobs --file mailer.queue      a queue that was opened with path=
"""

RETRY_EXAMPLES = """
kstore log retry jobs mailer 17 42              shows what it would do
kstore log retry jobs mailer --failed --execute
kstore log retry jobs mailer --delayed --execute    runs pending retries now
"""

DISCARD_EXAMPLES = """
kstore log discard jobs mailer 17 --execute            a waiting, delayed, failed or damaged job
kstore log discard jobs mailer 100:199 --execute       all such jobs from offset 100 to 199
kstore log discard jobs mailer --failed --execute      lets delete_finished free their records
kstore log discard jobs ./mailer.queue --deleted       a queue that was opened with path=
"""

RESET_EXAMPLES = """
kstore log reset jobs mailer --to 1042
kstore log reset jobs mailer --to start --execute      runs all jobs of the log again
kstore log reset jobs mailer --to end --execute        skips the backlog
"""

CURSORS_EXAMPLES = """
kstore log cursors readings                         the cursors in a directory
kstore log cursors readings --file uplink.cursor    also one that was opened with path=
"""

SEEK_EXAMPLES = """
kstore log seek readings uplink --to 1042               shows what it would do
kstore log seek readings uplink --to start --execute    reads all records again
"""


def add_commands(commands: Commands) -> None:
    group = add_group(
        commands, "log", "inspect, repair and back up log directories of kstore or Kafka, without a broker"
    )
    dump = add_command(
        group,
        "dump",
        run_dump,
        summary="show batches, records, indexes, epochs, snapshots and checkpoints",
        description=(
            "Shows the contents of a log directory, a partition or a single file. It changes nothing, so you can run"
            " it\nwhile a broker is using the directory.\nExit status: 0 no damage; 1 some files are damaged; 2 a path"
            " cannot be read."
        ),
        examples=DUMP_EXAMPLES,
        needs_output=True,
    )
    dump.add_argument(
        "paths",
        nargs="+",
        metavar="PATH",
        help="a log directory, a partition's directory, a file, or a store's address",
    )
    dump.add_argument(
        "--records", action="store_true", help="also show records, and decode those of Kafka's internal topics"
    )
    dump.add_argument("--raw", action="store_true", help="do not decode records, except to hide passwords and hashes")
    dump.add_argument(
        "--full", action="store_true", help="show whole keys and values, instead of their first 100 characters"
    )
    dump.add_argument(
        "--offsets", metavar="FROM:TO", type=offset_range, help="show only the batches and records with these offsets"
    )
    dump.add_argument("--only", metavar="KINDS", type=kinds, help=f"show only files of these kinds: {','.join(KINDS)}")
    add_json(dump)
    verify = add_command(
        group,
        "verify",
        run_verify,
        summary="find damage in log directories",
        description=(
            "Checks a log directory or a partition: its CRCs, offsets, epochs, sequences, indexes, snapshots,"
            " checkpoints\nand leftover files. It changes nothing, so you can run it while a broker is using the"
            " directory.\nExit status: 0 no damage, though there may be notices; 1 damage was found, or a file kept"
            " changing;\n2 a path cannot be read."
        ),
        examples=VERIFY_EXAMPLES,
    )
    verify.add_argument(
        "paths", nargs="+", metavar="DIR", help="a log directory, a partition's directory, or a store's address"
    )
    verify.add_argument("--strict", action="store_true", help="exit with status 1 even if there are only notices")
    verify.add_argument(
        "--quiet", action="store_true", help="print only the findings, without the progress and the summary"
    )
    add_json(verify)
    add_archive_options(dump)
    add_archive_options(verify)
    add_repair(group)
    add_export(group)
    add_backup(group)
    add_queues(group)
    add_cursors(group)


def add_archive_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topic", help="with the address of a store (s3://... or file:///...), use only this topic")
    add_store_options(parser)


def add_repair(group: Commands) -> None:
    repair = add_command(
        group,
        "repair",
        run_repair,
        summary="restore damaged records from a backup, or give them up",
        description=(
            "Repairs damage for which no replica has an intact copy. Without --execute, it only shows what it would"
            " do.\nThe damaged bytes are kept in a separate file.\nExit status: 0 no damage is left; 1 damage remains;"
            " 2 a path cannot be used."
        ),
        examples=REPAIR_EXAMPLES,
    )
    repair.add_argument("path", type=local_path, metavar="DIR", help="a log directory, or a partition's directory")
    repair.add_argument(
        "--from",
        dest="backup",
        type=local_path,
        metavar="DIR",
        help="take the records from this backup, or from another replica's directory; for a backup in a store,"
        " run `kstore log restore` first",
    )
    repair.add_argument(
        "--give-up",
        action="store_true",
        help="remove the damaged records that the backup does not contain; a compacted log loses a whole damaged range"
        " if the backup ends inside it",
    )
    repair.add_argument("--execute", action="store_true", help="change the files; no broker may be using them")


def add_export(group: Commands) -> None:
    export = add_command(
        group,
        "export",
        run_export,
        summary="write the records of a topic as Parquet, CSV or JSON Lines",
        description="Writes the committed records of a topic to a file. You can run it while a broker is using the"
        " directory.",
        examples=EXPORT_EXAMPLES,
        needs_output=True,
    )
    export.add_argument("path", metavar="PATH", help="a log directory, a partition's directory, or a store's address")
    export.add_argument("--topic", help="the topic to export; required if the directory contains several")
    export.add_argument(
        "-p",
        "--partition",
        type=integer(0),
        action="append",
        metavar="N",
        help="export only this partition; repeatable",
    )
    export.add_argument(
        "--from",
        dest="start",
        type=parse_offset,
        default="beginning",
        metavar="PLACE",
        help="where to start: an offset, -N for the last N offsets of each partition, or a time such as -1h or"
        " 2024-05-01T12:00Z",
    )
    export.add_argument(
        "--until",
        type=parse_offset,
        default="end",
        metavar="PLACE",
        help="stop before this position, which is written as for --from",
    )
    export.add_argument(
        "--uncommitted", action="store_true", help="also export the records of open and aborted transactions"
    )
    export.add_argument(
        "-o",
        "--output",
        type=local_path,
        metavar="FILE",
        help="write to this file instead of standard output; its suffix chooses the format",
    )
    export.add_argument(
        "--format", choices=("parquet", "csv", "jsonl"), help="the output format (default for standard output: jsonl)"
    )
    add_decoding(export)
    add_store_options(export)


def add_queues(group: Commands) -> None:
    queues = add_command(
        group,
        "queues",
        run_queues,
        summary="count or list the jobs in the library's queues",
        description="Shows the waiting, running, delayed and failed jobs. It changes nothing, so workers can keep"
        " running.",
        examples=QUEUES_EXAMPLES,
    )
    queues.add_argument("path", metavar="DIR", help="a log directory, or a partition's directory")
    queues.add_argument(
        "--file", action="append", default=[], help="also show a queue whose file is outside the directory; repeatable"
    )
    views = queues.add_mutually_exclusive_group()
    views.add_argument("--failed", action="store_true", help="list the failed jobs instead of the counts")
    views.add_argument("--delayed", action="store_true", help="list the delayed jobs instead of the counts")
    views.add_argument("--waiting", action="store_true", help="list the waiting jobs instead of the counts")
    add_json(queues)
    retry = add_queue_change(
        group, "retry", "retry the failed jobs of a queue, or run its pending retries now", RETRY_EXAMPLES
    )
    discard = add_queue_change(group, "discard", "give up jobs that are not running", DISCARD_EXAMPLES)
    for parser in (retry, discard):
        parser.add_argument(
            "offsets",
            nargs="*",
            metavar="OFFSET",
            type=job_range,
            help="the offset of a job, or a range such as 100:199",
        )
        parser.add_argument("--failed", action="store_true", help="all failed jobs")
    retry.add_argument("--delayed", action="store_true", help="all jobs that are waiting for a retry")
    discard.add_argument("--delayed", action="store_true", help="all jobs that are delayed or waiting for a retry")
    discard.add_argument("--waiting", action="store_true", help="all jobs that a worker could take now")
    discard.add_argument("--deleted", action="store_true", help="all jobs whose records were deleted")
    discard.add_argument("--skip-gaps", action="store_true", help="skip the lost records before these jobs")
    reset = add_queue_change(group, "reset", "turn all records from an offset on into new jobs", RESET_EXAMPLES)
    reset.add_argument(
        "--to", required=True, metavar="OFFSET", type=target, help="the new position: an offset, start or end"
    )


def add_cursors(group: Commands) -> None:
    cursors = add_command(
        group,
        "cursors",
        run_cursors,
        summary="list the library's cursors",
        description="Shows the offset of each cursor, and how far it is behind the end of the log. It changes nothing.",
        examples=CURSORS_EXAMPLES,
    )
    seek = add_command(
        group,
        "seek",
        run_seek,
        summary="move a cursor to an offset",
        description="Shows where the cursor would move, and moves it if you add --execute. First stop the program"
        " that uses it.",
        examples=SEEK_EXAMPLES,
    )
    for parser in (cursors, seek):
        parser.add_argument("path", metavar="DIR", help="a log directory, or a partition's directory")
        add_archive_options(parser)
    cursors.add_argument(
        "--file", action="append", default=[], help="also show a cursor whose file is outside the directory; repeatable"
    )
    add_json(cursors)
    seek.add_argument(
        "cursor", metavar="CURSOR", help="the name of a cursor, or the path of its file, which must contain a slash"
    )
    seek.add_argument(
        "--to", required=True, metavar="OFFSET", type=target, help="the new position: an offset, start or end"
    )
    seek.add_argument("--execute", action="store_true", help="make the change; without this option it is only shown")


def add_queue_change(group: Commands, verb: str, summary: str, examples: str) -> argparse.ArgumentParser:
    description = (
        "Shows what it would change, and makes the change if you add --execute. Writers and workers can keep running."
    )
    parser = add_command(group, verb, run_queue_change, summary=summary, description=description, examples=examples)
    parser.set_defaults(change=verb)
    parser.add_argument("path", metavar="DIR", help="a log directory, or a partition's directory")
    parser.add_argument(
        "queue", metavar="QUEUE", help="the name of a queue, or the path of its file, which must contain a slash"
    )
    parser.add_argument("--execute", action="store_true", help="make the change; without this option it is only shown")
    return parser


def target(text: str) -> int | str:
    return text if text in ("start", "end") else integer(0)(text)


def job_range(text: str) -> range:
    first, colon, last = text.partition(":")
    offsets = range(integer(0)(first), integer(0)(last if colon else first) + 1)
    if not offsets:
        raise argparse.ArgumentTypeError(f"the range '{text}' ends before it begins")
    return offsets


def offset_range(text: str) -> tuple[int, int]:
    first, colon, last = text.partition(":")
    try:
        wanted = int(first or 0), int(last) if last else (LONG_MAX if colon else int(first))
    except ValueError:
        raise argparse.ArgumentTypeError(f"'{text}' is not a range of offsets such as 100:120, 100: or 100") from None
    return wanted


def kinds(text: str) -> tuple[str, ...]:
    wanted = tuple(text.split(","))
    for kind in wanted:
        if kind not in KINDS:
            raise argparse.ArgumentTypeError(f"'{kind}' is not one of {','.join(KINDS)}")
    return wanted


def archives_of(options: argparse.Namespace, paths: list[str], *, has_local_topic: bool = False) -> Archives | None:
    """None if the paths are local ones."""
    from kstore.embedded.paths.home import is_store_address

    refuse_unused_store_options(options, paths[0])
    if not any(map(is_store_address, paths)):
        if options.topic is not None and not has_local_topic:
            raise UsageError("--topic applies only to the address of a store; name the partitions' directories instead")
        return None
    if paths[1:]:
        raise UsageError("the address of a store must be the only path")
    from kstore.cli.commands.log.archives import Archives

    return Archives(paths[0], options.topic, options.endpoint, options.region)


def run_dump(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.dump import Dump, DumpOptions
    from kstore.cli.commands.log.files import find_files

    first_offset, last_offset = options.offsets or (0, LONG_MAX)
    shown = DumpOptions(options.json, options.records, options.full, not options.raw, first_offset, last_offset)
    if (archives := archives_of(options, options.paths)) is not None:
        from kstore.cli.commands.log.archive_dump import ArchiveDump

        if options.only not in (None, ("log",)):
            raise UsageError(f"--only {','.join(options.only)}: an archive has only the kind log")
        archive_dump = ArchiveDump(sys.stdout, shown)
        try:
            with suppress(BrokenPipeError):
                archive_dump.archives(archives)
        except (KstoreError, ValueError) as error:
            raise UsageError(str(error)) from None
        return FAILED if archive_dump.damaged else 0
    dump = Dump(sys.stdout, shown)
    try:
        with suppress(BrokenPipeError):  # The damage that a reader has seen before it left still counts.
            for path in options.paths:
                files = find_files(path)
                dump.report_journal(path)
                for file in files:
                    if options.only is None or file.kind in options.only:
                        dump.file(file)
                dump.report_emptied_partitions(path)
    except OSError as error:
        if error.filename is None:  # It is from standard output.
            raise
        raise UsageError(f"{error.filename}: {error.strerror or error}") from error
    return FAILED if dump.damaged else 0


def run_verify(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.verify import print_check, verify

    try:
        if (archives := archives_of(options, options.paths)) is None:
            findings = verify(options.paths, as_json=options.json, quiet=options.quiet)
        else:
            from kstore.operations.verifying.archive_check import check_archives

            with reporting("reading", UsageError):
                check = partial(check_archives, archives.partitions())
                findings = print_check(check, as_json=options.json, quiet=options.quiet)
    except OSError as error:
        raise UsageError(f"{error.filename or 'reading'}: {error.strerror or error}") from error
    return FAILED if findings.damage or not findings.is_complete or (options.strict and findings.notices) else 0


def run_repair(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.repair import repair

    try:
        return repair(options.path, options.backup, may_give_up=options.give_up, executes=options.execute)
    except OSError as error:
        raise UsageError(f"{error.filename or options.path}: {error.strerror or error}") from error


def run_export(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.export import export

    export(options, archives_of(options, [options.path], has_local_topic=True))
    return 0


def run_queues(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.queues import View, show_queues

    view = next((each for each in View if getattr(options, each.name.lower(), False)), View.COUNTS)
    with reporting(options.path):
        return 0 if show_queues(options.path, options.file, view, as_json=options.json) else FAILED


def run_queue_change(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.queue_changes import QueueChange

    known = [kind for kind in ("failed", "delayed", "waiting", "deleted") if kind in options]
    kinds = [kind for kind in known if getattr(options, kind)]
    if known and (bool(options.offsets) == bool(kinds) or ("deleted" in kinds and kinds[1:])):
        raise UsageError(f"name the jobs either by offsets, or with {' or '.join(f'--{kind}' for kind in known)}")
    with reporting(options.path):
        skips_gaps = getattr(options, "skip_gaps", False)
        change = QueueChange(options.path, options.queue, executes=options.execute, skips_gaps=skips_gaps)
        if options.change == "reset":
            change.reset(options.to)
        elif "deleted" in kinds:
            change.discard_deleted()
        else:
            (change.retry if options.change == "retry" else change.discard)(options.offsets, change.select(kinds))
    return 0


def run_cursors(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.cursors import show_cursors

    with reporting(options.path):
        place = archives_of(options, [options.path]) or options.path
        return 0 if show_cursors(place, options.file, as_json=options.json) else FAILED


def run_seek(options: argparse.Namespace) -> int:
    from kstore.cli.commands.log.cursors import seek

    with reporting(options.path):
        seek(archives_of(options, [options.path]) or options.path, options.cursor, options.to, executes=options.execute)
    return 0
