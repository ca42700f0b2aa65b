"""ZooKeeper, which stores the cluster's metadata. In dependency order: security, znodes, connection, pipeline,
client_calls, session, open_znodes, fencing, store, notifications, configs, admin_znodes, stores, restore, joining,
turns, stalled."""
