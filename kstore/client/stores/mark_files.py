"""Reads the marks of a cluster's deleted topics."""

import logging

from kstore.client.stores.store import ObjectStore
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.marks import MAX_MARK_BYTES, Mark, decode_mark
from kstore.remote.names import mark_key, marks_folder, parse_topic_id

logger = logging.getLogger(__name__)


def read_marks(store: ObjectStore, cluster_id: str) -> dict[bytes, Mark]:
    marks = {}
    for topic_id in filter(None, (parse_topic_id(each.name) for each in store.list_files(marks_folder(cluster_id)))):
        key = mark_key(cluster_id, topic_id)
        try:
            if (stored := store.read(key, MAX_MARK_BYTES)) is not None:
                marks[topic_id] = decode_mark(stored.content)
        except DamagedArchiveError as error:
            logger.warning("%s/%s is ignored: %s", store.address, key, error)
    return marks
