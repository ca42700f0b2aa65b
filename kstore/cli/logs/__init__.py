"""Reads log directories without a broker. In dependency order: files, batches, rows, small_files, dump,
checks, verify, export_formats, export, command.

Nothing is written or locked, so a broker may use the directory at the same time. The memory is limited by the size of a
batch and a chunk, not by the size of a segment.
"""
