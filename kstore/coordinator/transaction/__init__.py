"""Coordinator of transactions, in dependency order: config, requests, partition_set, metadata, records, lost_markers,
transaction, shard.
"""
