"""The keys in a store.

CLUSTER_ID/store.json                              shows that the address is the right one
CLUSTER_ID/reserve                                 keeps space for the writes that free a full store
CLUSTER_ID/deleted/TOPIC_ID                        the mark of a deleted topic
CLUSTER_ID/TOPIC.TOPIC_ID/restore.json             names the source of a restored topic
CLUSTER_ID/TOPIC.TOPIC_ID/PARTITION/manifest
CLUSTER_ID/TOPIC.TOPIC_ID/PARTITION/END-CLAIM-DIGEST             an object
CLUSTER_ID/TOPIC.TOPIC_ID/PARTITION/END-CLAIM-DIGEST.manifest    a manifest that was saved before a cut
"""

import re
from hashlib import blake2b
from typing import NamedTuple

from kstore.model import LONG_MAX, uuid_from_text, uuid_to_text

STORE_FILE = "store.json"
MARKS = "deleted"
MANIFEST = "manifest"
RESTORE_NOTE = "restore.json"
SAVED_SUFFIX = ".manifest"
# The claim number of the objects that `kstore remote restore` has copied. The claims of leaders begin at 1.
RESTORED = 0
# With its id, a longer topic name would exceed the 255 bytes of a directory's name. Its manifests have the whole name.
MAX_TOPIC_LENGTH = 232

_OBJECT = re.compile(r"([0-9]{20})-(0|[1-9][0-9]{0,16})-([0-7][0-9a-f]{15})(\..+)?")


class ObjectName(NamedTuple):
    """Names sort by their end offset.

    `digest` is that of the footer, which contains the CRCs of all blocks. So a repeated upload reuses the name, and a
    write that arrives late can only replace an object with the same bytes.
    """

    end_offset: int
    claim: int
    digest: int

    def __str__(self) -> str:
        return f"{self.end_offset:020d}-{self.claim}-{self.digest:016x}"


def digest_of(content: bytes) -> int:
    return int.from_bytes(blake2b(content, digest_size=8).digest()) & LONG_MAX


def parse_object_name(name: str) -> ObjectName | None:
    """Also accepts a suffix, as saved manifests and unfinished files have. None for any other name."""
    found = _OBJECT.fullmatch(name)
    if found is None or int(found[1]) >= LONG_MAX:
        return None
    return ObjectName(int(found[1]), int(found[2]), int(found[3], 16))


def store_file_key(cluster_id: str) -> str:
    return f"{cluster_id}/{STORE_FILE}"


def reserve_key(cluster_id: str) -> str:
    return f"{cluster_id}/reserve"


def marks_folder(cluster_id: str) -> str:
    return f"{cluster_id}/{MARKS}"


def mark_key(cluster_id: str, topic_id: bytes) -> str:
    return f"{marks_folder(cluster_id)}/{uuid_to_text(topic_id)}"


def topic_folder(cluster_id: str, topic: str, topic_id: bytes) -> str:
    return f"{cluster_id}/{topic[:MAX_TOPIC_LENGTH]}.{uuid_to_text(topic_id)}"


def parse_topic_id(name: str) -> bytes | None:
    """The id in the name of a mark or of a topic's folder."""
    text = name.rpartition(".")[2]
    return uuid_from_text(text) if re.fullmatch(r"[A-Za-z0-9_-]{21}[AQgw]", text) else None


def parse_partition(name: str) -> int | None:
    """The number in the name of a partition's folder."""
    return int(name) if re.fullmatch(r"0|[1-9][0-9]{0,5}", name) else None
