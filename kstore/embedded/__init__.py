"""The library. Its modules in dependency order: options, message, partitioner, process, paths, compacting, reading,
truncating, tending, host, batch, queues, readonly, archives, single, writable, shared, log, metadata_creation,
standalone, store_config, topic_truncation, store, backups, forwarding, verifying, aio, broker_host,
broker."""
