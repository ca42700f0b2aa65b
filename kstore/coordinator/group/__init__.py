"""Groups of consumers and their offsets. `classic` and `consumer` have the two protocols, the rest is common to both.

In dependency order: config, topics, requests, results, state, records, newer_groups, offsets, group, decision_context,
classic, consumer, committing, cleanup, streams_members, loading, shard.
"""
