"""Backups of directories in use.

In dependency order: preallocation, pins, broker_cut, source, losses, segment_copy, target, building, backup.
"""
