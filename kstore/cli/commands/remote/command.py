"""The subcommands of `kstore remote`."""

import argparse
from contextlib import nullcontext

from kstore.cli.archives.opening import store_of, suggesting_rebuild
from kstore.cli.clients.options import TopicOrClientConfig, add_connection, key_values
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json, integer
from kstore.cli.terminal.errors import FAILED, UsageError, reporting
from kstore.cli.terminal.store_options import add_store_options
from kstore.common.local_path import local_path
from kstore.common.units import without_units

INIT_EXAMPLES = """
kstore remote init s3://bucket/kstore -b broker:9092
kstore remote init s3://bucket/kstore --endpoint https://minio:9000 --region us-east-1
kstore remote init file:///mnt/archive
"""
LIST_EXAMPLES = """
kstore remote list s3://bucket/kstore                 the topics of all clusters
kstore remote list s3://bucket/kstore orders          its partitions, holes and saved manifests
kstore remote list s3://bucket/kstore --compare       also finds archives that the cluster has forgotten
"""
RESTORE_EXAMPLES = """
kstore remote restore s3://bucket/kstore orders --replicas 3
kstore remote restore s3://bucket/kstore orders --as old-orders -c retention.ms=-1
"""
REBUILD_EXAMPLES = """
kstore remote rebuild s3://bucket/kstore orders --dry-run
kstore remote rebuild s3://bucket/kstore orders -p 3 --give-up
"""
TOPIC_HELP = "the name of an archived topic, or NAME.ID if several have that name"


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "remote", "set up the store of tiered storage; list, restore and repair its archives")
    add_init(group)
    add_list(group)
    add_restore(group)
    add_rebuild(group)
    add_adopt(group)
    add_close(group)


