"""The classic group protocol, in dependency order: config, requests, results, state, subscription, member, records,
newer_groups, offsets, group, decision_context, rebalance, joining, membership, committing, cleanup, loading, shard."""
