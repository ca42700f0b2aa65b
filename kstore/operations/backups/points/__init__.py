"""The continuous backup: points in a store, each with only the bytes that are new (docs/internals/backup-format.md).

In dependency order: layout, history, health, packer, tidying, segment_bytes, small_files, continuity, lease, download,
audit, capture, running, directories, choosing, destination, giving_up, restore, beside_broker.
"""
