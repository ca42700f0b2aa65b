"""Groups of consumers and their offsets. `classic`, `consumer` and `share` have the protocols, the rest is common.

In dependency order: config, topics, rows, offsets_core, requests, results, state, offset_records, tables, records,
newer_groups, offsets, group, decision_context, classic, consumer, share, committing_core, committing, cleanup,
streams_members, loading, shard_core, shard.
"""
