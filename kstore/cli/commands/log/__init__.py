"""`kstore log`: works on log directories without a broker.

Only `repair` locks the directory, so a broker may use it during the others. Memory is limited by the size of a batch
and a chunk, not by the size of a segment.

In dependency order: files, rows, small_files, dump, archives, archive_dump, verify, repair, stored_transactions,
export, backup, backup_options, queues, queue_changes, cursors, command.
"""
