"""The interface to the metadata of the cluster. `backends` has its implementations.

Files in dependency order: dialect, lost_logs, tiered, catalog, producer_ids, backend.
"""
