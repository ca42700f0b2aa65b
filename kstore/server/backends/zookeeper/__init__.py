"""This broker as a member of a cluster with ZooKeeper.

Files in dependency order: interfaces, registries, controller, metadata_cache, peer_check, dead_brokers,
config_listener, leftover_logs, only_replicas, controller_request_handler, first_metadata, full_disk_handover,
controlled_shutdown, controller_contact, cluster_topics, stamp_keeper, cluster_member, backend, handlers.
"""
