"""The first records of a new metadata log: the metadata.version and the only voter.

Kafka 3.9 and 4.x support version 21. The voters are in an empty snapshot before the log, like after `kafka-storage
format --standalone`. Kafka then starts on this directory with `controller.quorum.voters` or with
`controller.quorum.bootstrap.servers` (KIP-853).
"""

import os
from collections.abc import Mapping
from typing import NamedTuple

from kstore.cluster.image import METADATA_VERSION
from kstore.cluster.metadata_log.metadata_replay import KRAFT_VERSION, KRAFT_VOTERS, MAX_BATCH_BYTES
from kstore.cluster.metadata_log.snapshot import read_batches
from kstore.cluster.records import METADATA_VERSION_39
from kstore.log.file_table import BOOTSTRAP_CHECKPOINT
from kstore.protocol.messages.control_records import (
    KRaftVersionRecord,
    VotersRecord,
    encode_control_record,
)
from kstore.protocol.messages.metadata_records import FeatureLevelRecord, decode_record
from kstore.protocol.schema import Message


class QuorumVoter(NamedTuple):
    """The only voter: this node, the id of its metadata directory, and the address of a KRaft controller on it."""

    node_id: int
    directory_id: bytes
    listener: str = "CONTROLLER"
    host: str = "localhost"
    port: int = 9093


def voter_records(voter: QuorumVoter) -> dict[int, tuple[bytes, bytes]]:
    """Control records that make `voter` the only voter (KIP-853)."""
    record = VotersRecord.Voter(
        voter_id=voter.node_id,
        voter_directory_id=voter.directory_id,
        endpoints=[VotersRecord.Endpoint(name=voter.listener, host=voter.host, port=voter.port)],
        kraft_version_feature=VotersRecord.KRaftVersionFeature(min_supported_version=0, max_supported_version=1),
    )
    return {
        KRAFT_VERSION: encode_control_record(KRaftVersionRecord(kraft_version=1)),
        KRAFT_VOTERS: encode_control_record(VotersRecord(voters=[record])),
    }


def bootstrap_messages(root: str, features: Mapping[str, int]) -> list[Message]:
    """The first records of the log in `root`: the ones from `kafka-storage format`, or the metadata.version of Kafka
    3.9 and the levels in `features`.

    Raises CorruptRecordError, UnsupportedVersionError.
    """
    path = os.path.join(root, BOOTSTRAP_CHECKPOINT)
    messages: list[Message] = []
    if os.path.exists(path):
        messages = [
            decode_record(record.value).message
            for batch in read_batches(path)
            if not batch.is_control
            for record in batch.records(MAX_BATCH_BYTES)
            if record.value is not None
        ]
    if not any(getattr(message, "name", None) == METADATA_VERSION for message in messages):
        messages.insert(0, FeatureLevelRecord(name=METADATA_VERSION, feature_level=METADATA_VERSION_39))
        messages += [FeatureLevelRecord(name=name, feature_level=level) for name, level in features.items()]
    return messages
