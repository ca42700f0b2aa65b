"""Kafka 3.9 and 4.3 start on a directory with any topic configuration that kstore accepts."""

import shutil
from pathlib import Path
from typing import Any

import pytest

import kstore
from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.metadata_log.bootstrap import QuorumVoter
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.cluster.records import ImageBuilder
from kstore.cluster.stored_config import exact_value, is_portable, make_portable
from kstore.cluster.topic_changes import rewritten_configs
from kstore.common.config_def import ConfigKey
from kstore.log.dirs.meta_properties import read_meta_properties
from kstore.log.topic_keys import TOPIC_KEYS
from kstore.protocol.messages.metadata_records import ConfigRecord, FeatureLevelRecord, decode_record, encode_record
from tests.cluster.images import apply_messages
from tests.fix_kafka import StartKafka
from tests.fix_kstore import StartKstore
from tests.golden.golden import golden
from tests.judge.home import KAFKA_4
from tests.judge.tools import KafkaTools
from tests.marks import slow

NOW = 1_700_000_000_000
BITS = {"int": 31, "long": 63}


def record(value: str | None, *, kind: int = TOPIC_RESOURCE, name: str = "segment.bytes") -> ConfigRecord:
    return ConfigRecord(resource_type=kind, resource_name="letters", name=name, value=value)


@pytest.mark.parametrize(("kind", "name"), [(TOPIC_RESOURCE, "segment.bytes"), (BROKER_RESOURCE, "log.segment.bytes")])
def test_small_segment_bytes_is_stored_as_one_mebibyte_and_exact_value(kind: int, name: str) -> None:
    message = record(" 100000", kind=kind, name=name)
    assert not is_portable(message)
    make_portable(message)
    assert is_portable(message)
    found: Any = decode_record(encode_record(message, 0)).message
    assert found.value == "1048576"
    assert exact_value(found) == "100000"


@pytest.mark.parametrize(
    "message",
    [record("1048576"), record(None), record("many"), record("5", name="flush.ms"), record("5", kind=BROKER_RESOURCE)],
)
def test_other_values_are_stored_unchanged(message: ConfigRecord) -> None:
    before = encode_record(message, 0)
    make_portable(message)
    assert encode_record(message, 0) == before


@pytest.mark.parametrize(
    ("name", "value", "written"),
    [
        ("min.insync.replicas", " +2", "2"),
        ("cleanup.policy", "compact , delete", "compact,delete"),
        ("preallocate", "FALSE", "false"),
        ("min.cleanable.dirty.ratio", "5e-1", "0.5"),
        ("message.format.version", "5.0", "3.0-IV1"),
    ],
)
def test_value_has_the_format_of_kafka(name: str, value: str, written: str) -> None:
    message = record(value, name=name)
    make_portable(message)
    assert message == record(written, name=name)


def test_image_has_exact_values_and_lists_nonportable_configs() -> None:
    level = FeatureLevelRecord(name="metadata.version", feature_level=21)
    builder = ImageBuilder(ClusterImage())
    for message in (level, record("100000")):
        builder.apply(message)  # written by an earlier kstore or by Kafka 3.9
    image = builder.build(offset=1, epoch=1)
    assert image.topic_config("letters") == {"segment.bytes": "100000"}
    again = rewritten_configs(image)
    assert again == [record("100000")]
    later = apply_messages(image, again, offset=2, epoch=1)
    assert later.topic_config("letters") == image.topic_config("letters")
    assert rewritten_configs(later) == []


def extreme_values(key: ConfigKey) -> list[str]:
    """The smallest and largest valid values of a key, and other forms that Java parses."""
    choices = key.valid.split("|") if key.valid and key.valid[0] != "@" else []
    if key.type in BITS:
        bounds = [bound for choice in choices for bound in choice.split("..") if bound]
        is_open = not choices or choices[-1].endswith("..")
        return [*(bounds or ["-1"]), *([f" +{2 ** BITS[key.type] - 1} "] if is_open else [])]
    if key.type == "double":
        return ["0", "1", "5e-1"]
    if key.type == "boolean":
        return ["true", "FALSE"]
    if key.type == "list":
        return ["*", "0:1, 1:1", ""] if key.valid == "@throttled" else [*choices, " , ".join(choices), ""]
    return choices or ["0.8.0", "0.10.0.0", "2.8.1", "3.9-IV0"]


def topics_with_extreme_values() -> dict[str, dict[str, str]]:
    """Topic -> configuration, with one topic for each value."""
    topics = {}
    for key in TOPIC_KEYS.values():
        for number, value in enumerate(extreme_values(key)):
            configs = {key.name.replace(".", "_"): value}
            if key.name == "remote.storage.enable" and value == "true":
                continue  # kstore refuses this value
            if key.name == "preallocate":
                configs["segment_bytes"] = "100000"
            topics[f"{key.name}-{number}"] = configs
    return topics


def take_snapshot(directory: Path) -> None:
    found = read_meta_properties(str(directory))
    assert found is not None
    metadata = MetadataLog.open(str(directory), QuorumVoter(found.node_id, found.directory_id or b""), now_ms=NOW)
    snapshot = metadata.begin_snapshot(now_ms=NOW)
    assert snapshot is not None
    snapshot.run()
    metadata.complete_snapshot(snapshot, now_ms=NOW)
    metadata.close(now_ms=NOW)


@pytest.mark.extended
@pytest.mark.kafka
@pytest.mark.parametrize(("version", "has_snapshot"), [slow("3.9.1", False), slow(KAFKA_4, False), (KAFKA_4, True)])
def test_kafka_starts_with_extreme_values_of_each_key(
    start_kafka: StartKafka, tmp_path: Path, tools_39: KafkaTools, version: str, has_snapshot: bool
) -> None:
    wanted = topics_with_extreme_values()
    with kstore.LogStore.open(tmp_path / "data") as store:
        for name, configs in wanted.items():
            store.create(name, **configs)  # type: ignore[arg-type]
    if has_snapshot:
        take_snapshot(tmp_path / "data")
    kafka = start_kafka(version, tmp_path / "data")
    listed = tools_39.topics(kafka.bootstrap, "--list").split()
    assert set(wanted) == set(listed)
    assert len(wanted) > 80
    tools_39.console_producer(kafka.bootstrap, "segment.bytes-0", "a\n")


@pytest.mark.slow
@pytest.mark.kafka
def test_kstore_makes_small_segment_bytes_of_kafka_39_portable(
    start_kstore: StartKstore, start_kafka: StartKafka, tools_39: KafkaTools, tmp_path: Path
) -> None:
    found = golden("kafka-3.9.1")
    directory = tmp_path / "data"
    shutil.copytree(found.directory, directory)
    server = start_kstore(directory, overrides={"node.id": str(found.node_id), "log.retention.ms": "-1"})
    topic = ("--entity-type", "topics", "--entity-name", "segments")
    before = tools_39.configs(server.bootstrap, "--describe", *topic)
    server.stop()

    kafka = start_kafka(KAFKA_4, directory, overrides={"log.retention.ms": "-1"})
    assert "segment.bytes=1048576" in tools_39.configs(kafka.bootstrap, "--describe", *topic)
    kafka.stop()

    server = start_kstore(directory, overrides={"node.id": str(found.node_id), "log.retention.ms": "-1"})
    assert tools_39.configs(server.bootstrap, "--describe", *topic) == before
