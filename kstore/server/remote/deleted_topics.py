"""Marks the archives of deleted topics, and removes them after a delay (rule explicit-deletion).

A topic that is merely absent from the metadata keeps its archive, because the metadata may be what was lost.
"""

import logging
from asyncio.tasks import sleep
from contextlib import suppress
from functools import partial

from kstore.client.stores.mark_files import read_marks
from kstore.client.stores.reserve import write_with_reserve
from kstore.client.stores.store import ObjectStore, StoreError
from kstore.errors import KafkaError
from kstore.model import uuid_to_text
from kstore.remote.marks import Mark, MarkAction, judge_mark
from kstore.remote.names import MANIFEST, mark_key, topic_folder
from kstore.server.remote.shared import Shared

logger = logging.getLogger(__name__)

SWEEP_MS = 3_600_000
SHORTEST_SWEEP_MS = 1000
RETRY_S = 5


async def write_mark(shared: Shared, topic: str, topic_id: bytes) -> None:
    """Tries until it succeeds. It replaces the mark of an earlier deletion that a backup has undone."""
    context = shared.context
    key, content = mark_key(context.cluster_id, topic_id), Mark(topic, context.clock.now_ms()).encode()

    def write(store: ObjectStore) -> None:
        write_with_reserve(store, context.cluster_id, lambda: store.write(key, content))

    while True:
        with suppress(StoreError):
            await shared.check_store()
            await shared.calls.run(shared.calls.manifests, write)
            return
        await sleep(min(RETRY_S, max(shared.interval_ms, SHORTEST_SWEEP_MS) / 1000))


async def sweep_regularly(shared: Shared) -> None:
    """The first sweep comes early, for brokers that never run for an hour."""
    shortest_ms = pause_ms = max(shared.interval_ms, SHORTEST_SWEEP_MS)
    while True:
        await sleep(min(pause_ms, SWEEP_MS) / 1000)
        pause_ms = shortest_ms
        with suppress(KafkaError):
            if await sweep(shared):
                pause_ms = max(shortest_ms, shared.config.delete_delay_ms)


def _is_sweeper(shared: Shared) -> bool:
    backend = shared.context.backend
    is_current = backend.hears_controller and backend.has_current_settings
    return is_current and shared.context.node_id == min(backend.live_brokers, default=None)


async def sweep(shared: Shared) -> bool:
    """False if a deletion has failed, it is another broker's task, or the metadata may be old. Raises KafkaError."""
    context, calls = shared.context, shared.calls
    if shared.awaits_adoption or not _is_sweeper(shared):
        return False
    is_complete = True
    for topic_id, mark in (await calls.run(calls.deleter, partial(read_marks, cluster_id=context.cluster_id))).items():
        if not _is_sweeper(shared):
            return False
        action = judge_mark(
            mark,
            is_in_metadata=topic_id in context.topics.image.topic_names,
            delay_ms=shared.config.delete_delay_ms,
            now_ms=context.clock.now_ms(),
        )
        if action is not MarkAction.WAIT:
            try:
                await calls.run(calls.deleter, partial(_carry_out, action, context.cluster_id, mark.topic, topic_id))
            except StoreError:  # It is logged, and must not keep the other archives from being deleted.
                is_complete = False
    return is_complete


def _carry_out(action: MarkAction, cluster_id: str, topic: str, topic_id: bytes, store: ObjectStore) -> None:
    if action is MarkAction.DELETE:
        folder = topic_folder(cluster_id, topic, topic_id)
        # Delete the manifests first. Otherwise they would still list objects that are already deleted.
        store.delete([f"{folder}/{partition}/{MANIFEST}" for partition in store.list_folders(folder)])
        store.delete_folder(folder)
        logger.info("topic %s: archive deleted, topic_id=%s", topic, uuid_to_text(topic_id))
    store.delete([mark_key(cluster_id, topic_id)])
