"""`kafka-topics.sh` with --list, --create and --describe. The output and the exit statuses are Kafka's."""

import argparse
import re

from kstore.cli.admin.changes import TopicExistsError, create_topic
from kstore.cli.clients.options import key_values
from kstore.cli.clients.pool import Pool
from kstore.cli.inspection.configs import read_topic_entries
from kstore.cli.terminal.arguments import integer
from kstore.cli.terminal.errors import CommandError, reporting
from kstore.cli.terminal.output import one_line
from kstore.log.topic_keys import validate
from kstore.model import uuid_to_text
from kstore.protocol.messages.metadata import MetadataRequest, MetadataResponse
from kstore.server.config.describe_config import DEFAULT_CONFIG

METADATA_VERSIONS = range(4, 13)  # topic ids begin with 10


class Once(argparse.Action):
    def __call__(
        self, parser: argparse.ArgumentParser, options: argparse.Namespace, value: object, option: str | None = None
    ) -> None:
        if getattr(options, self.dest) is not None:
            parser.error(f"{option} is given twice")
        setattr(options, self.dest, value)


def add_options(parser: argparse.ArgumentParser) -> None:
    for flag in ("--list", "--create", "--describe", "--if-not-exists", "--if-exists", "--exclude-internal"):
        parser.add_argument(flag, action="store_true")
    parser.add_argument(
        "--topic", action=Once, help="the name of a topic; --list and --describe also accept a regular expression"
    )
    parser.add_argument("--partitions", action=Once, type=integer(1, 2**31 - 1))
    parser.add_argument("--replication-factor", action=Once, type=integer(1, 2**15 - 1))
    parser.add_argument("--config", action="append", default=[], metavar="KEY=VALUE")


def check_options(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    if options.list + options.create + options.describe != 1:
        parser.error("give one of --list, --create and --describe")
    if options.create and (not options.topic or options.exclude_internal):
        parser.error("--create needs --topic, and cannot be used with --exclude-internal")
    for name in ("if_not_exists", "partitions", "replication_factor", "config"):
        if getattr(options, name) and not options.create:
            parser.error(f"--{name.replace('_', '-')} needs --create")
    if options.if_exists and not (options.describe and options.topic is not None):
        parser.error("--if-exists needs --describe and --topic")


def run(pool: Pool, options: argparse.Namespace) -> None:
    if options.create:
        _create(pool, options)
        return
    topics = _matching_topics(pool, options)
    if options.list:
        print("\n".join(topic.name or "" for topic in topics))
        return
    if options.topic and not topics and not options.if_exists:
        raise CommandError(f"Topic '{options.topic}' does not exist as expected")
    for topic in topics:
        _describe(pool, topic)


def _create(pool: Pool, options: argparse.Namespace) -> None:
    configs = {key.strip(): value.strip() for key, value in key_values(options.config, "--config").items()}
    try:
        create_topic(pool, options.topic, options.partitions or -1, options.replication_factor or -1, configs)
    except TopicExistsError:
        if not options.if_not_exists:
            raise CommandError(f"Topic '{options.topic}' already exists.") from None
        with reporting("--config"):  # Kafka's script checks them before it asks the broker.
            validate(configs, has_store=True)
    else:
        print(f"Created topic {options.topic}.")


def _matching_topics(pool: Pool, options: argparse.Namespace) -> list[MetadataResponse.MetadataResponseTopic]:
    try:
        pattern = re.compile((options.topic or ".*").replace(",", "|").replace(" ", "").strip("'\""))
    except (re.error, OverflowError, RecursionError) as error:
        raise CommandError(f"--topic {options.topic}: {error}") from None
    topics = pool.ask_any(MetadataRequest(topics=None, allow_auto_topic_creation=False), METADATA_VERSIONS).topics
    shown = (each for each in topics if not (each.is_internal and options.exclude_internal))
    return sorted((each for each in shown if pattern.fullmatch(each.name or "")), key=lambda each: each.name or "")


def _describe(pool: Pool, topic: MetadataResponse.MetadataResponseTopic) -> None:
    entries = read_topic_entries(pool, topic.name or "")
    configs = ",".join(f"{each.name}={each.value}" for each in entries if each.config_source != DEFAULT_CONFIG)
    partitions = sorted(topic.partitions, key=lambda each: each.partition_index)
    print(
        f"Topic: {topic.name}\tTopicId: {uuid_to_text(topic.topic_id)}\tPartitionCount: {len(partitions)}"
        f"\tReplicationFactor: {len(partitions[0].replica_nodes) if partitions else 0}\tConfigs: {one_line(configs)}"
    )
    for each in partitions:
        print(
            f"\tTopic: {topic.name}\tPartition: {each.partition_index}"
            f"\tLeader: {each.leader_id if each.leader_id >= 0 else 'none'}"
            f"\tReplicas: {','.join(map(str, each.replica_nodes))}\tIsr: {','.join(map(str, each.isr_nodes))}"
        )
