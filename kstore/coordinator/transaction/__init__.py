"""Coordinator of transactions, in dependency order: config, requests, metadata, records, lost_markers, transaction,
shard.
"""
