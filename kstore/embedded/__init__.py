"""The library. Its modules in dependency order: options, message, partitioner, process, paths, compacting, truncating,
tending, host, batch, reading, queues, readonly, archives, single, writable, shared, log, metadata_creation, standalone,
store, backups, verifying, aio, broker_host, broker."""
