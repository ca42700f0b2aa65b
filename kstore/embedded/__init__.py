"""The library. Its modules in dependency order: options, message, encoder, partitioner, process, paths, compacting,
reading, truncating, tending, built_check, host_core, host, batch_core, batch, queues, readable, shared_page, readonly,
archives, single, log_calls, writable_source, finished_records, writable, shared, partition_source, log,
waiting_jobs, metadata_creation, standalone, store_config, topic_truncation, store, aio, broker_host, broker.
"""
