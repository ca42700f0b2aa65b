"""Reads log directories without a broker. In dependency order: files, rows, small_files, dump,
archives, archive_dump, verify, repair, restored_broker, export_formats, export, backup, queues, queue_changes, cursors,
command.

Only `repair` and `restored_broker` lock the directory, so a broker may use it during the others. Memory is limited by
the size of a batch and a chunk, not by the size of a segment.
"""
