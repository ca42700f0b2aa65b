"""Tiered storage in a broker. It is imported only if the broker has the address of a store.

`Tiering` gives each tiered partition that this broker leads an `Archive`, for as long as it leads. Background `rounds`
claim the archive, upload closed segments, apply retention and release segments. Requests read it through its `reader`.
`kstore/remote` has the formats and the decisions, and `docs/internals/tiered-storage.md` the rules.

In dependency order: store_calls, turns, cache, replays, settings_check, unmarked_topics, shared,
reader, archive, remedies, local_log, claiming, uploading, releasing, deleting, closing, rounds, serving, topic_rules,
deleted_topics, switches, unarchived, figures, tiering.
"""
