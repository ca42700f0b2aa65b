"""The continuous backup: points in a store, each with only the bytes that are new (docs/internals/backup-format.md).

In dependency order: layout, history, health, packer, segment_bytes, continuity, tidying, capture, running, download,
restore.
"""
