"""The C core for Python, and the steps of a request that are too frequent for Python.

In dependency order: _os_build, _os, checksum, compression, java_hash, status, system_clock, hot_fields, buffer,
receive_buffer, record, batch, replicated, builder, file, scan, records, compaction, index_file, index, wire,
hot_messages, recent_records, leader_append, durations, connection, poller, purgatory, turn_changes, dispatcher,
fetch_session, consumer_fetch, ordinary_produce, tls_stream.
"""
