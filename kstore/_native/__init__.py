"""The C core for Python, and the work per record and per request.

In dependency order: heap, compression_types, compression, codec_functions, decompression, java_hash, status, system,
system_clock, durations, buffer, receive_buffer, signals, mutex, monitor, batches, checksum, storage, checks, codec,
partition_set, log, replica, groups, queues, library, network, requests.
"""
