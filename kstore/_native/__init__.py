"""The storage core for Python: batches, segments, the appends and reads of a log, codecs and system calls.

In dependency order: heap, compression_types, compression, codec_functions, decompression, status, system, system_clock,
buffer, signals, mutex, monitor, batches, checksum, storage, checks, codec, log.
"""
