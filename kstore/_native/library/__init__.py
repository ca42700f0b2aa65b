"""The library's work for each record. `kstore/embedded` has the rest.

In dependency order: encoder, built_check, batching, piece, read_ahead, lookup, directory_locks, host, file_lookup,
key_offsets, log_calls, shared_page, appender, columns, cursor_commit, exit_status.
"""
