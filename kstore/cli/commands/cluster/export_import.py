"""The command lines of `kstore cluster export` and `kstore cluster import`."""

import argparse
from contextlib import nullcontext

from kstore.cli.archives.opening import store_of, suggesting_rebuild
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.options import add_connection
from kstore.cli.terminal.arguments import Commands, add_command, integer
from kstore.cli.terminal.errors import UsageError, reporting
from kstore.cli.terminal.store_options import add_store_options, refuse_unused_store_options
from kstore.common.local_path import local_path

EXPORT_EXAMPLES = """
kstore cluster export saved/ --records _schemas
kstore cluster export saved/ --records _schemas,connect-configs --config admin.properties
"""
IMPORT_EXAMPLES = """
kstore cluster import saved/ --store s3://bucket/kstore             shows the plan
kstore cluster import saved/ --store s3://bucket/kstore --execute
kstore cluster import saved/ --replicas 1 --execute                 a staging broker, without the archives
kstore cluster import saved/ --check                                finds damage, without a cluster
"""


def add_export(group: Commands) -> None:
    parser = add_command(
        group,
        "export",
        run_export,
        summary="save topics, group offsets, ACLs and quotas, for an import into a new cluster",
        description="Saves the topics with their settings, the groups, ACLs, quotas and the names of users as JSON. It"
        " replaces an\nearlier export of the same cluster, unless the cluster has lost data since, and keeps that one"
        " in DIR/previous-export.\nRun it as a super user, because it fails if a broker could hide a topic.",
        examples=EXPORT_EXAMPLES,
    )
    parser.add_argument(
        "directory", type=local_path, metavar="DIR", help="the directory of the export, which is created if necessary"
    )
    parser.add_argument(
        "--records",
        type=lambda text: text.replace(",", " ").split() or [text],
        action="extend",
        default=[],
        metavar="TOPIC",
        help="also save the committed records of this topic, or of several separated by commas; repeatable",
    )
    add_connection(parser, outlasts_failover=True)


def add_import(group: Commands) -> None:
    parser = add_command(
        group,
        "import",
        run_import,
        summary="bring an export and its archives back on a new cluster",
        description="Restores the archives, creates the other topics, replays the saved records, and sets offsets,"
        " quotas and ACLs.\nRun it as a super user, and keep all clients stopped until it ends. A repeated import"
        " adds what is missing.",
        examples=IMPORT_EXAMPLES,
    )
    parser.add_argument(
        "directory", type=local_path, metavar="DIR", help="the directory of the export, which stays unchanged"
    )
    parser.add_argument(
        "--store",
        dest="url",
        metavar="URL",
        help="the rsm.config.url of both clusters; without it, tiered topics become ordinary ones",
    )
    parser.add_argument(
        "-r",
        "--replicas",
        type=integer(1, 2**15 - 1),
        metavar="N",
        help="the number of replicas of all topics (default: as saved, or the cluster's default instead of one)",
    )
    parser.add_argument("--execute", action="store_true", help="make the changes; without this option they are shown")
    parser.add_argument("--check", action="store_true", help="only check that the export is intact, without a cluster")
    add_store_options(parser)
    add_connection(parser, outlasts_failover=True)


def run_export(options: argparse.Namespace) -> int:
    from kstore.cli.exports.directory import ExportDirectory
    from kstore.cli.exports.exporting import export_cluster
    from kstore.cli.exports.session import Session

    directory = ExportDirectory(options.directory)
    with reporting(options.directory), ClusterClient.from_options(options) as client:
        export_cluster(Session(client, options.failover_timeout), directory, set(options.records))
    return 0


def run_import(options: argparse.Namespace) -> int:
    from kstore.cli.exports.directory import ExportDirectory
    from kstore.cli.exports.importing import check_export, import_cluster
    from kstore.cli.exports.session import Session

    refuse_unused_store_options(options, options.url or "")
    directory = ExportDirectory(options.directory)
    if options.check:
        if options.execute or options.replicas or options.url is not None:
            raise UsageError("--check reads only the export, so it cannot have --execute, --replicas or --store")
        with reporting(options.directory), directory.locked(is_writer=False):
            check_export(directory)
        return 0
    with (
        reporting(options.directory),
        directory.locked(is_writer=False),
        nullcontext() if options.url is None else store_of(options) as store,
        ClusterClient.from_options(options) as client,
        suggesting_rebuild(),
    ):
        session = Session(client, options.failover_timeout)
        import_cluster(session, directory, store, replicas=options.replicas, should_execute=options.execute)
    return 0