def add_store(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("url", metavar="URL", help="the brokers' rsm.config.url: s3://bucket/prefix or file:///path")
    add_store_options(parser)


def add_init(group: Commands) -> None:
    parser = add_command(
        group,
        "init",
        run_init,
        summary="test a store, and let a cluster use it",
        description="Tests that the store can read, write, list and delete, and that it refuses outdated writes. Then"
        " it marks the\nstore as that of the running cluster. Run it once, before you create the first tiered topic.",
        examples=INIT_EXAMPLES,
    )
    add_store(parser)
    parser.add_argument(
        "--force", action="store_true", help="accept a store that lacks archives, and let readers pass their records"
    )
    parser.add_argument(
        "--topic",
        action="append",
        default=[],
        metavar="NAME",
        help="with --force, give up only the missing archives of this topic; repeatable",
    )
    add_connection(parser)


def add_list(group: Commands) -> None:
    parser = add_command(
        group,
        "list",
        run_list,
        summary="list the archived topics, or the partitions of one",
        description="Lists the archives in a store, including those of deleted topics. It needs no broker.\nExit"
        " status: 0 success; 1 a manifest is damaged or has a hole, or the store has failed.",
        examples=LIST_EXAMPLES,
    )
    add_store(parser)
    parser.add_argument("topic", nargs="?", metavar="TOPIC", help=TOPIC_HELP)
    parser.add_argument("--compare", action="store_true", help="ask the cluster which of the topics it still has")
    add_json(parser)
    add_connection(parser)
    parser.set_defaults(default_bootstrap=parser.get_default("bootstrap_server"))


def add_restore(group: Commands) -> None:
    parser = add_command(
        group,
        "restore",
        run_restore,
        summary="create a topic from an archive, with the same offsets",
        description="Copies an archive into a new topic of a running cluster that uses the same store. The archive"
        " stays unchanged.\nIf the command is interrupted, repeat it. Start consumers when it has finished.",
        examples=RESTORE_EXAMPLES,
    )
    add_store(parser)
    parser.add_argument("topic", metavar="TOPIC", help=TOPIC_HELP)
    parser.add_argument("--as", dest="new_name", metavar="NAME", help="give the new topic another name")
    parser.add_argument(
        "-r",
        "--replicas",
        type=integer(1, 2**15 - 1),
        metavar="N",
        help="the number of replicas of each partition (default: set by the broker)",
    )
    parser.add_argument(
        "-c",
        "--config",
        action=TopicOrClientConfig,
        default=[],
        metavar="KEY=VALUE",
        help="use this value instead of the archived topic's; repeatable",
    )
    parser.add_argument(
        "--manifest",
        action="append",
        default=[],
        metavar="PARTITION/NAME",
        help="restore that partition from a saved manifest; repeatable",
    )
    add_connection(parser, outlasts_failover=True)


def add_rebuild(group: Commands) -> None:
    parser = add_command(
        group,
        "rebuild",
        run_rebuild,
        summary="fill the holes of a manifest, or replace a lost one",
        description="Rebuilds manifests from the objects in the store. It deletes no object, and brokers can keep"
        " running.\nExit status: 0 all damage that it found is repaired; 1 damage remains, or the store has failed.",
        examples=REBUILD_EXAMPLES,
    )
    add_store(parser)
    parser.add_argument("topic", metavar="TOPIC", help=TOPIC_HELP)
    parser.add_argument(
        "-p",
        "--partition",
        type=integer(0),
        action="append",
        default=[],
        metavar="N",
        help="rebuild only this partition; repeatable",
    )
    parser.add_argument(
        "--give-up", action="store_true", help="download all records, and let readers pass the missing or damaged ones"
    )
    parser.add_argument(
        "--reset-epoch", action="store_true", help="take the archive back from a clone that has stopped"
    )
    parser.add_argument("--dry-run", action="store_true", help="only show what would change")


def add_adopt(group: Commands) -> None:
    parser = add_command(
        group,
        "adopt",
        run_adopt,
        summary="hand the archives of a standalone broker to its restored backup",
        description="Run this after restoring a backup with tiered topics, while the broker is stopped. The original"
        " broker must\nnever run again. Pass the same configuration as to kstore-server.",
        examples="kstore remote adopt --server-config /etc/kstore/server.properties",
    )
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--server-config", metavar="FILE", help="the broker's server.properties")
    source.add_argument(
        "--data-dir", type=local_path, metavar="DIR", help="the directory of a broker that has no such file"
    )
    parser.add_argument(
        "--override", action="append", default=[], metavar="KEY=VALUE", help="set a broker key; repeatable"
    )
    parser.add_argument(
        "--keep", choices=("archive", "log"), help="the side that counts if the backup has other or deleted records"
    )
    parser.add_argument("--allow-missing", action="store_true", help="continue if the archive of a partition is gone")


def add_close(group: Commands) -> None:
    parser = add_command(
        group,
        "close",
        run_close,
        summary="delete the archive of a topic whose tiering is turned off",
        description="A leader that has not seen tiering being turned off keeps the archive, because the settings may be"
        " from a\nbackup. This command confirms them, which deletes the archived records for good.",
        examples="kstore remote close s3://bucket/kstore orders",
    )
    add_store(parser)
    parser.add_argument("topic", metavar="TOPIC", help="a topic of the running cluster")
    add_connection(parser)


def run_init(options: argparse.Namespace) -> int:
    from kstore.cli.archives.init import init
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey

    if options.topic and not options.force:
        raise UsageError("--topic gives up records, so it needs --force")
    with store_of(options) as store, Pool.from_options(options) as pool:
        init(store, Survey(pool), is_forced=options.force, topics=options.topic)
    return 0


def run_list(options: argparse.Namespace) -> int:
    from kstore.cli.clients.survey import short_survey
    from kstore.cli.commands.remote.listing import show_partitions, show_topics
    from kstore.client.stores.catalog import list_topics

    compares = options.compare or options.bootstrap_server is not options.default_bootstrap
    if compares and options.topic is not None:
        raise UsageError("only the list of all topics asks a cluster; leave out TOPIC, or --compare and -b")
    with store_of(options) as store:
        if options.topic is not None:
            return 0 if show_partitions(store, options.topic, as_json=options.json) else FAILED
        # The store comes first, so that a topic which is created meanwhile does not look leaked.
        topics = list_topics(store)
        with short_survey(options) if compares else nullcontext() as survey:
            return 0 if show_topics(topics, survey, as_json=options.json) else FAILED


def run_restore(options: argparse.Namespace) -> int:
    from kstore.cli.archives.restore import Wanted, restore_topic
    from kstore.cli.clients.cluster_client import ClusterClient

    settings = without_units(key_values(options.config, "--config"))
    wanted = Wanted(options.new_name, options.replicas, settings, options.manifest)
    with store_of(options) as store, ClusterClient.from_options(options) as client, suggesting_rebuild():
        restore_topic(store, client, options.topic, wanted, wait_s=options.failover_timeout)
    return 0


def run_rebuild(options: argparse.Namespace) -> int:
    from kstore.cli.archives.rebuild import Choices, rebuild
    from kstore.client.stores.catalog import find_topic

    with store_of(options) as store:
        topic = find_topic(store, options.topic)
        choices = Choices(options.give_up, options.reset_epoch, options.dry_run)
        return 0 if rebuild(topic, options.partition, choices) else FAILED


def run_adopt(options: argparse.Namespace) -> int:
    from kstore.cli.archives.adopt import adopt
    from kstore.server.config.server_config import ServerConfig

    with reporting(options.server_config or options.data_dir), suggesting_rebuild():
        if options.server_config is not None:
            config = ServerConfig.from_file(options.server_config, options.override)
        else:
            config = ServerConfig.from_arguments(options.data_dir, 0, options.override)
        adopt(config, keep=options.keep, allows_missing=options.allow_missing)
    return 0


def run_close(options: argparse.Namespace) -> int:
    from kstore.cli.archives.close import close
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey

    with store_of(options) as store, Pool.from_options(options) as pool:
        close(store, Survey(pool), options.topic)
    return 0
