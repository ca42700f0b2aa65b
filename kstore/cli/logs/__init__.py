"""Reads log directories without a broker. In dependency order: files, rows, small_files, dump,
checks, verify, repair, export_formats, export, backup, queues, command.

Only `repair` writes or locks, so a broker may use the directory at the same time. Memory is limited by the size of a
batch and a chunk, not by the size of a segment.
"""
