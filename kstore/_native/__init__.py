"""The C core for Python, and the work per record and per request.

In dependency order: checksum, compression, java_hash, status, system_clock, durations, hot_fields, buffer,
receive_buffer, batches, storage, codec, log, network, requests.
"""
