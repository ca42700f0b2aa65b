"""Backups of directories in use.

In dependency order: pins, broker_offsets, source, losses, segment_copy, target, indexing, building, readers, mirror,
points, backup.
"""
