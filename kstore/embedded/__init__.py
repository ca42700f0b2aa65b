"""The library. Its modules in dependency order: options, message, partitioner, wakeup, guard, closing, directories,
home, memory_directory, descriptors, late_logging, tending, host, batch, reading, queues, readonly, single, log,
metadata_creation, standalone, store, aio, green_threads, broker_host, broker."""
