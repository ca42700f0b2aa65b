"""ZooKeeper, which stores the cluster's metadata. In dependency order: security, znodes, connection, pipeline,
client_calls, session, open_znodes, fencing, cluster_znodes, notifications, configs, admin_znodes, registries, restore,
joining, turns, stalled."""
