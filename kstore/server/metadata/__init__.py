"""The interface to the metadata of the cluster. `backends` has its implementations.

Files in dependency order: dialect, lost_logs, tiered_refusals, kept_descriptions, kept_arrays, catalog, producer_ids,
contact, backend, member.
"""
