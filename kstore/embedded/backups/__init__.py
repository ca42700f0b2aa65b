"""Backups of directories in use.

In dependency order: pins, broker_cut, source, losses, segment_copy, target, building, backup.
"""
