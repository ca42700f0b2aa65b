"""Produce, Fetch and ListOffsets requests, the broker's own appends, and their waiting.

This package belongs to the layer of `kstore.server`.

A type whose name ends with Core has the work of every request. Its subclass in `kstore/server` has the rare steps.

In dependency order: context, traffic, quotas, grants, watchers, purgatory, fetch_session, effects, flusher,
round_writer, coordinator_append, markers, shard_runner, addition, dispatcher, fetch, early_checks, produce, fetch_task,
list_offsets, producer_rows.
"""
