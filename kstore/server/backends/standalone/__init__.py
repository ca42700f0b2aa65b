"""A broker on its own: it is the only controller, and has the metadata in Kafka's metadata log.

Files in dependency order: metadata_dir, one_directory, lost_partitions, metadata_snapshot, topics, access_registries,
quota_registry, elections, features, snapshot_offsets, backend, describe_quorum, unregister_broker, update_features.
"""
