"""The I/O of kstore/coordinator, which the coordinators of groups and transactions share.

Files in dependency order: sound_reads, log_replay, shared_batch, coordinator_append, markers, shard_runner_core,
shard_runner, internal_topic, coordinator_core, coordinator, marker_connections.
"""
