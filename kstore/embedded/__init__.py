"""The library. Its modules in dependency order: options, message, partitioner, guard, closing,
memory_directory, host, batch, reader, sending, isolation, truncation_watch, readable, transaction_scan, readonly,
single, log, aio, metadata_creation, store, green_threads, broker."""
