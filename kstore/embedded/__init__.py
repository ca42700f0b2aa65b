"""The library. Its modules in dependency order: options, message, partitioner, process, paths, compacting, tending,
host, batch, reading, queues, finished, readonly, single, writable, shared, log, metadata_creation, standalone, store,
aio, broker_host, broker."""
