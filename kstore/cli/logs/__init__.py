"""Reads log directories without a broker. In dependency order: files, rows, small_files, dump,
checks, verify, repair, export_formats, export, backup, queues, queue_changes, cursors, command.

Only `repair` locks the directory, so a broker may use it at the same time. Memory is limited by the size of a batch
and a chunk, not by the size of a segment.
"""
